//! Decides whether positions in the groups' streams make a cut (`docs/design/0035-backups.md`).

use std::collections::BTreeMap;

use codis_core::api::{Cut, GroupCut};
use codis_core::copy::Report;

use crate::Cluster;
use crate::records::holders::Holders;

/// Why the positions make no cut.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NoCut {
    /// No position is known.
    #[error("neither the master of group {0} nor a replica that is in sync answers")]
    Silent(u32),
    /// The keys of a slot are in two groups.
    #[error("slot {0} migrates key by key: wait until the migration has finished")]
    Split(u16),
    /// The records have changed while the positions were read.
    #[error("slots or masters keep changing")]
    Changed,
}

/// Returns the slots of each group that owns some, as inclusive ranges.
///
/// # Errors
/// A slot has two holders.
pub fn owners(cluster: &Cluster) -> Result<BTreeMap<u32, Vec<(u16, u16)>>, NoCut> {
    let mut owners: BTreeMap<u32, Vec<(u16, u16)>> = BTreeMap::new();
    for slot in cluster.slots() {
        let holders = Holders::recorded(slot);
        if holders.source.is_some() {
            return Err(NoCut::Split(slot.id));
        }
        let Some(owner) = holders.owner else { continue };
        let ranges = owners.entry(owner).or_default();
        match ranges.last_mut() {
            Some((_, last)) if *last + 1 == slot.id => *last = slot.id,
            _ => ranges.push((slot.id, slot.id)),
        }
    }
    Ok(owners)
}

/// Returns the replica whose position stands for that of a silent master with this replication id.
/// `replicas` are the members of its set. Without a set they are all replicas, and one counts only
/// if it has lost the master too.
pub fn substitute(replicas: Vec<Report>, history: &str, has_set: bool) -> Option<Report> {
    // A successor may have acknowledged later writes.
    if replicas.iter().any(|it| it.is_master) {
        return None;
    }
    let counts =
        |it: &Report| it.at.stream == history && !it.lacks_backlog && (has_set || !it.is_linked);
    replicas
        .into_iter()
        .filter(counts)
        .max_by_key(|it| it.at.offset)
}

/// Returns why a cut has missing slots, if it has any.
pub fn first_missing(cut: &Cut) -> Option<NoCut> {
    cut.missing.keys().next().copied().map(NoCut::Silent)
}

/// Returns the cut of positions that were read between two states of the records. The slots of a
/// group without a position are missing.
///
/// # Errors
/// See [`NoCut`].
pub fn assemble(
    [before, after]: [&Cluster; 2],
    positions: &BTreeMap<u32, Report>,
    time_ms: i64,
) -> Result<Cut, NoCut> {
    let slots = owners(before)?;
    let is_same = before.stamp() == after.stamp()
        && before.pins() == after.pins()
        && owners(after)? == slots
        && slots
            .keys()
            .all(|it| before.master(*it) == after.master(*it));
    if !is_same {
        return Err(NoCut::Changed);
    }
    let mut cut = Cut {
        time_ms,
        pins: before.pins().clone(),
        restored: before.maintenance().restored.clone(),
        ..Cut::default()
    };
    for (id, slots) in slots {
        if let Some(Report { at, .. }) = positions.get(&id) {
            let group = GroupCut {
                slots,
                history: at.stream.clone(),
                offset: at.offset,
                size: None,
            };
            cut.groups.insert(id, group);
        } else {
            cut.missing.insert(id, slots);
        }
    }
    Ok(cut)
}

#[cfg(test)]
mod tests {
    use codis_core::model::{ActionState, SlotMapping};

    use super::*;
    use crate::Change;

    fn report(history: &str, offset: u64) -> Report {
        let mut report = Report::default();
        (report.at.stream, report.at.offset) = (history.to_owned(), offset);
        report
    }

    /// Group 1 owns the slots 0 to 2, of which the second migrates to group 2.
    fn migrating(state: ActionState) -> Cluster {
        let mut cluster = Cluster::default();
        for id in 0..3 {
            let mut slot = SlotMapping {
                id,
                group_id: 1,
                ..SlotMapping::default()
            };
            if id == 1 {
                (slot.action.state, slot.action.target_id) = (state, 2);
            }
            cluster.apply(&Change::PutSlot(slot));
        }
        cluster
    }

    #[test]
    fn a_slot_belongs_to_its_target_only_after_the_flip() {
        let [copying, flipped] = [ActionState::Preparing, ActionState::Finished].map(migrating);
        let positions = [(1, report("a", 5)), (2, report("b", 7))].into();
        let slots = |records| {
            let groups = assemble(records, &positions, 0)?.groups.into_values();
            Ok(Vec::from_iter(groups.map(|it| it.slots)))
        };
        assert_eq!(slots([&copying; 2]), Ok(vec![vec![(0, 2)]]));
        assert_eq!(
            slots([&flipped; 2]),
            Ok(vec![vec![(0, 0), (2, 2)], vec![(1, 1)]])
        );
        assert_eq!(slots([&copying, &flipped]), Err(NoCut::Changed));
        assert_eq!(
            slots([&migrating(ActionState::Migrating); 2]),
            Err(NoCut::Split(1))
        );
        assert_eq!(
            assemble([&copying; 2], &BTreeMap::new(), 0).map(|cut| first_missing(&cut)),
            Ok(Some(NoCut::Silent(1)))
        );
    }

    #[test]
    fn a_replica_stands_in_only_with_all_acknowledged_writes() {
        let offset = |replicas, has_set| Some(substitute(replicas, "a", has_set)?.at.offset);
        let (mut linked, mut promoted) = (report("a", 9), report("b", 9));
        (linked.is_linked, promoted.is_master) = (true, true);
        assert_eq!(
            offset(vec![report("a", 5), linked.clone(), report("b", 20)], true),
            Some(9)
        );
        assert_eq!(offset(vec![linked], false), None);
        assert_eq!(offset(vec![report("a", 5), promoted], true), None);
    }
}
