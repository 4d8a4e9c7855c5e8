//! A pass finds all keys of the slots that were requested before it, by a scan or in a snapshot.
//!
//! If a snapshot fails for any reason, the scan takes its place and overwrites what was copied.

use std::collections::HashSet;
use std::fmt::Display;
use std::time::{Duration, Instant};

use codis_core::slot::SlotId;

use super::catch_up::CatchUp;
use super::phase::{Loading, Phase, Window, is_sparse};
use super::{Copier, STALE_MAX};
use crate::error::Error;
use crate::link::field;
use crate::progress::OVERTAKEN;
use crate::read::{Aspect, Keys, Read};
use crate::replication::{self, ReplicationStream};
use crate::request::Done;
use crate::scan::Page;
use crate::slots::Slots;
use crate::snapshot::rdb::Form;
use crate::snapshot::{self, Snapshot};
use crate::sweep;

/// A pass can end with this many written keys still to read: on a busy server there are always
/// some.
const STALE_FEW: usize = 100;
/// After so many ticks in a row with a backlog of written keys, a pass counts as overtaken.
const BEHIND_TICKS: u32 = 5;
/// A pass fails at this backlog, which takes some hundred MiB.
const BACKLOG_MAX: usize = 2_000_000;
/// Sample size for estimating the share of keys that move.
const SAMPLE: &str = "500";
/// How long a pass waits for more slots after the last request, and after the first.
const GATHER: Duration = Duration::from_millis(60);
const GATHER_MAX: Duration = Duration::from_millis(1000);

/// A request for copies that is not answered yet.
#[derive(Debug)]
pub struct Waiting {
    pub slots: Vec<SlotId>,
    pub done: Done,
}

/// One scan of all keys, for all slots that were requested before it.
#[derive(Debug, Default)]
pub struct Pass {
    pub slots: Slots,
    pub waiting: Vec<Waiting>,
    pub phase: Phase,
    /// Ticks in a row at which it was paused for written keys.
    behind: u32,
}

impl Pass {
    /// Looks for no more keys.
    pub fn stop(&mut self) {
        if self.phase.is_searching() {
            self.phase = Phase::Draining;
        }
    }

    /// Waits for more slots after a request, unless it has as many as are `queued`.
    pub fn gather(&mut self, queued: Option<usize>) {
        let Phase::Gathering(window) = &mut self.phase else {
            return;
        };
        let now = Instant::now();
        let opened = window.map_or(now, |it| it.opened);
        let closes = match queued {
            Some(queued) if queued <= self.slots.len() => now,
            _ => (now + GATHER).min(opened + GATHER_MAX),
        };
        *window = Some(Window { opened, closes });
    }

    /// Returns the time until the timer of the phase expires, if it has one.
    pub fn wait(&self) -> Option<Duration> {
        match &self.phase {
            Phase::Gathering(window) => {
                let window = window.filter(|_| !self.slots.is_empty())?;
                Some(window.closes.saturating_duration_since(Instant::now()))
            }
            Phase::CatchingUp(catch_up) => Some(catch_up.wait()),
            Phase::Snapshot(_) | Phase::Scanning(_) | Phase::Draining => None,
        }
    }
}

/// Completes when a batch has arrived; stays pending without a snapshot. Cancel-safe.
pub async fn next_batch(pass: Option<&mut Pass>) {
    match pass.map(|pass| &mut pass.phase) {
        Some(Phase::Snapshot(loading)) => loading.snapshot.fill().await,
        _ => std::future::pending().await,
    }
}

impl Copier {
    /// Starts the scan for the slots that were requested.
    pub(super) async fn begin_pass(&mut self) -> Result<(), Error> {
        if self.pass.is_some() || self.next.wait() != Some(Duration::ZERO) {
            return Ok(());
        }
        self.finish_reads().await?;
        let info = self.source.info("default").await?;
        self.check_targets(&info).await;
        if self.next.slots.is_empty() {
            self.next = Pass::default();
            return Ok(());
        }
        // A master without replicas forks to start its log. If that is the fork of the snapshot,
        // its clients wait once.
        let starts_stream = field(&info, "role") == Some("master") && !replication::is_kept(&info);
        if !starts_stream {
            self.open_stream().await?;
        }
        let mut loading = None;
        if self.snapshot_pays(&info).await? {
            loading = self.begin_snapshot(&info).await;
        }
        if let (None, Some(loading)) = (&self.stream, &loading) {
            // The log that follows a snapshot begins with a `SELECT`.
            let (server, position) = (self.source.addr(), loading.snapshot.position.clone());
            self.stream =
                Some(ReplicationStream::follow_from(server, &self.route.login, position).await?);
        }
        self.open_stream().await?;
        // A key that gets a TTL from here on is in the log, so without `expires` in `INFO` the
        // other keys of a database need no `PTTL`.
        let dbs = sweep::databases(&mut self.source).await?;
        self.timed = dbs.into_iter().collect();
        let mut pass = std::mem::take(&mut self.next);
        pass.phase = loading.map_or_else(|| self.scan(), Phase::Snapshot);
        self.progress.begin();
        self.pass = Some(pass);
        Ok(())
    }

    /// Returns the start of a scan of all databases that had keys when the pass began.
    fn scan(&self) -> Phase {
        Phase::scan(self.timed.keys().copied().collect())
    }

    /// Follows the log from its current end, unless it is followed already.
    async fn open_stream(&mut self) -> Result<(), Error> {
        if self.stream.is_none() && !self.is_idle {
            let mut stream =
                ReplicationStream::follow(self.source.addr(), &self.route.login).await?;
            if !self.features.is_cluster {
                stream.find_database(&mut self.master).await?;
            }
            self.stream = Some(stream);
        }
        Ok(())
    }

    /// Ends the scan when the targets and their replicas have its keys, and answers its requests.
    pub(super) async fn end_pass(&mut self) {
        let pending = self.pending.iter().map(|it| &it.read);
        let is_busy = self.todo.iter().chain(pending).any(Read::is_of_scan);
        let Some(pass) = self.pass.as_mut().filter(|it| !it.phase.is_searching()) else {
            return;
        };
        // Clients would wait for a large collection that is still to be read.
        if is_busy || self.ledger.stale_len() > STALE_FEW || self.ledger.has_interrupted() {
            return;
        }
        self.progress.end();
        if matches!(pass.phase, Phase::Draining) && self.records.is_none() {
            pass.phase = Phase::CatchingUp(CatchUp::begin());
        }
        if self.waits_for_replicas().await {
            return;
        }
        self.unfollow_failed_targets();
        for waiting in self.pass.take().into_iter().flat_map(|pass| pass.waiting) {
            let _gone = waiting.done.send(Ok(()));
        }
    }

    /// Reports a pass that makes no progress because clients write too many keys.
    pub(super) fn check_backlog(&mut self) -> Result<(), Error> {
        let backlog = self.ledger.stale_len();
        let behind = self.pass.as_mut().map_or(0, |pass| {
            pass.behind = if backlog < STALE_MAX {
                0
            } else {
                pass.behind + 1
            };
            pass.behind
        });
        self.progress
            .set_backlog(if behind < BEHIND_TICKS { 0 } else { backlog });
        let server = &self.route.master;
        if behind > 0 && backlog > BACKLOG_MAX {
            return Err(Error::Overtaken(server.clone()));
        }
        if behind == BEHIND_TICKS {
            tracing::warn!(server, backlog, "{OVERTAKEN}");
            // Its child process would keep the memory of all pages that are written meanwhile.
            self.abandon_snapshot(&"the copy waits for written keys");
        }
        Ok(())
    }

    /// Processes one page of a `SCAN`.
    pub(super) fn take_page(&mut self, db: u32, page: Page) {
        let Some(pass) = &mut self.pass else {
            return;
        };
        let Phase::Scanning(scan) = &mut pass.phase else {
            return;
        };
        if page.cursor != "0" {
            self.progress.scan(&page.cursor);
        }
        let keys = scan.advance(page);
        if scan.is_done() {
            pass.stop();
        }
        if !keys.is_empty() {
            let keys = Keys {
                db,
                keys,
                is_found: true,
                is_timed: self.timed.get(&db).copied().unwrap_or(true),
            };
            self.todo.push_back(Read::Keys(keys, Aspect::Size));
        }
    }

    /// Whether a snapshot for the next pass is allowed, and costs less than a scan. The keys of the
    /// first database stand for all.
    async fn snapshot_pays(&mut self, info: &str) -> Result<bool, Error> {
        let memory_max = self.pace.snapshot_memory();
        let fits = memory_max.is_some_and(|max| snapshot::has_right_size(info, max));
        if !fits || snapshot::is_forked(info) || self.ledger.has_forgotten {
            return Ok(false);
        }
        let db = sweep::databases_in(info).first().map_or(0, |(db, _)| *db);
        self.source.call(&["SELECT", &db.to_string()]).await?;
        self.selected = db;
        let leaves = |key: &[u8]| self.next.slots.has_key(key);
        let sample = Page::call(&mut self.source, ("0", SAMPLE), leaves).await?;
        Ok(!sample.keys.is_empty() && !is_sparse(&sample))
    }

    async fn begin_snapshot(&self, info: &str) -> Option<Loading> {
        let server = self.source.addr();
        match Snapshot::request(server, &self.route.login, self.next.slots.clone()).await {
            Ok(snapshot) => {
                tracing::info!(server, "keys are copied from a snapshot");
                Some(Loading {
                    snapshot,
                    keys: sweep::keys(info),
                    last: None,
                })
            }
            Err(reason) => {
                tracing::info!(server, %reason, "no snapshot: keys are scanned");
                None
            }
        }
    }

    /// Copies the next batch of the snapshot, if one has arrived.
    pub(super) async fn take_batch(&mut self) -> Result<(), Error> {
        let is_loading = |pass: &Pass| matches!(pass.phase, Phase::Snapshot(_));
        if self.pass.as_ref().is_some_and(is_loading) && self.pace.snapshot_memory().is_none() {
            self.abandon_snapshot(&"the copy is paused or limited");
        }
        let may_read = self.may_read_more();
        let Some(pass) = self.pass.as_mut().filter(|_| may_read) else {
            return Ok(());
        };
        let Phase::Snapshot(loading) = &mut pass.phase else {
            return Ok(());
        };
        let batch = match loading.snapshot.take() {
            None => return Ok(()),
            Some(Ok(batch)) => batch,
            Some(Err(error)) => {
                self.abandon_snapshot(&error);
                return Ok(());
            }
        };
        let (slots, date) = (pass.slots.clone(), loading.snapshot.date());
        loading.last = batch.records.last().map(|it| (it.db, batch.key(it).into()));
        self.progress.reach(batch.keys_seen, loading.keys);
        if batch.is_last {
            pass.stop();
        }
        if batch.records.iter().any(|it| it.form == Form::Dump) {
            self.test_format(batch.version).await;
        }
        let copied = self.copier(HashSet::new()).batch(&batch, &slots, date);
        self.progress.count(copied);
        // A snapshot arrives faster than a target stores it. Clients of the target and of held
        // slots would wait for a whole backlog.
        for target in &mut self.targets {
            target.send_when_idle().await;
        }
        self.probe().await?;
        self.pace.rest(copied).await;
        Ok(())
    }

    /// Scans all keys in place of the rest of the snapshot.
    fn abandon_snapshot(&mut self, reason: &impl Display) {
        let scan = self.scan();
        let Some(pass) = &mut self.pass else {
            return;
        };
        let Phase::Snapshot(loading) = &mut pass.phase else {
            return;
        };
        let last = loading.last.take();
        pass.phase = scan;
        let server = self.source.addr();
        tracing::info!(server, %reason, "the snapshot is dropped: keys are scanned");
        if let Some((db, key)) = last {
            self.ledger.mark_stale(db, &key);
        }
        self.progress.begin();
    }
}
