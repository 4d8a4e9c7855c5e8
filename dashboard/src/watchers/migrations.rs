//! Migrations: their statistics, and how the servers can migrate a slot.

mod capabilities;

use codis_core::api::{CopyProgress, Progress, SlotActionSection, SlotProgress};
use codis_core::model::ActionState;

use codis_topom::Cluster;
use codis_topom::slots::mover;
use codis_transfer::OVERTAKEN;

use crate::term::context::Context;

pub(crate) use capabilities::{stranded, way};

/// The section of the statistics, with the settings that are on record.
pub(crate) fn section(context: &Context, cluster: &Cluster) -> SlotActionSection {
    let (actions, shown) = (cluster.slot_actions(), context.state.shown());
    // Finished slots may still have outdated keys at the source; they are not shown.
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
    let status = match (context.copying.backlog(), waits.values().next()) {
        (Some((source, keys)), _) => format!("[ERROR] {source} is {keys} keys ahead; {OVERTAKEN}"),
        (None, Some(why)) => format!("[ERROR] keys are copied; {why}"),
        (None, None) => status(&shown.slots.status, &copies, actions.disabled),
    };
    SlotActionSection {
        interval: actions.interval,
        disabled: actions.disabled,
        progress: Progress { status },
        executor: u32::try_from(shown.slots.commands).unwrap_or(u32::MAX),
        slots: slots.collect(),
        copies,
        migrated: context.health.count_migrated(cluster.slots()),
    }
}

/// The one line about all slots. What fails comes before what goes well.
fn status(shown: &str, copies: &[CopyProgress], is_paused: bool) -> String {
    let busy = || copies.iter().filter(|copy| copy.keys_left > 0);
    if shown.starts_with("[ERROR]") || busy().next().is_none() {
        return shown.to_owned();
    }
    let sum = |of: fn(&CopyProgress) -> u64| copies.iter().map(of).sum::<u64>();
    let (keys, left) = (sum(|it| it.keys), sum(|it| it.keys_left));
    let mib = sum(|it| it.bytes) >> 20;
    let mib_left = sum(|it| it.keys_left.saturating_mul(it.bytes / it.keys.max(1))) >> 20;
    let amounts = format!("{keys} keys ({mib} MiB) copied, about {left} ({mib_left} MiB) left");
    if is_paused {
        return format!("[PAUSED] {amounts}");
    }
    if let Some(copy) = busy().find(|copy| copy.keys_per_second == 0) {
        return format!("[STALLED] no keys arrive from {}; {amounts}", copy.source);
    }
    let rate: u64 = busy().map(|copy| copy.keys_per_second).sum();
    // The copies run concurrently, so the slowest one decides.
    let seconds = busy().map(|copy| copy.keys_left.div_ceil(copy.keys_per_second));
    let seconds = seconds.max().unwrap_or(0);
    format!("[OK] {amounts}, {rate} keys/s, {seconds} s left")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_left_is_that_of_the_slowest_copy_and_needs_all_to_advance() {
        let copy = |source: &str, keys_left, keys_per_second| CopyProgress {
            source: source.to_owned(),
            keys: 100,
            bytes: 0,
            keys_left,
            keys_per_second,
        };
        let mut copies = [copy("a", 0, 7), copy("b", 100, 90), copy("c", 600, 10)];
        let amounts = "300 keys (0 MiB) copied, about 700 (0 MiB) left";
        let running = format!("[OK] {amounts}, 100 keys/s, 60 s left");
        assert_eq!(status("", &copies, false), running);
        assert_eq!(status("", &copies, true), format!("[PAUSED] {amounts}"));
        assert_eq!(status("[ERROR] why", &copies, false), "[ERROR] why");
        copies[2].keys_per_second = 0;
        let stalled = format!("[STALLED] no keys arrive from c; {amounts}");
        assert_eq!(status("", &copies, false), stalled);
    }
}
