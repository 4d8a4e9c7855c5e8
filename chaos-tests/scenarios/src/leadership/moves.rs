//! The slots that move while the dashboard is lost.

use std::fmt;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use codis_cluster::control::Control;
use codis_cluster::layout::Layout;
use codis_core::api::Stats;
use codis_core::model::{ActionState, SlotMapping};

use crate::failover::POLL;
use crate::workload::{self, SlotRange};

/// They start as the last slots of group 1, and each run migrates them to the other of groups 1 and
/// 2.
pub(crate) const SLOTS: (u16, u16) = (242, 341);
/// The name of the lanes of clients that write to them.
pub(crate) const MOVING: u32 = 0;
/// This many slots have arrived when the dashboard is lost.
const ARRIVED: usize = 10;
const BEGIN_MAX: Duration = Duration::from_secs(60);

/// The direction of the migration.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Course {
    /// The source group.
    pub from: u32,
    /// The target group.
    pub to: u32,
}

impl fmt::Display for Course {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (first, last) = SLOTS;
        let Self { from, to } = self;
        write!(f, "{first} to {last} from group {from} to group {to}")
    }
}

impl Course {
    /// Chooses the direction away from the current owner.
    pub(crate) fn choose(stats: &Stats) -> anyhow::Result<Self> {
        let first = slots(stats).next().context("no slot is known")?;
        match first.group_id {
            1 => Ok(Self { from: 1, to: 2 }),
            2 => Ok(Self { from: 2, to: 1 }),
            other => anyhow::bail!("slot {} is in group {other}, not in 1 or 2", first.id),
        }
    }

    /// How many slots have not arrived.
    pub(crate) fn left(&self, stats: &Stats) -> usize {
        let arrived = slots(stats)
            .filter(|slot| slot.group_id == self.to && slot.action.state == ActionState::Nothing);
        let (first, last) = SLOTS;
        usize::from(last - first + 1) - arrived.count()
    }
}

/// Where clients write: to the slots that each group keeps, and to those that move.
pub(crate) fn ranges(layout: &Layout) -> Vec<SlotRange> {
    let (first, last) = SLOTS;
    let mut ranges = workload::ranges(layout);
    let owner = ranges.iter_mut().find(|range| range.slots.1 == last);
    if let Some(owner) = owner {
        owner.slots.1 = first - 1;
    }
    ranges.push(SlotRange {
        group: MOVING,
        slots: SLOTS,
    });
    ranges
}

fn slots(stats: &Stats) -> impl Iterator<Item = &SlotMapping> {
    let (first, last) = SLOTS;
    let ours = move |slot: &&SlotMapping| (first..=last).contains(&slot.id);
    stats.slots.iter().filter(ours)
}

/// Starts the migration and waits until some slots have arrived. Returns how many have not.
pub(crate) async fn begin(control: &Control, course: Course) -> anyhow::Result<usize> {
    let ordered = control.move_slots(SLOTS, course.to).await;
    ordered.with_context(|| format!("migrate slots {course}"))?;
    let (first, last) = SLOTS;
    let enough = usize::from(last - first + 1) - ARRIVED;
    let deadline = Instant::now() + BEGIN_MAX;
    loop {
        let left = control.stats().await.map(|stats| course.left(&stats));
        let late = Instant::now() >= deadline;
        match left {
            Ok(left) if left <= enough => return Ok(left),
            Ok(left) if late => {
                anyhow::bail!("slots do not migrate: {left} are left after {BEGIN_MAX:?}")
            }
            Err(error) if late => return Err(error).context("read the progress of the migration"),
            Ok(_) | Err(_) => {}
        }
        tokio::time::sleep(POLL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use codis_cluster::layout::Net;

    /// The range of a request identifies the group that lost its master.
    #[test]
    fn each_slot_belongs_to_one_range() {
        let ranges = ranges(&Layout::six_hosts(Net::loopback(1, 2)));
        let of = |slot: u16| {
            let in_it = |range: &&SlotRange| (range.slots.0..=range.slots.1).contains(&slot);
            ranges
                .iter()
                .filter(in_it)
                .map(|range| range.group)
                .collect::<Vec<_>>()
        };
        assert!((0..1024).all(|slot| of(slot).len() == 1));
        assert_eq!(
            [of(241), of(242), of(341), of(342)].concat(),
            [1, MOVING, MOVING, 2]
        );
    }
}
