//! The plausibility check for epochs.
//!
//! Epochs only increase, and each sentinel adopts the highest one that it receives. A single bogus
//! epoch near the maximum would make further elections impossible, so an epoch that no realistic
//! number of elections could reach is ignored.

use codis_core::epoch::Epoch;

/// How far an epoch may exceed the highest one seen before.
const JUMP_MAX: u64 = 1 << 32;

/// The highest epoch that a file may contain. It leaves room for all future elections.
pub const STORED_MAX: u64 = 1 << 62;

/// Returns true if `epoch` is plausible, given that `seen` is the highest epoch so far.
pub fn is_plausible(epoch: Epoch, seen: Epoch) -> bool {
    epoch.0 <= seen.0.saturating_add(JUMP_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_jump_to_the_end_of_the_numbers_is_not_believed() {
        assert!(is_plausible(Epoch(1_000_000), Epoch::ZERO));
        assert!(is_plausible(Epoch(3), Epoch(9)));
        assert!(!is_plausible(Epoch(u64::MAX), Epoch(9)));
        assert!(!is_plausible(Epoch(i64::MAX as u64), Epoch(9)));
    }
}
