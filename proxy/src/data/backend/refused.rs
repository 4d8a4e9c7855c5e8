//! Retries requests that a server refused because of its role or a missing script.
//!
//! A master that was just demoted, or has just started, refuses requests that its successor, or the
//! same server a moment later, will run. A missing script is being loaded. Every sweep retries the
//! refused requests until their hold expires; then the client gets the refusal. A retry must not
//! reorder a client's requests for one slot, so two rules hold: a request is not retried while a
//! later one of the same session and slot may still run, and never after a later one has run.

use std::collections::{HashMap, HashSet};
use std::rc::Rc;

use bytes::Bytes;
use codis_core::slot::SlotId;
use codis_core::time::Time;

use super::conn::Conn;
use super::pool::Backends;
use super::retry;
use crate::data::reply::Reply;
use crate::data::request::{Outcome, Request};
use crate::data::stats::metrics::Refusal;

/// The maximum number of refused requests per worker.
const REFUSED_MAX: usize = 65_536;
/// Their maximum total size per worker.
const REFUSED_BYTES_MAX: usize = 16 * 1024 * 1024;

/// A request with the refusal that it got.
#[derive(Debug)]
pub(super) struct Refused {
    request: Request,
    reply: Bytes,
    outcome: Outcome,
}

impl AsRef<Request> for Refused {
    fn as_ref(&self) -> &Request {
        &self.request
    }
}

/// The last request of each session and slot that may still run.
type Last = HashMap<(u64, SlotId), u64>;

impl Backends {
    /// Keeps a request that a server refused by role. When there is no room, or its hold is over,
    /// the refusal goes to the client.
    pub(crate) fn refuse(&self, request: Request, reply: Reply<'_>) {
        request.undo_attempt();
        self.keep_refused(request, reply, Outcome::Answered);
    }

    /// Keeps a read whose reply was not confirmed. If it is not retried, the client gets `error`.
    pub(super) fn repeat_later(&self, request: Request, error: Bytes) {
        self.keep_refused(request, Reply::Shared(error), Outcome::Failed);
    }

    fn keep_refused(&self, request: Request, reply: Reply<'_>, outcome: Outcome) {
        let mut waiting = self.refused.borrow_mut();
        let full = waiting.len() >= REFUSED_MAX || waiting.bytes() >= REFUSED_BYTES_MAX;
        let refused = Refused {
            request,
            reply: reply.into_bytes(),
            outcome,
        };
        if full || self.is_overdue(&refused.request) {
            drop(waiting);
            return self.deliver_refusal(refused);
        }
        waiting.push(refused);
    }

    fn deliver_refusal(&self, refused: Refused) {
        // The writes behind it may still be retried at the next master.
        if retry::is_refused_by_role(&refused.reply) && self.stops_pipelines() {
            refused.request.leave_hole(&self.table.borrow());
        }
        refused
            .request
            .finish(Reply::Shared(refused.reply), refused.outcome);
    }

    /// Returns true if the groups have in-sync sets, and so a lost write stops those behind it.
    fn stops_pipelines(&self) -> bool {
        self.conns().iter().any(|conn| conn.stops_pipelines(self))
    }

    /// Records for the status that a server has refused a write.
    pub(crate) fn note_refusal(&self, address: &str, refusal: Refusal) {
        let now = Time::from_millis(self.local.now() / 1000);
        self.shared.refusals.note(address, refusal, now);
    }

    /// Returns true if any request waits for a server that refused it by role.
    pub(crate) fn has_refused(&self) -> bool {
        !self.refused.borrow().is_empty()
    }

    /// Stops retrying the earlier requests of the same session and slot, because `run` has been
    /// executed.
    pub(crate) fn keep_order(&self, run: &Request) {
        let Some(session) = run.session() else {
            return;
        };
        let overtaken = |refused: &Request| {
            refused.ticket < run.ticket
                && refused.session().is_some_and(|s| Rc::ptr_eq(s, session))
                && refused.any_slot(|slot| run.any_slot(|other| other == slot))
        };
        let late = self.remove_refused(overtaken);
        for refused in late {
            self.deliver_refusal(refused);
        }
    }

    /// Removes and returns the requests that may be retried now, oldest first.
    pub(crate) fn take_refused(&self) -> Vec<Request> {
        self.take_retryable(None)
    }

    /// Like [`Self::take_refused`], for the requests of one connection. They may precede requests
    /// that it has not sent yet, so the caller must put them at the head of its queue.
    pub(super) fn take_refused_by(&self, conn: &Conn) -> Vec<Request> {
        self.take_retryable(Some(conn))
    }

    fn take_retryable(&self, only: Option<&Conn>) -> Vec<Request> {
        if !self.has_refused() {
            return Vec::new();
        }
        let last = self.last_pending(only);
        let is_meant = |request: &Request| {
            only.is_none_or(|conn| self.carries(conn, request) && self.is_owner(conn, request))
        };
        let is_free = |request: &Request| {
            let Some(session) = request.session() else {
                return true;
            };
            !request.any_slot(|slot| {
                let last = last.get(&(session.id, slot));
                last.is_some_and(|ticket| *ticket > request.ticket)
            })
        };
        let taken = self.remove_refused(|request| is_meant(request) && is_free(request));
        taken.into_iter().map(|refused| refused.request).collect()
    }

    /// Returns the last queued or in-flight requests of the sessions that have refused ones. Of
    /// the connection `preceded`, only those in flight count.
    fn last_pending(&self, preceded: Option<&Conn>) -> Last {
        let sessions: HashSet<u64> = self
            .refused
            .borrow()
            .iter()
            .filter_map(|request| Some(request.session()?.id))
            .collect();
        let mut last = Last::new();
        let mut note = |request: &Request| {
            if let Some(session) = request.session().filter(|s| sessions.contains(&s.id)) {
                request.any_slot(|slot| {
                    let ticket = last.entry((session.id, slot)).or_default();
                    *ticket = request.ticket.max(*ticket);
                    false
                });
            }
        };
        for conn in self.conns() {
            let state = conn.state.borrow();
            if preceded.is_some_and(|preceded| std::ptr::eq(preceded, &*conn)) {
                let in_flight = state.flight.iter().flat_map(|flight| &flight.request);
                in_flight.for_each(&mut note);
            } else {
                state.requests().for_each(&mut note);
            }
        }
        for link in self.undecided.borrow().iter() {
            link.requests().for_each(&mut note);
        }
        last
    }

    /// Delivers the refusals whose hold is over, and retries the other requests.
    pub(crate) fn sweep_refused(&self) {
        if !self.has_refused() {
            return;
        }
        self.deliver_refusals(|it| self.is_overdue(it) || it.is_moot());
        for request in self.take_refused() {
            self.local.counters().retries.add(1);
            self.reroute(request);
        }
    }

    /// Stops retrying the requests for which `test` holds.
    pub(super) fn deliver_refusals(&self, test: impl Fn(&Request) -> bool) {
        for refused in self.remove_refused(test) {
            self.deliver_refusal(refused);
        }
    }

    /// Returns the number of refused requests that wait.
    pub(crate) fn refused_len(&self) -> usize {
        self.refused.borrow().len()
    }

    /// Removes the requests for which `test` holds, and returns them by ticket.
    fn remove_refused(&self, test: impl Fn(&Request) -> bool) -> Vec<Refused> {
        let mut taken = self.refused.borrow_mut().take_if(test);
        taken.sort_by_key(|refused| refused.request.ticket);
        taken
    }

    fn is_overdue(&self, request: &Request) -> bool {
        self.local.now().saturating_sub(request.since) >= self.hold()
    }
}
