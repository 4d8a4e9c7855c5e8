//! Tracks the liveness of one proxy process, and decides whether a migration step must wait for it.
//!
//! A migration step must not be taken while a proxy still serves the routes of the previous step.
//! It need not wait for a proxy that cannot serve: a dead process, or a stalled one that will, when
//! it resumes, hold its clients' requests until it has received the current routes (the stall
//! fence, which a proxy announces in its statistics). Any other proxy counts as serving, in
//! particular an unreachable one, because its clients may still reach it.
//!
//! A probe distinguishes a stalled process from a broken network. It is a call that the proxy's
//! kernel has accepted and that stays unanswered for long enough; afterwards the kernel must still
//! accept connections. A proxy that counts as silent was stalled for that whole time, which is
//! longer than its fence needs to trigger. A response to any call ends the silence.

use std::time::Duration;

use codis_core::time::Time;

/// A response that takes longer than this triggers a probe.
pub const LATE: Duration = Duration::from_millis(300);
/// How long a kernel may take to accept the connection of a probe.
pub(crate) const ACCEPT_MAX: Duration = Duration::from_millis(300);

/// Whether a proxy with outdated routes can serve clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Liveness {
    /// It may be serving: it answers, is slow, or is unreachable from here.
    Serving,
    /// It is stalled and fenced: it accepts connections but answers nothing.
    Silent {
        /// For how long it has left calls unanswered.
        since: Duration,
    },
    /// There is no process: its address refuses connections.
    Gone,
}

impl Liveness {
    /// Returns true if the next step must wait until the proxy has the current routes.
    pub const fn blocks(self) -> bool {
        match self {
            Self::Serving => true,
            Self::Silent { .. } | Self::Gone => false,
        }
    }
}

/// The result of a call to the proxy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallResult {
    /// The proxy responded, possibly with an error.
    Answer,
    /// The connection was refused.
    Refused,
    /// The call timed out.
    Timeout,
    /// The connection broke.
    Broken,
}

/// The evidence about one proxy's liveness.
#[derive(Debug, Default)]
pub struct Pulse {
    /// A call timed out, and no call has been answered since.
    unanswered: bool,
    refused: bool,
    probe: Option<Probe>,
    /// The stall count at which the fence was last lifted. The fence is not armed before the first
    /// lift.
    lifted: Option<u64>,
}

/// An unanswered call that the proxy's kernel has accepted.
#[derive(Clone, Copy, Debug)]
struct Probe {
    sent: Time,
    /// The probe has waited long enough, and the kernel still accepts connections.
    is_silence: bool,
}

impl Pulse {
    /// Handles the result of a call.
    pub const fn handle(&mut self, result: CallResult) {
        match result {
            CallResult::Answer => {
                self.unanswered = false;
                self.refused = false;
                self.probe = None;
            }
            CallResult::Refused => {
                self.refused = true;
                self.probe = None;
            }
            CallResult::Timeout => {
                self.refused = false;
                self.unanswered = true;
            }
            CallResult::Broken => self.refused = false,
        }
    }

    /// Handles the proxy's statistics. Returns the stall count for which its fence must be lifted
    /// once it has the newest routes.
    pub(crate) fn handle_stats(&mut self, stall_fence: bool, stalls: u64) -> Option<u64> {
        self.handle(CallResult::Answer);
        if !stall_fence {
            self.lifted = None;
            return None;
        }
        (self.lifted != Some(stalls)).then_some(stalls)
    }

    /// Records that the proxy has lifted its fence, which is armed from now on.
    pub(crate) const fn handle_lifted(&mut self, stalls: u64) {
        self.lifted = Some(stalls);
    }

    /// Records that the proxy's kernel has accepted a probe that was sent at `sent`.
    pub(crate) const fn handle_probe(&mut self, sent: Time) {
        self.probe = Some(Probe {
            sent,
            is_silence: false,
        });
    }

    /// Records that the probe has waited long enough, and that the kernel has just accepted another
    /// connection. Returns false if the probe was invalidated meanwhile.
    pub fn handle_silence(&mut self, sent: Time) -> bool {
        let probe = self.probe.as_mut();
        let counts = probe.filter(|probe| probe.sent == sent);
        counts.map(|probe| probe.is_silence = true).is_some()
    }

    /// Discards the probe that was sent at `sent`, which no longer proves anything.
    pub(crate) fn handle_probe_lost(&mut self, sent: Time) {
        self.probe.take_if(|probe| probe.sent == sent);
    }

    /// Returns true if a valid probe is in flight.
    pub(crate) const fn has_probe(&self) -> bool {
        self.probe.is_some()
    }

    /// Returns true if the latest calls timed out or their connections were refused.
    pub const fn is_quiet(&self) -> bool {
        self.unanswered || self.refused
    }

    /// Returns the proxy's current liveness.
    pub(crate) fn liveness(&self, now: Time) -> Liveness {
        match self.probe {
            _ if self.refused => Liveness::Gone,
            Some(Probe { sent, is_silence }) if is_silence && self.lifted.is_some() => {
                let since = now.since(sent);
                Liveness::Silent { since }
            }
            Some(_) | None => Liveness::Serving,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(millis: u64) -> Time {
        Time::from_origin(Duration::from_millis(millis))
    }

    /// Returns a proxy whose fence is armed, and which has not answered a probe sent at time 0.
    fn silent() -> Pulse {
        let mut pulse = Pulse::default();
        pulse.handle_lifted(0);
        pulse.handle(CallResult::Timeout);
        pulse.handle_probe(at(0));
        assert!(pulse.handle_silence(at(0)));
        pulse
    }

    #[test]
    fn only_a_fenced_silent_or_dead_proxy_does_not_block_a_step() {
        let since = Duration::from_secs(4);
        assert_eq!(silent().liveness(at(4_000)), Liveness::Silent { since });
        assert!(!silent().liveness(at(4_000)).blocks());
        for result in [
            CallResult::Answer,
            CallResult::Refused,
            CallResult::Timeout,
            CallResult::Broken,
        ] {
            let mut pulse = Pulse::default();
            pulse.handle_lifted(0);
            pulse.handle(result);
            let gone = result == CallResult::Refused;
            assert_eq!(pulse.liveness(at(9_000)).blocks(), !gone, "{result:?}");
        }
        let mut original = Pulse::default();
        assert_eq!(original.handle_stats(false, 0), None);
        original.handle_probe(at(0));
        assert!(original.handle_silence(at(0)));
        assert!(original.liveness(at(9_000)).blocks(), "it has no fence");
    }

    #[test]
    fn any_answer_ends_the_silence_and_the_probe() {
        let mut pulse = silent();
        pulse.handle(CallResult::Answer);
        assert!(pulse.liveness(at(5_000)).blocks());
        assert!(!pulse.has_probe() && !pulse.is_quiet());
        assert!(!pulse.handle_silence(at(0)), "it answered meanwhile");
        assert_eq!(silent().handle_stats(true, 1), Some(1), "it stalled");
    }

    #[test]
    fn a_broken_call_does_not_end_a_silence() {
        let mut pulse = silent();
        pulse.handle(CallResult::Timeout);
        pulse.handle(CallResult::Broken);
        pulse.handle_probe_lost(at(1));
        assert!(!pulse.liveness(at(5_000)).blocks());
        pulse.handle_probe_lost(at(0));
        assert!(pulse.liveness(at(5_000)).blocks());
    }
}
