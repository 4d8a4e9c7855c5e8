//! `--wait`: waits until queued slots have migrated.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use codis_core::api::Stats;
use codis_core::model::ActionState;
use codis_transfer::{OVERTAKEN, STOPPED};

use super::Dashboard;
use crate::progress::Bar;

/// The interval between polls of the slots.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long all dashboards may be unreachable. The migration and a takeover continue meanwhile.
const SILENCE_MAX: Duration = Duration::from_secs(60);
/// The maximum number of slots that an error lists.
const SLOTS_SHOWN_MAX: usize = 16;

/// The number of wanted slots that have migrated, and the slots whose migration was abandoned.
#[derive(Debug, PartialEq, Eq)]
struct Seen {
    moved: usize,
    left: Vec<u16>,
}

/// Waits until each slot belongs to its group and its migration is over.
pub(crate) async fn until_moved(
    dashboard: &Dashboard,
    wanted: &BTreeMap<u16, u32>,
) -> anyhow::Result<()> {
    let bar = Bar::new("slots migrated", wanted.len());
    let (mut answered, mut paused) = (Instant::now(), false);
    let (mut reasons, mut moved) = (BTreeSet::new(), 0);
    loop {
        match dashboard.fresh_stats().await {
            Ok(stats) => {
                answered = Instant::now();
                let seen = inspect(&stats, wanted);
                let section = &stats.slot_action;
                let status = &section.progress.status;
                // Copied slots all move at the end, so their number says nothing of the time left.
                let is_copying = !section.copies.is_empty();
                moved = seen.moved;
                if is_copying || section.disabled || status.starts_with("[ERROR]") {
                    bar.at_with_status(moved, status);
                } else {
                    bar.at(moved);
                    bar.tell(status);
                }
                if status.ends_with(OVERTAKEN) && reasons.insert(OVERTAKEN.to_owned()) {
                    bar.note(status);
                }
                for slot in &stats.slot_action.slots {
                    let fails = wanted.contains_key(&slot.id) && !slot.error.is_empty();
                    if fails && slot.error.contains(STOPPED) {
                        bail!("slot {} stays queued: {}", slot.id, slot.error);
                    }
                    if fails && reasons.insert(slot.error.clone()) {
                        bar.note(&format!("slot {} is retried: {}", slot.id, slot.error));
                    }
                }
                if seen.moved + seen.left.len() == wanted.len() {
                    return settled(&seen.left);
                }
                if stats.slot_action.disabled && !paused {
                    bar.note(
                        "migration is paused: no slot migrates until you run codis-admin slots \
                         resume",
                    );
                }
                paused = stats.slot_action.disabled;
            }
            Err(error) if answered.elapsed() < SILENCE_MAX => {
                bar.at_with_status(moved, &format!("{error:#}"));
            }
            Err(error) => {
                return Err(error).context(
                    "no dashboard answers; the slots stay queued and migrate when there is a \
                     leader again",
                );
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn inspect(stats: &Stats, wanted: &BTreeMap<u16, u32>) -> Seen {
    let (mut moved, mut left) = (0, Vec::new());
    for slot in &stats.slots {
        let Some(group) = wanted.get(&slot.id) else {
            continue;
        };
        if slot.action.state != ActionState::Nothing {
            continue;
        }
        if slot.group_id == *group {
            moved += 1;
        } else {
            left.push(slot.id);
        }
    }
    Seen { moved, left }
}

fn settled(left: &[u16]) -> anyhow::Result<()> {
    let shown: Vec<String> = left
        .iter()
        .take(SLOTS_SHOWN_MAX)
        .map(u16::to_string)
        .collect();
    let more = if left.len() > SLOTS_SHOWN_MAX {
        ", ..."
    } else {
        ""
    };
    ensure!(
        left.is_empty(),
        "{} slots did not migrate because their migrations were removed or cancelled: {}{more}; \
         queue them again to migrate them",
        left.len(),
        shown.join(", ")
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use codis_core::model::{SlotAction, SlotMapping};

    use super::*;

    #[test]
    fn slots_are_there_on_their_way_or_left_behind() {
        let slot = |id, group_id, state| SlotMapping {
            id,
            group_id,
            action: SlotAction {
                state,
                ..SlotAction::default()
            },
        };
        let stats = Stats {
            slots: vec![
                slot(0, 2, ActionState::Nothing),
                slot(1, 1, ActionState::Migrating),
                slot(2, 1, ActionState::Nothing),
                slot(3, 1, ActionState::Nothing),
            ],
            ..Stats::default()
        };
        let wanted = BTreeMap::from([(0, 2), (1, 2), (2, 2)]);
        let seen = inspect(&stats, &wanted);
        let expected = Seen {
            moved: 1,
            left: vec![2],
        };
        assert_eq!(seen, expected);
        let told = settled(&seen.left).unwrap_err().to_string();
        assert!(told.starts_with("1 slots did not migrate"), "{told}");
        assert!(settled(&[]).is_ok());
    }
}
