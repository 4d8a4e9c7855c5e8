//! The periods and timeouts of a link.

use std::time::Duration;

use crate::settings::MasterSettings;
use crate::timing::Timing;

/// PINGs per down-after. Frequent PINGs keep the last valid reply close to the time of a failure.
const PINGS_IN_DOWN_AFTER: u32 = 10;
/// The shortest time between two PINGs, unless ping-period is even shorter.
const PING_PERIOD_MIN: Duration = Duration::from_millis(50);
/// The longest one with an in-sync set: a stall that makes a member late must not fit in between.
const PING_PERIOD_IN_SYNC: Duration = Duration::from_millis(200);
/// Bounds of the connect timeout.
pub(super) const CONNECT_TIMEOUT_MIN: Duration = Duration::from_millis(500);
const CONNECT_TIMEOUT_MAX: Duration = Duration::from_secs(5);
/// Bounds of the retry interval during the first down-after without a connection. They let the
/// sentinel see a restarted server before its replicas do, which retry once per second.
const RETRY_GAP_MIN: Duration = Duration::from_millis(20);
const RETRY_GAP_MAX: Duration = Duration::from_millis(250);

/// The periods and timeouts of a link, taken from the user with the shortest down-after.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Pace {
    pub(super) ping_period: Duration,
    /// The stalls of a replica excuse nothing, so [`PING_PERIOD_IN_SYNC`] does not apply to it.
    pub(super) replica_ping_period: Duration,
    /// `down-after-milliseconds`.
    pub(super) patience: Duration,
    /// A connection younger than this is not closed for being silent.
    pub(super) age_min: Duration,
    pub(super) pubsub_silence_max: Duration,
    /// The master's refused-after setting; zero disables the check.
    pub(super) refused_after: Duration,
}

impl Pace {
    pub(crate) fn of(down_after: Duration, timing: &Timing) -> Self {
        let period = (down_after / PINGS_IN_DOWN_AFTER).max(PING_PERIOD_MIN);
        Self {
            ping_period: period.min(timing.ping_period),
            replica_ping_period: period.min(timing.ping_period),
            patience: down_after,
            age_min: timing.min_link_reconnect_period,
            pubsub_silence_max: timing.pubsub_silence_max(),
            refused_after: Duration::ZERO,
        }
    }

    /// Returns the pace of a link to a master or a replica.
    pub(crate) fn of_server(settings: &MasterSettings, timing: &Timing) -> Self {
        let mut pace = Self::of(settings.down_after, timing);
        pace.refused_after = settings.refusal_span();
        if settings.wanted_min().is_some() {
            pace.ping_period = pace.ping_period.min(PING_PERIOD_IN_SYNC);
        }
        pace
    }

    /// Returns the pace with the shorter down-after.
    pub(crate) fn stricter(self, other: Self) -> Self {
        if other.patience < self.patience {
            other
        } else {
            self
        }
    }

    pub(super) fn connect_timeout(self) -> Duration {
        (self.patience / 2).clamp(CONNECT_TIMEOUT_MIN, CONNECT_TIMEOUT_MAX)
    }

    pub(super) fn command_age_min(self) -> Duration {
        self.age_min.min(self.patience * 4)
    }

    /// Returns the retry interval for a connection that has been down for `down`: a quarter of that
    /// time, within bounds, and the PING period once down-after has passed.
    pub(super) fn retry_gap(self, down: Duration) -> Duration {
        if down >= self.patience {
            return self.ping_period;
        }
        let gap = (down / 4).clamp(RETRY_GAP_MIN, RETRY_GAP_MAX);
        gap.min(self.ping_period)
    }
}
