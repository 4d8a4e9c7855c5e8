//! The owner of each slot, by the evidence.

use std::collections::{BTreeMap, BTreeSet};

use codis_core::api::{Recovery, Slot};
use codis_core::model::{ActionState, SlotAction, SlotMapping};
use codis_core::pins::Pins;
use codis_core::records::{Arrivals, SlotActions};
use codis_core::slot::SlotId;

use super::groups::Found;
use super::{Evidence, ProxyEvidence, questions};
use crate::records::holders::Holders;
use crate::{Change, Cluster};

/// Returns true if a migration holds the requests of a slot.
pub(super) fn is_held(slot: &Slot) -> bool {
    slot.locked && Holders::routed(slot).source.is_some()
}

/// Returns the owner of a slot that is held for the end of a copy, if the proxies prove it. That is
/// the source, unless the newest layout has the flip.
fn owner_after_hold(evidence: &Evidence, slot: &Slot) -> Option<u32> {
    let held = Holders::routed(slot);
    let source = held.source.filter(|_| slot.locked)?;
    // Between two codis-server 3.2 the keys move one by one, so neither group need have them all.
    if !evidence.copying.iter().any(|group| held.contains(*group)) {
        return None;
    }
    // A silent proxy may have received the flip, and sent writes to the target.
    let newest = evidence.newest_proxy();
    let newest = newest.filter(|it| evidence.has_all_peers(it))?;
    if newest.behind.contains(&slot.id) {
        let owner = newest.opened.get(&slot.id).copied();
        return owner.filter(|group| held.contains(*group));
    }
    // The layout may close the slot for a later migration, after a flip that this proxy has missed.
    // A proxy without the slot may have served the flip before it restarted.
    let agrees = |proxy: &ProxyEvidence| {
        let routed = proxy.slots.get(usize::from(slot.id)).map(Holders::routed);
        routed == Some(held) || routed == Some(Holders::only(source))
    };
    evidence.proxies.iter().all(agrees).then_some(source)
}

/// Returns true if the recovery ends the hold of some slot.
pub(super) fn ends_hold(evidence: &Evidence) -> bool {
    let mut slots = evidence.proxies.iter().flat_map(|it| &it.slots);
    slots.any(|it| owner_after_hold(evidence, it).is_some())
}

/// Returns the holders of a slot after its hold has ended, if it can end.
fn settled(evidence: &Evidence, slot: &Slot) -> Holders {
    owner_after_hold(evidence, slot).map_or(Holders::routed(slot), Holders::only)
}

/// Returns the slots whose owner no proxy is certain to know.
pub(super) fn unsettled(evidence: &Evidence) -> BTreeSet<u16> {
    let newest = evidence.newest_proxy();
    let Some(newest) = newest.filter(|it| it.stamp.version >= evidence.newest().version) else {
        return SlotId::all().map(SlotId::get).collect();
    };
    let is_open = |it: &&Slot| {
        (is_held(it) || newest.behind.contains(&it.id)) && owner_after_hold(evidence, it).is_none()
    };
    let mut unsettled = BTreeSet::from_iter(newest.slots.iter().filter(is_open).map(|it| it.id));
    let equals = evidence.proxies.iter();
    for proxy in equals.filter(|it| it.stamp.version == newest.stamp.version) {
        let differs = |(one, other): &(&Slot, &Slot)| {
            let opened = proxy.opened.get(&other.id).copied().map(Holders::only);
            let known = opened.unwrap_or_else(|| settled(evidence, other));
            Holders::routed(other).owner.is_some() && settled(evidence, one) != known
        };
        let pairs = newest.slots.iter().zip(&proxy.slots);
        unsettled.extend(pairs.filter(differs).map(|(slot, _)| slot.id));
    }
    unsettled
}

/// Returns the changes that store the owners. Only a migration whose keys are split continues.
pub(super) fn changes(
    cluster: &Cluster,
    evidence: &Evidence,
    groups: &BTreeMap<u32, Found>,
    report: &mut Recovery,
) -> Vec<Change> {
    let (table, unsettled) = (evidence.newest_proxy(), unsettled(evidence));
    let (mut slots, mut questions) = (Vec::new(), Vec::new());
    for old in cluster.slots() {
        let routed = table.and_then(|it| it.slots.get(usize::from(old.id)));
        let known = routed.map_or(Holders::recorded(old), Holders::routed);
        let holders = match evidence.owners.get(&old.id) {
            Some(owner) => Holders::only(*owner),
            None if !unsettled.contains(&old.id) => {
                routed.map_or(known, |it| settled(evidence, it))
            }
            None => by_keys(evidence, old.id, known).unwrap_or_else(|question| {
                questions.push(question);
                known
            }),
        };
        slots.push(mapping(old.id, holders, groups));
    }
    questions.extend(questions::about_guesses(cluster, evidence, &slots));
    report.questions = questions;
    if table.is_none() {
        fill_gaps(&mut slots, report);
    }
    if unsettled.len() == slots.len() {
        let text = "the newest slot table: the owners follow from the keys and from --owner";
        report.unknown.push(text.to_owned());
    }
    if report.questions.is_empty() {
        report.leftovers = leftovers(evidence, &slots);
    }
    describe(cluster, &slots, report);
    let differs = |it: &&SlotMapping| cluster.slot(it.id).is_ok_and(|old| old != *it);
    let mut changes = Vec::from_iter(slots.iter().filter(differs).cloned().map(Change::PutSlot));
    // The notes of outdated copies are dropped: by older records, a sweep could delete valid keys.
    changes.push(Change::PutSlotActions(SlotActions {
        interval: cluster.slot_actions().interval,
        disabled: cluster.slot_actions().disabled,
        ..SlotActions::default()
    }));
    if let Some(table) = table {
        let pins = Pins::of_slots(&table.slots);
        if pins != *cluster.pins() {
            let text = "pinned databases: as the proxies have them (codis-admin db list)";
            report.changes.push(text.to_owned());
            changes.push(Change::PutPins(pins));
        }
        let is_current = unsettled.is_empty() && table.behind.is_empty();
        changes.extend(arrivals_of(&table.slots).filter(|_| is_current));
    } else if cluster.pins().is_empty() {
        for (db, slot) in evidence.pins.iter() {
            let group = slots[usize::from(slot.get())].group_id;
            let text = format!("database {db}: pinned to group {group}, which has all its keys");
            report.changes.push(text);
        }
        changes.push(Change::PutPins(evidence.pins.clone()));
        let text = "the pins of empty databases: pin them again before clients use them";
        report.unknown.push(text.to_owned());
    }
    changes
}

/// Returns the only group with keys of a slot, or else the `known` holders.
///
/// # Errors
/// Several groups have keys of it. The text lists them.
fn by_keys(evidence: &Evidence, slot: u16, known: Holders) -> Result<Holders, String> {
    let counts = evidence.keys.iter();
    let counts = counts.filter_map(|(group, counts)| Some((*group, *counts.get(&slot)?)));
    match Vec::from_iter(counts)[..] {
        // Without keys any owner is safe, so the migration is abandoned.
        [] => Ok(known.source.map_or(known, Holders::only)),
        // These keys may be an outdated copy, so `questions::about_guesses` checks the result.
        [(group, _)] => Ok(Holders::only(group)),
        ref several => {
            let places = several.iter();
            let places = places.map(|(group, keys)| format!("{keys} keys in group {group}"));
            let places = Vec::from_iter(places).join(", ");
            Err(match known.source {
                None => format!("slot {slot}: {places}"),
                Some(source) => format!(
                    "slot {slot}: {places}; it was leaving group {source}, which has all its keys \
                     only if the complete logs of all dashboards have no line \"slot migrated\" \
                     for it, and the servers are not codis-server 3.2"
                ),
            })
        }
    }
}

/// Describes the keys that are not where the records expect them.
pub fn misplaced(cluster: &Cluster, evidence: &Evidence) -> Vec<String> {
    let counts = |group, slot: &SlotMapping| {
        let mut copies = cluster.slot_actions().groups_with_copies(slot.id);
        // The range must not span a slot whose keys are all at its owner.
        copies.all(|it| it != group)
            && (has_keys(evidence, group, slot) || !has_keys(evidence, slot.group_id, slot))
    };
    let describe = |(group, range, count)| {
        format!(
            "at least {count} in group {group}, of slots {range}; they may be an outdated copy, \
             and serving that would hide newer writes. First read \"Misplaced keys\" in the \
             manual. Only if the last line \"slot migrated\" of these slots in the dashboards' \
             logs names that group, and each migration starts at the target of the one before, \
             cancel any queued migration of them, and run \
             codis-admin slots assign {range} --to {group} --confirm --force"
        )
    };
    foreign_keys(evidence, cluster.slots(), counts)
        .into_iter()
        .map(describe)
        .collect()
}

fn has_keys(evidence: &Evidence, group: u32, slot: &SlotMapping) -> bool {
    evidence
        .keys
        .get(&group)
        .is_some_and(|it| it.contains_key(&slot.id))
}

/// Describes the keys that a recovery leaves at other groups than their owners.
fn leftovers(evidence: &Evidence, slots: &[SlotMapping]) -> Vec<String> {
    let describe = |(group, range, count)| {
        format!(
            "at least {count} in group {group}; if they are outdated, run codis-admin slots \
             discard {range} --from {group} --confirm"
        )
    };
    foreign_keys(evidence, slots, |_, _| true)
        .into_iter()
        .map(describe)
        .collect()
}

/// Returns each group that has keys of a range of slots which other groups serve, with their count.
fn foreign_keys(
    evidence: &Evidence,
    slots: &[SlotMapping],
    counts: impl Fn(u32, &SlotMapping) -> bool,
) -> Vec<(u32, String, u64)> {
    let mut all = Vec::new();
    for (group, keys) in &evidence.keys {
        let is_foreign = |it: &SlotMapping| {
            ![0, *group].contains(&it.group_id)
                && matches!(it.action.state, ActionState::Nothing | ActionState::Pending)
        };
        for run in slots.split(|it| !is_foreign(it) || !counts(*group, it)) {
            let found = Vec::from_iter(run.iter().filter_map(|it| keys.get_key_value(&it.id)));
            if let (Some((first, _)), Some((last, _))) = (found.first(), found.last()) {
                let count = found.iter().map(|it| it.1).sum();
                all.push((*group, format!("{first}-{last}"), count));
            }
        }
    }
    all
}

/// Returns the record of a slot, which is offline unless its owner has servers.
fn mapping(id: u16, holders: Holders, groups: &BTreeMap<u32, Found>) -> SlotMapping {
    let has_servers = |owner: &u32| {
        groups
            .get(owner)
            .is_some_and(|group| !group.servers.is_empty())
    };
    let Some(owner) = holders.owner.filter(has_servers) else {
        return SlotMapping {
            id,
            ..SlotMapping::default()
        };
    };
    let action = SlotAction {
        index: u64::from(id) + 1,
        state: ActionState::Migrating,
        target_id: owner,
    };
    let (group_id, action) = match holders.source {
        None => (owner, SlotAction::default()),
        Some(source) => (source, action),
    };
    SlotMapping {
        id,
        group_id,
        action,
    }
}

/// Assigns each slot that has neither keys nor a known owner to the group of its neighbour.
fn fill_gaps(slots: &mut [SlotMapping], report: &mut Recovery) {
    let first = slots.iter().map(|it| it.group_id).find(|it| *it != 0);
    let (mut last, mut count) = (first.unwrap_or(0), 0);
    for slot in slots {
        if slot.group_id == 0 && last != 0 {
            slot.group_id = last;
            count += 1;
        }
        last = slot.group_id;
    }
    if count > 0 {
        let text = format!("the owners of {count} slots without keys; they get their neighbours'");
        report.unknown.push(text);
    }
}

fn describe(cluster: &Cluster, slots: &[SlotMapping], report: &mut Recovery) {
    let name = |slot: &SlotMapping| match (slot.group_id, slot.action.state) {
        (0, _) => "offline".to_owned(),
        (group, ActionState::Nothing) => format!("group {group}"),
        (group, _) => format!("group {group}, moving to {}", slot.action.target_id),
    };
    let pairs = cluster.slots().iter().zip(slots);
    let pairs = Vec::from_iter(pairs.map(|(old, new)| (new.id, name(old), name(new))));
    for run in pairs.chunk_by(|one, next| (&one.1, &one.2) == (&next.1, &next.2)) {
        let ((first, old, new), (last, ..)) = (&run[0], &run[run.len() - 1]);
        if old != new {
            let text = format!("slots {first}-{last}: {old} -> {new}");
            report.changes.push(text);
        }
    }
    report.unknown.push("queued migrations".to_owned());
}

/// Returns the record that keeps the cursors of `SCAN` valid. A proxy of Codis 3.2 shows none.
fn arrivals_of(slots: &[Slot]) -> Option<Change> {
    let mut arrivals = Arrivals::default();
    for run in slots.chunk_by(|one, next| one.arrival == next.arrival) {
        arrivals.slots.insert(run[0].id, run[0].arrival);
    }
    for slot in slots {
        let (group, index) = (slot.backend_addr_group_id, slot.group_index);
        if index != 0 && group != u32::from(index) {
            arrivals.groups.insert(group, index);
        }
    }
    let is_known = slots.iter().any(|it| it.arrival > 0);
    is_known.then_some(Change::PutArrivals(arrivals))
}
