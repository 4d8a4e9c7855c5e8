//! How long a proxy may write after it has requested a lease from the sentinels.

use std::fmt;
use std::ops::RangeInclusive;
use std::str::FromStr;
use std::time::Duration;

use codis_core::units::{InvalidTimeSpan, TimeSpan};
use serde::{Serialize, Serializer};

const AUTO: &str = "auto";
const OFF: &str = "off";
/// The duration that `auto` selects.
const DEFAULT: TimeSpan = TimeSpan::from_millis(500);
/// The range that the sentinels accept.
const RANGE: RangeInclusive<TimeSpan> = TimeSpan::from_millis(100)..=TimeSpan::from_secs(5);

/// The setting `ha_lease`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd)]
pub(crate) enum HaLease {
    /// Proxies write without leases.
    Off,
    /// A duration that suits most clusters.
    #[default]
    Auto,
    /// This duration.
    Fixed(TimeSpan),
}

impl HaLease {
    /// Returns the value for the sentinels, where zero means off.
    pub(crate) fn duration(self) -> Duration {
        match self {
            Self::Off => Duration::ZERO,
            Self::Auto => DEFAULT.duration(),
            Self::Fixed(span) => span.duration(),
        }
    }
}

/// An invalid value of `ha_lease`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Invalid {
    /// Not a duration.
    #[error("{0}, \"auto\" or \"off\"")]
    Span(#[from] InvalidTimeSpan),
    /// Too short or too long.
    #[error(
        "not between {} and {}: a shorter lease expires whenever a proxy is a little late, a \
         longer one delays failovers",
        RANGE.start(),
        RANGE.end()
    )]
    Range,
}

impl FromStr for HaLease {
    type Err = Invalid;

    fn from_str(text: &str) -> Result<Self, Invalid> {
        match text.trim().to_ascii_lowercase().as_str() {
            AUTO => return Ok(Self::Auto),
            OFF => return Ok(Self::Off),
            _ => {}
        }
        let span: TimeSpan = text.parse()?;
        if !RANGE.contains(&span) {
            return Err(Invalid::Range);
        }
        Ok(Self::Fixed(span))
    }
}

impl fmt::Display for HaLease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Auto => f.write_str(AUTO),
            Self::Off => f.write_str(OFF),
            Self::Fixed(span) => span.fmt(f),
        }
    }
}

impl Serialize for HaLease {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_is_auto_off_or_a_time_that_sentinels_accept() {
        let millis = |text: &str| text.parse().map(|it: HaLease| it.duration().as_millis());
        assert_eq!(millis(" Auto"), Ok(500));
        assert_eq!(millis("OFF"), Ok(0));
        assert_eq!(millis("250ms"), Ok(250));
        assert_eq!(millis("1"), Ok(1000));
        assert_eq!(millis("0"), Err(Invalid::Range));
        assert_eq!(millis("1m"), Err(Invalid::Range));
        assert_eq!(millis("always"), Err(Invalid::Span(InvalidTimeSpan)));
        for text in ["auto", "off", "250ms"] {
            let read: HaLease = text.parse().unwrap();
            assert_eq!(read.to_string(), text);
        }
    }
}
