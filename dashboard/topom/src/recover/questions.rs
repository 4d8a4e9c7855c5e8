//! Asks for the owner of slots whose only keys may be outdated.
//!
//! A migration leaves its keys at the source until the sweep. If clients have deleted all keys at
//! the target, the source is the only group that has some, and must not get the slot for that.

use codis_core::model::{ActionState, SlotMapping};

use super::{Evidence, slots};
use crate::{Cluster, arrivals};

/// Why the keys of a group do not decide.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Doubt {
    /// The slot would leave this owner.
    Owner(u32),
    /// The operator has declared the group's keys of this slot outdated.
    Outdated(u16),
    /// This group has received some slots, whose source may not be swept.
    Receiver(u32),
}

/// Returns a question for each range of the `planned` slots whose owner is a doubtful guess.
pub(super) fn about_guesses(
    cluster: &Cluster,
    evidence: &Evidence,
    planned: &[SlotMapping],
) -> Vec<String> {
    let unsettled = slots::unsettled(evidence);
    let is_unconfirmed = cluster.fence().leases && !evidence.has_stored_majority(cluster);
    let table = evidence.newest_proxy().map_or(&[][..], |it| &it.slots);
    let is_blind = unsettled.len() == planned.len();
    let mut doubts = Vec::new();
    for (old, new) in cluster.slots().iter().zip(planned) {
        let (slot, group) = (new.id, new.group_id);
        let is_open = unsettled.contains(&slot) && !evidence.owners.contains_key(&slot);
        let holders = evidence.keys.values().filter(|it| it.contains_key(&slot));
        let is_guess = match (is_open, holders.count()) {
            // Any owner is harmless, so a range may span it.
            (true, 0) => continue,
            (_, count) => is_open && count == 1,
        };
        let routed = table.get(usize::from(slot));
        let (owner, source) = routed.map_or(arrivals::holders(old), slots::holders);
        let is_moved = owner != 0 && ![owner, source].contains(&group);
        let doubt = if is_moved && (is_unconfirmed || awaits_sweep(cluster, old, group)) {
            Some(Doubt::Owner(owner))
        } else {
            let receiver = evidence.receiving.iter().find(|it| **it != group);
            let receiver = receiver.filter(|_| is_blind).copied().map(Doubt::Receiver);
            outdated_slot(evidence, group)
                .map(Doubt::Outdated)
                .or(receiver)
        };
        doubts.push((slot, doubt.filter(|_| is_guess).map(|it| (group, it))));
    }
    let runs = doubts.chunk_by(|one, next| one.1 == next.1);
    runs.filter_map(|run| Some(describe((run[0].0, run.last()?.0), run[0].1?)))
        .collect()
}

fn awaits_sweep(cluster: &Cluster, slot: &SlotMapping, group: u32) -> bool {
    let mut copies = cluster.slot_actions().groups_with_copies(slot.id);
    matches!(
        slot.action.state,
        ActionState::Nothing | ActionState::Pending
    ) && copies.any(|it| it == group)
}

/// Returns a slot of which `group` has keys, although the operator has chosen another owner.
fn outdated_slot(evidence: &Evidence, group: u32) -> Option<u16> {
    let (keys, mut chosen) = (evidence.keys.get(&group)?, evidence.owners.iter());
    let found = chosen.find(|(slot, owner)| **owner != group && keys.contains_key(slot));
    found.map(|(slot, _)| *slot)
}

fn describe((first, last): (u16, u16), (group, doubt): (u32, Doubt)) -> String {
    let why = match doubt {
        Doubt::Owner(owner) => format!(
            "the last known owner is group {owner}; choose group {group} only if they last \
             migrated there"
        ),
        Doubt::Outdated(slot) => format!(
            "its keys of slot {slot} are outdated; choose group {group} only for slots that have \
             not left it"
        ),
        Doubt::Receiver(target) => format!(
            "a migration to group {target} has not finished; choose group {group} only for slots \
             that have not left it"
        ),
    };
    format!("slots {first}-{last}: only group {group} has keys, but {why}, or deleted keys return")
}
