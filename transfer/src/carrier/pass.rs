//! A pass finds all keys of the slots that were requested before it, by a scan or in a snapshot.
//!
//! If a snapshot fails for any reason, the scan takes its place and overwrites what was copied.

use std::collections::{HashSet, VecDeque};
use std::fmt::Display;
use std::time::{Duration, Instant};

use bytes::Bytes;
use codis_core::slot::SlotId;
use codis_runtime::peer::Error;

use super::catch_up::CatchUp;
use super::{Carrier, STALE_MAX};
use crate::ledger::Key;
use crate::link::field;
use crate::log::{self, Log};
use crate::progress::OVERTAKEN;
use crate::read::{Aspect, Keys, Read};
use crate::request::Done;
use crate::scan::Page;
use crate::slots::Slots;
use crate::snapshot::{self, Snapshot};
use crate::sweep;

/// A pass can end with this many written keys still to read: on a busy server there are always
/// some.
const STALE_FEW: usize = 100;
/// After so many ticks in a row with a backlog of written keys, a pass counts as overtaken.
const BEHIND_TICKS: u32 = 5;
/// A pass fails at this backlog, which takes some hundred MiB.
const BACKLOG_MAX: usize = 2_000_000;
/// So many keys show which part of all keys leaves.
const SAMPLE: &str = "500";
/// A sparse scan collects so many keys before they are read.
const FOUND_MIN: usize = 100;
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
    /// When the first request arrived.
    requested: Option<Instant>,
    /// When it may begin.
    due: Option<Instant>,
    /// Databases that are left to scan, and whether any of their keys has a TTL.
    pub dbs: VecDeque<(u32, bool)>,
    /// The cursor in the first of them.
    pub cursor: String,
    /// Most scanned keys belong to other slots.
    pub is_sparse: bool,
    /// Scanned keys whose read is not queued yet.
    found: Vec<Bytes>,
    /// A `SCAN` is in flight.
    pub is_scanning: bool,
    /// Ticks in a row at which it was paused for written keys.
    behind: u32,
    /// While there is a snapshot, the scan does not start.
    pub loading: Option<Loading>,
    /// All keys are at the targets, but not at their replicas.
    pub catch_up: Option<CatchUp>,
}

impl Pass {
    /// Looks for no more keys.
    pub fn stop(&mut self) {
        self.dbs.clear();
        self.loading = None;
    }

    /// Waits for more slots after a request, unless it has as many as are `queued`.
    pub fn gather(&mut self, queued: Option<usize>) {
        let now = Instant::now();
        let first = *self.requested.get_or_insert(now);
        self.due = Some(match queued {
            Some(queued) if queued <= self.slots.len() => now,
            _ => (now + GATHER).min(first + GATHER_MAX),
        });
    }

    /// The time until it may begin; `None` without any slot.
    pub fn wait(&self) -> Option<Duration> {
        let due = self.due.filter(|_| !self.slots.is_empty())?;
        Some(due.saturating_duration_since(Instant::now()))
    }
}

/// A snapshot that a pass reads.
#[derive(Debug)]
pub struct Loading {
    snapshot: Snapshot,
    /// The keys of the server.
    keys: u64,
    /// The last key so far. The target may have only some of its elements.
    last: Option<Key>,
}

/// Completes when a batch has arrived; stays pending without a snapshot. Cancel-safe.
pub async fn next_batch(pass: Option<&mut Pass>) {
    match pass.and_then(|pass| pass.loading.as_mut()) {
        Some(loading) => loading.snapshot.fill().await,
        None => std::future::pending().await,
    }
}

/// Whether most of the keys that were found belong to other slots.
const fn is_sparse(leaving: usize, found: usize) -> bool {
    leaving < found / 8
}

impl Carrier {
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
        let starts_log = field(&info, "role") == Some("master") && !log::is_kept(&info);
        if !starts_log {
            self.follow_log().await?;
        }
        if self.snapshot_pays(&info).await? {
            self.next.loading = self.begin_snapshot(&info).await;
        }
        if let (None, Some(loading)) = (&self.log, &self.next.loading) {
            // The log that follows a snapshot begins with a `SELECT`.
            let (server, position) = (self.source.addr(), loading.snapshot.position.clone());
            self.log = Some(Log::follow_from(server, &self.route.login, position).await?);
        }
        self.follow_log().await?;
        // A key that gets a TTL from here on is in the log, so without `expires` in `INFO` the
        // other keys of a database need no `PTTL`.
        let dbs = sweep::databases(&mut self.source).await?;
        self.timed = dbs.iter().copied().collect();
        let mut pass = std::mem::take(&mut self.next);
        pass.dbs = dbs.into();
        pass.cursor = "0".to_owned();
        self.progress.begin();
        self.pass = Some(pass);
        Ok(())
    }

    /// Follows the log from its current end, unless it is followed already.
    async fn follow_log(&mut self) -> Result<(), Error> {
        if self.log.is_none() && !self.is_idle {
            let mut log = Log::follow(self.source.addr(), &self.route.login).await?;
            if !self.features.is_cluster {
                log.find_database(&mut self.master).await?;
            }
            self.log = Some(log);
        }
        Ok(())
    }

    /// Ends the scan when the targets and their replicas have its keys, and answers its requests.
    pub(super) async fn end_pass(&mut self) {
        let pending = self.pending.iter().map(|it| &it.read);
        let is_busy = self.todo.iter().chain(pending).any(Read::is_of_scan);
        let is_over = self
            .pass
            .as_ref()
            .is_some_and(|pass| pass.dbs.is_empty() && !pass.is_scanning && !is_busy);
        // Clients would wait for a large collection that is still to be read.
        if is_over && self.ledger.stale_len() <= STALE_FEW && !self.ledger.has_interrupted() {
            self.progress.end();
            if self.records.is_none() && self.waits_for_replicas().await {
                return;
            }
            self.unfollow_failed_targets();
            if let Some(pass) = self.pass.take() {
                for waiting in pass.waiting {
                    let _gone = waiting.done.send(Ok(()));
                }
            }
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
            return Err(Error::Refused(format!("{server}: {OVERTAKEN}")));
        }
        if behind == BEHIND_TICKS {
            tracing::warn!(server, backlog, "{OVERTAKEN}");
            // Its child process would keep the memory of all pages that are written meanwhile.
            self.abandon_snapshot(&"the copy waits for written keys");
        }
        Ok(())
    }

    /// Processes one page of a `SCAN`.
    pub(super) fn take_page(
        &mut self,
        db: u32,
        Page {
            cursor,
            keys,
            found,
        }: Page,
    ) {
        let Some(pass) = &mut self.pass else {
            return;
        };
        pass.is_sparse = is_sparse(keys.len(), found);
        pass.is_scanning = false;
        pass.found.extend(keys);
        let is_due = !pass.is_sparse || pass.found.len() >= FOUND_MIN || cursor == "0";
        if cursor == "0" {
            pass.dbs.pop_front();
            pass.cursor = "0".to_owned();
        } else {
            self.progress.scan(&cursor);
            pass.cursor = cursor;
        }
        if is_due && !pass.found.is_empty() {
            let keys = Keys {
                db,
                keys: std::mem::take(&mut pass.found),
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
        Ok(!sample.keys.is_empty() && !is_sparse(sample.keys.len(), sample.found))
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
        if self.pace.snapshot_memory().is_none() {
            self.abandon_snapshot(&"the copy is paused or limited");
        }
        let may_read = self.may_read_more();
        let Some(pass) = self.pass.as_mut().filter(|_| may_read) else {
            return Ok(());
        };
        let Some(loading) = &mut pass.loading else {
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
        let Some(loading) = self.pass.as_mut().and_then(|pass| pass.loading.take()) else {
            return;
        };
        let server = self.source.addr();
        tracing::info!(server, %reason, "the snapshot is dropped: keys are scanned");
        if let Some((db, key)) = loading.last {
            self.ledger.mark_stale(db, &key);
        }
        self.progress.begin();
    }
}
