//! Requests with keys in several slots, while all of these are on one server.
//!
//! A product of one group has all keys together, and its clients need no hash tags. Slots move one
//! by one, so such a request is served only while none of its slots moves, and it remembers all of
//! them: a change of any of their routes concerns it.

use std::rc::Rc;

use codis_core::command::{Access, Command, CrossSlot};
use codis_core::slot::SlotId;

use crate::data::client::io::Io;
use crate::data::commands::Head;
use crate::data::reply::{self, Reply};
use crate::data::request::{Origin, Outcome, Request};
use crate::data::session::Session;
use crate::data::worker::Worker;
use crate::route::{BackendId, Hold, Route};

/// The slots of a request, and the place in its session that waits.
#[derive(Debug)]
pub struct Together {
    /// Whose it is.
    pub session: Rc<Session>,
    /// The place in the session's ring.
    pub place: u64,
    /// At least two.
    pub slots: Vec<SlotId>,
}

/// Where several slots are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Home {
    /// All on this server.
    One(BackendId),
    /// One is held, and the others are where it was.
    Held,
    /// On several servers, or one of them moves.
    Apart,
}

impl Worker {
    fn home(&self, slots: &[SlotId]) -> Home {
        let table = self.table.borrow();
        let routes: Vec<&Route> = slots.iter().map(|slot| table.route(*slot)).collect();
        let master = routes.first().and_then(|route| route.master);
        let is_there = |route: &&Route| {
            route.master == master && route.migration.is_none() && route.hold != Hold::Moving
        };
        match master {
            Some(master) if routes.iter().all(is_there) => {
                if routes.iter().any(|route| route.hold.is_held()) {
                    Home::Held
                } else {
                    Home::One(master)
                }
            }
            Some(_) | None => Home::Apart,
        }
    }

    /// Sends such a request by the routes of now.
    pub(crate) fn dispatch_together(self: &Rc<Self>, slots: &[SlotId], request: Request) {
        match self.home(slots) {
            Home::One(master) => {
                let conn = self.conn(master, request.db, request.lane);
                conn.push(self, request);
            }
            Home::Held => self.park(request),
            Home::Apart => {
                let refusal = reply::error(&CrossSlot.to_string());
                request.finish(Reply::Shared(refusal), Outcome::Refused);
            }
        }
    }
}

impl Io {
    /// Forwards a request with keys in several slots if one server has them all. Gives `false`, and
    /// takes nothing, when there is no room for it.
    #[cold]
    pub(crate) fn forward_together(&mut self, mut head: Head, command: Command) -> bool {
        let slots = command.slots(self);
        let lane = self.lane();
        match self.worker.home(&slots) {
            Home::One(master) => {
                if self
                    .worker
                    .conn(master, self.db, lane)
                    .is_full(&self.session)
                {
                    return false;
                }
            }
            Home::Held if self.worker.admits(head.len) => {}
            Home::Held => {
                self.answer(head, reply::SLOT_WAIT_FULL, Outcome::Failed);
                return true;
            }
            Home::Apart => {
                self.answer(head, reply::error(&CrossSlot.to_string()), Outcome::Refused);
                return true;
            }
        }
        if head.access == Access::Read {
            // Slots may have replicas of their own, but the master has all of them.
            head.access = Access::ReadMaster;
        }
        let shared = &self.worker.shared;
        if shared.crossing.is_due() {
            tracing::warn!(
                command = self.arg_text(0),
                client = self.session.peer(),
                "request with keys in several slots: it fails once they are on several servers, \
                 so give the keys a common {{tag}}"
            );
        }
        self.worker.local.counters().crossing.add(1);
        let raw = self.take_raw(head.len);
        let request = self.request(head, raw, None);
        let Origin::Session(session, place) = request.origin.clone() else {
            return true;
        };
        let whole = Together {
            session,
            place,
            slots,
        };
        let origin = Origin::Together(Rc::new(whole));
        self.worker.dispatch(Request { origin, ..request });
        true
    }
}
