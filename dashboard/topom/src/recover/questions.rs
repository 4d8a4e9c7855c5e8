//! Asks for the owner of slots whose only keys may be outdated.
//!
//! A migration leaves its keys at the source until the sweep. If clients have deleted all keys at
//! the target, the source is the only group that has some. The servers cannot rule that out.

use codis_core::model::SlotMapping;

use super::{Evidence, slots};
use crate::{Cluster, arrivals};

/// An owner that follows only from where the keys are.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Guess {
    group: u32,
    /// The last known owner, if that is another group.
    replaces: Option<u32>,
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
        let (owner, source) = routed.map_or(arrivals::holders(old), slots::holders);
        let replaces = (owner != 0 && ![owner, source].contains(&group)).then_some(owner);
        let is_asked = is_guess && (may_have_copies || replaces.is_some());
        guesses.push((slot, is_asked.then_some(Guess { group, replaces })));
    }
    let runs = guesses.chunk_by(|one, next| one.1 == next.1);
    runs.filter_map(|run| Some(describe((run[0].0, run.last()?.0), run[0].1?)))
        .collect()
}

fn describe((first, last): (u16, u16), Guess { group, replaces }: Guess) -> String {
    let (doubt, condition) = match replaces {
        Some(owner) => (
            format!("the last known owner is group {owner}"),
            "they last migrated there",
        ),
        None => (
            "a migration may have left them there".to_owned(),
            "none of these slots has left that group",
        ),
    };
    format!(
        "slots {first}-{last}: only group {group} has keys, but {doubt}; add --owner \
         {first}-{last}={group} only if {condition}, or deleted keys return"
    )
}
