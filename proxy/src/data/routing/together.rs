//! Requests with keys in several slots that are all on one server.
//!
//! A product of one group has all keys together, so its clients need no hash tags. Slots migrate
//! one by one, so such a request is served only while none of its slots is migrating. It keeps all
//! of its slots, because a change of any of their routes affects it.
//!
//! While it waits for one held slot, a later request of its client for another of its slots could
//! overtake it. So all later requests of that client are parked behind it, or stay unread.

use std::cell::Cell;
use std::rc::Rc;

use codis_core::slot::SlotId;

use super::dispatch::{Head, Rejection, Router, Target};
use crate::data::reply::{self, Outcome, Reply};
use crate::data::request::{Caller, Composite, Origin, Request};
use crate::data::session::Session;
use crate::route::{Hold, Route};

/// Such a request in progress.
#[derive(Debug)]
pub(crate) struct Together {
    router: Rc<Router>,
    caller: Caller,
    writes_sent: Cell<u32>,
    /// At least two.
    slots: Vec<SlotId>,
}

/// Returns the common target of `slots`, or `None` if they are apart or one is migrating.
fn common_target(router: &Router, db: u16, slots: &[SlotId]) -> Option<Target> {
    let table = router.backends.table.borrow();
    let routes = || slots.iter().map(|slot| table.route(*slot));
    let master = routes().next()?.master?;
    let is_there = |route: &Route| {
        route.master == Some(master) && route.migration.is_none() && route.hold != Hold::Moving
    };
    let is_held = routes().any(|route| route.hold_for(db).is_held());
    let target = if is_held {
        Target::Park
    } else {
        Target::To(master)
    };
    routes().all(is_there).then_some(target)
}

/// Returns true if an earlier request of the same client is parked and must run first.
pub(super) fn must_follow(request: &Request) -> bool {
    let session = request.session().filter(|it| !it.is_closed());
    let parked = session.and_then(|it| it.parked.get());
    parked.is_some_and(|ticket| ticket < request.ticket) && request.any_slot(|_| true)
}

impl Together {
    /// Admits the request if one server has all of its slots.
    pub(crate) fn admit(
        router: &Router,
        session: &Rc<Session>,
        head: Head,
        slots: &[SlotId],
    ) -> Result<(), Rejection> {
        match common_target(router, head.db, slots) {
            Some(Target::To(master)) => router.admit_at(session, head, master).map(drop),
            Some(_) => router.admit_waiting(head.len),
            None => Err(Rejection::Reply(reply::cross_group(), Outcome::Refused)),
        }
    }

    /// Returns the origin of the request.
    pub(crate) fn origin(router: Rc<Router>, caller: Caller, slots: Vec<SlotId>) -> Origin {
        Origin::Composite(
            Rc::new(Self {
                router,
                caller,
                writes_sent: Cell::new(0),
                slots,
            }),
            0,
        )
    }

    /// Parks the later requests of the client that are queued for a server.
    fn hold_later_requests(&self, ticket: u64) {
        self.caller.session.parked.set(Some(ticket));
        if ticket == self.router.local.last_ticket() {
            return;
        }
        for conn in self.router.backends.conns() {
            let later = conn.state.borrow_mut().take_queue(must_follow);
            later.into_iter().for_each(|it| self.router.park(it));
        }
    }

    /// Lets the later requests of the client continue, if they wait for this one. Returns true
    /// if they did.
    fn release_later_requests(&self, ticket: u64) -> bool {
        let session = &self.caller.session;
        let is_parked = session.parked.get() == Some(ticket);
        if is_parked {
            session.parked.set(None);
            session.wake();
        }
        is_parked
    }
}

impl Composite for Together {
    fn session(&self) -> &Rc<Session> {
        &self.caller.session
    }

    fn on_reply(
        &self,
        _: u32,
        request: &Request,
        backend: &str,
        reply: Reply<'_>,
        outcome: Outcome,
    ) {
        self.caller.complete(request, backend, reply, outcome);
        // It has failed while it was parked, so no new table dispatches the later requests.
        if self.release_later_requests(request.ticket) {
            let session = self.session();
            let is_later = |it: &Request| {
                it.ticket > request.ticket && it.session().is_some_and(|it| it.id == session.id)
            };
            let mut later = self.router.parked.borrow_mut().take_if(is_later);
            later.sort_by_key(|it| it.ticket);
            later.into_iter().for_each(|it| self.router.dispatch(it));
        }
    }

    fn dispatch(self: Rc<Self>, _: u32, request: Request) {
        let target = common_target(&self.router, request.db, &self.slots);
        if target == Some(Target::Park) {
            self.hold_later_requests(request.ticket);
        } else {
            self.release_later_requests(request.ticket);
        }
        match target {
            Some(target) => self.router.send(request, target),
            None => {
                let refusal = reply::cross_group();
                request.finish(Reply::Shared(refusal), Outcome::Refused);
            }
        }
    }

    fn may_resend(&self) -> bool {
        true
    }

    fn place(&self) -> Option<u64> {
        Some(self.caller.place)
    }

    fn writes_sent(&self) -> Option<&Cell<u32>> {
        Some(&self.writes_sent)
    }

    fn any_slot(&self, _: u32, test: &mut dyn FnMut(SlotId) -> bool) -> bool {
        self.slots.iter().copied().any(test)
    }
}
