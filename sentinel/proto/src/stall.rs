//! Stalls of this process, and TILT.
//!
//! A process that was stopped, starved or paused with its machine could not receive replies, and
//! must not blame other instances for that. A stall is detected when the machine is called later
//! than its deadline. The lost time is excluded from *awake time*, the clock that measures silence,
//! so S_DOWN is delayed by the same amount.
//!
//! A stall of more than two seconds is reported as TILT, as in Redis Sentinel. No instance is
//! marked down and no failover advances until every open link has answered a PING, or the longest
//! down-after has passed. Redis Sentinel waits 30 s, because it cannot distinguish a stall from a
//! jump of the wall clock.

use std::collections::BTreeSet;
use std::time::Duration;

use codis_core::time::Time;

use crate::ids::LinkId;

/// A delay below this is normal timer jitter.
const STALL_MIN: Duration = Duration::from_millis(20);
/// The machine asks to be called at least this often. A stall is measured from the first missed
/// deadline, and while all replies are late there may be no other deadline for a long time.
const PULSE: Duration = Duration::from_millis(100);

/// Stall tracking for this process.
#[derive(Default, Debug)]
pub(crate) struct Stall {
    /// The total time lost to stalls.
    pub(crate) lost: Duration,
    called: Time,
    tilt: Option<Tilt>,
}

#[derive(Debug)]
struct Tilt {
    until: Time,
    /// Links that have not answered a PING since TILT began.
    silent: BTreeSet<LinkId>,
}

impl Stall {
    /// Records a call at `now` that was due at `deadline`. Returns true if the stall exceeds
    /// `trigger`, which warrants TILT.
    pub(crate) fn called(&mut self, now: Time, deadline: Option<Time>, trigger: Duration) -> bool {
        let expected = deadline.map_or(now, |at| at.max(self.called));
        self.called = now;
        let late = now.since(expected);
        if late > STALL_MIN {
            self.lost += late;
        }
        late > trigger
    }

    /// Returns the latest time for the next call.
    pub(crate) fn pulse(&self) -> Time {
        self.called + PULSE
    }

    /// Enters or restarts TILT.
    pub(crate) fn enter_tilt(&mut self, until: Time, silent: BTreeSet<LinkId>) {
        self.tilt = Some(Tilt { until, silent });
    }

    /// Shortens the current TILT so that it ends by `latest`.
    pub(crate) fn tilt_no_later(&mut self, latest: Time) {
        if let Some(tilt) = &mut self.tilt {
            tilt.until = tilt.until.min(latest);
        }
    }

    /// Records that a link has answered or closed.
    pub(crate) fn note_activity(&mut self, link: LinkId) {
        if let Some(tilt) = &mut self.tilt {
            tilt.silent.remove(&link);
        }
    }

    pub(crate) const fn is_tilt(&self) -> bool {
        self.tilt.is_some()
    }

    /// Returns the latest time at which TILT ends.
    pub(crate) fn tilt_until(&self) -> Option<Time> {
        self.tilt.as_ref().map(|tilt| tilt.until)
    }

    /// Leaves TILT if all links have answered or its time is over. Returns true if it ended now.
    pub(crate) fn leave_tilt(&mut self, now: Time) -> bool {
        let over = self
            .tilt
            .as_ref()
            .is_some_and(|tilt| tilt.silent.is_empty() || now >= tilt.until);
        if over {
            self.tilt = None;
        }
        over
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(millis: u64) -> Time {
        Time::from_millis(millis)
    }

    const TRIGGER: Duration = Duration::from_secs(2);

    #[test]
    fn only_time_past_a_deadline_is_lost_and_only_once() {
        let mut stall = Stall::default();
        assert!(!stall.called(ms(100), Some(ms(95)), TRIGGER), "jitter");
        assert_eq!(stall.lost, Duration::ZERO);
        assert!(!stall.called(ms(600), Some(ms(150)), TRIGGER), "short");
        assert_eq!(stall.lost, Duration::from_millis(450));
        assert!(
            !stall.called(ms(601), Some(ms(150)), TRIGGER),
            "the same deadline, still due"
        );
        assert_eq!(stall.lost, Duration::from_millis(450));
        assert!(stall.called(ms(3000), Some(ms(700)), TRIGGER), "long");
    }
}
