//! Edits that decide which group has the keys of a slot, without a migration.

use std::collections::{BTreeMap, BTreeSet};

use codis_core::model::{ActionState, Group, SlotMapping};

use super::Edit;
use super::actions::{has_copies, range, target};
use crate::{Change, Cluster, Refusal};

/// Assigns slots to groups, regardless of their keys. A migrating slot is refused, because its keys
/// would be stranded on the source.
pub fn assign_slots(cluster: &Cluster, wanted: &[SlotMapping]) -> Edit {
    assign_doubted_slots(cluster, wanted, &BTreeSet::new())
}

/// Like [`assign_slots`], but the owners of the `doubted` slots may have lost their copies.
/// Assigning such a slot to its owner permits the sweep of the old keys; assigning it back serves
/// them again.
pub fn assign_doubted_slots(
    cluster: &Cluster,
    wanted: &[SlotMapping],
    doubted: &BTreeSet<u16>,
) -> Edit {
    let mut touched: BTreeMap<u32, Group> = BTreeMap::new();
    let (mut actions, mut slots) = (cluster.slot_actions().clone(), Vec::new());
    for slot in wanted {
        let held = cluster.slot(slot.id)?;
        let group = cluster.group(slot.group_id)?;
        if group.servers.is_empty() {
            return Err(Refusal::GroupEmpty(group.id));
        }
        without_action(slot)?;
        let is_doubted = doubted.contains(&slot.id) && actions.mark(slot.id).is_some();
        if is_doubted && held.group_id == group.id {
            actions.forget_flip(slot.id);
            continue;
        }
        if is_doubted && has_copies(cluster, group.id, slot.id) {
            actions.forget_flip(slot.id);
            actions.forget_copy(group.id, slot.id);
        } else {
            idle(cluster, held)?;
            if held.group_id != group.id && has_copies(cluster, group.id, slot.id) {
                let (slot, group) = (slot.id, group.id);
                return Err(Refusal::SlotOutdated { slot, group });
            }
        }
        slots.push(assigned(slot.id, slot.group_id));
        touched.insert(
            group.id,
            Group {
                out_of_sync: true,
                ..group.clone()
            },
        );
    }
    let groups = touched.into_values().map(Change::PutGroup);
    // The marks are removed last: without them, keys that no group serves yet would be deleted.
    let settled = (actions != *cluster.slot_actions()).then_some(Change::PutSlotActions(actions));
    Ok(groups.chain(slots).chain(settled).collect())
}

/// Takes slots offline, regardless of their keys.
pub fn offline_slots(cluster: &Cluster, wanted: &[SlotMapping]) -> Edit {
    for slot in wanted {
        let held = cluster.slot(slot.id)?;
        if slot.group_id != 0 {
            return Err(Refusal::SlotNotOffline(slot.id));
        }
        without_action(slot)?;
        idle(cluster, held)?;
    }
    Ok(wanted.iter().map(|slot| assigned(slot.id, 0)).collect())
}

/// Declares a group's keys of these slots outdated, so that they are swept. Each slot must be
/// served by another group.
pub fn discard_keys(cluster: &Cluster, gid: i64, beg: i64, end: i64) -> Edit {
    let group = target(cluster, gid)?;
    let mut actions = cluster.slot_actions().clone();
    for slot in range(beg, end)? {
        let held = cluster.slot(slot)?;
        if held.group_id == group || held.group_id == 0 {
            return Err(Refusal::SlotNotElsewhere { slot, group });
        }
        if !matches!(
            held.action.state,
            ActionState::Nothing | ActionState::Pending
        ) {
            return Err(Refusal::SlotBusy(slot));
        }
        actions.note_copy(group, slot);
    }
    Ok(vec![Change::PutSlotActions(actions)])
}

fn assigned(id: u16, group_id: u32) -> Change {
    Change::PutSlot(SlotMapping {
        id,
        group_id,
        ..SlotMapping::default()
    })
}

/// Checks that a requested mapping has no `action`.
fn without_action(slot: &SlotMapping) -> Result<(), Refusal> {
    let state = slot.action.state;
    if state == ActionState::Nothing {
        Ok(())
    } else {
        Err(Refusal::SlotWithAction {
            slot: slot.id,
            state,
        })
    }
}

/// Checks that a stored slot has no queued or running migration, and is not held for pins.
fn idle(cluster: &Cluster, held: &SlotMapping) -> Result<(), Refusal> {
    if cluster.is_all_held() {
        Err(Refusal::PinsChanging)
    } else if held.action.state == ActionState::Nothing {
        Ok(())
    } else {
        Err(Refusal::SlotBusy(held.id))
    }
}
