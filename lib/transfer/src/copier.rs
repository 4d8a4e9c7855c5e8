//! Copies slots of one server to others, and keeps the copies in sync while clients write.
//!
//! The source sends its replication stream, and values that each belong to an offset of that
//! stream. Both are applied in the order of the offsets. So the targets always have the copied keys
//! as the source had them at one offset.
//!
//! [`machine`] makes the decisions. This module and its other children own the connections and the
//! clock.

mod admit;
mod caches;
mod complete;
mod counters;
mod doubts;
mod machine;
mod pass;
mod reads;
mod requests;

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use codis_core::pins::Pins;
use codis_core::time::Time;
use tokio::sync::mpsc;

use crate::ages::{HotKeys, Measure};
use crate::caveats::Accepted;
use crate::error::Error;
use crate::features::Features;
use crate::fence::Name;
use crate::ledger::Clock;
use crate::link::Link;
use crate::manifest::Manifest;
use crate::obstacle::Obstacle;
use crate::pace::Pace;
use crate::progress::{OVERTAKEN, Progress};
use crate::read::PendingRead;
use crate::replacement::Replacement;
use crate::replication::{self, ReplicationStream};
use crate::request::{Done, Request, Route};
use crate::sweep;
use crate::target::Target;
use crate::witness::{Records, Witness};
use machine::{Effect, Machine, Overloaded};
use pass::Loading;

/// How often connections are kept alive, and the memory of the targets is checked.
const TICK: Duration = Duration::from_secs(1);

/// How often a target is checked for the replies that its queued commands wait for.
const COLLECT: Duration = Duration::from_millis(1);

/// Copies the slots of one source.
#[derive(Debug)]
pub struct Copier {
    machine: Machine<Done>,
    route: Route,
    name: Name,
    pins: CurrentPins,
    /// The connection on which values are read.
    source: Link,
    /// The features of that server.
    features: Features,
    /// The database that is selected on `source`.
    selected: u32,
    /// The reads in flight on `source`, oldest first.
    pending: VecDeque<PendingRead>,
    /// The connection that measures the offset and the latency of the master.
    master: Link,
    /// Opened by the first pass.
    stream: Option<ReplicationStream>,
    /// No client writes to the source, so its replication stream is not followed.
    is_idle: bool,
    /// No client reads from it either.
    is_private: bool,
    replacement: Option<Arc<Replacement>>,
    /// The snapshot of the pass in progress.
    loading: Option<Loading>,
    targets: Vec<Target>,
    /// Targets may evict keys to make room.
    may_evict: bool,
    accepted: Accepted,
    /// Copies keep this age of their keys.
    measure: Option<Measure>,
    hot: HotKeys,
    manifest: Option<Arc<Manifest>>,
    records: Option<(Arc<dyn Records>, Witness)>,
    pace: Pace,
    progress: Arc<Progress>,
    /// The origin of the machine's time.
    began: Instant,
    ticked: Instant,
    probed: Instant,
}

/// Returns the pins of the product.
struct CurrentPins(Box<dyn Fn() -> Pins + Send + Sync>);

impl fmt::Debug for CurrentPins {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        (self.0)().fmt(f)
    }
}

impl Copier {
    /// Connects to the source. For a product with pins, call [`Self::use_pins`] next.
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
        let features = Features::of(&source.info("default").await?);
        // Reads should not change the LRU and LFU data of the keys.
        if features.has_no_touch() {
            match source.call(&["CLIENT", "NO-TOUCH", "ON"]).await {
                Ok(_) | Err(Error::Refused { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        let mut master = Link::open(&route.master, &route.login).await?;
        if features.is_cluster
            && let Some((db @ 1.., _)) = sweep::databases(&mut master).await?.pop()
        {
            // The stream of a cluster has no `PUBLISH`, so its database cannot be found.
            let server = read.to_owned();
            return Err(Obstacle::ClusterDatabase { server, db }.into());
        }
        let now = Instant::now();
        Ok(Self {
            machine: Machine::new(Time::ZERO),
            route,
            name,
            pins: CurrentPins(Box::new(Pins::default)),
            source,
            features,
            selected: 0,
            pending: VecDeque::new(),
            master,
            stream: None,
            is_idle: false,
            is_private: false,
            replacement: None,
            loading: None,
            targets: Vec::new(),
            may_evict: false,
            accepted: Accepted::default(),
            measure: None,
            hot: HotKeys::default(),
            manifest: None,
            records: None,
            pace,
            progress,
            began: now,
            ticked: now,
            probed: now,
        })
    }

    /// Maps keys to slots by the pins that `current` returns. It is called for each request, and a
    /// change ends all copies.
    pub fn use_pins(&mut self, current: impl Fn() -> Pins + Send + Sync + 'static) {
        self.pins = CurrentPins(Box::new(current));
    }

    /// Lists each key in a manifest before it is copied, and deletes no other key at a target.
    /// Keys of a snapshot are not listed, so the limits must allow none.
    pub fn list_keys_in(&mut self, manifest: Arc<Manifest>) {
        self.manifest = Some(manifest);
        self.machine.ledger.reads_first = true;
    }

    /// Completes a copy only when the replicas on record have it, whichever the target lists.
    /// [`Request::Copy`] then waits for no replica: the caller does, with a [`Witness`].
    ///
    /// This makes the copy a migration, whose targets do not serve the slots yet. They get canary
    /// keys that detect a flush, and each completion is published.
    pub fn confirm_by(&mut self, records: Arc<dyn Records>) {
        self.records = Some((records, Witness::new(self.route.target_login.clone())));
        self.machine.skip_replicas();
    }

    /// Continues despite these caveats. The caller must have searched the source for the others.
    pub fn accept(&mut self, accepted: Accepted) {
        self.accepted = accepted;
    }

    /// Lets targets evict keys to make room, as a full cache does all the time.
    pub const fn allow_eviction(&mut self) {
        self.may_evict = true;
    }

    /// Copies a source that refuses replication commands, by a scan alone. The caller must verify
    /// that the source accepted no write until the copy is complete, and allow no snapshot.
    pub const fn assume_idle(&mut self) {
        self.is_idle = true;
        self.machine.assume_idle();
    }

    /// Copies a source that has no other client. Its latency does not slow the copy, and the limits
    /// may allow a snapshot even with a manifest.
    pub const fn assume_private(&mut self) {
        self.is_private = true;
        self.assume_idle();
    }

    /// Copies a private source to targets whose clients use the same keys meanwhile.
    pub fn replace_keys(&mut self, replacement: Arc<Replacement>) {
        self.replacement = Some(replacement);
        self.assume_private();
    }

    /// Handles requests until no slot is followed, or the channel is closed.
    ///
    /// # Errors
    /// The source does not answer, or its replication stream cannot be followed or has a gap. All
    /// copies are lost.
    pub async fn run(&mut self, requests: &mut mpsc::Receiver<Request>) -> Result<(), Error> {
        loop {
            let mut waiting = Vec::new();
            while let Ok(request) = requests.try_recv() {
                waiting.push(request);
            }
            self.handle(waiting).await?;
            if self.machine.poll_finished(self.now()) {
                return Ok(());
            }
            self.tick().await?;
            self.unfollow_failed_targets();
            self.resolve_doubts(None).await?;
            self.begin_pass().await?;
            self.take_batch().await?;
            let has_read = self.step(None).await?;
            self.end_pass().await;
            if has_read || self.has_doubts(None) {
                continue;
            }
            let (mut idle, may_search) = (self.idle(), self.may_search());
            for target in &mut self.targets {
                if target.send_if_idle().await {
                    idle = idle.min(COLLECT);
                }
            }
            tokio::select! {
                request = requests.recv() => match request {
                    Some(request) => self.handle(vec![request]).await?,
                    None => return Ok(()),
                },
                filled = replication::fill(self.stream.as_mut()) => filled?,
                () = pass::next_batch(self.loading.as_mut()), if may_search => {}
                () = tokio::time::sleep(idle) => {}
            }
            self.follow(None, |_| ()).await?;
        }
    }

    /// Returns how long the copier may sleep.
    fn idle(&self) -> Duration {
        let timeout = self.machine.poll_timeout();
        let next = timeout.map_or(TICK, |at| at.since(self.now()));
        next.min(self.pace.left().unwrap_or(TICK))
    }

    /// Returns true if the limits and the backlog allow the pass to find more keys now.
    fn may_search(&self) -> bool {
        self.pace.may_scan() && self.machine.has_room()
    }

    fn now(&self) -> Time {
        Time::from_origin(self.began.elapsed())
    }

    fn clock(&self) -> Clock {
        let date = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        Clock {
            now: self.now(),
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
        if !self.pace.may_scan() {
            self.progress.note_activity();
        }
        self.ticked = Instant::now();
        self.machine.handle_cancelled(Done::is_closed);
        self.execute_effects();
        if let Some(stream) = &mut self.stream {
            stream.keep_alive().await?;
        }
        // A server may close idle connections.
        self.master.ping().await?;
        if self.pending.is_empty() {
            self.source.ping().await?;
        }
        for number in 0..self.targets.len() {
            self.targets[number].poll_memory().await;
            self.machine.ledger.confirm(self.now(), number);
        }
        self.refresh_hot_keys().await?;
        let outcome = self.machine.handle_tick();
        self.execute_effects();
        outcome.map_err(|Overloaded| Error::Overtaken(self.route.master.clone()))
    }

    fn execute_effects(&mut self) {
        while let Some(effect) = self.machine.poll_effect() {
            match effect {
                Effect::Answer(done, outcome) => drop(done.send(outcome)),
                Effect::CloseSnapshot => self.loading = None,
                Effect::ReportRescan(reason) => {
                    let server = self.source.addr();
                    tracing::info!(server, %reason, "the snapshot is dropped: keys are scanned");
                    self.progress.begin();
                }
                Effect::ReportCursor(cursor) => self.progress.scan(&cursor),
                Effect::ReportCopied => self.progress.end(),
                Effect::ReportBacklog(keys) => self.progress.set_backlog(keys),
                Effect::ReportOvertaken(backlog) => {
                    tracing::warn!(server = self.route.master, backlog, "{OVERTAKEN}");
                }
            }
        }
    }
}
