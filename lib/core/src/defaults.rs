//! The write mode, the syncs and the reads of a cluster whose operator has written no value for
//! them (`docs/design/0063-sync-by-default.md`).

use serde::{Deserialize, Serialize};

use crate::guard::{Lease, Reads};
use crate::write_ack::WriteAck;

/// The write mode. It starts once no program of Codis 3.2 is left.
pub const WRITE_ACK: WriteAck = WriteAck::Sync;
/// The number of codis-sentinels that [`WRITE_ACK`] waits for. With fewer, the loss of one would
/// stop all requests.
pub const SENTINELS_MIN: usize = 3;
/// The `appendfsync` with which each server starts, and which each master has.
pub const APPENDFSYNC: &str = crate::fsync::ALWAYS;

/// The settings of a proxy for reads. Each is `None` unless the operator has written it, and is
/// then on whenever `"sync"` is in force.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ReadSettings {
    /// `ha_read_lease`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lease: Option<bool>,
    /// `proxy_read_ack`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ack: Option<bool>,
}

impl ReadSettings {
    /// Returns what reads promise with `"sync"` in force, or without it.
    #[inline]
    pub const fn promise(self, is_sync: bool) -> Reads {
        match (self.ack, self.lease, is_sync) {
            (Some(true), _, _) | (None, None | Some(true), true) => Reads::Confirmed,
            // A confirmation needs a lease, so reads that must work without one get none.
            (_, Some(false), _) | (_, None, false) => Reads::Unleased,
            (Some(false), _, true) | (_, Some(true), false) => Reads::Leased,
        }
    }

    /// Returns the rule for the reads at one master. `was_sync` is true if the group's last lease
    /// had an in-sync set.
    #[inline]
    pub const fn under(self, lease: Lease, was_sync: bool) -> Reads {
        match lease {
            Lease::HeldWithSet => self.promise(true),
            Lease::Held => self.promise(false),
            Lease::Missing | Lease::Outdated => self.promise(was_sync),
            // Such a set confirms nothing. Only a written `proxy_read_ack` stops reads for that.
            Lease::HeldWithShortSet => match (self.promise(true), self.ack) {
                (Reads::Confirmed, None) => Reads::Leased,
                (reads, _) => reads,
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::guard::Reads::{Confirmed, Leased, Unleased};
    use crate::guard::{Effect, Permit};

    #[test]
    fn a_written_value_stays_in_force_and_the_others_follow_the_mode() {
        let (on, off) = (Some(true), Some(false));
        for (lease, ack, expected) in [
            (None, None, [Unleased, Confirmed]),
            (on, None, [Leased, Confirmed]),
            (off, None, [Unleased, Unleased]),
            (None, off, [Unleased, Leased]),
            (on, off, [Leased, Leased]),
            (off, off, [Unleased, Unleased]),
            (None, on, [Confirmed, Confirmed]),
            (off, on, [Confirmed, Confirmed]),
        ] {
            let settings = ReadSettings { lease, ack };
            let found = [false, true].map(|is_sync| settings.promise(is_sync));
            assert_eq!(found, expected, "{settings:?}");
        }
    }

    #[test]
    fn by_default_only_a_missing_lease_of_a_group_with_a_set_stops_reads() {
        let admits = |ack, lease, was_sync| {
            let reads = ReadSettings { lease: None, ack }.under(lease, was_sync);
            Permit { lease, reads }.admits(Effect::Read)
        };
        for was_sync in [false, true] {
            for lease in [Lease::Held, Lease::HeldWithShortSet] {
                assert!(admits(None, lease, was_sync));
                assert!(!admits(Some(true), lease, was_sync));
            }
            assert_eq!(admits(None, Lease::Missing, was_sync), !was_sync);
        }
    }
}
