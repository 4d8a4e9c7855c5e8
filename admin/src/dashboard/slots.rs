//! Commands for slots and their owners.

use std::time::Duration;

use anyhow::{bail, ensure};
use codis_core::api::Slot;
use codis_core::model::SlotMapping;

use super::actions::{put, queue};
use super::{Dashboard, rebalance, views};
use crate::changes::failed_to;
use crate::command::{Slots, SlotsCommand};
use crate::output::Answer;
use crate::progress::Bar;

/// The interval between polls of an assignment's progress.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// The highest slot.
const SLOT_MAX: u32 = 1023;

/// Runs a command for slots.
pub(crate) async fn run(
    dashboard: &Dashboard,
    command: &SlotsCommand,
    as_json: bool,
) -> anyhow::Result<Answer> {
    match *command {
        SlotsCommand::List => views::slots(dashboard).await,
        SlotsCommand::Move {
            slots,
            from,
            count,
            to,
            wait,
            force,
        } => {
            let call: (_, &[u32]) = match (slots, from.zip(count)) {
                (Some(Slots::One(slot)), _) => ("create", &[slot, to]),
                (Some(Slots::Range(first, last)), _) => ("create-range", &[first, last, to]),
                (None, Some((from, count))) => ("create-some", &[from, to, count]),
                (None, None) => bail!("no slots given"),
            };
            queue(dashboard, call, to, (wait, force)).await
        }
        SlotsCommand::Rebalance {
            ref by,
            move_pinned,
            confirm,
            wait,
            force,
        } => {
            let options = rebalance::Options {
                move_pinned,
                confirm,
                wait,
                force,
                as_json,
            };
            rebalance::run(dashboard, by.as_deref(), options).await
        }
        SlotsCommand::Cancel { slots } => match slots {
            Slots::One(slot) => put(dashboard, "cancel", &[slot]).await,
            Slots::Range(first, last) => put(dashboard, "cancel-range", &[first, last]).await,
        },
        SlotsCommand::Discard { slots, from, .. } => {
            let (first, last) = slots.bounds();
            put(dashboard, "discard", &[first, last, from]).await
        }
        SlotsCommand::Dequeue(slot) => put(dashboard, "remove", &[slot]).await,
        SlotsCommand::Pause => put(dashboard, "disabled", &[1]).await,
        SlotsCommand::Resume => put(dashboard, "disabled", &[0]).await,
        SlotsCommand::SetDisabled(value) => put(dashboard, "disabled", &[value]).await,
        SlotsCommand::Interval { micros } => put(dashboard, "interval", &[micros]).await,
        SlotsCommand::Assign {
            slots,
            to,
            confirm,
            force,
            ..
        } => assign(dashboard, slots, to, (confirm, force)).await,
        SlotsCommand::Accept { ref word, unset } => {
            let parameters = [word.as_str(), super::flag(!unset)];
            dashboard.put("slots/action/accept", &parameters).await
        }
    }
}

/// Shows the mapping, and with `confirm` applies it. Without a group, the slots go offline.
async fn assign(
    dashboard: &Dashboard,
    slots: Slots,
    group: Option<u32>,
    (confirm, force): (bool, bool),
) -> anyhow::Result<Answer> {
    let (beg, end) = slots.bounds();
    ensure!(
        beg <= end && end <= SLOT_MAX,
        "invalid slot range [{beg},{end}]: expected 0 <= --beg <= --end <= {SLOT_MAX}"
    );
    ensure!(group != Some(0), "invalid group id = 0, out of range");
    let group_id = group.unwrap_or(0);
    let slots: Vec<SlotMapping> = (beg..=end)
        .filter_map(|id| u16::try_from(id).ok())
        .map(|id| SlotMapping {
            id,
            group_id,
            ..SlotMapping::default()
        })
        .collect();
    if !confirm {
        eprintln!(
            "codis-admin: nothing was changed; add --confirm to assign these {} slots",
            slots.len()
        );
        return Answer::json(&slots);
    }
    let path = if group.is_none() {
        format!("{}/offline", dashboard.path("slots/assign", &[]))
    } else {
        dashboard.path("slots/assign", &[])
    };
    let path = path + if force { "" } else { "?check=keys" };
    send(dashboard, &path, &slots)
        .await
        .map_err(failed_to(format!("assign slots {beg} to {end}")))?;
    Ok(Answer::Done)
}

/// Sends the mapping in one call, which the dashboard applies as a whole. On a terminal, polls the
/// owners of the slots meanwhile to show the progress.
pub(crate) async fn send(
    dashboard: &Dashboard,
    path: &str,
    slots: &[SlotMapping],
) -> anyhow::Result<()> {
    let body = serde_json::to_value(slots)?;
    let bar = Bar::new("slots assigned", slots.len());
    let watch = async {
        loop {
            tokio::time::sleep(LOOK_EVERY).await;
            if let Ok(stats) = dashboard.stats().await {
                let given = |slot: &&SlotMapping| {
                    let held = stats.slots.get(usize::from(slot.id));
                    held.is_some_and(|held| held.group_id == slot.group_id)
                };
                bar.at(slots.iter().filter(given).count());
            }
        }
    };
    tokio::select! {
        answer = dashboard.change(path, Some(&body)) => answer.map(drop),
        () = watch, if bar.is_seen() => Ok(()),
    }
}

/// `--slots-status`: all slots as the proxies should have them.
pub(crate) async fn status(dashboard: &Dashboard) -> anyhow::Result<Answer> {
    let slots: Vec<Slot> = dashboard.get_json("slots").await?;
    Answer::json(&slots)
}
