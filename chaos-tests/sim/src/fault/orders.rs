//! Scenes in which an order is delayed until a later election has ended.

use std::time::Duration;

use super::scenes::{Scene, cut, cut_replication, kill, mask, one};
use super::{Fault, Target};
use crate::moment::Moment;
use crate::plan::Plan;
use crate::rng::Rng;

/// Delays one of the next orders to the servers of a group.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Trap {
    pub group: usize,
    /// How many orders pass first.
    pub skip: usize,
    /// The commands of the fence count like orders.
    pub counts_fence: bool,
    pub delay: Delay,
    /// The longest delay.
    pub span: Duration,
}

/// Where an order waits.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Delay {
    /// Its sender stops between the decision and the send.
    Pause,
    /// A relay holds it, and all that follows on its connection.
    Relay,
    /// The same, and its sender dies.
    RelayAndCrash,
}

/// Draws a trap for a group.
pub(crate) fn draw_trap(rng: &mut Rng, group: usize) -> Fault {
    let counts_fence = rng.chance(250);
    let span_max = [3_000, 12_000, 40_000][rng.index(3)];
    Fault::DelayOrder(Trap {
        group,
        skip: match counts_fence {
            true => rng.index(8),
            false => [0, 0, 0, 1, 1, 2][rng.index(6)],
        },
        counts_fence,
        delay: [Delay::Pause, Delay::Relay, Delay::RelayAndCrash][rng.index(3)],
        span: rng.millis(span_max / 4..span_max),
    })
}

/// Draws a switchover whose leader stops at an order after the promotion, so that the others
/// re-elect the old master. The next order is late too, which leaves two servers with that role.
fn undone_switchover(rng: &mut Rng, plan: &Plan, group: usize, at: Moment) -> Scene {
    let who = rng.index(plan.sentinels);
    let stop = [Delay::Pause, Delay::RelayAndCrash][rng.index(2)];
    let skip = 1 + rng.index(plan.groups[group].nodes - 1);
    let traps = [(skip, stop), (0, Delay::Relay)].map(|(skip, delay)| Trap {
        group,
        skip,
        counts_fence: false,
        delay,
        span: rng.millis(5_000..15_000),
    });
    let faults = traps.into_iter().map(Fault::DelayOrder);
    // The others would adopt a result that a proxy or a dashboard has received.
    let listeners = mask(plan.proxy_host(0)..plan.store_host());
    let unheard = cut(one(who), listeners, Duration::from_secs(3));
    let faults = faults.chain([unheard, Fault::ForceFailover { who, group }]);
    faults.map(|fault| (at, fault)).collect()
}

/// Draws events that cause orders and elections in one group, and traps for the first of them.
pub(crate) fn draw_orders(rng: &mut Rng, plan: &Plan, mut at: Moment) -> Scene {
    let (group, mut scene) = (rng.index(plan.groups.len()), Scene::new());
    if plan.is_fenced() && rng.chance(250) {
        scene = undone_switchover(rng, plan, group, at);
        at = at + rng.millis(4_000..10_000);
    }
    for round in 0..2 + rng.index(3) {
        if plan.is_fenced() && (round == 0 || rng.chance(400)) {
            scene.push((at, draw_trap(rng, group)));
        }
        let who = rng.index(plan.sentinels);
        let pick = plan.first_node(group) + rng.index(plan.groups[group].nodes);
        match rng.index(if round == 0 { 7 } else { 10 }) {
            0..3 => scene.push((at, Fault::ForceFailover { who, group })),
            3..5 => scene.push((at, Fault::Replicate { node: pick })),
            5..7 => scene.push((at, kill(rng, Target::Master { group }))),
            7 => scene.push((at, kill(rng, Target::Node { pick }))),
            _ => scene.extend(cut_replication(rng, plan, group, at)),
        }
        let gap_max = [50, 3_000, 8_000][rng.index(3)];
        at = at + rng.millis(0..gap_max);
    }
    scene
}
