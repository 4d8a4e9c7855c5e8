//! Checks the clients whose requests a connection delays: whether they still want them, and
//! whether another client is the cause.

use std::time::Duration;

use codis_core::guard::Effect;

use super::backlog::PENDING_MAX;
use super::conn::{Conn, LinkState, State};
use super::flow::{Charge, next_word};
use super::pool::Backends;
use crate::data::reply::{Outcome, Reply};
use crate::data::request::Request;
use crate::data::shared::late_writes::Path;
use crate::data::stats::overload::Load;

/// A client counts as delayed after this many microseconds, besides the round trip.
const DELAYED_AFTER: u64 = 100_000;
/// The number of requests in flight whose clients are checked.
const SAMPLE_LEN: usize = 256;
/// A server that has been silent for this many microseconds is blocked or lost, not overloaded.
const SILENCE_MAX: u64 = 2_000_000;

impl Conn {
    /// Drops the unsent requests of clients that have given up. Those of clients that have closed
    /// right after sending stay while the server is only busy, up to `room` bytes. Returns their
    /// size.
    pub(crate) fn sweep_departed(&self, backends: &Backends, room: usize) -> usize {
        if backends.local.hung_up.get() == 0 {
            self.report_late_write(backends, None);
            return 0;
        }
        let mut state = self.state.borrow_mut();
        let is_only_busy = !matches!(state.link, LinkState::Down(..))
            && state.retransmissions == 0
            && backends.permit(self.backend).admits_all()
            && !(backends.local.worker_fence.is_up() || backends.holds_back(self));
        let (mut kept, mut has_departed) = (0, false);
        let mut oldest = None;
        for request in state.requests() {
            if let Some(session) = request.session().filter(|own| own.has_hung_up()) {
                has_departed = true;
                if is_only_busy && request.effect() == Effect::Write && session.may_have_left() {
                    oldest = oldest.into_iter().chain([session.read_at.get()]).min();
                }
                if is_only_busy && kept < room && session.excuse_delay() {
                    kept += request.raw.len();
                } else if is_only_busy {
                    session.end_excuse();
                }
            }
        }
        // Nothing passes a write that waits for another link, so that link must not wait for more.
        let oldest = oldest.map(|arrival| arrival.max(state.backlog.held_back));
        self.report_late_write(backends, oldest);
        if has_departed {
            let unwanted = state.take_queue(Request::is_unwanted);
            state.backlog.recheck_departed();
            state.resume();
            drop(state);
            for request in unwanted {
                if let Err(error) = request.begin_attempt() {
                    request.finish(Reply::Shared(error), Outcome::Refused);
                }
            }
        }
        kept
    }

    fn path(&self) -> Path {
        Path {
            server: self.address.clone(),
            db: self.db,
            link: std::ptr::from_ref(self).addr(),
        }
    }

    fn report_late_write(&self, backends: &Backends, oldest: Option<u64>) {
        let late_writes = &backends.shared.late_writes;
        if oldest.is_some() || late_writes.has_any() {
            late_writes.report(self.path(), oldest, backends.local.now());
        }
    }

    /// Returns the latest arrival of a write that overtakes no late write at another link.
    #[inline]
    pub(super) fn write_limit(&self, backends: &Backends) -> Option<u64> {
        let late_writes = &backends.shared.late_writes;
        late_writes
            .has_any()
            .then(|| late_writes.limit(&self.path()))?
    }

    /// Reports the client with the most waiting work, and some that wait behind others.
    pub(super) fn report_load(&self, backends: &Backends) {
        let (overloads, local) = (&backends.shared.overloads, &backends.local);
        let state = &mut *self.state.borrow_mut();
        if local.now() > state.progress_at + SILENCE_MAX {
            return;
        }
        let byte_nanos = state.flow.window.byte_nanos();
        let weighed = state.backlog.heads().map(|(request, len)| {
            let estimate = state.flow.costs.estimate(&request.raw, local.now());
            (
                request,
                estimate.weight(byte_nanos).saturating_mul(len as u64),
            )
        });
        // One very slow request needs no backlog to delay others.
        let slow = state
            .flight
            .iter()
            .take(SAMPLE_LEN)
            .filter_map(|flight| match flight.charge {
                Charge::Request { estimate, .. } => {
                    Some((flight.request.as_ref()?, estimate.weight(byte_nanos)))
                }
                Charge::Free | Charge::Start | Charge::Stop => None,
            })
            .filter(|(_, weight)| *weight > DELAYED_AFTER * 1000);
        if let Some((request, _)) = weighed.chain(slow).max_by_key(|(_, weight)| *weight)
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
        self.report_delayed(backends, state);
    }

    fn report_delayed(&self, backends: &Backends, state: &State) {
        let (overloads, local) = (&backends.shared.overloads, &backends.local);
        let limit = DELAYED_AFTER + state.flow.window.round_trip();
        let in_flight = state
            .flight
            .iter()
            .take(SAMPLE_LEN)
            .flat_map(|flight| &flight.request);
        let waiting = state.backlog.heads().map(|(request, _)| request);
        let mut delayed = in_flight
            .chain(waiting)
            .chain(state.queue.iter().take(SAMPLE_LEN))
            .filter_map(|request| {
                let session = request.session()?;
                // The end of a pipeline has waited for its own beginning, not for other clients.
                let waited = local
                    .now()
                    .saturating_sub(request.since)
                    .min(session.delay());
                (waited > limit && session.pending() <= PENDING_MAX).then_some((session.id, waited))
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

impl Backends {
    /// Schedules the links that may hold writes of a client that has just closed.
    pub(crate) fn resume_backlogs(&self) {
        for conn in self.conns() {
            let mut state = conn.state.borrow_mut();
            if !state.backlog.is_empty() || state.flow.batches.collects() {
                state.resume();
            }
        }
    }
}

impl State {
    /// Records that some requests wait for more than a busy server, so that all their delay counts.
    pub(super) fn end_excuses(&self, test: impl Fn(&Request) -> bool) {
        if self.local.hung_up.get() == 0 {
            return;
        }
        let sessions = self
            .requests()
            .filter(|request| test(request))
            .filter_map(Request::session);
        sessions.for_each(|session| session.end_excuse());
    }
}
