//! Slots on their way: the statistics, and whether the servers can move them.

mod able;

use codis_core::api::{CopyProgress, Progress, SlotActionSection, SlotProgress};
use codis_core::model::ActionState;

use codis_topom::mover;
use codis_transfer::OVERTAKEN;

use crate::context::Context;

pub use able::{stranded, way};

/// The section of the statistics, with the settings that are on record.
pub fn section(context: &Context) -> SlotActionSection {
    let cluster = context.state.cluster();
    let (actions, shown) = (cluster.slot_actions(), context.state.shown());
    // Those that have moved may still have outdated keys, which concern nobody.
    let is_moving = |one: &&mover::Progress| {
        let slot = cluster.slot(one.slot);
        slot.is_ok_and(|slot| slot.action.state != ActionState::Nothing) || one.failures > 0
    };
    let slots = shown.slots.progress.iter().filter(is_moving);
    let slots = slots.map(|one| SlotProgress {
        id: one.slot,
        db: one.db,
        left: one.left,
        failures: one.failures,
        error: one.error.clone(),
    });
    let copies = context.copying.shown();
    SlotActionSection {
        interval: actions.interval,
        disabled: actions.disabled,
        progress: Progress {
            status: match context.copying.backlog() {
                Some((source, keys)) => {
                    format!("[ERROR] {source} is {keys} keys ahead; {OVERTAKEN}")
                }
                None => status(&shown.slots.status, &copies, context.copying.late_target()),
            },
        },
        executor: u32::try_from(shown.slots.commands).unwrap_or(u32::MAX),
        slots: slots.collect(),
        copies,
    }
}

/// The one line about all slots. What fails comes before what goes well.
fn status(shown: &str, copies: &[CopyProgress], late_target: Option<String>) -> String {
    let busy: Vec<_> = copies.iter().filter(|copy| copy.keys_left > 0).collect();
    if shown.starts_with("[ERROR]") {
        return shown.to_owned();
    }
    if busy.is_empty() {
        let waits = |target| format!("[OK] keys are copied; waiting for the replicas of {target}");
        return late_target.map_or_else(|| shown.to_owned(), waits);
    }
    let sum = |of: fn(&CopyProgress) -> u64| busy.iter().map(|copy| of(copy)).sum::<u64>();
    let (left, rate) = (sum(|it| it.keys_left), sum(|it| it.keys_per_second));
    let mib = sum(|it| it.bytes) >> 20;
    let mib_left = sum(|it| it.keys_left.saturating_mul(it.bytes / it.keys.max(1))) >> 20;
    format!(
        "[OK] {} keys ({mib} MiB) copied, about {left} ({mib_left} MiB) left, {rate} keys/s, \
         {} s left",
        sum(|it| it.keys),
        left / rate.max(1)
    )
}
