//! A request on its way through a worker.

pub(crate) mod raw;
pub(crate) mod wait_queue;

use std::cell::Cell;
use std::fmt::Debug;
use std::num::NonZeroU32;
use std::rc::Rc;

use bytes::Bytes;
use codis_core::command::Access;
use codis_core::guard::Effect;
use codis_core::resp::Protocol;
use codis_core::slot::SlotId;

use self::raw::Raw;
pub(crate) use crate::data::reply::Outcome;
use crate::data::reply::{self, Reply};
use crate::data::session::Session;
use crate::route::{BackendId, Route, Table};

/// Selects one of the connections to a database of a backend.
///
/// A server answers each connection in one version of the protocol, so sessions with different
/// versions share no connections.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Lane {
    /// One of several parallel connections.
    pub number: u16,
    /// One of the links that share its sessions while a master syncs.
    pub companion: u8,
    /// The protocol of the connection.
    pub protocol: Protocol,
    /// The connection has `CLIENT NO-TOUCH ON`.
    pub is_no_touch: bool,
}

impl Lane {
    /// Returns true if the connection uses RESP3.
    pub(crate) const fn is_resp3(self) -> bool {
        matches!(self.protocol, Protocol::Resp3)
    }
}

/// The place in a session's ring that waits for a reply.
#[derive(Clone, Debug)]
pub(crate) struct Caller {
    /// The session.
    pub session: Rc<Session>,
    /// The place in its ring.
    pub place: u64,
}

impl Caller {
    /// Delivers the reply to `request`, and logs the request if it was slow.
    #[inline]
    pub(crate) fn complete(
        &self,
        request: &Request,
        backend: &str,
        reply: Reply<'_>,
        outcome: Outcome,
    ) {
        let session = &self.session;
        let took = session.complete(self.place, reply, outcome);
        session.note_time(took, request.since, &request.raw, backend);
    }
}

/// A command of a client that is not one request for one slot: a split `MGET`, a broadcast, or a
/// step of a migration. Each of its requests has a `part` number that the composite chooses.
pub(crate) trait Composite: Debug {
    /// Returns the session that waits.
    fn session(&self) -> &Rc<Session>;

    /// Handles the reply to one of its requests. `backend` is empty if the proxy made the reply.
    fn on_reply(
        &self,
        part: u32,
        request: &Request,
        backend: &str,
        reply: Reply<'_>,
        outcome: Outcome,
    );

    /// Records that `len` bytes of a large reply to one of its requests have arrived. Returns the
    /// size of all replies that it collects for its client, so far.
    fn on_partial_reply(&self, _part: u32, len: usize) -> usize {
        len
    }

    /// Sends one of its requests by the current routes.
    fn dispatch(self: Rc<Self>, part: u32, request: Request);

    /// Returns true if slots route its requests.
    fn is_routed(&self) -> bool {
        true
    }

    /// Returns true if `test` holds for a slot of a request that has no [`Request::slot`].
    fn any_slot(&self, _part: u32, _test: &mut dyn FnMut(SlotId) -> bool) -> bool {
        false
    }

    /// Returns true if `backend` is the master that must run its request under `route`.
    fn belongs_on(&self, route: &Route, backend: BackendId) -> bool {
        route.master == Some(backend)
    }

    /// Returns true if a server's reply acknowledges a write to the client without another step.
    fn acknowledges(&self) -> bool {
        true
    }

    /// Returns how many replies precede the one that counts: a request may be a whole transaction.
    fn leading_replies(&self) -> usize {
        0
    }

    /// Returns true if a server's reply is delivered even if the write cannot be confirmed. That
    /// suits a pop: an element that arrives twice is better than one that is lost.
    fn accepts_unconfirmed(&self) -> bool {
        false
    }

    /// Returns true if its requests cannot block a server, whatever their commands.
    fn is_cheap(&self) -> bool {
        false
    }

    /// Returns what one of its requests does at the server.
    fn effect(&self, access: Access) -> Effect {
        match effect(access, self.is_routed() && self.acknowledges()) {
            Effect::Write if self.accepts_unconfirmed() => Effect::Pop,
            effect => effect,
        }
    }

    /// Returns true if one of its requests may be sent on the link with this number. Otherwise the
    /// request fails without being sent.
    fn launches_on(&self, _link: u64) -> bool {
        true
    }

    /// Returns true if one of its writes may go to a new master that lacks it.
    fn may_resend(&self) -> bool {
        false
    }

    /// Returns the count of its writes that may have run. While that is 0, it is dropped if its
    /// client has left. Without a count it always runs.
    fn writes_sent(&self) -> Option<&Cell<u32>> {
        None
    }

    /// Returns its place in the session's ring, if its writes depend on earlier ones.
    fn place(&self) -> Option<u64> {
        None
    }

    /// Frees the replies that it keeps, because the client has gone.
    fn discard_replies(&self) {}
}

/// `is_final` is true if the reply is what a client learns about the keys of the request's slots.
pub(crate) const fn effect(access: Access, is_final: bool) -> Effect {
    match (access, is_final) {
        (Access::Write, true) => Effect::Write,
        (Access::Write, false) => Effect::Relay,
        (Access::Read | Access::ReadMaster, true) => Effect::Read,
        (Access::Read | Access::ReadMaster, false) => Effect::Inspect,
    }
}

/// Receives the reply to a request of the proxy itself.
pub(crate) trait ReplyHandler: Debug {
    /// Handles the reply.
    fn on_reply(&self, reply: &[u8], outcome: Outcome);
}

/// What waits for the reply.
#[derive(Clone, Debug)]
pub(crate) enum Origin {
    /// A client, for exactly this reply.
    Client(Caller),
    /// A composite, for one of its parts.
    Composite(Rc<dyn Composite>, u32),
    /// The proxy itself. Without a handler, the reply is dropped.
    Internal(Option<Rc<dyn ReplyHandler>>),
}

/// A request that waits for a reply.
#[derive(Clone, Debug)]
pub(crate) struct Request {
    /// A whole multi-bulk request.
    pub raw: Raw,
    /// What waits for the reply.
    pub origin: Origin,
    /// Orders the requests of a worker. A retry keeps its number.
    pub ticket: u64,
    /// When its hold began, in microseconds of the worker's clock.
    pub since: u64,
    /// The slot that routes it; `None` if it has several, or goes to a fixed backend.
    pub slot: Option<SlotId>,
    /// The database of its session.
    pub db: u16,
    /// The connection that its session uses.
    pub lane: Lane,
    /// Which servers may run it.
    pub access: Access,
    /// How often it was sent, whole or in part, without a reply.
    pub attempts: u8,
    /// After a failover: the lineage of the set whose master provably lacks this write.
    pub resent_to: Option<NonZeroU32>,
    /// It waits for a server that is down, instead of failing with the link.
    pub is_patient: bool,
}

impl Request {
    /// Creates a request of the proxy itself, whose reply is dropped.
    pub(crate) fn internal(raw: Bytes, now: u64) -> Self {
        Self {
            raw: Raw::from(raw),
            origin: Origin::Internal(None),
            ticket: 0,
            since: now,
            slot: None,
            db: 0,
            lane: Lane::default(),
            access: Access::Write,
            attempts: 0,
            resent_to: None,
            is_patient: true,
        }
    }

    /// Delivers a reply that the proxy made.
    pub(crate) fn finish(self, reply: Reply<'_>, outcome: Outcome) {
        self.deliver("", reply, outcome);
    }

    /// Delivers the reply of a server.
    pub(crate) fn finish_from(&self, backend: &str, reply: Reply<'_>, outcome: Outcome) {
        if let Some(session) = self.session() {
            session
                .local
                .note_load(self.db, &self.raw, reply.bytes().len());
        }
        self.deliver(backend, reply, outcome);
    }

    #[inline(always)]
    fn deliver(&self, backend: &str, reply: Reply<'_>, outcome: Outcome) {
        match &self.origin {
            Origin::Client(caller) => caller.complete(self, backend, reply, outcome),
            Origin::Composite(whole, part) => whole.on_reply(*part, self, backend, reply, outcome),
            Origin::Internal(Some(handler)) => handler.on_reply(reply.bytes(), outcome),
            Origin::Internal(None) => {}
        }
    }

    /// See [`Composite::on_partial_reply`].
    pub(crate) fn on_partial_reply(&self, len: usize) -> usize {
        match &self.origin {
            Origin::Composite(whole, part) => whole.on_partial_reply(*part, len),
            Origin::Client(_) | Origin::Internal(_) => len,
        }
    }

    /// Returns true if `test` holds for a slot of this request.
    pub(crate) fn any_slot(&self, mut test: impl FnMut(SlotId) -> bool) -> bool {
        match (self.slot, &self.origin) {
            (Some(slot), _) => test(slot),
            (None, Origin::Composite(whole, part)) => whole.any_slot(*part, &mut test),
            (None, Origin::Client(_) | Origin::Internal(_)) => false,
        }
    }

    /// Returns the composite that it is a part of.
    #[inline]
    pub(crate) fn composite(&self) -> Option<&dyn Composite> {
        match &self.origin {
            Origin::Composite(whole, _) => Some(&**whole),
            Origin::Client(_) | Origin::Internal(_) => None,
        }
    }

    /// Returns true for a request of the proxy itself.
    #[inline]
    pub(crate) const fn is_internal(&self) -> bool {
        matches!(self.origin, Origin::Internal(_))
    }

    /// Returns what it does at the server.
    #[inline]
    pub(crate) fn effect(&self) -> Effect {
        match &self.origin {
            Origin::Client(_) => effect(self.access, self.slot.is_some()),
            Origin::Composite(whole, _) => whole.effect(self.access),
            Origin::Internal(_) => effect(self.access, false),
        }
    }

    /// Records that it is about to be sent. Returns the error if it must not be: its client
    /// has left, or an earlier write may be lost.
    #[inline]
    pub(crate) fn begin_attempt(&self) -> Result<(), Bytes> {
        let Some(session) = self.session().filter(|_| self.access == Access::Write) else {
            return if self.is_unwanted() {
                Err(reply::ABANDONED_READ)
            } else {
                Ok(())
            };
        };
        if session.has_holes() && self.is_behind_hole() {
            return Err(reply::BEHIND_HOLE);
        }
        let is_wanted = match self.composite() {
            Some(whole) => whole
                .writes_sent()
                .is_none_or(|sent| session.begin_write(sent)),
            None => session.begin_write(&Cell::new(0)),
        };
        if is_wanted {
            Ok(())
        } else {
            Err(reply::ABANDONED)
        }
    }

    /// Returns true if its client has given up, so that [`Request::begin_attempt`] would fail.
    #[inline]
    pub(crate) fn is_unwanted(&self) -> bool {
        let Some(session) = self.session().filter(|session| session.has_hung_up()) else {
            return false;
        };
        self.is_droppable()
            && match self.access {
                Access::Write => session.is_abandoned(),
                Access::Read | Access::ReadMaster => session.has_given_up(),
            }
    }

    /// Returns true if no write of its command can have run.
    pub(crate) fn is_droppable(&self) -> bool {
        let is_unstarted = self
            .composite()
            .is_none_or(|whole| whole.writes_sent().is_some_and(|sent| sent.get() == 0));
        // Only its link knows whether the first attempt of a resent write may have run.
        is_unstarted && (self.access != Access::Write || self.resent_to.is_none())
    }

    /// Returns true if another write of the same command may have run.
    pub(crate) fn has_written(&self) -> bool {
        let sent = self.composite().and_then(Composite::writes_sent);
        sent.is_some_and(|sent| sent.get() > 0)
    }

    /// See [`Composite::place`].
    pub(crate) fn place(&self) -> Option<u64> {
        match &self.origin {
            Origin::Client(caller) => Some(caller.place),
            Origin::Composite(whole, _) => whole.place(),
            Origin::Internal(_) => None,
        }
    }

    /// Returns true if its client has sent it behind a write that its group may lack.
    #[cold]
    pub(crate) fn is_behind_hole(&self) -> bool {
        let caller = self.session().zip(self.place());
        caller.is_some_and(|(session, place)| {
            self.any_slot(|slot| session.is_behind_hole(place, slot))
        })
    }

    /// Stops the writes behind this one, which its group may lack. Other requests leave no hole.
    #[cold]
    pub(crate) fn leave_hole(&self, table: &Table) {
        let (Effect::Write, Some(session), Some(place)) =
            (self.effect(), self.session(), self.place())
        else {
            return;
        };
        self.any_slot(|slot| {
            // One hole covers the other slots of the group, and the rest of the pipeline.
            if !session.is_behind_hole(place + 1, slot) {
                let master = table.route(slot).master;
                let routes = table.routes.iter().filter(|route| route.master == master);
                session.add_hole(place, routes.map(|route| route.wire.id).collect());
            }
            false
        });
    }

    /// Records that its last attempt has not run.
    pub(crate) fn undo_attempt(&self) {
        let sent = self.composite().and_then(Composite::writes_sent);
        if let Some(sent) = sent.filter(|_| self.access == Access::Write) {
            sent.update(|it| it.saturating_sub(1));
        }
    }

    /// Forbids sending it again once it has been sent.
    pub(crate) const fn forbid_repeat(&mut self) {
        self.attempts = u8::MAX;
    }

    /// Returns true after [`Request::forbid_repeat`].
    pub(crate) const fn is_unrepeatable(&self) -> bool {
        self.attempts == u8::MAX
    }

    /// Returns true if slots route it, so that another backend could answer it as well.
    #[inline]
    pub(crate) fn is_routed(&self) -> bool {
        self.slot.is_some() || self.composite().is_some_and(Composite::is_routed)
    }

    /// Returns true if `backend` is the master that must run it under `route`.
    pub(crate) fn belongs_on(&self, route: &Route, backend: BackendId) -> bool {
        match self.composite() {
            Some(whole) => whole.belongs_on(route, backend),
            None => route.master == Some(backend),
        }
    }

    /// Returns the session that waits.
    #[inline]
    pub(crate) fn session(&self) -> Option<&Rc<Session>> {
        match &self.origin {
            Origin::Client(caller) => Some(&caller.session),
            Origin::Composite(whole, _) => Some(whole.session()),
            Origin::Internal(_) => None,
        }
    }

    /// Returns true if it need not be sent: it changes nothing, and its client has gone.
    #[inline]
    pub(crate) fn is_moot(&self) -> bool {
        self.access != Access::Write && self.session().is_some_and(|session| session.is_closed())
    }
}

impl AsRef<Self> for Request {
    fn as_ref(&self) -> &Self {
        self
    }
}
