//! How much of a limited resource a process uses.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::buffers::MIB;

/// The field of `INFO` with the [`Usage`] of a sentinel, separated by commas.
pub const USAGE_FIELD: &str = "codis_usage";

/// A resource that can run out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Limited {
    /// Open files, including sockets.
    Files,
    /// Connections of clients.
    Connections,
    /// The bytes of the disk that the process writes to.
    Disk,
    /// The bytes of its host or container.
    Memory,
    /// A resource of a later version.
    #[serde(other)]
    Other,
}

/// The use of one resource. It displays as `files=12/1024`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    /// The resource.
    pub of: Limited,
    /// The amount that is in use.
    pub used: u64,
    /// The amount at which it has run out.
    pub limit: u64,
}

const NAMES: [(Limited, &str); 4] = [
    (Limited::Files, "files"),
    (Limited::Connections, "connections"),
    (Limited::Disk, "disk"),
    (Limited::Memory, "memory"),
];

impl Usage {
    /// Returns the use of `limit` bytes, of which `free` are left.
    pub const fn with_free(of: Limited, free: u64, limit: u64) -> Self {
        let used = limit.saturating_sub(free);
        Self { of, used, limit }
    }

    /// Returns the amount that is left.
    pub const fn free(self) -> u64 {
        self.limit.saturating_sub(self.used)
    }

    /// Returns true if at most a tenth is left, and that is little for its kind.
    pub fn is_low(self) -> bool {
        let enough = match self.of {
            Limited::Files | Limited::Connections => u64::MAX,
            Limited::Disk => 1024 * MIB,
            Limited::Memory => 128 * MIB,
            Limited::Other => return false,
        };
        self.limit > 0 && self.free() <= enough.min(self.limit / 10)
    }

    /// Reads the value of [`USAGE_FIELD`], and skips what it does not know.
    pub fn parse_all(text: &str) -> impl Iterator<Item = Self> {
        text.split(',').filter_map(|entry| {
            let (name, numbers) = entry.split_once('=')?;
            let (used, limit) = numbers.split_once('/')?;
            Some(Self {
                of: NAMES.iter().find(|it| it.1 == name)?.0,
                used: used.parse().ok()?,
                limit: limit.parse().ok()?,
            })
        })
    }
}

impl fmt::Display for Usage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = NAMES.iter().find(|it| it.0 == self.of);
        let name = name.map_or("other", |it| it.1);
        write!(f, "{name}={}/{}", self.used, self.limit)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_large_disk_is_low_only_below_a_gibibyte() {
        let is_low =
            |free, limit| Usage::with_free(Limited::Disk, free * MIB, limit * MIB).is_low();
        assert!(!is_low(2000, 1_000_000) && is_low(1000, 1_000_000));
        assert!(!is_low(2, 16) && is_low(1, 16) && !is_low(0, 0));
    }

    proptest! {
        #[test]
        fn any_text_is_read_or_skipped(text in "((files|disk|x)=[0-9]{0,21}/?[0-9]{0,3},?){0,4}") {
            for usage in Usage::parse_all(&text) {
                prop_assert_eq!(Vec::from_iter(Usage::parse_all(&usage.to_string())), [usage]);
            }
        }
    }
}
