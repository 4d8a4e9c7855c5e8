//! What must hold for each change of the store.

use codis_core::model::{ActionState, SlotMapping};

use super::Rule;
use crate::store::Changed;

/// Returns the rule that a change breaks, and how.
pub(crate) fn judge(changed: &Changed) -> Result<(), (Rule, String)> {
    match changed {
        Changed::Term { from, to } => {
            if to.term <= from.map(|record| record.term).unwrap_or_default() {
                return Err((Rule::Term, format!("{to:?} after {from:?}")));
            }
        }
        Changed::Records {
            guard,
            leads,
            slots,
            epochs,
        } => {
            if *leads != Some(*guard) {
                return Err((
                    Rule::StaleCommit,
                    format!("{guard:?} wrote while {leads:?} leads"),
                ));
            }
            if let Some((group, before, after)) = epochs.iter().find(|it| it.2 < it.1) {
                let text = format!("group {group} went from {before:?} to {after:?}");
                return Err((Rule::Epoch, text));
            }
            if let Some((before, after)) = slots.iter().find(|it| !may_follow(&it.0, &it.1)) {
                return Err((Rule::Transition, format!("{before:?} became {after:?}")));
            }
        }
    }
    Ok(())
}

/// Returns true if this is a valid transition of a slot's record.
fn may_follow(before: &SlotMapping, after: &SlotMapping) -> bool {
    let (from, to) = (before.action.state, after.action.state);
    let same = before.group_id == after.group_id;
    let same_target = before.action.target_id == after.action.target_id;
    let turned = before.group_id == after.action.target_id
        && before.action.target_id == after.group_id
        && to == ActionState::Prepared;
    let ended = after.group_id == before.action.target_id && to == ActionState::Nothing;
    if before == after {
        return true;
    }
    match from {
        ActionState::Nothing => same && to == ActionState::Pending,
        ActionState::Pending => {
            same && (to == ActionState::Nothing || (same_target && to == ActionState::Preparing))
        }
        ActionState::Preparing => {
            let goes_on = matches!(to, ActionState::Prepared | ActionState::Finished);
            same && (to == ActionState::Nothing || (same_target && goes_on))
        }
        ActionState::Prepared => turned || (same && same_target && to == ActionState::Migrating),
        ActionState::Migrating => turned || (same && same_target && to == ActionState::Finished),
        ActionState::Finished => turned || ended,
        ActionState::Syncing | ActionState::Synced | ActionState::SyncedFailed => false,
    }
}
