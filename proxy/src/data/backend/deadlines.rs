//! The timeouts of a backend connection: for replies, for queued requests, and for liveness.

use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;

use codis_core::api::Problem;

use super::conn::{Conn, LinkState, State};
use super::pool::Backends;
use crate::data::reply::{self, Reply};
use crate::data::request::{Outcome, Request};

/// With requests in flight and no reply for this long, nothing more is sent. If the server is busy,
/// sending more gains nothing; if it is frozen, unsent requests can go to the next master.
const STALL_MIN: Duration = Duration::from_millis(100);
/// A connection whose reply is overdue by this much is reported as failed, and probed this often.
const SILENCE_MAX: Duration = Duration::from_secs(1);
/// A replica that does not answer for this long is no longer used; its reads go elsewhere.
const REPLICA_QUIET_MAX: Duration = Duration::from_millis(500);
/// How long requests wait for the first dial, however short the hold is.
const FIRST_DIAL_MAX: Duration = Duration::from_secs(1);
/// Idle links are not probed more often than this.
const PROBE_PERIOD_MIN: Duration = Duration::from_secs(1);
/// Asks a server whether it is alive.
pub(super) const PROBE: Bytes = Bytes::from_static(b"*1\r\n$4\r\nPING\r\n");

impl Conn {
    /// Checks the timeouts of this connection.
    pub(crate) fn sweep(&self, backends: &Rc<Backends>) {
        self.show(backends);
        if self.is_up() {
            self.sweep_link(backends);
            self.sweep_unleased(backends);
            self.report_load(backends);
        } else {
            self.sweep_queue(backends);
        }
    }

    /// Returns true if a reply is overdue. `WAIT` is not expected to answer before its timeout.
    fn is_silent(&self, backends: &Backends, state: &State) -> bool {
        let quiet = Duration::from_micros(backends.local.now().saturating_sub(state.progress_at));
        let expected = if self.is_for_acks {
            backends.settings().proxy_write_ack_timeout.duration()
        } else {
            Duration::ZERO
        };
        !state.flight.is_empty() && quiet > expected + SILENCE_MAX
    }

    fn show(&self, backends: &Backends) {
        let state = self.state.borrow();
        let metrics = &self.metrics;
        let is_silent = self.is_silent(backends, &state);
        metrics.set_failure(match &state.link {
            // A server that refuses a companion still serves the other links.
            LinkState::Down(..) if self.lane.companion > 0 => None,
            LinkState::Down(_, reason) if self.is_useful(&backends.shared) => Some(&**reason),
            LinkState::Up if is_silent => Some(Problem::UNANSWERED),
            LinkState::Fresh | LinkState::Dialled(_) | LinkState::Up | LinkState::Down(..) => None,
        });
        metrics.up.set(u64::from(state.link == LinkState::Up));
        metrics
            .queued
            .set((state.queue.len() + state.backlog.len()) as u64);
        metrics.in_flight.set(state.flight.len() as u64);
    }

    fn sweep_link(&self, backends: &Rc<Backends>) {
        let micros = |span: Duration| span.as_micros() as u64;
        let settings = backends.settings();
        let receive = micros(settings.backend_recv_timeout.duration());
        let send = micros(settings.backend_send_timeout.duration());
        let ping = micros(settings.backend_ping_period.duration());
        let now = backends.local.now();
        let mut state = self.state.borrow_mut();
        let quiet = now.saturating_sub(state.progress_at);
        if state.flight.is_empty() {
            // No reply will wake a request that has waited for other writes.
            state.resume();
            if ping > 0 && quiet > ping.max(micros(PROBE_PERIOD_MIN)) {
                state.progress_at = now;
                state.enqueue(Request::internal(PROBE, now));
            }
            return;
        }
        state.stalled = quiet > micros(STALL_MIN);
        if state.stalled {
            // The link updates `is_unreached`.
            state.wake();
        }
        let unsent = state.sent < state.taken;
        let is_stuck = send > 0 && unsent && quiet > send;
        let is_late = is_stuck || (receive > 0 && quiet > receive);
        let is_mute = quiet > micros(REPLICA_QUIET_MAX) && !backends.is_master(self.backend);
        if is_late || is_mute {
            state.overdue = is_late;
            state.kill = Some(Rc::from("i/o timeout"));
            state.wake();
        } else if !unsent
            && now.saturating_sub(state.probed_at) > micros(SILENCE_MAX)
            && self.is_silent(backends, &state)
        {
            // A peer that has dropped the connection unnoticed resets it only when it gets data.
            state.probed_at = now;
            state.is_probe_due = true;
            state.wake();
        }
    }

    fn sweep_queue(&self, backends: &Rc<Backends>) {
        let now = backends.local.now();
        let mut state = self.state.borrow_mut();
        // A request may already be old when it is queued, if the worker was busy with a huge one.
        let (reason, from, limit): (Rc<str>, u64, u64) = match &state.link {
            LinkState::Down(_, reason) => (reason.clone(), 0, backends.hold()),
            LinkState::Dialled(since) => {
                let limit = backends.hold().max(FIRST_DIAL_MAX.as_micros() as u64);
                (Rc::from("no connection yet"), *since, limit)
            }
            LinkState::Fresh | LinkState::Up => return,
        };
        let is_late = |request: &Request| now.saturating_sub(request.since.max(from)) > limit;
        let late = state.take_queue(is_late);
        drop(state);
        for request in late {
            let reply = Reply::Shared(reply::backend_failure(&reason));
            request.finish(reply, Outcome::Failed);
        }
    }
}
