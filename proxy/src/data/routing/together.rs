//! Requests with keys in several slots that are all on one server.
//!
//! A product of one group has all keys together, so its clients need no hash tags. Slots migrate
//! one by one, so such a request is served only while none of its slots is migrating. It keeps all
//! of its slots, because a change of any of their routes affects it.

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
    /// At least two.
    slots: Vec<SlotId>,
}

/// Returns the common target of `slots`, or `None` if they are apart or one is migrating.
fn common_target(router: &Router, slots: &[SlotId]) -> Option<Target> {
    let table = router.backends.table.borrow();
    let routes = || slots.iter().map(|slot| table.route(*slot));
    let master = routes().next()?.master?;
    let is_there = |route: &Route| {
        route.master == Some(master) && route.migration.is_none() && route.hold != Hold::Moving
    };
    let is_held = routes().any(|route| route.hold.is_held());
    let target = if is_held {
        Target::Park
    } else {
        Target::To(master)
    };
    routes().all(is_there).then_some(target)
}

impl Together {
    /// Admits the request if one server has all of its slots.
    pub fn admit(
        router: &Router,
        session: &Rc<Session>,
        head: Head,
        slots: &[SlotId],
    ) -> Result<(), Rejection> {
        match common_target(router, slots) {
            Some(Target::To(master)) => router.admit_at(session, head, master).map(drop),
            Some(_) => router.admit_waiting(head.len),
            None => Err(Rejection::Reply(reply::cross_group(), Outcome::Refused)),
        }
    }

    /// Returns the origin of the request.
    pub fn origin(router: Rc<Router>, caller: Caller, slots: Vec<SlotId>) -> Origin {
        Origin::Composite(
            Rc::new(Self {
                router,
                caller,
                slots,
            }),
            0,
        )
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
    }

    fn dispatch(self: Rc<Self>, _: u32, request: Request) {
        match common_target(&self.router, &self.slots) {
            Some(target) => self.router.send(request, target),
            None => {
                let refusal = reply::cross_group();
                request.finish(Reply::Shared(refusal), Outcome::Refused);
            }
        }
    }

    fn any_slot(&self, _: u32, test: &mut dyn FnMut(SlotId) -> bool) -> bool {
        self.slots.iter().copied().any(test)
    }
}
