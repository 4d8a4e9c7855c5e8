//! Decides the size of the reserve, and when a server refuses writes.

use std::time::Duration;

use codis_core::buffers::MIB;

/// The reserve on a disk with much room. It covers the time until a sudden fill is noticed.
const SMALL: u64 = 4 * MIB;
/// The whole reserve is allocated once the disk has less than so many reserves free.
const NEAR: u64 = 8;
/// The bytes in a millisecond by which a rewrite may fill the disk between two measurements.
const FILL_RATE: u64 = MIB;

/// The bytes of a disk.
#[derive(Clone, Copy, Debug)]
pub(super) struct Room {
    pub(super) size: u64,
    pub(super) free: u64,
    /// Those that are allocated behind the end of the append-only file.
    pub(super) held: u64,
}

impl Room {
    fn reserve(self) -> u64 {
        let usual = (self.size / 32).clamp(16 * MIB, 256 * MIB);
        usual.min(self.size / 8)
    }

    /// Returns how many bytes should be held now, if that is worth an allocation.
    pub(super) fn allocation(self) -> Option<u64> {
        let reserve = self.reserve();
        let wanted = match self.free < NEAR * reserve {
            true => reserve,
            false => reserve.min(SMALL),
        };
        // The server must still be able to save its role, and a sentinel its vote.
        let possible = self.held + self.free.saturating_sub(reserve / 4);
        Some(wanted.min(possible)).filter(|it| *it > self.held + wanted / 8)
    }

    /// Returns true if writes must be refused: less than a second reserve is free. A refusal ends
    /// only with a third one, so that it does not come and go with each write.
    pub(super) fn is_full(self, was_full: bool) -> bool {
        self.free + self.held < self.reserve() * (2 + u64::from(was_full))
    }

    /// Returns the time until the next measurement.
    pub(super) fn pause(self) -> Duration {
        let spare = (self.free + self.held).saturating_sub(2 * self.reserve());
        Duration::from_millis((spare / FILL_RATE).clamp(10, 1000))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn room(size: u64, free: u64, held: u64) -> Room {
        let [size, free, held] = [size, free, held].map(|it| it * MIB);
        Room { size, free, held }
    }

    #[test]
    fn a_disk_with_room_costs_little() {
        let ample = room(100_000, 50_000, 0);
        assert_eq!(ample.allocation(), Some(SMALL));
        assert_eq!(ample.pause(), Duration::from_secs(1));
        assert_eq!(room(100_000, 50_000, 4).allocation(), None);
        // Some file systems report no size.
        assert!(!room(0, 0, 0).is_full(false) && room(0, 0, 0).allocation().is_none());
    }

    #[test]
    fn a_refusal_ends_later_than_it_begins_also_without_an_allocation() {
        for held in [0, 256] {
            let is_full = |all, was_full| room(100_000, all - held, held).is_full(was_full);
            assert!(is_full(511, false) && !is_full(512, false));
            assert!(is_full(767, true) && !is_full(768, true));
        }
    }

    proptest! {
        #[test]
        fn a_filling_disk_is_refused_with_its_reserve_held_and_some_space_free(
            size in prop_oneof![8..200_u64, 200..50_000_u64],
            is_own in proptest::collection::vec(any::<bool>(), 1..9),
        ) {
            let mut room = room(size, size, 0);
            for is_own in is_own.iter().cycle() {
                if let Some(bytes) = room.allocation() {
                    (room.free, room.held) = (room.free + room.held - bytes, bytes);
                }
                if room.is_full(false) {
                    break;
                }
                let written = room.reserve() / 4;
                let of_reserve = if *is_own { written.min(room.held) } else { 0 };
                (room.free, room.held) = (room.free + of_reserve - written, room.held - of_reserve);
            }
            prop_assert!(room.held >= room.reserve() / 8 * 7 && room.free >= room.reserve() / 2);
        }
    }
}
