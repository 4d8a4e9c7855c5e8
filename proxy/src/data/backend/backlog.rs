//! The requests of a connection that wait for its window. The decisions are in [`super::flow`].
//!
//! A request leaves the connection's queue for the link if it fits and nothing waits, and otherwise
//! for the backlog. So the requests of a session in the backlog precede those in the queue.
//!
//! A client that has closed may reconnect to another worker or proxy, and write a newer value. If
//! it has not waited for replies, its writes are *pinned*, and *rush* past the window to reach the
//! server first. Otherwise they wait for a probe of the client, and are dropped if it has left.
//! That includes a client that closes in the middle of a stream of requests and replies.

use std::ops::ControlFlow;

use codis_core::command::Access;

use super::conn::State;
use super::flow::{Estimate, Flow, Turns};
use super::isolation::{Company, Isolation};
use crate::data::request::Request;
use crate::data::session::{DELAY_MAX, Session};

/// A session whose recent replies were at most this long is not charged for others' large ones.
const SMALL_REPLY_BYTES: usize = 16 * 1024;
/// A client with more requests in progress is a bulk load, which expects to wait.
pub(super) const PENDING_MAX: usize = 16;

/// A request that may enter the window now.
#[derive(Debug)]
pub(super) struct Due {
    pub request: Request,
    /// `None` if it bypasses the window.
    pub estimate: Option<Estimate>,
}

#[derive(Debug)]
struct Waiting {
    request: Request,
    since: u64,
}

/// The requests that wait for their turn.
#[derive(Debug, Default)]
pub(crate) struct Backlog {
    turns: Turns<Waiting>,
    bytes: usize,
    /// Since when it has not been empty.
    since: u64,
    /// The worker's count of hang-ups when its sessions were last checked.
    hang_ups: u64,
    /// The pinned requests have not fitted into a rush, so they take turns until none is left.
    has_overflowed: bool,
    /// The arrival of the next request, if that is pinned and waits for a late write at another
    /// link; or 0.
    pub held_back: u64,
    /// The [`Gate::write_limit`] for which lines are suspended.
    suspended_for: Option<u64>,
}

impl Backlog {
    pub(crate) const fn len(&self) -> usize {
        self.turns.len()
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.turns.is_empty()
    }

    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Request> {
        self.turns.iter().map(|waiting| &waiting.request)
    }

    /// Iterates over the first request of each session, with the number of its requests.
    pub(crate) fn heads(&self) -> impl Iterator<Item = (&Request, usize)> {
        self.turns.heads().map(|(head, len)| (&head.request, len))
    }

    /// Removes the requests for which `test` holds, and returns them in the order of their arrival.
    pub(crate) fn take_if(&mut self, now: u64, test: impl Fn(&Request) -> bool) -> Vec<Request> {
        let taken = self.turns.take_if(|waiting| test(&waiting.request));
        Vec::from_iter(taken.into_iter().map(|waiting| self.release(waiting, now)))
    }

    /// Makes the next write judge the clients that have closed again. A line may be suspended for
    /// a probe that has become needless.
    pub(crate) const fn recheck_departed(&mut self) {
        self.hang_ups = 0;
    }

    #[inline]
    fn push(&mut self, request: Request, takes_turns: bool, now: u64) {
        if self.is_empty() {
            (self.since, self.has_overflowed) = (now, false);
        }
        self.bytes += request.raw.len();
        let session = request.session().filter(|_| takes_turns);
        let line = session
            .inspect(|own| own.note_backlog())
            .map_or(0, |own| own.id);
        let keeps_place = takes_turns && keeps_place(&request);
        self.turns.push(
            line,
            Waiting {
                request,
                since: now,
            },
        );
        if keeps_place {
            self.turns.pin(line, |_| true);
        }
    }

    /// Waiting for a turn is back pressure, so it does not count against the request's hold.
    #[inline]
    fn release(&mut self, Waiting { mut request, since }: Waiting, now: u64) -> Request {
        self.bytes -= request.raw.len();
        request.since += now - since;
        request
    }

    /// Keeps later requests from overtaking the writes of clients that have closed meanwhile.
    #[cold]
    fn follow_hang_ups(&mut self, flow: &mut Flow, now: u64) {
        let mut closed = Vec::new();
        for (request, waiting) in self.heads() {
            let Some(session) = request.session().filter(|own| own.has_hung_up()) else {
                continue;
            };
            session.note_work_left(|| {
                let line = self.turns.line_of(session.id);
                line.map(|waiting| flow.costs.estimate(&waiting.request.raw, now).micros())
                    .sum()
            });
            // In an overload, not even a read is sent to get a reply for a probe.
            let is_overloaded = now > self.since + DELAY_MAX;
            let is_unknown = session.is_in_doubt() && !session.can_probe_before(request.place());
            if is_overloaded && is_unknown && (session.pending()..=PENDING_MAX).contains(&waiting) {
                session.abandon_if_unserved();
            }
            closed.push(session.id);
        }
        for session in closed {
            self.turns
                .pin(session, |waiting| keeps_place(&waiting.request));
        }
    }
}

/// Returns true if no later request may overtake this one: others may have seen its first attempt,
/// or its client may have reconnected and written again.
#[inline]
fn keeps_place(request: &Request) -> bool {
    let has_left = request
        .session()
        .is_some_and(|session| session.may_have_left());
    request.attempts > 0
        || request.resent_to.is_some()
        || (has_left && request.access == Access::Write)
}

/// Returns true if the `line` that begins with `request` must wait until a probe shows that its
/// client still reads. If no probe is possible, a client with few requests counts as gone.
#[cold]
fn awaits_probe<'a>(
    session: &Session,
    request: &Request,
    mut line: impl Iterator<Item = &'a Waiting>,
) -> bool {
    if session.is_closed() {
        session.end_interest();
        return false;
    }
    if !session.can_probe_before(request.place()) {
        // Otherwise this request is sent, and its reply is the probe.
        if request.access == Access::Write
            && request.is_droppable()
            && session.pending() <= PENDING_MAX
        {
            session.end_interest();
        }
        return false;
    }
    // A write that will run in any case must keep its place.
    let may_wait = |Waiting { request, .. }: &Waiting| {
        (request.is_droppable() || request.access != Access::Write)
            && session.can_probe_before(request.place())
    };
    request.is_droppable() && !request.is_unwanted() && line.all(may_wait)
}

/// What decides whether a request fits, for one write of the link.
#[derive(Clone, Copy, Debug)]
pub(super) struct Gate {
    pub now: u64,
    /// The setting `backend_window`.
    pub has_window: bool,
    /// Writes that have arrived later wait for a late write at another link.
    pub write_limit: Option<u64>,
    pub isolation: Isolation,
    /// A script is being loaded. The calls that have missed it must not be overtaken meanwhile.
    pub awaits_script: bool,
}

impl Gate {
    /// Returns the arrival of a write that is beyond [`Self::write_limit`].
    #[inline]
    fn holds_back(self, request: &Request) -> Option<u64> {
        let limit = self
            .write_limit
            .filter(|_| request.access == Access::Write)?;
        let arrival = request.since.min(request.session()?.read_at.get());
        (arrival > limit).then_some(arrival)
    }

    /// Returns true if a request may join those in flight, whose `company` it then determines.
    #[inline(always)]
    fn enter(
        self,
        flow: &Flow,
        company: &mut Company,
        request: &Request,
        estimate: Estimate,
    ) -> bool {
        let own = self.isolation.company_of(request, estimate);
        let fits = (flow.admits(estimate) || !self.has_window)
            && !self.awaits_script
            && self.holds_back(request).is_none()
            && self
                .isolation
                .admits(own, (!flow.window.is_empty()).then_some(*company));
        if fits {
            *company = own;
        }
        fits
    }
}

impl State {
    /// Prepares the window and the turns for the next write.
    #[inline]
    pub(super) fn begin_write(&mut self, gate: Gate) {
        let now = gate.now;
        self.flow.window.begin_write(now);
        self.backlog.held_back = 0;
        let has_moved = |limit: &mut u64| Some(*limit) != gate.write_limit;
        if self.backlog.suspended_for.take_if(has_moved).is_some() {
            self.backlog.turns.resume_all();
        }
        let hang_ups = self.local.hang_ups.get();
        if std::mem::replace(&mut self.backlog.hang_ups, hang_ups) != hang_ups {
            self.backlog.follow_hang_ups(&mut self.flow, now);
        }
    }

    /// Returns false if the link is stalled, and no request may rush.
    #[inline]
    pub(super) fn may_send(&self) -> bool {
        !self.stalled || self.backlog.turns.has_pinned()
    }

    /// Returns true if a waiting request must reach its server before later ones of other links.
    pub(super) fn must_keep_place(&self) -> bool {
        self.backlog.turns.has_pinned()
            || (self.local.hung_up.get() > 0 && self.queue.iter().any(keeps_place))
    }

    /// Removes the request whose turn it is, if the window has room for it.
    #[inline(always)]
    pub(super) fn take_due(&mut self, gate: Gate) -> Option<Due> {
        // Most requests come from a client that is still connected, and fit at once.
        if self.backlog.is_empty()
            && !self.stalled
            && let request = self.queue.front()?
            && request.session().is_some_and(|own| !own.has_hung_up())
            && let estimate = self.flow.costs.estimate(&request.raw, gate.now)
            && gate.enter(&self.flow, &mut self.company, request, estimate)
        {
            return Some(Due {
                request: self.queue.pop()?,
                estimate: Some(estimate),
            });
        }
        self.take_any_due(gate)
    }

    #[inline(never)]
    fn take_any_due(&mut self, gate: Gate) -> Option<Due> {
        while !self.stalled
            && let Some(request) = self.queue.pop()
        {
            if self.skips_turns(&request, gate) {
                return Some(Due {
                    request,
                    estimate: None,
                });
            }
            if self.backlog.is_empty() && !request.session().is_some_and(|own| own.is_in_doubt()) {
                let estimate = self.flow.costs.estimate(&request.raw, gate.now);
                if gate.enter(&self.flow, &mut self.company, &request, estimate) {
                    return Some(Due {
                        request,
                        estimate: Some(estimate),
                    });
                }
            }
            self.backlog.push(request, gate.has_window, gate.now);
        }
        while !self.backlog.is_empty() {
            if let ControlFlow::Break(due) = self.take_turn(gate)? {
                return Some(due);
            }
        }
        None
    }

    /// Returns true for a request of the proxy itself, and for a clean-up behind a client.
    #[inline]
    fn skips_turns(&self, request: &Request, gate: Gate) -> bool {
        let Some(session) = request.session() else {
            return true;
        };
        session.has_hung_up()
            && gate.has_window
            && request.has_written()
            && session.pending() <= 1
            && !self.backlog.turns.has_pinned_or(session.id)
    }

    /// Returns true if the next request is a pinned one that passes the window.
    fn is_rushing(&mut self, gate: Gate) -> bool {
        let backlog = &mut self.backlog;
        if !(gate.has_window && backlog.turns.has_pinned()) {
            backlog.has_overflowed = false;
            return false;
        }
        if !backlog.has_overflowed
            && let Some(Waiting { request, .. }) = backlog.turns.peek_pinned()
        {
            let estimate = self.flow.costs.estimate(&request.raw, gate.now);
            let unanswered = self
                .flight
                .front()
                .map_or(0, |first| self.taken - first.end);
            backlog.has_overflowed =
                !(request.is_unwanted() || self.flow.admits_rush(estimate, unanswered));
            backlog.turns.end_turn();
        }
        !backlog.has_overflowed && self.retransmissions == 0
    }

    /// Returns the next request if it fits, or continues after it has suspended that line.
    fn take_turn(&mut self, mut gate: Gate) -> Option<ControlFlow<Due>> {
        // Without the window, a stalled server would already have the requests of a rush.
        let is_rushing = self.is_rushing(gate);
        if self.stalled && !is_rushing {
            return None;
        }
        let has_lines = gate.has_window;
        gate.has_window &= !is_rushing;
        let byte_nanos = self.flow.window.byte_nanos();
        let (costs, turns) = (&mut self.flow.costs, &mut self.backlog.turns);
        let mut estimate_of = |request: &Request| {
            let estimate = costs.estimate(&request.raw, gate.now);
            let Some(session) = request.session() else {
                return estimate;
            };
            let estimate = costs.for_session(estimate, session.id);
            match session.mean_reply_bytes() {
                bytes @ ..=SMALL_REPLY_BYTES => estimate.at_most(request.raw.len() + bytes),
                _ => estimate,
            }
        };
        match is_rushing {
            true => turns.peek_pinned(),
            false => turns.peek(|head| estimate_of(&head.request).weight(byte_nanos)),
        }?;
        let Waiting { request, .. } = turns.line().next()?;
        let estimate = estimate_of(request);
        if let Some(session) = request.session().filter(|own| own.is_in_doubt())
            && has_lines
            && awaits_probe(session, request, turns.line())
        {
            turns.suspend();
            return Some(ControlFlow::Continue(()));
        }
        // The link drops an unwanted request, so that needs no room.
        let weight = if request.is_unwanted() {
            0
        } else if gate.enter(&self.flow, &mut self.company, request, estimate) {
            estimate.weight(byte_nanos)
        } else if has_lines && gate.holds_back(request).is_some() && !turns.is_next_pinned() {
            // The reads of other clients cannot undo the late write, so they need not wait.
            self.backlog.suspended_for = gate.write_limit;
            turns.suspend();
            return Some(ControlFlow::Continue(()));
        } else {
            self.backlog.held_back = gate.holds_back(request).unwrap_or(0);
            turns.end_turn();
            return None;
        };
        let waiting = turns.pop(weight)?;
        Some(ControlFlow::Break(Due {
            request: self.backlog.release(waiting, gate.now),
            estimate: Some(estimate),
        }))
    }

    /// Returns the backlog to the head of the queue. That must precede any addition at that head.
    pub(super) fn release_backlog(&mut self) {
        let waiting = self.backlog.take_if(self.local.now(), |_| true);
        for request in waiting.into_iter().rev() {
            self.queue.push_front(request);
        }
    }
}
