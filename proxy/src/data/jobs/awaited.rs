//! A request of a job on the shared connections.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use bytes::Bytes;
use codis_core::command::Access;
use codis_core::guard::Effect;
use codis_core::slot::SlotId;
use tokio::sync::oneshot;

use super::{Answer, Binding, Task};
use crate::data::reply::{self, Failure, Outcome, Reply};
use crate::data::request::{self, Composite, Origin, Request};
use crate::data::routing::dispatch::{Rejection, Target, fail_removed};
use crate::data::session::Session;
use crate::data::session::memory::STEP_BYTES;
use crate::route::{BackendId, Hold};

/// Where a request of a job goes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum To {
    /// To the master that owns all of these slots, at least one. The request obeys holds, leases,
    /// write acknowledgements and retries. It fails with [`reply::cross_group`] if the slots are
    /// on several groups when its turn comes.
    Slots(Rc<[SlotId]>),
    /// To one server. The request is not retried, and its reply does not wait for replicas.
    Server(BackendId),
}

impl To {
    /// Like [`To::Slots`], but a request for one slot also waits for the end of a key-by-key
    /// migration, instead of joining it.
    pub(crate) fn master(slots: &[SlotId]) -> Self {
        Self::Slots(slots.iter().chain(slots.first()).copied().collect())
    }
}

impl From<SlotId> for To {
    fn from(slot: SlotId) -> Self {
        Self::Slots(Rc::from([slot]))
    }
}

impl From<Vec<SlotId>> for To {
    fn from(slots: Vec<SlotId>) -> Self {
        Self::Slots(slots.into())
    }
}

impl From<BackendId> for To {
    fn from(server: BackendId) -> Self {
        Self::Server(server)
    }
}

/// A request that has not been sent yet.
#[derive(Clone, Debug)]
pub(crate) struct Order {
    pub to: To,
    pub access: Access,
    pub raw: Bytes,
    /// The number of commands before the last one, whose replies are dropped. For a transaction
    /// that is `MULTI` and the queued commands.
    pub leading: usize,
    /// What it does at the server.
    pub effect: Effect,
    /// The connection that it must take, if an earlier reply has to hold for it.
    pub(super) binding: Option<Binding>,
    /// It cannot block a server, whatever its command.
    pub(super) is_cheap: bool,
}

impl Order {
    pub(crate) fn new(to: impl Into<To>, access: Access, raw: Bytes) -> Self {
        let to = to.into();
        Self {
            effect: request::effect(access, matches!(to, To::Slots(_))),
            to,
            access,
            raw,
            leading: 0,
            binding: None,
            is_cheap: false,
        }
    }

    /// Returns the same request, for the connection of `binding` only.
    pub(super) fn bound(self, binding: &Binding) -> Self {
        let binding = Some(binding.clone());
        Self { binding, ..self }
    }

    /// Returns the same request, which is known not to block a server.
    pub(super) fn cheap(self) -> Self {
        let is_cheap = true;
        Self { is_cheap, ..self }
    }

    /// Wraps encoded commands in `MULTI` and `EXEC`. The reply is that of `EXEC`.
    pub(crate) fn transaction(to: impl Into<To>, access: Access, commands: &[Bytes]) -> Self {
        let mut raw = b"*1\r\n$5\r\nMULTI\r\n".to_vec();
        let exec = b"*1\r\n$4\r\nEXEC\r\n";
        raw.reserve(commands.iter().map(Bytes::len).sum::<usize>() + exec.len());
        commands.iter().for_each(|it| raw.extend_from_slice(it));
        raw.extend_from_slice(exec);
        Self {
            leading: 1 + commands.len(),
            ..Self::new(to, access, raw.into())
        }
    }
}

#[derive(Debug)]
struct Awaited {
    task: Task,
    order: Order,
    sender: RefCell<Option<oneshot::Sender<Answer>>>,
}

impl Task {
    /// Sends one command at once, and returns a future for its reply.
    pub(crate) fn send(
        &self,
        to: impl Into<To>,
        access: Access,
        raw: Bytes,
    ) -> impl Future<Output = Answer> + 'static {
        self.submit(Order::new(to, access, raw))
    }

    /// Sends a request at once, and returns a future for its reply.
    pub(crate) fn submit(&self, order: Order) -> impl Future<Output = Answer> + use<> {
        let router = &self.router;
        router.local.tick();
        router.local.mark_busy();
        let to = order.to.clone();
        let (request, answer) = self.request(order);
        match to {
            To::Server(server) if router.backends.table.borrow().is_referenced(server) => {
                router.send(request, Target::To(server));
            }
            To::Server(_) => fail_removed(request),
            To::Slots(slots) => {
                let is_held =
                    |slot: &SlotId| self.table().route(*slot).hold_for(self.db) != Hold::Open;
                let waits = slots.iter().any(is_held);
                match waits.then(|| router.admit_waiting(request.raw.len())) {
                    Some(Err(Rejection::Reply(reply, outcome))) => {
                        request.finish(Reply::Shared(reply), outcome);
                    }
                    Some(Ok(()) | Err(Rejection::NoRoom)) | None => router.dispatch(request),
                }
            }
        }
        answer
    }

    /// Returns a request that has not been dispatched, and a future for its reply.
    pub(super) fn request(&self, order: Order) -> (Request, impl Future<Output = Answer> + use<>) {
        let (sender, receiver) = oneshot::channel();
        let local = &self.router.local;
        let request = Request {
            raw: order.raw.clone().into(),
            ticket: local.next_ticket(),
            since: local.now(),
            slot: None,
            db: self.db,
            lane: self.lane,
            access: order.access,
            attempts: 0,
            resent_to: None,
            is_patient: matches!(order.to, To::Slots(_)),
            origin: Origin::Composite(
                Rc::new(Awaited {
                    task: self.clone(),
                    order,
                    sender: RefCell::new(Some(sender)),
                }),
                0,
            ),
        };
        // A read is dropped if its client has gone.
        let dropped = |_| Err(Failure::failed(reply::backend_failure("client closed")));
        (
            request,
            async move { receiver.await.unwrap_or_else(dropped) },
        )
    }
}

impl Awaited {
    fn target(&self, slots: &[SlotId], request: &Request) -> Result<Target, Failure> {
        self.task.check_pins()?;
        if self.task.awaits_pin(slots) {
            return Ok(Target::Park);
        }
        let router = &self.task.router;
        if let ([slot], 0) = (slots, self.order.leading) {
            return Ok(router.target(*slot, request.access, request.db, request.lane));
        }
        // A key-by-key migration handles single commands only, so anything else waits for its end.
        Ok(self
            .task
            .open_master(slots)?
            .map_or(Target::Park, Target::To))
    }
}

impl Composite for Awaited {
    fn session(&self) -> &Rc<Session> {
        &self.task.session
    }

    fn on_reply(&self, _: u32, _: &Request, _: &str, reply: Reply<'_>, outcome: Outcome) {
        let len = reply.bytes().len();
        let total = self.on_partial_reply(0, len);
        let is_too_large =
            len >= STEP_BYTES && total > self.task.router.local.shared.buffered_max();
        if let Some(collected) = self.task.collected.as_ref().filter(|_| !is_too_large) {
            collected.set(total);
        }
        let answer = match outcome {
            Outcome::Answered if is_too_large => Ok(reply::TOO_LARGE),
            Outcome::Answered => Ok(reply.into_bytes()),
            Outcome::Refused | Outcome::Failed => Err(Failure(reply.into_bytes(), outcome)),
        };
        if let Some(sender) = self.sender.take() {
            let _ = sender.send(answer);
        }
    }

    fn on_partial_reply(&self, _: u32, len: usize) -> usize {
        len + self.task.collected.as_deref().map_or(0, Cell::get)
    }

    fn dispatch(self: Rc<Self>, _: u32, request: Request) {
        let To::Slots(slots) = &self.order.to else {
            return fail_removed(request);
        };
        match self.target(slots, &request) {
            Ok(target) => self.task.router.send(request, target),
            Err(Failure(reply, outcome)) => request.finish(Reply::Shared(reply), outcome),
        }
    }

    fn is_routed(&self) -> bool {
        matches!(self.order.to, To::Slots(_))
    }

    fn may_resend(&self) -> bool {
        self.order.binding.is_none()
    }

    fn place(&self) -> Option<u64> {
        self.task.place
    }

    fn writes_sent(&self) -> Option<&Cell<u32>> {
        Some(&self.task.changes.writes_sent)
    }

    fn any_slot(&self, _: u32, test: &mut dyn FnMut(SlotId) -> bool) -> bool {
        matches!(&self.order.to, To::Slots(slots) if slots.iter().copied().any(test))
    }

    fn leading_replies(&self) -> usize {
        self.order.leading
    }

    fn effect(&self, _: Access) -> Effect {
        self.order.effect
    }

    fn is_cheap(&self) -> bool {
        self.order.is_cheap
    }

    fn launches_on(&self, link: u64) -> bool {
        self.order.binding.as_ref().is_none_or(|it| it.takes(link))
    }
}
