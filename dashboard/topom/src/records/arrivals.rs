//! Maintains the data that a SCAN cursor refers to: when each slot reached its owner, and a small
//! index for each group.
//!
//! No edit changes this record directly. It is derived from each commit, and stored as part of it.

use std::collections::{BTreeMap, BTreeSet};

use codis_core::model::SlotMapping;
use codis_core::records::Arrivals;

use crate::records::holders::Holders;
use crate::{Change, Cluster};

/// The highest index that fits into a cursor.
const INDEX_MAX: u16 = 255;

/// Returns the change of the record that must be stored with a commit.
pub(crate) fn follow(before: &Cluster, after: &Cluster) -> Option<Change> {
    let old = before.arrivals();
    let pairs = || before.slots().iter().zip(after.slots());
    let has_moved =
        |(old, new): (&SlotMapping, &SlotMapping)| Holders::recorded(old) != Holders::recorded(new);
    let ids = |cluster: &Cluster| -> Vec<u32> { cluster.groups().map(|it| it.id).collect() };
    let (old_ids, new_ids) = (ids(before), ids(after));
    if old_ids == new_ids && !pairs().any(has_moved) {
        return None;
    }
    // A slot without a recorded arrival counts as 1.
    let last = old.slots.values().copied().max().unwrap_or(0).max(1);
    let (mut slots, mut run) = (BTreeMap::new(), 0);
    for pair in pairs() {
        let arrival = match has_moved(pair) {
            true => last.saturating_add(1),
            false => old.of(pair.0.id),
        };
        if std::mem::replace(&mut run, arrival) != arrival {
            slots.insert(pair.0.id, arrival);
        }
    }
    let kept = old_ids.iter().filter(|id| new_ids.contains(id));
    let kept = kept.map(|id| (*id, before.group_index(*id))).collect();
    let groups = indexes(kept, &new_ids);
    // Indexes that were derived at startup must be stored before a new derivation would differ.
    let is_needed = slots != old.slots || !(groups.is_empty() && old.groups.is_empty());
    is_needed.then_some(Change::PutArrivals(Arrivals { slots, groups }))
}

/// Assigns an index to each of `ids` that has none in `known`. Returns those that differ from the
/// group's id.
pub(crate) fn indexes(mut known: BTreeMap<u32, u16>, ids: &[u32]) -> BTreeMap<u32, u16> {
    known.retain(|id, _| ids.contains(id));
    let mut taken: BTreeSet<u16> = known.values().copied().collect();
    for &id in ids {
        if let Ok(own @ 1..=INDEX_MAX) = u16::try_from(id)
            && !known.contains_key(&id)
            && taken.insert(own)
        {
            known.insert(id, own);
        }
    }
    // Assign from the top, where the ids of later groups are least likely.
    let all = (1..=INDEX_MAX).rev().chain(INDEX_MAX + 1..=u16::MAX);
    let mut free = all.filter(|index| !taken.contains(index));
    for &id in ids {
        known.entry(id).or_insert_with(|| free.next().unwrap_or(0));
    }
    known.retain(|id, index| *id != u32::from(*index) || *index > INDEX_MAX);
    known
}
