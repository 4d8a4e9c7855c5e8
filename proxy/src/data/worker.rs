//! One thread of the data path: what its sessions and connections share.
//!
//! Nothing in here is locked, because nothing leaves the thread. What the rest of the process
//! shares with it is in [`crate::data::shared`].

pub mod drive;
pub mod sweep;
pub mod unsafe_memory;
mod yields;

#[doc(hidden)]
pub use crate::data::{
    net::{poller, ready_set},
    stats::{counters, latency, metrics, seldom, slow},
};

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::HashMap;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use codis_core::command::Access;
use codis_core::slot::SlotId;
use tokio::sync::{Notify, watch};

use slotmap::SlotMap;

use self::drive::Peer;
use crate::data::backend::conn::{self, Conn};
use crate::data::backend::held::Held;
use crate::data::backend::lane::Lane;
use crate::data::backend::refused::Waiting;
use crate::data::client::listen;
use crate::data::net::poller::{PeerId, Poller};
use crate::data::net::ready_set::ReadySet;
use crate::data::net::socket::Listener;
use crate::data::routing::migrate::queues::Queues;
use crate::data::routing::parking::Parking;
use crate::data::session::Session;
use crate::data::session::buffer_pool::BufferPool;
use crate::data::shared::fence::{self, Fence};
pub use crate::data::shared::{Port, Shared};
use crate::data::stats::counters::Counters;
use crate::data::stats::slow::SlowLog;
use crate::route::{BackendId, Hold, Route, SlotSet, Table};
use crate::settings::Settings;

/// Clock and counters of one worker: all that a session needs of it.
#[derive(Debug)]
pub struct Local {
    /// Settings of the process.
    pub settings: Arc<Settings>,
    /// Who wants a turn.
    pub ready_set: ReadySet,
    /// Servers whose replicas are to be asked for writes at the end of this wake-up.
    pub(super) acks_due: RefCell<Vec<BackendId>>,
    /// Nothing was under way at the last look at deadlines.
    pub(super) dozing: Cell<bool>,
    pub(super) stirred: Notify,
    /// What waits for servers that are gone.
    pub(super) held: Held,
    /// Replicas that must have a write before it is confirmed.
    pub(super) write_ack: Cell<u16>,
    /// Buffers that nobody uses now.
    pub buffers: BufferPool,
    /// What holds this worker after it stood still.
    pub(super) worker_fence: fence::WorkerFence,
    fence: Arc<Fence>,
    port: Arc<Port>,
    origin: Instant,
    now: Cell<u64>,
    slow_after: u64,
}

impl Local {
    /// Something is under way: deadlines are looked at often again.
    pub fn stir(&self) {
        if self.dozing.replace(false) {
            self.stirred.notify_one();
        }
    }

    /// Reads the clock; once for each wake-up of a task.
    pub fn tick(&self) {
        let now = self.origin.elapsed().as_micros() as u64;
        let before = self.now.replace(now);
        let gap = now.saturating_sub(before);
        if gap > fence::STALL_MIN.as_micros() as u64 && before > 0 {
            let hold = self.settings.ha_hold.duration();
            self.worker_fence.raise(&self.fence, gap, now, hold);
        }
    }

    /// Microseconds since the process started, as of the last [`Local::tick`].
    pub fn now(&self) -> u64 {
        self.now.get()
    }

    /// What the worker counts.
    pub fn counters(&self) -> &Counters {
        &self.port.counters
    }

    /// Whether a request that took so many microseconds belongs into the slow log.
    pub fn is_slow(&self, micros: u64) -> bool {
        micros >= self.slow_after
    }

    /// The slow requests of the worker.
    pub fn slow(&self) -> &SlowLog {
        &self.port.slow
    }
}

/// Where a request goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    /// To a backend.
    To(BackendId),
    /// Nowhere yet: its slot is held.
    Park,
    /// To the queue of its slot, which migrates.
    Migrate(SlotId),
    /// Nowhere: its slot has no backend.
    Offline,
}

impl Target {
    /// Where a request goes whose slot is held or migrates.
    fn beside(slot: SlotId, route: &Route) -> Self {
        match (route.hold, route.master) {
            (Hold::Held | Hold::Cut, _) => Target::Park,
            (Hold::Open | Hold::Moving, None) => Target::Offline,
            (Hold::Open | Hold::Moving, Some(_)) => Target::Migrate(slot),
        }
    }
}

/// Connections to one backend, by [`Worker::place`].
type Lanes = Vec<Option<Rc<Conn>>>;

/// One worker.
#[derive(Debug)]
pub struct Worker {
    /// Clock and counters.
    pub local: Rc<Local>,
    /// What it shares with the process.
    pub shared: Arc<Shared>,
    pub(super) poller: Poller,
    pub(super) peers: RefCell<SlotMap<PeerId, Option<Peer>>>,
    /// Open sessions by id.
    pub sessions: RefCell<HashMap<u64, Rc<Session>>>,
    pub(super) table: RefCell<Arc<Table>>,
    pub(super) backends: RefCell<Vec<Lanes>>,
    pub(super) parked: RefCell<Parking>,
    pub(super) queues: RefCell<Queues>,
    pub(super) refused: RefCell<Waiting>,
    pub(super) draining: Cell<Option<u64>>,
    /// No more clients are taken in.
    pub(super) closing_door: watch::Sender<bool>,
    /// The sessions that spoke RESP3 were ended.
    pub(super) resp3_ended: Cell<bool>,
    /// Refused clients that are about to be closed.
    pub(super) leaving: Cell<usize>,
    /// Memory of the process when the worker last gave some back, or less if it was less since.
    pub(super) resident: Cell<u64>,
    tickets: Cell<u64>,
    sessions_next: Cell<u64>,
}

impl Worker {
    /// Worker number `index`.
    ///
    /// # Errors
    /// The process has no file descriptor left.
    pub fn new(shared: Arc<Shared>, index: usize) -> io::Result<Rc<Self>> {
        let local = Local {
            settings: shared.settings.clone(),
            ready_set: ReadySet::default(),
            acks_due: RefCell::default(),
            dozing: Cell::new(false),
            stirred: Notify::new(),
            held: Held::new(shared.held.clone()),
            write_ack: Cell::new(shared.write_ack()),
            buffers: BufferPool::default(),
            worker_fence: fence::WorkerFence::default(),
            fence: shared.fence.clone(),
            port: shared.ports[index].clone(),
            origin: shared.origin,
            now: Cell::new(shared.origin.elapsed().as_micros() as u64),
            slow_after: shared.settings.slow_after(),
        };
        let table = shared.table.load_full();
        // It has nothing in flight for whatever that table holds.
        let nothing = SlotSet::default();
        local.port.drained.tell(table.version, &nothing);
        local.port.applied.store(table.version, Ordering::Release);
        shared.acknowledged.notify_waiters();
        Ok(Rc::new(Self {
            local: Rc::new(local),
            table: RefCell::new(table),
            shared,
            poller: Poller::new()?,
            peers: RefCell::default(),
            sessions: RefCell::default(),
            backends: RefCell::default(),
            parked: RefCell::default(),
            queues: RefCell::default(),
            refused: RefCell::default(),
            draining: Cell::new(None),
            closing_door: watch::Sender::new(false),
            resp3_ended: Cell::new(false),
            leaving: Cell::new(0),
            resident: Cell::new(0),
            tickets: Cell::new(0),
            sessions_next: Cell::new((index as u64) << 48),
        }))
    }

    /// Settings of the process.
    pub fn settings(&self) -> &Settings {
        &self.local.settings
    }

    /// Whether the process ends.
    pub fn is_stopping(&self) -> bool {
        self.shared.stopping.load(Ordering::Relaxed)
    }

    /// A number for a session.
    pub fn next_session(&self) -> u64 {
        self.sessions_next.set(self.sessions_next.get() + 1);
        self.sessions_next.get()
    }

    /// A number for a request.
    pub fn next_ticket(&self) -> u64 {
        self.tickets.set(self.tickets.get() + 1);
        self.tickets.get()
    }

    pub(super) fn port(&self) -> &Port {
        &self.local.port
    }

    pub(super) fn hold(&self) -> u64 {
        self.shared.hold.micros()
    }

    /// Where a request for `slot` goes.
    #[inline]
    pub fn target(self: &Rc<Self>, slot: SlotId, access: Access, db: u16, lane: Lane) -> Target {
        let direct = self.table.borrow().direct(slot, access == Access::Read);
        match direct {
            Some(master) => Target::To(master),
            None => self.target_by_route(slot, access, db, lane),
        }
    }

    /// Where a request goes whose slot is held, migrates, is offline or is read from replicas.
    #[inline(never)]
    fn target_by_route(
        self: &Rc<Self>,
        slot: SlotId,
        access: Access,
        db: u16,
        lane: Lane,
    ) -> Target {
        let table = self.table.borrow();
        let route = table.route(slot);
        if route.hold != Hold::Open {
            return Target::beside(slot, route);
        }
        let Some(master) = route.master else {
            return Target::Offline;
        };
        if access != Access::Read {
            return Target::To(master);
        }
        let seed = self.tickets.get() as usize;
        for group in &route.replicas {
            for step in 0..group.len() {
                let replica = group[(seed + step) % group.len()];
                if self.is_readable(replica, db, lane) {
                    return Target::To(replica);
                }
            }
        }
        Target::To(master)
    }

    /// Whether a replica may be read now. One that was not used yet is dialled meanwhile.
    fn is_readable(self: &Rc<Self>, replica: BackendId, db: u16, lane: Lane) -> bool {
        let conn = self.conn(replica, db, lane);
        let readable = conn.is_readable(self.local.now());
        if !readable {
            conn.want();
        }
        readable
    }

    fn existing(&self, backend: BackendId, db: u16, lane: Lane) -> Option<Rc<Conn>> {
        let backends = self.backends.borrow();
        let lanes = backends.get(backend.index())?;
        lanes.get(self.place(db, lane))?.clone()
    }

    /// The connection to a backend, made when it is used first.
    #[inline]
    pub fn conn(self: &Rc<Self>, backend: BackendId, db: u16, lane: Lane) -> Rc<Conn> {
        let lane = self.lane(backend, lane);
        self.existing(backend, db, lane)
            .unwrap_or_else(|| self.new_conn(backend, db, lane))
    }

    #[cold]
    fn new_conn(self: &Rc<Self>, backend: BackendId, db: u16, lane: Lane) -> Rc<Conn> {
        let address = self.table.borrow().address(backend).clone();
        let mut conn = Conn::new(self.local.clone(), backend, address, db, lane);
        conn.acks = self
            .write_acks(backend)
            .map_or_else(OnceCell::new, OnceCell::from);
        self.add_conn(self.place(db, lane), conn)
    }

    /// Starts a connection, which is kept at `place`.
    pub(super) fn add_conn(self: &Rc<Self>, place: usize, conn: Conn) -> Rc<Conn> {
        let (backend, conn) = (conn.backend, Rc::new(conn));
        self.port().add_link(&conn.metrics);
        let mut backends = self.backends.borrow_mut();
        if backends.len() <= backend.index() {
            backends.resize_with(backend.index() + 1, Vec::new);
        }
        let lanes = &mut backends[backend.index()];
        if lanes.len() <= place {
            lanes.resize(place + 1, None);
        }
        lanes[place] = Some(conn.clone());
        tokio::task::spawn_local(conn::run(self.clone(), conn.clone()));
        conn
    }

    pub(super) fn conns(&self) -> Vec<Rc<Conn>> {
        self.backends
            .borrow()
            .iter()
            .flatten()
            .flatten()
            .cloned()
            .collect()
    }
}

impl Worker {
    /// Serves clients of `listeners` until the process stops.
    ///
    /// # Errors
    /// The runtime cannot watch sockets.
    pub async fn run(self: Rc<Self>, listeners: Vec<Listener>) -> io::Result<()> {
        let runtime = tokio::runtime::Handle::current();
        let _ = self.port().runtime.set(runtime.metrics());
        tokio::task::spawn_local(self.clone().sweep());
        let accept = |listener| listen::accept(self.clone(), listener);
        let accepting: Vec<_> = listeners
            .into_iter()
            .map(|listener| tokio::task::spawn_local(accept(listener)))
            .collect();
        let served = tokio::select! {
            served = self.clone().drive() => served,
            () = self.clone().follow(accepting) => Ok(()),
        };
        self.peers.borrow_mut().clear();
        served
    }
}
