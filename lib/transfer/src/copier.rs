//! Copies slots of one server to others, and keeps the copies in sync while clients write.
//!
//! The source gives its log, and values that each belong to an offset of the log. Both are applied
//! in the order of the log. So the targets always have the copied keys as the source had them at
//! one offset.

mod admit;
mod catch_up;
mod pass;
mod phase;
mod requests;

use std::collections::{BTreeMap, BTreeSet, HashSet, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use bytes::Bytes;
use codis_core::command::Args as _;
use codis_core::slot::SlotId;
use codis_core::time::Time;
use tokio::sync::mpsc;

use crate::copy::{self, Copied};
use crate::error::Error;
use crate::features::Features;
use crate::fence::Name;
use crate::format;
use crate::ledger::{Clock, Ledger, Verdict};
use crate::link::{ANSWER_MAX, Link, broken, timed_out};
use crate::manifest::Manifest;
use crate::obstacle::Obstacle;
use crate::pace::Pace;
use crate::portable::{self, Fit};
use crate::progress::Progress;
use crate::read::{Aspect, Keys, PendingRead, Read};
use crate::replication::{self, Entry, ReplicationStream};
use crate::request::{Failure, Request, Route};
use crate::sweep;
use crate::target::Target;
use crate::witness::{Records, Witness};
use pass::{Pass, Waiting};
use phase::Phase;

/// Reads in flight: the source works on one while the answer to another is processed.
const PENDING_MAX: usize = 3;
/// Written keys in one read.
const STALE_KEYS: usize = 200;
/// With more written keys than this to read, the scan pauses.
const STALE_MAX: usize = 2000;
/// How often the latency of the master is measured.
const PROBE: Duration = Duration::from_millis(20);
/// How often connections are kept alive, and the memory of the targets is checked.
const TICK: Duration = Duration::from_secs(1);
/// How long a copier waits for its first slot, and for another one after its last.
const FIRST_SLOT_MAX: Duration = Duration::from_secs(10);
const NEXT_SLOT_MAX: Duration = Duration::from_secs(1);

/// Copies the slots of one source.
#[derive(Debug)]
pub struct Copier {
    route: Route,
    name: Name,
    /// Values are read on this connection.
    source: Link,
    selected: u32,
    /// For the offset and the latency of the master.
    master: Link,
    /// Followed from the first pass on.
    stream: Option<ReplicationStream>,
    /// Nothing writes to the source, so its log is not followed.
    is_idle: bool,
    targets: Vec<Target>,
    /// Targets may evict keys to make room.
    may_evict: bool,
    ledger: Ledger,
    /// The ledger has keys of slots that are not followed any more.
    has_left: bool,
    /// Slots whose copies were lost with their target, and why.
    lost: BTreeMap<SlotId, Failure>,
    pending: VecDeque<PendingRead>,
    todo: VecDeque<Read>,
    manifest: Option<Arc<Manifest>>,
    records: Option<(Arc<dyn Records>, Witness)>,
    pass: Option<Pass>,
    next: Pass,
    features: Features,
    /// Whether keys of a database may have a TTL.
    timed: BTreeMap<u32, bool>,
    pace: Pace,
    progress: Arc<Progress>,
    began: Instant,
    ticked: Instant,
    probed: Instant,
    /// When it ends, unless a slot is followed by then.
    ends: Instant,
}

impl Copier {
    /// Connects to the source.
    ///
    /// # Errors
    /// The source cannot be reached, or is a cluster with several databases.
    pub async fn begin(
        route: Route,
        name: Name,
        pace: Pace,
        progress: Arc<Progress>,
    ) -> Result<Self, Error> {
        let read = route.replica.as_deref().unwrap_or(&route.master);
        let mut source = Link::open(read, &route.login).await?;
        // Reads must not change the LRU and LFU data of the keys. Refused before Redis 7.2.
        match source.call(&["CLIENT", "NO-TOUCH", "ON"]).await {
            Ok(_) | Err(Error::Refused { .. }) => {}
            Err(error) => return Err(error),
        }
        let features = Features::of(&source.info("default").await?);
        let mut master = Link::open(&route.master, &route.login).await?;
        if features.is_cluster
            && let Some((db @ 1.., _)) = sweep::databases(&mut master).await?.pop()
        {
            // The log of a cluster has no `PUBLISH`, so its database cannot be found.
            let server = read.to_owned();
            return Err(Obstacle::ClusterDatabase { server, db }.into());
        }
        let now = Instant::now();
        Ok(Self {
            source,
            selected: 0,
            master,
            stream: None,
            is_idle: false,
            may_evict: false,
            route,
            name,
            targets: Vec::new(),
            ledger: Ledger::default(),
            has_left: false,
            lost: BTreeMap::new(),
            pending: VecDeque::new(),
            todo: VecDeque::new(),
            manifest: None,
            records: None,
            pass: None,
            next: Pass::default(),
            features,
            timed: BTreeMap::new(),
            pace,
            progress,
            began: now,
            ticked: now,
            probed: now,
            ends: now + FIRST_SLOT_MAX,
        })
    }

    /// Lists each key in a manifest before it is copied, and deletes no other key at a target.
    /// Keys of a snapshot are not listed, so the limits must allow none.
    pub fn list_keys_in(&mut self, manifest: Arc<Manifest>) {
        self.manifest = Some(manifest);
        self.ledger.reads_first = true;
    }

    /// Completes a copy only when the replicas on record have it, whichever the target lists.
    /// [`Request::Copy`] then waits for no replica: the caller does, with a [`Witness`].
    pub fn confirm_by(&mut self, records: Arc<dyn Records>) {
        self.records = Some((records, Witness::new(self.route.target_login.clone())));
    }

    /// Lets targets evict keys to make room, as a full cache does all the time.
    pub const fn allow_eviction(&mut self) {
        self.may_evict = true;
    }

    /// Copies a source that refuses replication commands, by a scan alone. The caller must verify
    /// that the source took no write until the copy is complete, and allow no snapshot.
    pub const fn assume_idle(&mut self) {
        self.is_idle = true;
    }

    /// Handles requests until no slot is followed, or the channel is closed.
    ///
    /// # Errors
    /// The source does not answer, or its log cannot be followed or has a gap. All copies are lost.
    pub async fn run(&mut self, requests: &mut mpsc::Receiver<Request>) -> Result<(), Error> {
        loop {
            let mut waiting = Vec::new();
            while let Ok(request) = requests.try_recv() {
                waiting.push(request);
            }
            self.handle(waiting).await?;
            if !self.ledger.routes.is_empty() {
                self.ends = Instant::now() + NEXT_SLOT_MAX;
            } else if self.ends <= Instant::now() {
                return Ok(());
            }
            self.tick().await?;
            self.unfollow_failed_targets();
            self.begin_pass().await?;
            self.take_batch().await?;
            if self.step(None).await? {
                self.end_pass().await;
                continue;
            }
            self.end_pass().await;
            for target in &mut self.targets {
                target.send(true).await;
            }
            let (idle, may_read) = (self.idle(), self.may_read_more());
            tokio::select! {
                request = requests.recv() => match request {
                    Some(request) => self.handle(vec![request]).await?,
                    None => return Ok(()),
                },
                filled = replication::fill(self.stream.as_mut()) => filled?,
                () = pass::next_batch(self.pass.as_mut()), if may_read => {}
                () = tokio::time::sleep(idle) => {}
            }
            self.follow(None, |_| ()).await?;
        }
    }

    /// When to run again at the latest.
    fn idle(&self) -> Duration {
        let next = self.pass.as_ref().unwrap_or(&self.next).wait();
        next.unwrap_or(TICK).min(self.pace.left().unwrap_or(TICK))
    }

    fn clock(&self) -> Clock {
        let date = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        Clock {
            now: Time::from_origin(self.began.elapsed()),
            date: u64::try_from(date.as_millis()).unwrap_or(u64::MAX),
        }
    }

    async fn tick(&mut self) -> Result<(), Error> {
        if self.ticked.elapsed() < TICK {
            return Ok(());
        }
        if self.pace.is_paused() {
            self.progress.skip(self.ticked.elapsed());
        }
        self.ticked = Instant::now();
        self.unfollow_abandoned();
        self.forget_left();
        if let Some(stream) = &mut self.stream {
            stream.keep_alive().await?;
        }
        // A server may close connections on which nothing is sent.
        self.master.call(&["PING"]).await?;
        if self.pending.is_empty() {
            self.source.call(&["PING"]).await?;
        }
        for number in 0..self.targets.len() {
            self.targets[number].check_memory().await;
            self.ledger.confirm(self.clock().now, number);
        }
        self.check_backlog()
    }

    /// The next read, if any. While clients wait for the slots in `held`, other slots are not read.
    fn next_read(&mut self, held: Option<&BTreeSet<SlotId>>) -> Option<Read> {
        // A value that is read before the log is followed would not stay in sync.
        if self.stream.is_none() && !self.is_idle {
            return None;
        }
        let is_due = self.pace.may_scan();
        let is_next = |read: &Read| match held {
            Some(held) => read.concerns(held),
            None => is_due || !read.is_of_scan(),
        };
        if let Some(at) = self.todo.iter().position(is_next) {
            return self.todo.remove(at);
        }
        if held.is_none()
            && self.may_read_more()
            && let Some(Phase::Scanning(scan)) = self.pass.as_mut().map(|pass| &mut pass.phase)
            && let Some(read) = scan.next_read()
        {
            return Some(read);
        }
        // During a scan, written keys are read in large batches.
        let is_searching = self.pass.as_ref().is_some_and(|it| it.phase.is_searching());
        if held.is_none() && is_searching && self.ledger.stale_len() < STALE_KEYS {
            return None;
        }
        let (db, keys) = self.ledger.stale(STALE_KEYS, held)?;
        let keys = Keys {
            db,
            keys: keys.into_iter().map(Bytes::from).collect(),
            is_found: false,
            is_timed: true,
        };
        Some(Read::Keys(keys, Aspect::Size))
    }

    /// Whether the pass may find more keys now.
    fn may_read_more(&self) -> bool {
        self.pace.may_scan() && self.ledger.stale_len() < STALE_MAX && self.todo.is_empty()
    }

    /// Processes one answer of the source; `false` if there is nothing to read.
    async fn step(&mut self, held: Option<&BTreeSet<SlotId>>) -> Result<bool, Error> {
        while self.pending.len() < PENDING_MAX {
            let Some(read) = self.next_read(held) else {
                break;
            };
            let pending = PendingRead::push(&mut self.source, &mut self.selected, read);
            self.pending.push_back(pending);
        }
        let is_paced = self.pending.front().is_some_and(|it| it.read.is_of_scan());
        let Some(copied) = self.take_next().await? else {
            return Ok(false);
        };
        if held.is_none() && is_paced {
            self.probe().await?;
            self.pace.rest(copied).await;
        }
        Ok(true)
    }

    /// Processes the answer to the oldest read in flight.
    async fn take_next(&mut self) -> Result<Option<Copied>, Error> {
        let Some(pending) = self.pending.pop_front() else {
            return Ok(None);
        };
        self.source.flush().await?;
        if let Read::Scan { db, .. } = pending.read {
            let is_wanted = |key: &[u8]| self.pass.iter().any(|it| it.slots.has_key(key));
            let page = pending.page(&mut self.source, is_wanted).await?;
            self.take_page(db, page);
            // A scan that finds no key reads no value, and the log would pile up at the source.
            if self.pending.is_empty()
                && let Some(stream) = &mut self.stream
            {
                stream.try_fill()?;
                self.follow(None, |_| ()).await?;
            }
            return Ok(Some(Copied::default()));
        }
        let answer = pending.answer(&mut self.source).await?;
        let mut written = HashSet::new();
        if let Some(offsets) = answer.offsets {
            self.follow(Some(offsets.start), |_| ()).await?;
            let note = |entry: &Entry| written.extend(entry.arguments());
            self.follow(Some(offsets.end), note).await?;
        }
        if let (Read::Keys(keys, aspect), Some(manifest)) = (&pending.read, &self.manifest) {
            manifest.add(keys.db, keys.present(*aspect, &answer.values))?;
        }
        if let Read::Keys(_, Aspect::Dump) = pending.read {
            let dumps = answer.values.iter().filter_map(|it| it.as_bytes());
            for version in dumps.filter_map(format::version).collect::<BTreeSet<_>>() {
                self.test_format(version).await;
            }
        }
        let is_of_scan = pending.read.is_of_scan();
        let copied = self.copier(written).take(pending.read, answer.values);
        let copied = copied.map_err(|why| broken(self.source.addr(), &why))?;
        if is_of_scan {
            self.progress.count(copied);
        } else {
            self.progress.count_written(copied);
        }
        for target in &mut self.targets {
            target.send(false).await;
        }
        Ok(Some(copied))
    }

    /// Finds out which targets read dumps of a version.
    async fn test_format(&mut self, version: u16) {
        for target in &mut self.targets {
            target.test_format(version).await;
        }
    }

    /// Measures the latency of the master: its clients have the same.
    async fn probe(&mut self) -> Result<(), Error> {
        if self.probed.elapsed() >= PROBE {
            self.probed = Instant::now();
            self.master.call(&["PING"]).await?;
            self.pace.answered(self.probed.elapsed());
        }
        Ok(())
    }

    fn copier(&mut self, written: HashSet<Bytes>) -> copy::Copy<'_> {
        copy::Copy {
            clock: self.clock(),
            ledger: &mut self.ledger,
            targets: &mut self.targets,
            todo: &mut self.todo,
            features: self.features,
            manifest: self.manifest.as_deref(),
            written,
        }
    }

    /// Applies the log: what has arrived, or everything up to an offset.
    async fn follow(&mut self, to: Option<u64>, mut each: impl FnMut(&Entry)) -> Result<(), Error> {
        let clock = self.clock();
        while let Some(stream) = &mut self.stream
            && to.is_none_or(|to| stream.position().offset < to)
        {
            let Some(entry) = stream.take()? else {
                if to.is_none() {
                    return Ok(());
                }
                let filled = tokio::time::timeout(ANSWER_MAX, stream.fill()).await;
                filled.map_err(|_| timed_out(self.source.addr()))??;
                continue;
            };
            each(&entry);
            match self.ledger.take(clock, &entry) {
                Verdict::Drop => {}
                Verdict::Forward { target, db } => self.forward(target, db, &entry).await,
                Verdict::Restart(cause) => {
                    let addr = self.route.master.clone();
                    return Err(Error::Invalidated { addr, cause });
                }
            }
        }
        Ok(())
    }

    /// Sends a command to a target. If the target lacks the command, its keys are read instead.
    async fn forward(&mut self, number: usize, db: u32, entry: &Entry) {
        let target = &mut self.targets[number];
        match portable::fit(entry, self.features, target.features) {
            Fit::Whole => target.forward(db, &entry.bytes),
            Fit::Without(omitted) => {
                let kept = (0..entry.count()).filter(|at| !omitted.contains(at));
                target.push(db, &kept.map(|at| entry.get(at)).collect::<Vec<_>>());
            }
            Fit::Never => self.ledger.reject(entry),
        }
        target.send(false).await;
    }

    /// Processes the answers to all reads in flight.
    async fn finish_reads(&mut self) -> Result<(), Error> {
        while self.take_next().await?.is_some() {}
        Ok(())
    }
}
