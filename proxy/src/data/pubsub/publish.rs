//! `PUBLISH` and `SPUBLISH`: a request for one slot, whose reply counts clients instead of proxies.

use std::cell::Cell;
use std::rc::Rc;

use codis_core::command::Access;
use codis_core::slot::SlotId;

use crate::data::reply::{Outcome, Reply};
use crate::data::request::{Caller, Composite, Request};
use crate::data::routing::dispatch::{Router, Target};
use crate::data::session::Session;

/// Such a request in progress.
#[derive(Debug)]
pub(crate) struct Publish {
    pub router: Rc<Router>,
    pub caller: Caller,
    pub writes_sent: Cell<u32>,
    pub slot: SlotId,
}

impl Composite for Publish {
    fn place(&self) -> Option<u64> {
        Some(self.caller.place)
    }

    fn writes_sent(&self) -> Option<&Cell<u32>> {
        Some(&self.writes_sent)
    }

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
        let pubsub = &self.router.local.shared.pubsub;
        let corrected = pubsub.count_receivers(&request.raw, reply.bytes());
        let reply = corrected.map_or(reply, Reply::Shared);
        self.caller.complete(request, backend, reply, outcome);
    }

    fn dispatch(self: Rc<Self>, _: u32, request: Request) {
        let router = &self.router;
        let target = match router.target(self.slot, Access::Write, request.db, request.lane) {
            // A channel is not a key that has to be migrated first.
            Target::Migrate(slot) => {
                let master = router.backends.table.borrow().route(slot).master;
                master.map_or(Target::Offline, Target::To)
            }
            target => target,
        };
        router.send(request, target);
    }

    /// Subscribers receive the message from the master, so its replicas need not confirm it.
    fn acknowledges(&self) -> bool {
        false
    }
}
