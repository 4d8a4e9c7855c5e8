//! Whether a sentinel can fence slot tables, by the monitors that it shows.

use std::collections::BTreeMap;

use codis_core::table::{Floor, Revision};

use super::{Fields, LEASE};

/// The option of codis-sentinel for the lowest revision of the slot table that gets a lease.
pub(super) const FLOOR: &str = "lease-floor";

/// The state of the slot fence at one sentinel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Leasing {
    /// All its monitors grant leases, and have a floor.
    Ready,
    /// It has no monitors, or they are not configured yet.
    Pending,
    /// It is a stock sentinel, or a codis-sentinel without the slot fence.
    Unsupported,
}

impl Leasing {
    /// Returns the state of a sentinel that shows these monitors, and the highest of their floors.
    pub fn of(seen: &BTreeMap<String, Fields>) -> (Self, Revision) {
        let is_ready = |fields: &Fields| {
            floor(fields).is_some() && fields.get(LEASE).is_some_and(|millis| millis != "0")
        };
        let leasing = if seen.values().any(|fields| !fields.contains_key(FLOOR)) {
            Self::Unsupported
        } else if !seen.is_empty() && seen.values().all(is_ready) {
            Self::Ready
        } else {
            Self::Pending
        };
        let highest = seen.values().filter_map(floor).max();
        (leasing, highest.unwrap_or_default())
    }
}

/// Returns the floor of a monitor, if a dashboard has set one and the sentinel still has it.
pub(super) fn floor(fields: &Fields) -> Option<Revision> {
    fields.get(FLOOR)?.parse::<Floor>().ok()?.revision()
}
