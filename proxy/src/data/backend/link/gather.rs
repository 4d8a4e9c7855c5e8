//! Moves requests from the queue of a connection into the buffer of its link, between marks.

use bytes::Bytes;
use codis_core::command::Access;
use codis_core::guard::Effect;

use super::Link;
use crate::data::backend::backlog::{Due, Gate};
use crate::data::backend::conn::State;
use crate::data::backend::deadlines::PROBE;
use crate::data::backend::flow::{CLOCK, Charge, Writes};
use crate::data::backend::isolation::Isolation;
use crate::data::backend::lease::Admitted;
use crate::data::backend::loss::Flight;
use crate::data::backend::marks::Mark;
use crate::data::net::outgoing::{Outgoing, SHARE_BYTES_MIN};
use crate::data::reply::{self, Reply};
use crate::data::request::{Outcome, Request};

/// The least number of bytes that one write may collect.
const GATHER_BYTES_MIN: usize = 4 * 1024;

impl Link {
    fn gate(&self) -> Gate {
        Gate {
            now: self.backends.local.now(),
            has_window: self.backends.shared.has_window(),
            write_limit: self.conn.write_limit(&self.backends),
            isolation: Isolation {
                suspect_to: self.backends.suspect_to.get(),
                has_unconfirmed: self.conn.marks.len() > 0,
            },
            awaits_script: !self.conn.loading_scripts.borrow().is_empty(),
        }
    }

    pub(super) fn gather(&mut self) {
        if self.backends.local.worker_fence.is_up() || self.backends.holds_back(&self.conn) {
            return;
        }
        self.backends.repeat_after_load(&self.conn);
        for (request, error) in self.gather_batch() {
            request.finish(Reply::Shared(error), Outcome::Refused);
        }
    }

    /// Returns the requests that must not be sent, with their errors.
    fn gather_batch(&mut self) -> Vec<(Request, Bytes)> {
        let gate = self.gate();
        let (conn, out, local) = (&self.conn, &mut self.out, &self.backends.local);
        let max = local.settings.backend_max_pipeline.max(1);
        let gathered_max = local
            .settings
            .backend_send_bufsize
            .as_usize()
            .max(GATHER_BYTES_MIN);
        let (rules, now) = (conn.rules(&self.backends), local.now());
        let mark = |out: &mut Outgoing, state: &mut State, is_awaited| {
            if let Some(mark) = conn.marks.next(is_awaited, state.taken, local.time()) {
                out.copy(&mark);
                track(state, None, Charge::Free, mark.len(), now);
            }
        };
        let state = &mut *conn.state.borrow_mut();
        let was_idle = state.flight.is_empty();
        state.begin_write(gate);
        if std::mem::take(&mut state.is_probe_due) {
            launch_probe(out, state, gate);
        }
        let Some(limit) = state.batch_limit(now) else {
            return Vec::new();
        };
        let mut writes = Writes::default();
        let (before, resends) = (state.taken, rules.has_set && local.settings.ha_resend);
        let (mut needs_opening, mut needs_closing, mut vetoed) = (resends, false, Vec::new());
        while state.may_send() && out.len() < gathered_max && state.flight.len() < max {
            let Some(admitted) = state.take_next(rules.permit, gate) else {
                break;
            };
            let request = admitted.request();
            if let Some(error) = conn.veto(&self.backends, request) {
                vetoed.push((admitted.into_due().request, error));
            } else if !request.is_moot() {
                if needs_opening && request.effect() == Effect::Write {
                    needs_opening = false;
                    mark(out, state, true);
                }
                needs_closing = needs_closing || rules.awaits_set(request);
                let (len, writer) = (request.raw.len(), writer_of(request));
                let start = state.taken;
                launch(out, state, admitted, gate);
                if let Some(writer) = writer.filter(|_| state.taken > start) {
                    writes.add(writer, state.taken);
                }
                // A request from the backlog is assumed to be like this one.
                let next = || state.queue.front().map_or(len, |it| it.raw.len());
                let used = (state.taken - before) as usize + size_of::<Mark>();
                if limit < usize::MAX && used + next() > limit {
                    break;
                }
            }
        }
        let is_due =
            needs_closing || resends && state.taken > before && conn.marks.is_stale(local.time());
        mark(out, state, is_due);
        if state.taken > before {
            state.flow.window.end_write(was_idle, now);
            state.note_batch(&self.backends, conn, writes);
        }
        if !state.waiters.is_empty() {
            state.wake_waiters();
        }
        vetoed
    }
}

/// Returns the session of a client's write.
#[inline]
fn writer_of(request: &Request) -> Option<u64> {
    let session = request
        .session()
        .filter(|_| request.access == Access::Write);
    session.map(|own| own.id)
}

/// Puts a request into the buffer. From now on it is in flight.
#[inline(always)]
fn launch(out: &mut Outgoing, state: &mut State, admitted: Admitted, gate: Gate) {
    let (Due { request, estimate }, now) = (admitted.into_due(), gate.now);
    let whole = request.composite();
    if whole.is_some_and(|whole| !whole.launches_on(state.link_number)) {
        request.undo_attempt();
        return request.finish(Reply::Shared(reply::REBOUND), Outcome::Failed);
    }
    let is_timed =
        gate.has_window && estimate.is_some_and(|cost| state.flow.start_timing(cost, now));
    if is_timed {
        read_clock(out, state, Charge::Start, now);
    }
    for _ in 0..whole.map_or(0, |whole| whole.leading_replies()) {
        track(state, None, Charge::Free, 0, now);
    }
    let len = request.raw.len();
    if len < SHARE_BYTES_MIN {
        out.copy(&request.raw);
    } else {
        out.push(&request.raw.to_bytes());
    }
    let charge = estimate.map_or(Charge::Free, |estimate| state.flow.launch(estimate));
    track(state, Some(request), charge, len, now);
    if is_timed {
        read_clock(out, state, Charge::Stop, now);
    }
}

#[cold]
fn launch_probe(out: &mut Outgoing, state: &mut State, gate: Gate) {
    launch(out, state, Admitted::own(PROBE, gate.now), gate);
}

#[cold]
fn read_clock(out: &mut Outgoing, state: &mut State, charge: Charge, now: u64) {
    out.copy(CLOCK);
    track(state, None, charge, CLOCK.len(), now);
}

/// Notes that `len` bytes in the buffer await a reply. Without a request the reply is dropped.
#[inline(always)]
fn track(state: &mut State, request: Option<Request>, charge: Charge, len: usize, now: u64) {
    if state.flight.is_empty() {
        state.progress_at = now;
    }
    state.taken += len as u64;
    state.flight.push_back(Flight {
        request,
        charge,
        end: state.taken,
    });
}
