//! The settings of the acknowledgement mode.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use codis_core::units::{InvalidTimeSpan, TimeSpan};
use codis_core::write_ack::WriteAck;
use codis_runtime::config::Document;
use serde::{Serialize, Serializer};

use super::{HaLease, Settings};

/// The setting `ha_unclean_after`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd)]
pub enum UncleanAfter {
    /// Only an operator accepts the loss.
    Off,
    /// The sentinels accept it after this time.
    Fixed(TimeSpan),
}

impl UncleanAfter {
    /// Returns the value for the sentinels, where zero means off.
    pub fn duration(self) -> Duration {
        match self {
            Self::Off => Duration::ZERO,
            Self::Fixed(span) => span.duration(),
        }
    }
}

/// An invalid value of `ha_unclean_after`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Invalid {
    /// Not a duration.
    #[error("{0}, or \"off\"")]
    Span(#[from] InvalidTimeSpan),
    /// Zero could mean "at once" as well as "never".
    #[error("shorter than 1s; \"off\" disables it")]
    Short,
}

impl FromStr for UncleanAfter {
    type Err = Invalid;

    fn from_str(text: &str) -> Result<Self, Invalid> {
        if text.trim().eq_ignore_ascii_case("off") {
            return Ok(Self::Off);
        }
        let span: TimeSpan = text.parse()?;
        let is_long = span >= TimeSpan::from_secs(1);
        is_long.then_some(Self::Fixed(span)).ok_or(Invalid::Short)
    }
}

impl fmt::Display for UncleanAfter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Off => f.write_str("off"),
            Self::Fixed(span) => span.fmt(f),
        }
    }
}

impl Serialize for UncleanAfter {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl Settings {
    /// Returns `proxy_write_ack`, which applies unless the product has a stored mode.
    pub const fn write_ack(&self) -> WriteAck {
        if self.is_write_ack_sync {
            WriteAck::Sync
        } else {
            WriteAck::Replicas(self.proxy_write_ack)
        }
    }

    /// Reads `proxy_write_ack`, which sets two fields. `ha_lease` must be read first.
    pub(super) fn read_write_ack(&mut self, d: &mut Document) {
        let mut mode = self.write_ack();
        d.number_or_word("proxy_write_ack", &mut mode);
        self.proxy_write_ack = mode.replicas();
        self.is_write_ack_sync = mode == WriteAck::Sync;
        if self.is_write_ack_sync && self.ha_lease == HaLease::Off {
            d.problem(
                "proxy_write_ack",
                "\"sync\" needs leases: set ha_lease to \"auto\"",
            );
        }
    }
}
