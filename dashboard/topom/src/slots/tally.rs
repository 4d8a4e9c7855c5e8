//! Counts the slots that the current migration has finished. The records keep no such history.

use std::collections::BTreeMap;

use codis_core::model::{ActionState, SlotMapping};

/// The slots that were seen migrating or queued since the queue was last empty.
#[derive(Debug, Default)]
pub struct Tally {
    targets: BTreeMap<u16, u32>,
}

impl Tally {
    /// Records the current slots, and returns how many have reached their target. A cancelled slot
    /// does not count.
    pub fn count(&mut self, slots: &[SlotMapping]) -> usize {
        let (idle, moving): (Vec<_>, Vec<_>) = slots
            .iter()
            .partition(|slot| slot.action.state == ActionState::Nothing);
        if moving.is_empty() {
            self.targets.clear();
        }
        let targets = moving.iter().map(|slot| (slot.id, slot.action.target_id));
        self.targets.extend(targets);
        let has_arrived = |slot: &&SlotMapping| self.targets.get(&slot.id) == Some(&slot.group_id);
        idle.into_iter().filter(has_arrived).count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_slots_that_reach_their_target_count_until_the_queue_is_empty() {
        let mut tally = Tally::default();
        // The owner of each slot; 0 for one that is queued from group 1 to group 2.
        let mut count = |owners: [u32; 4]| {
            let slots = (0..).zip(owners).map(|(id, owner)| {
                let mut slot = SlotMapping {
                    id,
                    group_id: owner.max(1),
                    ..SlotMapping::default()
                };
                if owner == 0 {
                    (slot.action.state, slot.action.target_id) = (ActionState::Pending, 2);
                }
                slot
            });
            tally.count(&slots.collect::<Vec<_>>())
        };
        assert_eq!(count([0, 0, 0, 2]), 0);
        assert_eq!(count([2, 0, 0, 2]), 1);
        assert_eq!(count([2, 1, 0, 2]), 1, "slot 1 was cancelled");
        assert_eq!(count([2, 1, 2, 2]), 0);
        assert_eq!(count([2, 0, 2, 2]), 0);
    }
}
