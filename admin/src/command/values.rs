//! Arguments with a syntax of their own.

use std::convert::Infallible;
use std::str::FromStr;

use codis_core::units::TimeSpan;

/// One slot or a range. The dashboard checks the bounds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Slots {
    /// `7`.
    One(u32),
    /// `0-511`.
    Range(u32, u32),
}

impl Slots {
    /// Returns the first and the last slot.
    pub(crate) const fn bounds(self) -> (u32, u32) {
        match self {
            Self::One(slot) => (slot, slot),
            Self::Range(first, last) => (first, last),
        }
    }
}

impl FromStr for Slots {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let slot = |text: &str| {
            text.parse()
                .map_err(|_| "expected a slot (7) or a range (0-511)")
        };
        match text.split_once('-') {
            Some((first, last)) => Ok(Self::Range(slot(first)?, slot(last)?)),
            None => slot(text).map(Self::One),
        }
    }
}

/// One database or a range, as it was typed. The dashboard checks the bounds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Databases(String);

impl Databases {
    /// Returns the text.
    pub(crate) fn as_str(&self) -> &str {
        &self.0
    }
}

impl FromStr for Databases {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text.split(',').all(|part| part.parse::<Slots>().is_ok()) {
            true => Ok(Self(text.to_owned())),
            false => Err("expected a database (7) or a range (1-15)"),
        }
    }
}

/// How a registered proxy is named.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ProxyName {
    /// By its admin address.
    Addr(String),
    /// By its token.
    Token(String),
    /// By its id.
    Id(u32),
}

impl FromStr for ProxyName {
    type Err = Infallible;

    fn from_str(text: &str) -> Result<Self, Infallible> {
        Ok(match text.parse() {
            Ok(id) => Self::Id(id),
            Err(_) if text.contains(':') => Self::Addr(text.to_owned()),
            Err(_) => Self::Token(text.to_owned()),
        })
    }
}

/// Parses a duration such as `90s` or `1h30m` into seconds.
pub(crate) fn seconds(text: &str) -> Result<u64, &'static str> {
    let part = |part: &str| {
        let span = part.parse::<TimeSpan>().ok();
        span.filter(|_| part.ends_with(['h', 'm', 's']))
    };
    let mut parts = text.split_inclusive(['h', 'm', 's']).map(part);
    let sum = parts.try_fold(0, |sum: u64, it| sum.checked_add(it?.duration().as_secs()));
    sum.filter(|_| !text.is_empty())
        .ok_or("expected a duration such as 90s, 30m or 1h30m")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn slots_are_read_as_they_are_written(first: u32, last: u32, junk in "\\PC*") {
            prop_assert_eq!(first.to_string().parse(), Ok(Slots::One(first)));
            prop_assert_eq!(format!("{first}-{last}").parse(), Ok(Slots::Range(first, last)));
            let parsed = format!("{first}-x{junk}").parse::<Slots>();
            prop_assert!(parsed.is_err());
        }
    }

    #[test]
    fn a_duration_needs_a_unit() {
        assert_eq!(seconds("1h30m"), Ok(5400));
        assert!(seconds("30").is_err() && seconds("soon").is_err());
    }
}
