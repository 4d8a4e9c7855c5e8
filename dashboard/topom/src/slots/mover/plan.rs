//! Selects the slots that start to migrate, and those that send keys next.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use codis_core::model::{ActionState, SlotMapping};

use super::{Command, Limits, Move, State};
use crate::Cluster;

/// Returns true if only the limits could prevent a pending slot from starting.
pub(crate) fn may_start(cluster: &Cluster, slot: &SlotMapping) -> bool {
    !cluster.slot_actions().disabled
        && !cluster.is_promoting(slot.group_id)
        && !cluster.is_promoting(slot.action.target_id)
}

/// Returns the pending slots that fit within the limits: the lowest queue index first, and among
/// equal ones the highest slot, as in Codis 3.2.
///
/// The limits do not apply to the pairs in `whole`. Their slots are copied, and one scan finds the
/// keys of all of them, so more slots add no load.
pub(crate) fn startable(
    moves: &BTreeMap<u16, Move>,
    whole: &BTreeSet<(u32, u32)>,
    limits: Limits,
    cluster: &Cluster,
) -> Vec<u16> {
    let mut pending: Vec<&SlotMapping> = cluster
        .slots()
        .iter()
        .filter(|slot| slot.action.state == ActionState::Pending)
        .filter(|slot| !moves.contains_key(&slot.id) && may_start(cluster, slot))
        .collect();
    if pending.is_empty() {
        return Vec::new();
    }
    pending.sort_by_key(|slot| (slot.action.index, Reverse(slot.id)));
    let mut total = 0;
    let mut pairs: BTreeMap<(u32, u32), usize> = BTreeMap::new();
    for (id, one) in moves {
        let Ok(slot) = cluster.slot(*id) else {
            continue;
        };
        if slot.action.state != ActionState::Nothing && !whole.contains(&pair(slot)) {
            total += usize::from(one.failures == 0);
            *pairs.entry(pair(slot)).or_default() += 1;
        }
    }
    let mut chosen = Vec::new();
    for slot in pending {
        if whole.contains(&pair(slot)) {
            chosen.push(slot.id);
            continue;
        }
        if total >= limits.slots {
            continue;
        }
        let of_pair = pairs.entry(pair(slot)).or_default();
        // A slot without a source has no keys to send.
        if slot.group_id == 0 || *of_pair < limits.slots_of_pair {
            *of_pair += 1;
            total += 1;
            chosen.push(slot.id);
        }
    }
    chosen
}

pub(crate) const fn pair(slot: &SlotMapping) -> (u32, u32) {
    (slot.group_id, slot.action.target_id)
}

/// Returns the migrate commands that may be sent now.
///
/// A group has one role at a time: it sends, with one command, or it receives. So servers cannot
/// wait for each other in a cycle. Slots with fewer failures come first, then queue order decides.
/// A waiting slot reserves its groups against later slots, so none starves.
pub(crate) fn commands(moves: &BTreeMap<u16, Move>, cluster: &Cluster) -> Vec<Command> {
    let mut sending = BTreeSet::new();
    let mut receiving = BTreeSet::new();
    for one in moves.values() {
        if let State::Moving { source, target } = one.state {
            sending.insert(source);
            // A retried command may hang again, so it blocks only its source. At worst its target
            // refuses a batch.
            if one.failures == 0 {
                receiving.insert(target);
            }
        }
    }
    let mut waiting: Vec<(&SlotMapping, &Move)> = moves
        .iter()
        .filter_map(|(id, one)| Some((cluster.slot(*id).ok()?, one)))
        .filter(|(slot, one)| wants_command(cluster, slot, one))
        .collect();
    waiting.sort_by_key(|(slot, one)| (one.failures, slot.action.index, slot.id));
    let mut commands = Vec::new();
    for (slot, one) in waiting {
        let (source, target) = pair(slot);
        let free = !sending.contains(&source)
            && !receiving.contains(&source)
            && !sending.contains(&target);
        sending.insert(source);
        receiving.insert(target);
        if free {
            commands.push(Command {
                slot: slot.id,
                db: one.db,
                source: one.source.clone(),
                target: cluster.master(target).to_owned(),
            });
        }
    }
    commands
}

fn wants_command(cluster: &Cluster, slot: &SlotMapping, one: &Move) -> bool {
    one.state == State::Open
        && slot.action.state == ActionState::Migrating
        && !one.drained
        && !cluster.is_cancelled(slot)
        && !cluster.is_held(slot.id)
        && may_start(cluster, slot)
}
