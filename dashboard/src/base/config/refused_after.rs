//! How long a master may refuse connections before its process counts as dead.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use codis_core::units::{InvalidTimeSpan, TimeSpan};
use serde::{Serialize, Serializer};

/// The value with which only `sentinel_down_after` applies.
const OFF: &str = "off";
/// A shorter time would fail over a master that is only restarting.
const MIN: TimeSpan = TimeSpan::from_millis(100);

/// The setting `sentinel_refused_after`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd)]
pub(crate) enum RefusedAfter {
    /// A refused connection counts like any other missing reply.
    Off,
    /// This duration.
    Fixed(TimeSpan),
}

impl RefusedAfter {
    /// The maximum. A larger value is probably a mistake: a number without a unit is in seconds.
    pub(crate) const MAX: Self = Self::Fixed(TimeSpan::from_secs(60));

    /// Returns the value for the sentinels, where zero means off.
    pub(crate) fn duration(self) -> Duration {
        match self {
            Self::Off => Duration::ZERO,
            Self::Fixed(span) => span.duration(),
        }
    }
}

impl Default for RefusedAfter {
    fn default() -> Self {
        Self::Fixed(TimeSpan::from_millis(300))
    }
}

/// An invalid value of `sentinel_refused_after`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Invalid {
    /// Not a duration.
    #[error("{0}, or \"off\"")]
    Span(#[from] InvalidTimeSpan),
    /// Too short.
    #[error("shorter than {MIN}, which is too short for a server to restart; \"off\" disables it")]
    Short,
}

impl FromStr for RefusedAfter {
    type Err = Invalid;

    fn from_str(text: &str) -> Result<Self, Invalid> {
        if text.trim().eq_ignore_ascii_case(OFF) {
            return Ok(Self::Off);
        }
        let span: TimeSpan = text.parse()?;
        if span < MIN {
            return Err(Invalid::Short);
        }
        Ok(Self::Fixed(span))
    }
}

impl fmt::Display for RefusedAfter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Off => f.write_str(OFF),
            Self::Fixed(span) => span.fmt(f),
        }
    }
}

impl Serialize for RefusedAfter {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_is_off_or_long_enough_for_a_restart() {
        let millis = |text: &str| {
            text.parse()
                .map(|it: RefusedAfter| it.duration().as_millis())
        };
        assert_eq!(millis(" OFF "), Ok(0));
        assert_eq!(millis("300ms"), Ok(300));
        assert_eq!(millis("1"), Ok(1000));
        assert_eq!(millis("0"), Err(Invalid::Short));
        assert_eq!(millis("-1s"), Err(Invalid::Short));
        assert_eq!(millis("never"), Err(Invalid::Span(InvalidTimeSpan)));
        for text in ["off", "300ms", "2s"] {
            let read: RefusedAfter = text.parse().unwrap();
            assert_eq!(read.to_string(), text);
        }
    }
}
