//! Unscheduled liveness checks, made before a sentinel acts on a server's state or after a report
//! that the server is down.

use super::{Link, State};

impl Link {
    /// Retries the connection immediately if the last attempt was refused: the host is up, so the
    /// result takes one round trip. Returns false if no quick result can be expected.
    pub(crate) fn probe_again(&mut self) -> bool {
        let looks = self.command.state == State::Idle && self.refusals.is_some();
        if looks {
            self.command.attempted = None;
        }
        looks
    }

    /// Returns true while that attempt is pending or the command connection is open.
    pub(crate) fn is_probing(&self) -> bool {
        self.command.state != State::Idle || self.command.attempted.is_none()
    }

    /// Sends a PING or reconnects immediately. Returns false if either is already in progress.
    pub(crate) fn probe_now(&mut self) -> bool {
        match self.command.state {
            State::Up { .. } if self.ping.in_flight.is_none() => self.ping.sent = None,
            State::Idle => self.command.attempted = None,
            State::Up { .. } | State::Connecting => return false,
        }
        true
    }
}
