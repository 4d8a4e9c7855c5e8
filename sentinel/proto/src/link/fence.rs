//! The steps of the order fence on one command connection. [`crate::safety::fence`] decides when
//! they are taken.

use std::time::Duration;

use codis_core::epoch::Epoch;
use codis_core::time::Time;

use super::{Link, Outbox, Purpose};
use crate::effect::Auth;
use crate::fence::{Request, Response};
use crate::ids::CommandId;
use crate::schedule::MasterId;

/// The time after which a refused step is repeated.
pub(crate) const RETRY_PERIOD: Duration = Duration::from_millis(50);
/// How often the support for the fence is tested. Rights can change at run time.
const PROBE_PERIOD: Duration = Duration::from_secs(10);

/// The reason why a [`Request`] was sent.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Step {
    Mark,
    Unmark,
    Close,
    Probe,
    Promise(MasterId),
    Resign,
    Verdict(MasterId),
    Fsync(MasterId),
}

#[derive(Debug, Default)]
pub(crate) struct Fence {
    mark: Mark,
    /// The replies so far prove that the server lists this connection as marked.
    is_listed: bool,
    /// The last leader's epoch, and its progress in closing the other marked connections.
    closing: Option<(Epoch, Closing)>,
    retry_at: Time,
    probe_at: Time,
    /// The result of the last conclusive probe, on any connection.
    is_supported: Option<bool>,
    /// That probe was denied.
    pub(crate) is_denied: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Mark {
    #[default]
    Absent,
    Sent,
    /// `after` is the last command on any link before the server's reply arrived.
    Confirmed {
        after: CommandId,
    },
}

#[derive(Debug)]
enum Closing {
    /// The list or the kills are in flight, and `last` is the last of them.
    Sent { last: CommandId },
    /// The connections with these ids must be killed.
    Found(Vec<u64>),
    /// No earlier leader's order can run after the command `last`.
    Done { last: CommandId },
}

impl Fence {
    /// Returns the command after which questions count for an order on this connection.
    pub(crate) const fn marked_after(&self) -> Option<CommandId> {
        match self.mark {
            Mark::Confirmed { after } => Some(after),
            Mark::Absent | Mark::Sent => None,
        }
    }

    /// Returns the command after which reports count for the leader of `epoch`.
    pub(crate) fn closed_after(&self, epoch: Epoch) -> Option<CommandId> {
        match self.closing {
            Some((own, Closing::Done { last })) if own == epoch => Some(last),
            Some(_) | None => None,
        }
    }

    pub(crate) const fn is_supported(&self) -> Option<bool> {
        self.is_supported
    }

    /// Records that the connection has closed. Completed kills stay valid, even for a restarted
    /// server: no majority clears a later mark for an earlier epoch.
    pub(super) fn reset(&mut self) {
        let is_done = |(_, closing): &(Epoch, Closing)| matches!(closing, Closing::Done { .. });
        *self = Self {
            closing: self.closing.take().filter(is_done),
            is_supported: self.is_supported,
            is_denied: self.is_denied,
            ..Self::default()
        };
    }

    fn note_closing(&mut self, id: CommandId, response: &Response) {
        let Some((epoch, Closing::Sent { last })) = self.closing else {
            return;
        };
        let next = match response {
            Response::Failed
            | Response::Denied
            | Response::Promised(_)
            | Response::Judged(_)
            | Response::Relaxed => None,
            _ if id != last => return,
            Response::Marked(ids) if ids.len() > usize::from(self.is_listed) => {
                Some(Closing::Found(ids.clone()))
            }
            Response::Marked(_) | Response::Done | Response::Unsupported => {
                Some(Closing::Done { last })
            }
        };
        self.closing = next.map(|closing| (epoch, closing));
    }
}

impl Link {
    /// Returns false if the link is down, full, or not yet trusted.
    pub(crate) fn takes_orders(&self) -> bool {
        self.has_room() && self.identity.is_trusted()
    }

    /// Sends a request if the link [takes orders](Self::takes_orders).
    pub(crate) fn request(
        &mut self,
        out: &mut Outbox,
        step: Step,
        request: Request,
    ) -> Option<CommandId> {
        self.takes_orders()
            .then(|| self.enqueue(out, step, request))
    }

    fn enqueue(&mut self, out: &mut Outbox, step: Step, request: Request) -> CommandId {
        let id = out.push_request(self.id, request);
        self.pending.insert(id, Purpose::Fence(step));
        id
    }

    /// Marks the connection, unless that is done or in flight.
    pub(crate) fn mark(&mut self, now: Time, out: &mut Outbox) {
        let is_due = self.fence.mark == Mark::Absent && now >= self.fence.retry_at;
        if is_due && self.request(out, Step::Mark, Request::Mark).is_some() {
            self.fence.mark = Mark::Sent;
        }
    }

    /// Restores the usual name. The server does so only after the orders that were sent before.
    pub(crate) fn unmark(&mut self, out: &mut Outbox) {
        let is_marked = self.fence.marked_after().is_some();
        if is_marked && self.request(out, Step::Unmark, Request::Unmark).is_some() {
            self.fence.mark = Mark::Absent;
        }
    }

    /// Takes the next step in closing the server's other marked connections, for the leader of
    /// `epoch`. Returns true if it has sent commands, so that a new report must follow.
    pub(crate) fn close_orders(&mut self, now: Time, out: &mut Outbox, epoch: Epoch) -> bool {
        self.fence.closing.take_if(|(own, _)| *own != epoch);
        let mut last = None;
        match &mut self.fence.closing {
            None if now >= self.fence.retry_at => {
                last = self.request(out, Step::Close, Request::List);
            }
            Some((_, Closing::Found(ids))) => {
                for id in std::mem::take(ids) {
                    last = Some(self.enqueue(out, Step::Close, Request::Kill(id)));
                }
            }
            None | Some((_, Closing::Sent { .. } | Closing::Done { .. })) => {}
        }
        if let Some(last) = last {
            self.fence.closing = Some((epoch, Closing::Sent { last }));
        }
        last.is_some()
    }

    /// Tests whether the other end accepts the commands of the fence, if that is due.
    pub(crate) fn probe_fence(&mut self, now: Time, out: &mut Outbox) {
        // The probe of a server would remove the mark.
        if now < self.fence.probe_at || self.fence.mark != Mark::Absent {
            return;
        }
        let request = match self.auth {
            Auth::Data { .. } => Request::ProbeServer,
            Auth::Sentinel => Request::ProbePeer,
        };
        if self.request(out, Step::Probe, request).is_some() {
            self.fence.probe_at = now + PROBE_PERIOD;
        }
    }

    pub(crate) fn note_response(
        &mut self,
        now: Time,
        out: &Outbox,
        step: Step,
        id: CommandId,
        response: &Response,
    ) {
        let (fence, is_denied) = (&mut self.fence, *response == Response::Denied);
        let has_failed = is_denied || *response == Response::Failed;
        if has_failed {
            fence.retry_at = now + RETRY_PERIOD;
        }
        match step {
            Step::Mark if has_failed => fence.mark = Mark::Absent,
            Step::Mark => {
                let after = out.last_command();
                fence.mark = Mark::Confirmed { after };
                fence.is_listed = *response == Response::Done;
            }
            Step::Unmark => fence.is_listed = false,
            Step::Close => fence.note_closing(id, response),
            Step::Probe if *response != Response::Failed => {
                fence.is_supported = Some(!is_denied && *response != Response::Unsupported);
                fence.is_denied = is_denied;
            }
            Step::Probe | Step::Promise(_) | Step::Verdict(_) | Step::Fsync(_) | Step::Resign => {}
        }
    }
}
