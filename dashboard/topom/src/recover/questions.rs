//! Asks for the owner of slots whose only keys may be outdated.
//!
//! A migration leaves its keys at the source until the sweep. If clients have deleted all keys at
//! the target, the source is the only group that has some. The servers cannot rule that out.

use codis_core::model::SlotMapping;

use super::{Evidence, slots};
use crate::Cluster;
use crate::records::holders::Holders;

/// Why the only group with keys of a slot may not be its owner.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Doubt {
    /// This other group is the last known owner.
    Owner(u32),
    /// A migration to this group was known.
    Target(u32),
    /// There may have been a migration that no process remembers.
    Unknown,
}

/// Returns a question for each range of the `planned` slots whose owner is a guess.
pub(super) fn about_guesses(
    cluster: &Cluster,
    evidence: &Evidence,
    planned: &[SlotMapping],
) -> Vec<String> {
    let unsettled = slots::unsettled(evidence);
    let table = evidence.newest_proxy().map_or(&[][..], |it| &it.slots);
    // If all masters are codis-server 3.2, a migration leaves no keys behind.
    let may_have_copies = evidence.keys.len() > 1 && !evidence.copying.is_empty();
    let mut guesses = Vec::new();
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
        let known = routed.map_or(Holders::recorded(old), Holders::routed);
        let target = known
            .source
            .and(known.owner)
            .unwrap_or(old.action.target_id);
        let doubt = if let Some(owner) = known.owner.filter(|_| !known.contains(group)) {
            Some(Doubt::Owner(owner))
        } else if ![0, group].contains(&target) {
            may_have_copies.then_some(Doubt::Target(target))
        } else {
            may_have_copies.then_some(Doubt::Unknown)
        };
        guesses.push((slot, doubt.filter(|_| is_guess).map(|it| (group, it))));
    }
    let runs = guesses.chunk_by(|one, next| one.1 == next.1);
    runs.filter_map(|run| Some(describe((run[0].0, run.last()?.0), run[0].1?)))
        .collect()
}

fn describe((first, last): (u16, u16), (group, doubt): (u32, Doubt)) -> String {
    let option = format!("add --owner {first}-{last}={group} only if");
    let why = match doubt {
        Doubt::Owner(owner) => {
            format!("the last known owner is group {owner}; {option} they last migrated there")
        }
        Doubt::Target(target) => format!(
            "they were migrating to group {target}; choose that group for each slot that has \
             arrived there"
        ),
        Doubt::Unknown => format!(
            "a migration may have left them there; {option} none of these slots has left that group"
        ),
    };
    format!("slots {first}-{last}: only group {group} has keys, but {why}, or deleted keys return")
}
