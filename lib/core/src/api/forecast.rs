//! The memory that the groups are expected to use after a migration of slots.

use serde::{Deserialize, Serialize};

/// The memory of one group's master, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MemoryForecast {
    /// The group.
    pub group: u32,
    /// Its `maxmemory`; 0 for none.
    pub limit: u64,
    /// What it uses now.
    pub used: u64,
    /// An estimate of what it will use.
    pub expected: u64,
}

impl MemoryForecast {
    /// Returns the expected part of its limit, if it grows to where the status warns.
    pub fn overfull_percent(&self) -> Option<u64> {
        let percent = self.expected.saturating_mul(100).checked_div(self.limit)?;
        (percent >= 90 && self.expected > self.used).then_some(percent)
    }
}
