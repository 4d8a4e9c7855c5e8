//! How long requests wait for a new master: a fixed time, or as long as a failover can take.
//!
//! A failover begins when a master has not replied for the sentinels' down-after time. The rest is
//! short, unless the elected sentinel dies and the others need another round.

use std::fmt;
use std::str::FromStr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use codis_core::units::{InvalidTimeSpan, TimeSpan};
use serde::{Serialize, Serializer};

/// The time for election and promotion after down-after: half a second with codis-sentinel, three
/// with Redis Sentinel, and five if the first elected sentinel is lost.
const AFTER_DOWN_MAX: Duration = Duration::from_secs(5);
/// The down-after time until a sentinel has reported it: that of the shipped `dashboard.toml`.
const DOWN_AFTER_DEFAULT: Duration = Duration::from_secs(5);
/// The hold for a product without sentinels: enough for a restart or a manual promotion.
const WITHOUT_SENTINELS: Duration = Duration::from_secs(3);
/// The longest hold. Clients time out before a longer one ends.
pub(super) const HOLD_MAX: Duration = Duration::from_secs(60);
/// After this many holds without a server, requests fail at once instead of waiting.
const HOPE_HOLDS: u64 = 10;
/// After this time they do too, but not within the first two holds.
const HOPE_MAX: Duration = Duration::from_secs(30);
/// The value for a hold that adapts to the product's failover time.
const AUTO: &str = "auto";

/// How long requests wait for a new master.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd)]
pub enum HaHold {
    /// As long as a failover of the product can take.
    #[default]
    Auto,
    /// This duration.
    Fixed(TimeSpan),
}

impl HaHold {
    /// Returns the configured time, or for [`HaHold::Auto`] that of a product without sentinels.
    /// It also limits requests that wait for a dashboard rather than for a new master.
    pub fn duration(self) -> Duration {
        match self {
            Self::Auto => WITHOUT_SENTINELS,
            Self::Fixed(span) => span.duration(),
        }
    }
}

/// What is known of the failovers of a product.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failovers {
    /// The product has no sentinels.
    Nobody,
    /// Sentinels fail over after this down-after time; `None` until one has reported it.
    Sentinels(Option<Duration>),
}

/// The hold that applies now.
#[derive(Debug)]
pub struct HoldNow {
    set: HaHold,
    micros: AtomicU64,
}

impl HoldNow {
    /// Creates the hold that applies until the product's sentinels are known.
    pub fn new(set: HaHold) -> Self {
        let micros = AtomicU64::new(micros(set.duration()));
        Self { set, micros }
    }

    /// Returns the hold in microseconds.
    pub(crate) fn micros(&self) -> u64 {
        self.micros.load(Ordering::Relaxed)
    }

    /// Returns the hold.
    pub fn duration(&self) -> Duration {
        Duration::from_micros(self.micros())
    }

    /// Returns how long a server may be down before requests stop waiting, in microseconds.
    pub(crate) fn hope_micros(&self) -> u64 {
        let hold = self.micros();
        (hold * HOPE_HOLDS).min(micros(HOPE_MAX).max(hold * 2))
    }

    /// Adapts the hold to the product, unless it is fixed. Returns the new hold if it changed.
    pub fn follow(&self, failovers: Failovers) -> Option<Duration> {
        if self.set != HaHold::Auto {
            return None;
        }
        let hold = match failovers {
            Failovers::Nobody => WITHOUT_SENTINELS,
            Failovers::Sentinels(down_after) => {
                let down_after = down_after.unwrap_or(DOWN_AFTER_DEFAULT);
                down_after.saturating_add(AFTER_DOWN_MAX).min(HOLD_MAX)
            }
        };
        let before = self.micros.swap(micros(hold), Ordering::Relaxed);
        (before != micros(hold)).then_some(hold)
    }
}

fn micros(span: Duration) -> u64 {
    u64::try_from(span.as_micros()).unwrap_or(u64::MAX)
}

impl From<TimeSpan> for HaHold {
    fn from(span: TimeSpan) -> Self {
        Self::Fixed(span)
    }
}

impl FromStr for HaHold {
    type Err = InvalidTimeSpan;

    fn from_str(text: &str) -> Result<Self, InvalidTimeSpan> {
        if text.trim().eq_ignore_ascii_case(AUTO) {
            return Ok(Self::Auto);
        }
        let span: TimeSpan = text.parse()?;
        if span < TimeSpan::from_nanos(0) {
            return Err(InvalidTimeSpan);
        }
        Ok(Self::Fixed(span))
    }
}

impl fmt::Display for HaHold {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Auto => f.write_str(AUTO),
            Self::Fixed(span) => span.fmt(f),
        }
    }
}

impl Serialize for HaHold {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_is_a_time_or_follows_the_product() {
        for (text, expected) in [
            ("auto", HaHold::Auto),
            (" AUTO ", HaHold::Auto),
            ("0s", HaHold::Fixed(TimeSpan::from_secs(0))),
            ("1500ms", HaHold::Fixed(TimeSpan::from_millis(1500))),
        ] {
            let read: HaHold = text.parse().unwrap();
            assert_eq!(read, expected, "{text}");
            assert_eq!(read.to_string().parse(), Ok(expected), "{text}");
        }
        for text in ["", "-1s", "automatic", "3 apples"] {
            assert_eq!(text.parse::<HaHold>(), Err(InvalidTimeSpan), "{text}");
        }
    }

    #[test]
    fn requests_stop_waiting_for_a_server_that_stays_down() {
        for (hold, hope) in [
            (0, 0),
            (400, 4_000),
            (3_000, 30_000),
            (10_000, 30_000),
            (35_000, 70_000),
        ] {
            let now = HoldNow::new(TimeSpan::from_millis(hold).into());
            assert_eq!(now.hope_micros(), hope * 1_000, "{hold} ms");
        }
    }

    #[test]
    fn a_hold_outlasts_the_failovers_of_the_product() {
        let seconds = Duration::from_secs;
        let hold = HoldNow::new(HaHold::Auto);
        assert_eq!(hold.duration(), seconds(3));
        for (failovers, expected) in [
            (Failovers::Sentinels(None), 10),
            (Failovers::Sentinels(Some(seconds(1))), 6),
            (Failovers::Sentinels(Some(seconds(30))), 35),
            (Failovers::Sentinels(Some(seconds(3600))), 60),
            (Failovers::Nobody, 3),
        ] {
            assert_eq!(hold.follow(failovers), Some(seconds(expected)));
            assert_eq!(hold.follow(failovers), None, "unchanged");
            assert_eq!(hold.duration(), seconds(expected));
        }
        let set = HoldNow::new(TimeSpan::from_secs(2).into());
        assert_eq!(set.follow(Failovers::Sentinels(Some(seconds(30)))), None);
        assert_eq!(set.duration(), seconds(2));
    }
}
