//! The deadlines of a connection to a backend: for a reply, for what waits, and for a sign of life.

use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;

use super::conn::{Conn, LinkState, State};
use crate::data::reply::{self, Reply};
use crate::data::request::{Outcome, Request};
use crate::data::worker::Worker;

/// With requests in flight and no reply for so long, no more is sent: the server is busy, and then
/// sending more gains nothing, or frozen, and then what was not sent can go to the next master.
const STALL_MIN: Duration = Duration::from_millis(100);
/// A connection whose reply is overdue by this much is reported as failed, and probed this often.
const SILENCE_MAX: Duration = Duration::from_secs(1);
/// A replica that does not answer for so long is not asked any more; its reads go elsewhere.
const REPLICA_QUIET_MAX: Duration = Duration::from_millis(500);
/// How long requests wait for the first dial, however short the hold is.
const FIRST_DIAL_MAX: Duration = Duration::from_secs(1);
/// Idle links are not probed more often than this.
const PROBE_PERIOD_MIN: Duration = Duration::from_secs(1);
/// Asks a server whether it is alive.
pub(super) const PROBE: Bytes = Bytes::from_static(b"*1\r\n$4\r\nPING\r\n");

impl Conn {
    /// Looks at the deadlines of this connection.
    pub fn sweep(&self, worker: &Rc<Worker>) {
        self.show(worker);
        if self.is_up() {
            self.sweep_link(worker);
            self.sweep_unleased(worker);
        } else {
            self.sweep_queue(worker);
        }
    }

    /// Returns true if a reply is overdue. `WAIT` is not expected to answer before its timeout.
    fn is_silent(&self, worker: &Worker, state: &State) -> bool {
        let quiet = Duration::from_micros(worker.local.now().saturating_sub(state.progress_at));
        let expected = if self.is_for_acks {
            worker.settings().proxy_write_ack_timeout.duration()
        } else {
            Duration::ZERO
        };
        !state.flight.is_empty() && quiet > expected + SILENCE_MAX
    }

    fn show(&self, worker: &Worker) {
        let state = self.state.borrow();
        let metrics = &self.metrics;
        let is_silent = self.is_silent(worker, &state);
        metrics.set_failure(match &state.link {
            LinkState::Down(_, reason) if self.is_useful(worker) => Some(&**reason),
            LinkState::Up if is_silent => Some("requests are not answered"),
            LinkState::Fresh | LinkState::Dialled(_) | LinkState::Up | LinkState::Down(..) => None,
        });
        metrics.up.set(u64::from(state.link == LinkState::Up));
        metrics.queued.set(state.queue.len() as u64);
        metrics.in_flight.set(state.flight.len() as u64);
    }

    fn sweep_link(&self, worker: &Rc<Worker>) {
        let micros = |span: Duration| span.as_micros() as u64;
        let settings = worker.settings();
        let receive = micros(settings.backend_recv_timeout.duration());
        let send = micros(settings.backend_send_timeout.duration());
        let ping = micros(settings.backend_ping_period.duration());
        let now = worker.local.now();
        let mut state = self.state.borrow_mut();
        let quiet = now.saturating_sub(state.progress_at);
        if state.flight.is_empty() {
            if ping > 0 && quiet > ping.max(micros(PROBE_PERIOD_MIN)) {
                state.progress_at = now;
                state.enqueue(Request::unasked(PROBE, now));
            }
            return;
        }
        state.stalled = quiet > micros(STALL_MIN);
        let unsent = state.sent < state.taken;
        let is_stuck = send > 0 && unsent && quiet > send;
        let is_late = is_stuck || (receive > 0 && quiet > receive);
        let is_mute = quiet > micros(REPLICA_QUIET_MAX) && !worker.is_master(self.backend);
        if is_late || is_mute {
            state.overdue = is_late;
            state.kill = Some(Rc::from("i/o timeout"));
            state.wake();
        } else if !unsent
            && now.saturating_sub(state.probed_at) > micros(SILENCE_MAX)
            && self.is_silent(worker, &state)
        {
            // A peer that has dropped the connection unnoticed resets it only when it gets data.
            state.probed_at = now;
            state.is_probe_due = true;
            state.wake();
        }
    }

    fn sweep_queue(&self, worker: &Rc<Worker>) {
        let now = worker.local.now();
        let mut state = self.state.borrow_mut();
        // A request may be old when it gets here: a worker is busy with a huge one for a while.
        let (reason, from, limit): (Rc<str>, u64, u64) = match &state.link {
            LinkState::Down(_, reason) => (reason.clone(), 0, worker.hold()),
            LinkState::Dialled(since) => {
                let limit = worker.hold().max(FIRST_DIAL_MAX.as_micros() as u64);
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
