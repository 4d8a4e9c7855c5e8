//! The state of one worker thread that all layers use: its clock, counters and sockets.

use std::cell::{Cell, RefCell};
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use codis_core::time::Time;
use tokio::sync::Notify;

use super::abandoned::DELAY_MAX;
use super::buffer_pool::BufferPool;
use super::subscriptions::Subscriptions;
use crate::data::net::peers::Peers;
use crate::data::net::ready_set::ReadySet;
use crate::data::shared::fence::{self, WorkerFence};
use crate::data::shared::held::HoldBudget;
use crate::data::shared::{Port, Shared, random_start};
use crate::data::stats::counters::Counters;
use crate::data::stats::hot::Samplers;
use crate::data::stats::slow::SlowLog;
use crate::route::BackendId;
use crate::settings::Settings;

/// The state of one worker. It needs no locks, because it never leaves the thread.
#[derive(Debug)]
pub(crate) struct Local {
    /// Settings of the process.
    pub settings: Arc<Settings>,
    /// What the worker shares with the rest of the process.
    pub shared: Arc<Shared>,
    /// Sessions and links that want a turn.
    pub ready_set: ReadySet,
    /// Unused buffers.
    pub buffers: BufferPool,
    pub(crate) peers: Peers,
    pub(super) subscriptions: Subscriptions,
    /// Servers for which a `WAIT` round starts at the end of this loop iteration.
    pub(crate) acks_due: RefCell<Vec<BackendId>>,
    /// Replicas that must have a write before it is confirmed.
    pub(crate) write_ack: Cell<u16>,
    /// Nothing was in progress at the last sweep.
    pub(crate) is_idle: Cell<bool>,
    pub(crate) became_busy: Notify,
    /// Changes whenever a client closes, or turns out to read after that.
    pub(crate) hang_ups: Cell<u64>,
    /// The closed clients to which a connection or a request still refers.
    pub(crate) hung_up: Cell<usize>,
    pub(crate) held: HoldBudget,
    pub(crate) worker_fence: WorkerFence,
    pub(crate) port: Arc<Port>,
    pub(crate) samplers: Samplers,
    origin: Instant,
    now: Cell<u64>,
    resumed_at: Cell<u64>,
    slow_after: u64,
    tickets: Cell<u64>,
}

impl Local {
    /// Creates the state of worker number `index`.
    pub(crate) fn new(shared: Arc<Shared>, index: usize) -> io::Result<Self> {
        Ok(Self {
            settings: shared.settings.clone(),
            ready_set: ReadySet::default(),
            buffers: BufferPool::default(),
            peers: Peers::new()?,
            subscriptions: Subscriptions::default(),
            acks_due: RefCell::default(),
            write_ack: Cell::new(shared.write_ack()),
            is_idle: Cell::new(false),
            became_busy: Notify::new(),
            hang_ups: Cell::new(0),
            hung_up: Cell::new(0),
            held: HoldBudget::new(shared.held.clone()),
            worker_fence: WorkerFence::default(),
            port: shared.ports[index].clone(),
            samplers: Samplers::new(random_start()),
            origin: shared.origin,
            now: Cell::new(shared.origin.elapsed().as_micros() as u64),
            slow_after: shared.settings.slow_after(),
            resumed_at: Cell::new(0),
            tickets: Cell::new(0),
            shared,
        })
    }

    /// Records that a request is in progress, so that deadlines are checked often again.
    pub(crate) fn mark_busy(&self) {
        if self.is_idle.replace(false) {
            self.became_busy.notify_one();
        }
    }

    /// Reads the clock; once for each wake-up of a task.
    pub(crate) fn tick(&self) {
        let now = self.origin.elapsed().as_micros() as u64;
        let before = self.now.replace(now);
        let gap = now.saturating_sub(before);
        if gap > DELAY_MAX {
            self.resumed_at.set(now);
        }
        if gap > fence::STALL_MIN.as_micros() as u64 && before > 0 {
            let hold = self.settings.ha_hold.duration();
            self.worker_fence.raise(&self.shared.fence, gap, now, hold);
        }
    }

    /// Returns the microseconds since the process started, as of the last [`Local::tick`].
    pub(crate) fn now(&self) -> u64 {
        self.now.get()
    }

    /// Returns [`Local::now`] for pure code.
    pub(crate) fn time(&self) -> Time {
        Time::from_origin(Duration::from_micros(self.now()))
    }

    /// Returns true shortly after the worker has not run for a while, so that input may be old.
    pub(crate) fn has_just_resumed(&self) -> bool {
        self.now() - self.resumed_at.get() < DELAY_MAX
    }

    /// Returns the number for a new request.
    pub(crate) fn next_ticket(&self) -> u64 {
        self.tickets.set(self.tickets.get() + 1);
        self.tickets.get()
    }

    /// Returns the number of the latest request.
    pub(crate) fn last_ticket(&self) -> u64 {
        self.tickets.get()
    }

    /// Returns the counters of the worker.
    pub(crate) fn counters(&self) -> &Counters {
        &self.port.counters
    }

    /// Returns true if a request that took `micros` belongs in the slow log.
    pub(crate) fn is_slow(&self, micros: u64) -> bool {
        micros >= self.slow_after
    }

    /// Counts a request that a server has answered, for the hot keys.
    #[inline]
    pub(crate) fn note_load(&self, db: u16, raw: &[u8], reply_bytes: usize) {
        if let Some(weight) = self.samplers.sample(raw.len() + reply_bytes) {
            self.port.hot.add(self.now(), db, raw, weight);
        }
    }

    /// Returns the slow log of the worker.
    pub(crate) fn slow(&self) -> &SlowLog {
        &self.port.slow
    }
}
