//! Decides which of the slots that a proxy lacks are sent in the same body.

use std::sync::Arc;

use codis_core::api::Slot;

use super::slot::SlotState;

/// The servers whose requests in flight must end before a proxy applies a slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Leaves<'a> {
    /// None: the slot is offline at the proxy, keeps its route, or follows a failover.
    Nothing,
    /// The current master, and the source of a migration.
    Masters(&'a str, &'a str),
}

/// Selects the next body from the slots that are due: all that wait for no server or, if there are
/// none, all that wait for the same masters as the first one.
pub(crate) fn next(due: &[u16], states: &[SlotState], wanted: &[Arc<Slot>]) -> Vec<u16> {
    let leaves = |id: &u16| leaves(&states[usize::from(*id)], &wanted[usize::from(*id)]);
    let all_that_leave = |what: Leaves<'_>| -> Vec<u16> {
        let due = due.iter().copied();
        due.filter(|id| leaves(id) == what).collect()
    };
    let free = all_that_leave(Leaves::Nothing);
    match due.first() {
        Some(first) if free.is_empty() => all_that_leave(leaves(first)),
        Some(_) | None => free,
    }
}

/// Mirrors the rule by which a proxy decides which requests it waits for.
fn leaves<'a>(state: &'a SlotState, wanted: &Slot) -> Leaves<'a> {
    let Some(last) = state.last() else {
        return Leaves::Nothing;
    };
    let by_election = |from: &str, to: &str, is_newer: bool| from == to || is_newer;
    let stays = last.backend_addr_group_id == wanted.backend_addr_group_id
        && last.migrate_from_group_id == wanted.migrate_from_group_id
        && by_election(
            &last.backend_addr,
            &wanted.backend_addr,
            last.backend_addr_epoch < wanted.backend_addr_epoch,
        )
        && by_election(
            &last.migrate_from,
            &wanted.migrate_from,
            last.migrate_from_epoch < wanted.migrate_from_epoch,
        );
    if last.backend_addr.is_empty() || (stays && (last.locked || !wanted.locked)) {
        Leaves::Nothing
    } else {
        Leaves::Masters(&last.backend_addr, &last.migrate_from)
    }
}
