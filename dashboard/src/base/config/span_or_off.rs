//! Settings that are a duration with a lower limit, or off.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use codis_core::units::{InvalidTimeSpan, TimeSpan};
use serde::{Serialize, Serializer};

/// The setting `ha_backlog_span`.
pub(crate) type BacklogSpan = SpanOrOff<1000>;
/// The setting `ha_replace_after`.
pub(crate) type ReplaceAfter = SpanOrOff<1000>;
/// The setting `ha_unclean_after`.
pub(crate) type UncleanAfter = SpanOrOff<1000>;
/// The setting `sentinel_unreachable_after`. TCP first retransmits after 200 ms.
pub(crate) type UnreachableAfter = SpanOrOff<300>;

/// A duration of at least `MIN_MS` milliseconds, or off.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd)]
pub(crate) enum SpanOrOff<const MIN_MS: u32> {
    /// The feature is disabled.
    Off,
    /// This duration.
    Fixed(TimeSpan),
}

impl<const MIN_MS: u32> SpanOrOff<MIN_MS> {
    /// Returns the value for the sentinels, where zero means off.
    pub(crate) fn duration(self) -> Duration {
        match self {
            Self::Off => Duration::ZERO,
            Self::Fixed(span) => span.duration(),
        }
    }
}

/// An invalid value of a [`SpanOrOff`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Invalid {
    /// Not a duration.
    #[error("{0}, or \"off\"")]
    Span(#[from] InvalidTimeSpan),
    /// Below this limit. Zero could mean "at once" as well as "never".
    #[error("shorter than {0}; \"off\" disables it")]
    Short(TimeSpan),
}

impl<const MIN_MS: u32> FromStr for SpanOrOff<MIN_MS> {
    type Err = Invalid;

    fn from_str(text: &str) -> Result<Self, Invalid> {
        if text.trim().eq_ignore_ascii_case("off") {
            return Ok(Self::Off);
        }
        let (span, min) = (text.parse()?, TimeSpan::from_millis(MIN_MS.into()));
        let is_long = span >= min;
        is_long
            .then_some(Self::Fixed(span))
            .ok_or(Invalid::Short(min))
    }
}

impl<const MIN_MS: u32> fmt::Display for SpanOrOff<MIN_MS> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Off => f.write_str("off"),
            Self::Fixed(span) => span.fmt(f),
        }
    }
}

impl<const MIN_MS: u32> Serialize for SpanOrOff<MIN_MS> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_is_off_or_at_least_its_limit() {
        let read = |text: &str| match text.parse::<UnreachableAfter>() {
            Ok(value) => value.to_string(),
            Err(error) => error.to_string(),
        };
        assert_eq!([" OFF ", "300ms", "1"].map(read), ["off", "300ms", "1s"]);
        assert_eq!(read("299ms"), "shorter than 300ms; \"off\" disables it");
    }
}
