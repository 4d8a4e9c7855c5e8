//! Retries or fails the requests of a connection that cannot answer them.

use std::collections::HashSet;
use std::rc::Rc;

use codis_core::command::Access;
use codis_core::guard::{Effect, Reads};

use super::conn::{Conn, LinkState, State};
use super::flow::{Charge, next_word};
use super::isolation::{BREAKS_LINK, Company};
use super::pool::Backends;
use super::retry::{self, Sent, Verdict};
use crate::data::reply::{self, Reply};
use crate::data::request::{Composite, Origin, Outcome, Request};
use crate::data::session::local::Local;

/// The limit on retries of a request that was at least partly sent. Otherwise a request that always
/// makes the server close the link would break it forever.
const ATTEMPTS_MAX: u8 = 3;
/// The most writes of a broken link that are remembered as its possible cause.
const SUSPECT_WRITES_MAX: usize = 16;

/// A request in flight. If it has been abandoned, the request is absent and its reply is dropped.
#[derive(Debug)]
pub(crate) struct Flight {
    pub request: Option<Request>,
    pub charge: Charge,
    /// The link's count of sent bytes at the end of this request.
    pub end: u64,
}

impl Flight {
    /// Returns true for a write whose client has left. A pop is exempt: its element is put back.
    pub(super) fn is_unwanted(&self) -> bool {
        self.request.as_ref().is_some_and(|request| {
            request.effect() == Effect::Write
                && request.composite().is_none_or(Composite::may_resend)
                && request.session().is_some_and(|it| it.is_abandoned())
        })
    }

    /// Returns the link's count of sent bytes at the start of this request.
    pub(super) fn start(&self) -> u64 {
        self.end - self.request.as_ref().map_or(0, |it| it.raw.len() as u64)
    }

    /// Returns how much of the request was sent, given the link's count of sent bytes.
    pub(crate) fn reached(&self, sent: u64) -> Sent {
        if self.end <= sent {
            Sent::Whole
        } else if self.start() < sent {
            Sent::Partly
        } else {
            Sent::Nothing
        }
    }
}

/// Returns true if a read may be the reason why its server has stalled.
pub(super) fn may_block(request: &Request) -> bool {
    let is_cheap = matches!(&request.origin, Origin::Composite(it, _) if it.is_cheap());
    !is_cheap && retry::may_block(&request.raw)
}

/// Classifies a request that was in flight, depending on whether its server is `stalled`.
pub(crate) fn suspect(request: &Request, sent: Sent, stalled: bool) -> Sent {
    let is_read = request.access != Access::Write && request.is_routed();
    if sent == Sent::Whole && stalled && is_read && may_block(request) {
        Sent::Suspect
    } else {
        sent
    }
}

impl Conn {
    /// Forbids repeating each unconfirmed read that a write of its client for the same slot has
    /// followed within the first `sent` bytes of the link. Reads that need no lease promise no
    /// order, and are always repeated.
    pub(super) fn note_overtaken_reads(&self, backends: &Backends, sent: u64) {
        if backends.permit(self.backend).reads == Reads::Unleased {
            return;
        }
        let mut written = HashSet::new();
        let mut visit = |request: &mut Request| {
            let Some(session) = request.session().map(|it| it.id) else {
                return;
            };
            if request.access == Access::Write {
                request.any_slot(|slot| {
                    written.insert((session, slot));
                    false
                });
            } else if request.any_slot(|slot| written.contains(&(session, slot))) {
                request.forbid_repeat();
            }
        };
        let mut state = self.state.borrow_mut();
        let newest_first = state.flight.iter_mut().rev();
        for flight in newest_first.filter(|flight| flight.end <= sent) {
            flight.request.iter_mut().for_each(&mut visit);
        }
        self.marks.for_each_newest_first(visit);
    }

    /// Resolves the requests that were in flight when the link was lost. Those that may be retried
    /// return to the head of the queue, or go to another backend if this one does not own their
    /// slots.
    pub(crate) fn lost(&self, backends: &Rc<Backends>, reason: &str) {
        let now = backends.local.now();
        let is_replica = !backends.is_master(self.backend);
        let sent = self.state.borrow().sent;
        self.state.borrow().end_excuses(|_| true);
        // Older requests may return to the queue now, so the sweep retries the refused calls.
        self.has_missed_script.set(false);
        self.suspect_reads(backends);
        self.note_overtaken_reads(backends, sent);
        self.keep_undecided(backends, reason);
        let mut again = self.lose_marks(backends, reason);
        let is_first;
        let (flights, overdue) = {
            let mut state = self.state.borrow_mut();
            state.release_backlog();
            state.release_unleased();
            is_first = match state.link {
                LinkState::Up => true,
                // A companion that cannot connect says nothing about its master.
                LinkState::Fresh | LinkState::Dialled(_) => self.lane.companion == 0,
                LinkState::Down(..) => false,
            };
            let since = match state.link {
                LinkState::Down(since, _) => since,
                LinkState::Fresh | LinkState::Dialled(_) | LinkState::Up => now,
            };
            if state.link == LinkState::Up {
                self.metrics.losses.add(1);
                // Their hold starts now, because until now their server was reachable.
                state.queue.restart_holds(now);
            }
            state.link = LinkState::Down(since, Rc::from(reason));
            (std::mem::take(&mut state.flight), state.overdue)
        };
        if is_first && !is_replica {
            backends.note_loss(self.backend);
        }
        // A silent replica is abandoned long before it could be considered dead.
        let stalled = self.state.borrow().may_have_blocked() && !is_replica;
        for mut flight in flights {
            let reached = match flight.reached(sent) {
                Sent::Whole if overdue => Sent::Overdue,
                reached => reached,
            };
            if let Some(request) = &mut flight.request
                && is_replica
                && request.access == Access::Read
            {
                // A read that overloaded one replica should not overload the others too.
                request.access = Access::ReadMaster;
            }
            if let Some(request) = flight.request
                && let reached = suspect(&request, reached, stalled)
                && let Some(request) = give_up(backends, request, reached, reason)
            {
                again.push(request);
            }
        }
        self.requeue(backends, again, reason);
    }

    /// Isolates the next attempts of the reads in flight, if the server has closed the link. Fails
    /// one that was already alone.
    fn suspect_reads(&self, backends: &Backends) {
        let mut state = self.state.borrow_mut();
        if !std::mem::take(&mut state.was_broken) {
            return;
        }
        backends.suspect_to.set(backends.local.last_ticket());
        let State {
            flow,
            flight,
            company,
            ..
        } = &mut *state;
        if *company != Company::Ordinary && !flow.window.is_empty() {
            flow.costs.handle_output_limit(backends.local.now());
        }
        // A script cannot be repeated to find out, so its next call travels alone.
        let requests = flight.iter().filter_map(|flight| flight.request.as_ref());
        let writes = requests.filter(|request| request.effect() == Effect::Write);
        let scripts = writes.filter(|write| !retry::is_cheap_command(next_word(&write.raw).0));
        for write in scripts.take(SUSPECT_WRITES_MAX) {
            flow.costs
                .handle_broken_link(&write.raw, backends.local.now());
        }
        let (is_alone, sent) = (state.company == Company::None, state.sent);
        let mut flights = state
            .flight
            .iter_mut()
            .filter(|flight| is_alone && flight.end <= sent);
        let is_read =
            |request: &mut Request| request.access != Access::Write && !request.is_internal();
        if let Some(read) = flights.find_map(|flight| flight.request.take_if(is_read)) {
            state
                .flow
                .costs
                .handle_broken_link(&read.raw, backends.local.now());
            drop(state);
            read.finish(
                Reply::Shared(reply::backend_failure(BREAKS_LINK)),
                Outcome::Failed,
            );
        }
    }

    /// Queues the requests that may be sent again, here or at their new backend, and fails those
    /// that cannot wait for a new link.
    fn requeue(&self, backends: &Rc<Backends>, again: Vec<Request>, reason: &str) {
        let mut elsewhere = Vec::new();
        let hasty;
        {
            let mut state = self.state.borrow_mut();
            hasty = state.take_queue(|request| !request.is_patient);
            elsewhere.extend(state.take_queue(|r| !backends.is_owner(self, r)));
            for request in again.into_iter().rev() {
                if backends.is_owner(self, &request) {
                    state.queue.push_front(request);
                } else {
                    elsewhere.push(request);
                }
            }
        }
        for request in hasty {
            request.finish(
                Reply::Shared(reply::backend_failure(reason)),
                Outcome::Failed,
            );
        }
        elsewhere.sort_by_key(|request| request.ticket);
        for request in elsewhere {
            backends.reroute(request);
        }
    }
}

/// Applies the retry rule to a request whose connection cannot answer. Returns the request if it
/// should be retried, and otherwise sends an error to its client.
pub(crate) fn give_up(
    backends: &Backends,
    request: Request,
    sent: Sent,
    reason: &str,
) -> Option<Request> {
    let is_overtaken = request.is_unrepeatable();
    let reply = match retry::judge_loss(request.effect(), sent, is_overtaken) {
        Verdict::Again if may_repeat(&request) => {
            return Some(again(&backends.local, request, sent != Sent::Nothing));
        }
        Verdict::OutcomeUnknown if request.is_routed() => {
            backends.local.counters().unknown.add(1);
            if backends.has_refused() {
                backends.keep_order(&request);
            }
            reply::outcome_unknown(reason)
        }
        Verdict::Failed if sent == Sent::Suspect => reply::backend_failure(&format!(
            "the read was not retried because it may have blocked the master: {reason}"
        )),
        Verdict::Failed if is_overtaken => reply::backend_failure(&format!(
            "the read was not retried because it could see a later write of this client: {reason}"
        )),
        Verdict::Again | Verdict::OutcomeUnknown | Verdict::Failed => {
            reply::backend_failure(reason)
        }
    };
    request.finish(Reply::Shared(reply), Outcome::Failed);
    None
}

/// Returns true if a request has a route and attempts left.
pub(super) fn may_repeat(request: &Request) -> bool {
    request.is_routed() && request.attempts < ATTEMPTS_MAX
}

/// Lets a read run once more, because the writes that followed it have not run.
pub(super) const fn allow_last_repeat(request: &mut Request) {
    request.attempts = ATTEMPTS_MAX - 1;
}

/// Prepares a request for its next attempt.
pub(super) fn again(local: &Local, mut request: Request, was_sent: bool) -> Request {
    request.undo_attempt();
    local.counters().retries.add(1);
    request.since = local.now();
    request.attempts += u8::from(was_sent);
    request
}
