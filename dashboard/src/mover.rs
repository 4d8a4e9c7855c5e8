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
    let waits = context.copying.waits();
    let wait_of = |slot: u16| {
        let target = cluster.slot(slot).ok()?.action.target_id;
        waits.get(cluster.master(target))
    };
    let slots = slots.map(|one| SlotProgress {
        id: one.slot,
        db: one.db,
        left: one.left,
        failures: one.failures,
        error: wait_of(one.slot).unwrap_or(&one.error).clone(),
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
                None => status(&shown.slots.status, &copies, waits.values().next()),
            },
        },
        executor: u32::try_from(shown.slots.commands).unwrap_or(u32::MAX),
        slots: slots.collect(),
        copies,
    }
}

/// The one line about all slots. What fails comes before what goes well.
fn status(shown: &str, copies: &[CopyProgress], wait: Option<&String>) -> String {
    let busy: Vec<_> = copies.iter().filter(|copy| copy.keys_left > 0).collect();
    if let Some(why) = wait {
        return format!("[ERROR] keys are copied; {why}");
    }
    if shown.starts_with("[ERROR]") || busy.is_empty() {
        return shown.to_owned();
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
