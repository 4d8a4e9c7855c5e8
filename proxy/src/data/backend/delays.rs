//! Checks the clients whose requests a connection delays: whether they still want them, and
//! whether another client is the cause.

use std::time::Duration;

use super::conn::{Conn, LinkState, State};
use super::flow::next_word;
use super::pool::Backends;
use crate::data::reply::{Outcome, Reply};
use crate::data::request::Request;
use crate::data::stats::overload::Load;

/// A client counts as delayed after this many microseconds, besides the round trip.
const DELAYED_AFTER: u64 = 100_000;
/// A client with more requests in progress is a bulk load, which expects to wait.
const PENDING_MAX: usize = 16;
/// The number of requests in flight whose clients are checked.
const SAMPLE_LEN: usize = 256;
/// A server that has been silent for this many microseconds is blocked or lost, not overloaded.
const SILENCE_MAX: u64 = 2_000_000;

impl Conn {
    /// Drops the unsent requests of clients that have given up. Those of clients that have closed
    /// right after sending stay while the server is only busy, up to `room` bytes. Returns their
    /// size.
    pub(crate) fn sweep_departed(&self, backends: &Backends, room: usize) -> usize {
        let mut state = self.state.borrow_mut();
        let is_only_busy = !matches!(state.link, LinkState::Down(..))
            && state.retransmissions == 0
            && backends.permit(self.backend).admits_all()
            && !(backends.local.worker_fence.is_up() || backends.holds_back(self));
        let (mut kept, mut has_departed) = (0, false);
        for request in state.requests() {
            if let Some(session) = request.session().filter(|own| own.has_hung_up()) {
                has_departed = true;
                if is_only_busy && kept < room && session.excuse_delay() {
                    kept += request.raw.len();
                } else if is_only_busy {
                    session.end_excuse();
                }
            }
        }
        if has_departed {
            let unwanted = state.take_queue(Request::is_unwanted);
            if !unwanted.is_empty() {
                state.resume();
            }
            drop(state);
            for request in unwanted {
                if let Err(error) = request.begin_attempt() {
                    request.finish(Reply::Shared(error), Outcome::Refused);
                }
            }
        }
        kept
    }

    /// Reports the client with the most waiting work, and some that wait behind others.
    pub(super) fn report_load(&self, backends: &Backends) {
        let (overloads, local) = (&backends.shared.overloads, &backends.local);
        let state = &mut *self.state.borrow_mut();
        if local.now() > state.progress_at + SILENCE_MAX {
            return;
        }
        let weighed = state.backlog.heads().map(|(request, len)| {
            let estimate = state.flow.costs.estimate(&request.raw, local.now());
            (request, estimate.weight().saturating_mul(len as u64))
        });
        if let Some((request, _)) = weighed.max_by_key(|(_, weight)| *weight)
            && let Some(session) = request.session()
        {
            let load = Load {
                client_id: session.id,
                client: session.peer(),
                command: next_word(&request.raw)
                    .0
                    .to_ascii_uppercase()
                    .escape_ascii()
                    .to_string(),
            };
            overloads.note_backlog(&self.address, load, local.time());
        }
        let limit = DELAYED_AFTER + state.flow.window.round_trip();
        let in_flight = state
            .flight
            .iter()
            .take(SAMPLE_LEN)
            .flat_map(|flight| &flight.request);
        let waiting = state.backlog.heads().map(|(request, _)| request);
        let mut delayed = in_flight.chain(waiting).filter_map(|request| {
            let waited = local.now().saturating_sub(request.since);
            let session = request.session().filter(|_| waited > limit)?;
            (session.pending() <= PENDING_MAX).then_some((session.id, waited))
        });
        // One of two different clients is not the cause.
        let first = delayed.next();
        let second = first.and_then(|(other, _)| delayed.find(|(id, _)| *id != other));
        for (id, waited) in first.into_iter().chain(second) {
            overloads.note_delay(
                &self.address,
                id,
                Duration::from_micros(waited),
                local.time(),
            );
        }
    }
}

impl State {
    /// Records that the server was lost rather than busy, so that all the delay so far counts.
    pub(super) fn end_excuses(&self) {
        let sessions = self.requests().filter_map(Request::session);
        sessions.for_each(|session| session.end_excuse());
    }
}
