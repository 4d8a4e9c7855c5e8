//! The connections of one worker to its backends, and the route table that they follow.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::{BTreeSet, HashMap};
use std::rc::{Rc, Weak};
use std::sync::Arc;

use tokio::sync::Notify;

use super::companions::Companions;
use super::conn::{self, Conn};
use super::exclusive;
use super::flow::WIDTH_MAX;
use super::notices::Tracker;
use super::refused::Refused;
use super::scripts::KnownScripts;
use super::undecided::Undecided;
use crate::data::request::wait_queue::WaitQueue;
use crate::data::request::{Lane, Request};
use crate::data::session::Session;
use crate::data::session::local::Local;
use crate::data::shared::Shared;
use crate::data::shared::scripts::Name;
use crate::route::{BackendId, Table};
use crate::settings::Settings;

/// Sends a request again that a connection cannot serve. The routing layer implements it.
pub(crate) trait Reroute {
    fn reroute(self: Rc<Self>, request: Request);
}

/// The connections to one backend, indexed by [`Backends::place`].
type Lanes = Vec<Option<Rc<Conn>>>;

/// The backend connections of one worker.
#[derive(Debug)]
pub(crate) struct Backends {
    pub(crate) local: Rc<Local>,
    pub(crate) shared: Arc<Shared>,
    pub(crate) table: RefCell<Arc<Table>>,
    pub(super) lanes: RefCell<Vec<Lanes>>,
    pub(crate) companions: Companions,
    pub(super) refused: RefCell<WaitQueue<Refused>>,
    pub(super) undecided: RefCell<Vec<Undecided>>,
    pub(super) known_scripts: RefCell<KnownScripts>,
    /// By slot: the version of the table in which its group last had a new master.
    pub(super) replaced: RefCell<HashMap<u16, u64>>,
    /// The version of the table whose held slots still have requests in flight.
    pub(super) draining: Cell<Option<u64>>,
    /// The last ticket before a server has closed a link, or 0 if a failover has explained that.
    pub(super) suspect_to: Cell<u64>,
    pub(crate) exclusive: exclusive::Pool,
    /// The scripts that other proxies are being asked for.
    pub(super) script_searches: RefCell<BTreeSet<Name>>,
    pub(super) trackers: RefCell<HashMap<BackendId, Rc<Tracker>>>,
    /// Notified when the table or a lease has changed, a link has opened, or the fence has been
    /// lifted.
    pub(crate) changed: Notify,
    router: Weak<dyn Reroute>,
}

impl Backends {
    pub(crate) fn new(local: Rc<Local>, router: Weak<dyn Reroute>) -> Self {
        Self {
            shared: local.shared.clone(),
            table: RefCell::new(local.shared.table.load_full()),
            local,
            lanes: RefCell::default(),
            companions: Companions::new(),
            refused: RefCell::default(),
            undecided: RefCell::default(),
            known_scripts: RefCell::default(),
            replaced: RefCell::default(),
            draining: Cell::new(None),
            suspect_to: Cell::new(0),
            exclusive: exclusive::Pool::default(),
            script_searches: RefCell::default(),
            trackers: RefCell::default(),
            changed: Notify::new(),
            router,
        }
    }

    pub(super) fn settings(&self) -> &Settings {
        &self.local.settings
    }

    /// Returns how long a request may wait for a master, in microseconds.
    pub(super) fn hold(&self) -> u64 {
        self.shared.hold.micros()
    }

    pub(super) fn reroute(&self, request: Request) {
        if let Some(router) = self.router.upgrade() {
            router.reroute(request);
        }
    }

    /// Returns true if `backend` is the master of a slot, or the source of its migration.
    pub(super) fn is_master(&self, backend: BackendId) -> bool {
        self.table.borrow().is_master(backend)
    }

    /// Returns the connection to a backend. It is created on first use.
    #[inline]
    pub(crate) fn conn(self: &Rc<Self>, backend: BackendId, db: u16, lane: Lane) -> Rc<Conn> {
        let lane = self.lane(backend, lane);
        self.existing(backend, self.place(db, lane))
            .unwrap_or_else(|| self.new_conn(backend, db, lane))
    }

    /// Returns true if `conn` is the connection to its backend that a request uses.
    pub(super) fn carries(&self, conn: &Conn, request: &Request) -> bool {
        let lane = self.lane(conn.backend, request.lane);
        self.place(request.db, lane) == self.place(conn.db, conn.lane)
    }

    /// Maps a session's lane to one of the parallel connections of a backend.
    fn lane(&self, backend: BackendId, lane: Lane) -> Lane {
        let settings = self.settings();
        let primary = settings.backend_primary_parallel;
        let replica = settings.backend_replica_parallel;
        if lane.number == 0 || primary == replica {
            return lane;
        }
        let parallel = if self.is_master(backend) {
            primary
        } else {
            replica
        };
        let number = lane.number % parallel.max(1);
        Lane { number, ..lane }
    }

    /// Returns the index of the connection for a database and a lane. Index 0 is for `WAIT`.
    fn place(&self, db: u16, lane: Lane) -> usize {
        let lanes = usize::from(self.settings().lanes());
        let number = usize::from(db) * lanes + usize::from(lane.number);
        let number = number * usize::from(WIDTH_MAX) + usize::from(lane.companion);
        1 + 4 * number + 2 * usize::from(lane.is_no_touch) + usize::from(lane.is_resp3())
    }

    pub(super) fn existing(&self, backend: BackendId, place: usize) -> Option<Rc<Conn>> {
        let lanes = self.lanes.borrow();
        lanes.get(backend.index())?.get(place)?.clone()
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

    /// Starts a connection, and stores it at `place`.
    pub(super) fn add_conn(self: &Rc<Self>, place: usize, conn: Conn) -> Rc<Conn> {
        let (backend, conn) = (conn.backend, Rc::new(conn));
        self.local.port.add_link(&conn.metrics);
        let mut all = self.lanes.borrow_mut();
        if all.len() <= backend.index() {
            all.resize_with(backend.index() + 1, Vec::new);
        }
        let lanes = &mut all[backend.index()];
        if lanes.len() <= place {
            lanes.resize(place + 1, None);
        }
        lanes[place] = Some(conn.clone());
        tokio::task::spawn_local(conn::run(self.clone(), conn.clone()));
        conn
    }

    pub(crate) fn conns(&self) -> Vec<Rc<Conn>> {
        let lanes = self.lanes.borrow();
        lanes.iter().flatten().flatten().cloned().collect()
    }

    /// Returns a connection to each master.
    pub(crate) fn masters(self: &Rc<Self>, db: u16, lane: Lane) -> Vec<Rc<Conn>> {
        let table = self.table.borrow().clone();
        (0..table.addresses.len() as u32)
            .map(BackendId)
            .filter(|backend| table.is_master(*backend))
            .map(|backend| self.conn(backend, db, lane))
            .collect()
    }

    /// Returns a connection that is up to each replica that has one.
    pub(crate) fn live_replicas(&self) -> Vec<Rc<Conn>> {
        let mut live = self.conns();
        live.retain(|conn| conn.is_up() && !self.is_master(conn.backend));
        live.dedup_by_key(|conn| conn.backend);
        live
    }

    /// Frees the partial replies of a closed session. A hung server would keep them in memory.
    pub(crate) fn discard_replies(&self, session: &Rc<Session>) {
        for conn in self.conns() {
            for whole in conn
                .state
                .borrow()
                .requests()
                .filter_map(Request::composite)
            {
                if Rc::ptr_eq(whole.session(), session) {
                    whole.discard_replies();
                }
            }
        }
    }

    /// Lowers the stall fence once a dashboard has confirmed the routes, or the hold has passed.
    pub(crate) fn check_fence(&self) {
        let worker_fence = &self.local.worker_fence;
        if !worker_fence.is_up() {
            return;
        }
        let Some((stall, lifted)) = worker_fence.fall(&self.shared.fence, self.local.now()) else {
            return;
        };
        if lifted {
            tracing::info!(stall, "dashboard confirmed the routes");
        } else {
            tracing::warn!(
                stall,
                "dashboard did not confirm the routes within ha_hold; continuing with the old ones"
            );
        }
        self.resume();
        self.changed.notify_waiters();
    }

    /// Schedules the links whose queues were held back.
    pub(super) fn resume(&self) {
        for conn in self.conns() {
            conn.state.borrow_mut().resume();
        }
    }
}
