//! Routes requests by the current table.
//!
//! A new request is first *admitted*, which may fail or have to wait for room, and only then taken
//! from the client's buffer. A request that has waited, was refused, or lost its server is
//! *dispatched*, whether there is room or not.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::{Rc, Weak};
use std::sync::Arc;

use bytes::Bytes;
use codis_core::command::Access;
use codis_core::slot::SlotId;

use super::migrate::queues::Queues;
use super::together;
use crate::data::backend::conn::Conn;
use crate::data::backend::pool::{Backends, Reroute};
use crate::data::reply::{self, Outcome, Reply};
use crate::data::request::wait_queue::WaitQueue;
use crate::data::request::{Lane, Origin, Request};
use crate::data::session::Session;
use crate::data::session::local::Local;
use crate::route::{BackendId, Hold, Table};

/// Where a request goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Target {
    /// To a backend.
    To(BackendId),
    /// Nowhere yet: its slot is held.
    Park,
    /// To the queue of its slot, which is migrating.
    Migrate(SlotId),
    /// Nowhere: its slot has no backend.
    Offline,
}

/// What routing needs to know about a request that is still in the client's buffer.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Head {
    /// Its length in the buffer.
    pub len: usize,
    pub access: Access,
    pub db: u16,
    pub lane: Lane,
}

/// Why a request is not admitted.
#[derive(Debug)]
pub(crate) enum Rejection {
    /// A queue is full. The session is woken when it has room.
    NoRoom,
    /// The client gets this reply.
    Reply(Bytes, Outcome),
}

impl Rejection {
    pub(super) const fn failed(reply: Bytes) -> Self {
        Self::Reply(reply, Outcome::Failed)
    }
}

/// The routing state of one worker.
#[derive(Debug)]
pub(crate) struct Router {
    pub(crate) local: Rc<Local>,
    pub(crate) backends: Rc<Backends>,
    /// Requests for held slots.
    pub(super) parked: RefCell<WaitQueue>,
    /// Requests for migrating slots.
    pub(super) queues: RefCell<Queues>,
    /// The number of jobs in progress. A job may outlive its session.
    pub(crate) jobs: Cell<usize>,
}

impl Reroute for Router {
    fn reroute(self: Rc<Self>, request: Request) {
        self.dispatch(request);
    }
}

impl Router {
    pub(crate) fn new(local: Rc<Local>) -> Rc<Self> {
        Rc::new_cyclic(|router: &Weak<Self>| Self {
            backends: Rc::new(Backends::new(local.clone(), router.clone())),
            local,
            parked: RefCell::default(),
            queues: RefCell::default(),
            jobs: Cell::new(0),
        })
    }

    /// Switches to another table. Waiting requests are sent by the new routes, oldest first, before
    /// any new request is read.
    pub(crate) fn apply(self: &Rc<Self>, next: Arc<Table>) {
        let before = self.backends.table.borrow().clone();
        let moves = self.backends.set_table(next.clone());
        let mut again = self.take_opened(&next);
        again.extend(self.take_queues());
        again.extend(self.backends.recall(&moves));
        // The slot of such a request is no longer that of its keys.
        let is_repinned = |it: &Request| before.pins.slot(it.db) != next.pins.slot(it.db);
        if before.pins != next.pins {
            again.extend(self.parked.borrow_mut().take_if(is_repinned));
        }
        again.sort_by_key(|request| request.ticket);
        // A retry of a failed request must not run after the later ones of its client.
        let mut failed = BTreeSet::new();
        for mut request in again {
            if is_repinned(&request) {
                let session = request.session().map(|it| it.id);
                let is_plain = matches!(request.origin, Origin::Client(_));
                let pin = request.slot.and(next.pins.slot(request.db));
                if pin.is_none() || !is_plain || failed.contains(&session) {
                    failed.insert(session);
                    request.finish(Reply::Shared(reply::PIN_CHANGED), Outcome::Failed);
                    continue;
                }
                request.slot = pin;
            }
            self.dispatch(request);
        }
        self.backends.report_applied();
    }

    pub(crate) fn has_jobs(&self) -> bool {
        self.jobs.get() > 0
    }

    /// Returns where a request for `slot` goes.
    #[inline]
    pub(crate) fn target(&self, slot: SlotId, access: Access, db: u16, lane: Lane) -> Target {
        let is_read = access == Access::Read;
        let direct = self.backends.table.borrow().direct(slot, is_read);
        direct.map_or_else(|| self.target_by_route(slot, access, db, lane), Target::To)
    }

    /// The slow path: the slot is held, migrating, offline, or read from replicas.
    #[inline(never)]
    fn target_by_route(&self, slot: SlotId, access: Access, db: u16, lane: Lane) -> Target {
        let table = self.backends.table.borrow();
        let route = table.route(slot);
        let master = match (route.hold_for(db), route.master) {
            (Hold::Held | Hold::Cut, _) => return Target::Park,
            (Hold::Open | Hold::Moving, None) => return Target::Offline,
            (Hold::Moving, Some(_)) => return Target::Migrate(slot),
            (Hold::Open, Some(master)) => master,
        };
        if access != Access::Read {
            return Target::To(master);
        }
        let seed = self.local.last_ticket() as usize;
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

    /// Returns true if a replica may be read now. An unused one is dialled meanwhile.
    fn is_readable(&self, replica: BackendId, db: u16, lane: Lane) -> bool {
        let conn = self.backends.conn(replica, db, lane);
        let readable = conn.is_readable(self.local.now());
        if !readable {
            conn.want();
        }
        readable
    }

    /// Returns a slot of the first master that is not known to be down. Clients take the proxy for
    /// one server, so they should not see another one each time.
    pub(crate) fn slot_of_any_master(&self, head: Head) -> SlotId {
        let table = self.backends.table.borrow().clone();
        let mut down = None;
        let is_served = |slot: &SlotId| {
            let route = table.route(*slot);
            let master = route
                .master
                .filter(|_| route.hold_for(head.db) == Hold::Open);
            let Some(master) = master.filter(|master| down != Some(*master)) else {
                return false;
            };
            let is_down = self.backends.conn(master, head.db, head.lane).has_failed();
            down = is_down.then_some(master);
            !is_down
        };
        SlotId::all().find(is_served).unwrap_or_default()
    }

    /// Admits a request for one slot. Returns its connection, or `None` if it must be dispatched.
    #[inline]
    pub(crate) fn admit(
        &self,
        session: &Rc<Session>,
        head: Head,
        slot: SlotId,
    ) -> Result<Option<Rc<Conn>>, Rejection> {
        match self.target(slot, head.access, head.db, head.lane) {
            Target::To(backend) => self.admit_at(session, head, backend).map(Some),
            Target::Park | Target::Migrate(_) => self.admit_waiting(head.len).map(|()| None),
            Target::Offline => Err(Rejection::failed(reply::SLOT_NOT_READY)),
        }
    }

    /// Admits a request for one backend, and returns its connection.
    #[inline]
    pub(crate) fn admit_at(
        &self,
        session: &Rc<Session>,
        head: Head,
        backend: BackendId,
    ) -> Result<Rc<Conn>, Rejection> {
        let conn = self.backends.conn(backend, head.db, head.lane);
        if conn.is_full(session) {
            return Err(Rejection::NoRoom);
        }
        Ok(conn)
    }

    /// Sends a request by the current routes.
    pub(crate) fn dispatch(self: &Rc<Self>, request: Request) {
        if together::must_follow(&request) {
            return self.park(request);
        }
        if let Origin::Composite(whole, part) = &request.origin {
            let (whole, part) = (whole.clone(), *part);
            return whole.dispatch(part, request);
        }
        let Some(slot) = request.slot else {
            return fail_removed(request);
        };
        let target = self.target(slot, request.access, request.db, request.lane);
        self.send(request, target);
    }

    pub(crate) fn send(self: &Rc<Self>, request: Request, target: Target) {
        match target {
            Target::To(backend) => {
                let conn = self.backends.conn(backend, request.db, request.lane);
                conn.push(&self.backends, request);
            }
            Target::Park => self.park(request),
            Target::Migrate(_) => self.migrate(request),
            Target::Offline => {
                request.finish(Reply::Shared(reply::SLOT_NOT_READY), Outcome::Failed)
            }
        }
    }
}

/// Fails a request for a fixed backend that is no longer in the table.
pub(crate) fn fail_removed(request: Request) {
    let reply = Reply::Shared(reply::backend_failure("backend was removed"));
    request.finish(reply, Outcome::Failed);
}
