//! Queues slots for migration.

use std::collections::BTreeMap;

use codis_core::model::{ActionState, SlotMapping};

use super::{Dashboard, wait};
use crate::output::Answer;

/// Calls `slots/action/{form}`, which queues slots for the group `to`. With `wait` it returns when
/// they have moved.
pub(crate) async fn queue(
    dashboard: &Dashboard,
    (form, values): (&str, &[u32]),
    to: u32,
    (wait, force): (bool, bool),
) -> anyhow::Result<Answer> {
    let before = match wait {
        true => dashboard.stats().await?.slots,
        false => Vec::new(),
    };
    let values = Vec::from_iter(values.iter().map(ToString::to_string));
    let (call, values) = (format!("slots/action/{form}"), values.iter());
    let values = Vec::from_iter(values.map(String::as_str));
    let answer = dashboard.put_judged(&call, &values, force).await?;
    if wait {
        let now = dashboard.stats().await?.slots;
        wait::until_moved(dashboard, &queued(&before, &now, to)).await?;
    }
    Ok(answer)
}

/// Calls `slots/action/{form}`.
pub(crate) async fn put(
    dashboard: &Dashboard,
    form: &str,
    values: &[impl ToString],
) -> anyhow::Result<Answer> {
    let values: Vec<String> = values.iter().map(ToString::to_string).collect();
    let values: Vec<&str> = values.iter().map(String::as_str).collect();
    dashboard
        .put(&format!("slots/action/{form}"), &values)
        .await
}

/// Returns the slots that were idle in other groups before, and have since been queued for `group`
/// or reached it.
fn queued(before: &[SlotMapping], now: &[SlotMapping], group: u32) -> BTreeMap<u16, u32> {
    let idle =
        |slot: &&SlotMapping| slot.action.state == ActionState::Nothing && slot.group_id != group;
    let idle: Vec<u16> = before.iter().filter(idle).map(|slot| slot.id).collect();
    now.iter()
        .filter(|slot| slot.group_id == group || slot.action.target_id == group)
        .filter(|slot| idle.contains(&slot.id))
        .map(|slot| (slot.id, group))
        .collect()
}

#[cfg(test)]
mod tests {
    use codis_core::model::SlotAction;

    use super::*;

    fn slot(id: u16, group_id: u32, target_id: u32) -> SlotMapping {
        let state = if target_id == 0 {
            ActionState::Nothing
        } else {
            ActionState::Pending
        };
        let action = SlotAction {
            state,
            target_id,
            ..SlotAction::default()
        };
        SlotMapping {
            id,
            group_id,
            action,
        }
    }

    #[test]
    fn only_what_this_command_queued_is_waited_for() {
        let before = [
            slot(0, 1, 0),
            slot(1, 1, 0),
            slot(2, 1, 2),
            slot(3, 2, 0),
            slot(4, 1, 0),
        ];
        let now = [
            slot(0, 1, 2),
            slot(1, 2, 0),
            slot(2, 1, 2),
            slot(3, 2, 0),
            slot(4, 1, 0),
        ];
        assert_eq!(
            queued(&before, &now, 2),
            BTreeMap::from([(0, 2), (1, 2)]),
            "one on its way, one there already"
        );
    }
}
