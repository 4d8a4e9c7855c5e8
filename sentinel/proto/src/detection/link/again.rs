//! Looks at a server before they are due: because somebody is about to act on its state, or has
//! reported that it is gone.

use super::{Link, State};

impl Link {
    /// Tries to connect at once where the answer comes at once: the last try was refused, so the
    /// host is there. False when there is nothing to learn so soon.
    pub(crate) fn probe_again(&mut self) -> bool {
        let looks = self.command.state == State::Idle && self.refusals.is_some();
        if looks {
            self.command.attempted = None;
        }
        looks
    }

    /// Whether that look is not over: the server has neither refused nor answered.
    pub(crate) fn is_probing(&self) -> bool {
        self.command.state != State::Idle || self.command.attempted.is_none()
    }

    /// Sends a PING at once, or tries to connect. False while an earlier look has no answer yet.
    pub(crate) fn probe_now(&mut self) -> bool {
        match self.command.state {
            State::Up { .. } if self.ping.in_flight.is_none() => self.ping.sent = None,
            State::Idle => self.command.attempted = None,
            State::Up { .. } | State::Connecting => return false,
        }
        true
    }
}
