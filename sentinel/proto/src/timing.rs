//! The time constants of the sentinel, which `SENTINEL DEBUG` replaces at run time.
//!
//! The defaults are those of Redis Sentinel. This machine is event-driven and often acts sooner, so
//! each value is an upper bound or the idle period.

use std::time::Duration;

/// A failed hello is retried this many times per publish period.
const PUBLISH_RETRIES: u32 = 4;
/// The longest delay before a failed hello is retried.
const PUBLISH_RETRY_MAX: Duration = Duration::from_millis(500);

/// The time constants of the whole sentinel. Each is more than 0.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Timing {
    /// `info-period`: the INFO period of an idle server, and the upper bound for all others.
    pub info_period: Duration,
    /// `ping-period`: the longest time between two PINGs, and between two connection attempts.
    pub ping_period: Duration,
    /// `ask-period`: the longest time between two requests to a peer about a master that is down.
    /// An answer is valid for five periods.
    pub ask_period: Duration,
    /// `publish-period`: the time between two hellos.
    pub publish_period: Duration,
    /// `default-down-after`: for masters added with `SENTINEL MONITOR`.
    pub default_down_after: Duration,
    /// `default-failover-timeout`: for masters added with `SENTINEL MONITOR`.
    pub default_failover_timeout: Duration,
    /// `tilt-trigger`: a longer stall of this process causes TILT.
    pub tilt_trigger: Duration,
    /// `tilt-period`: the longest duration of TILT.
    pub tilt_period: Duration,
    /// `slave-reconf-timeout`: how long a replica may take to report its new master.
    pub replica_reconf_timeout: Duration,
    /// `min-link-reconnect-period`: a younger connection is not closed for being silent.
    pub min_link_reconnect_period: Duration,
    /// `election-timeout`: the longest duration of an election attempt.
    pub election_timeout: Duration,
}

impl Default for Timing {
    fn default() -> Self {
        let secs = Duration::from_secs;
        Self {
            info_period: secs(10),
            ping_period: secs(1),
            ask_period: secs(1),
            publish_period: secs(2),
            default_down_after: secs(30),
            default_failover_timeout: secs(180),
            tilt_trigger: secs(2),
            tilt_period: secs(30),
            replica_reconf_timeout: secs(10),
            min_link_reconnect_period: secs(15),
            election_timeout: secs(10),
        }
    }
}

impl Timing {
    /// Returns the maximum age of a promotion candidate's last valid PING reply.
    pub(crate) fn silence_max(&self) -> Duration {
        5 * self.ping_period
    }

    /// Returns how long a peer's opinion about a master stays valid.
    pub(crate) fn opinion_age_max(&self) -> Duration {
        5 * self.ask_period
    }

    /// Returns the idle timeout of a pub/sub connection. At least our own hellos arrive on it.
    pub(crate) fn pubsub_silence_max(&self) -> Duration {
        3 * self.publish_period
    }

    /// Returns the delay before a replica that unexpectedly reports the master role is converted.
    pub(crate) fn convert_after(&self) -> Duration {
        4 * self.publish_period
    }

    /// Returns the delay before an unsent or rejected hello is retried.
    pub(crate) fn publish_retry(&self) -> Duration {
        (self.publish_period / PUBLISH_RETRIES).clamp(MIN, PUBLISH_RETRY_MAX)
    }
}

/// The shortest retry delay.
const MIN: Duration = Duration::from_millis(1);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_multiples_of_the_defaults_are_those_of_redis() {
        let timing = Timing::default();
        let all = [
            timing.silence_max(),
            timing.opinion_age_max(),
            timing.pubsub_silence_max(),
            timing.convert_after(),
            timing.publish_retry(),
        ];
        assert_eq!(all.map(|it| it.as_millis()), [5000, 5000, 6000, 8000, 500]);
    }

    #[test]
    fn no_multiple_is_zero_or_overflows() {
        for period in [MIN, Duration::from_millis(i64::MAX.unsigned_abs())] {
            let timing = Timing {
                ping_period: period,
                ask_period: period,
                publish_period: period,
                ..Timing::default()
            };
            assert!(timing.publish_retry() >= MIN);
            assert!(timing.silence_max() > period && timing.convert_after() > period);
        }
    }
}
