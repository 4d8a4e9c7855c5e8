//! Compares the keys with records that no process can confirm.
//!
//! The keys are then the only trace of a migration that the records lack. They can reveal one, but
//! cannot rule it out.

use std::ops::RangeInclusive;

use codis_core::model::SlotMapping;

use super::Evidence;
use crate::Cluster;

/// Slots that should have this many keys are empty by chance with a probability of e^-20.
const EXPECTED_MIN: u64 = 20;

/// Returns the ranges of slots that are unlikely to be empty by chance. They may have migrated to a
/// group that the records lack. Slots whose owner the operator has chosen do not count.
pub fn gaps(cluster: &Cluster, evidence: &Evidence) -> Vec<RangeInclusive<u16>> {
    let count = |slot: &SlotMapping| -> u64 {
        evidence
            .keys
            .values()
            .filter_map(|it| it.get(&slot.id))
            .sum()
    };
    let mut counts = Vec::from_iter(cluster.slots().iter().map(count));
    counts.sort_unstable();
    // The mean would overrate the few large slots of hash tags and pinned databases.
    let (all, median) = (counts.len() as u64, counts[counts.len() / 2]);
    let used = counts.iter().filter(|it| **it > 0).count() as u64;
    let is_settled = |it: &SlotMapping| {
        it.group_id == 0 || count(it) > 0 || evidence.owners.contains_key(&it.id)
    };
    // Each further key per slot more than halves the share of slots that are empty by chance.
    let empty = cluster.slots().iter().filter(|it| !is_settled(it)).count() as u64;
    let are_too_many = empty > EXPECTED_MIN + ((2 * all) >> median.min(EXPECTED_MIN));
    let is_unlikely = |run: &&[SlotMapping]| {
        let length = run.len() as u64;
        let expected = (length * used / (all - length).max(1)).min(used);
        are_too_many || expected.max(length * median) >= EXPECTED_MIN
    };
    let runs = cluster.slots().split(is_settled).filter(is_unlikely);
    runs.filter_map(|run| Some(run.first()?.id..=run.last()?.id))
        .collect()
}
