//! Incidents in which an operator follows the runbook: forced promotions, and changes of the list
//! of sentinels.

use super::scenes::{Scene, cut, mask};
use super::{Comeback, Fault, Hosts, Target};
use crate::moment::Moment;
use crate::plan::{Blow, Plan};
use crate::rng::Rng;

/// One step of a change of the list of sentinels.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ListStep {
    /// The host of a sentinel is permanently lost.
    Lose(usize),
    /// `sentinel remove`, with `--force` if the sentinel is lost.
    Remove(usize),
    /// `sentinel add`.
    Add(usize),
}

/// Draws a change of the list. It adds the spare sentinel, removes another, or does both. At most
/// one sentinel is lost, because the replacement of a majority is not safe.
pub(crate) fn draw_list_change(rng: &mut Rng, plan: &Plan) -> Fault {
    use ListStep::{Add, Lose, Remove};
    let (old, new) = (rng.index(plan.voters()), plan.voters());
    Fault::ChangeList(match rng.index(5) {
        0 => vec![Add(new)],
        1 => vec![Remove(old)],
        2 => vec![Add(new), Remove(old)],
        _ => vec![Lose(old), Remove(old), Add(new)],
    })
}

/// A master loses its replicas. It then dies or is cut off, and the operator forces a promotion.
pub(super) fn forced_promotion(rng: &mut Rng, plan: &Plan, at: Moment) -> Scene {
    let group = rng.index(plan.groups.len());
    let nodes = plan.nodes_of(group);
    let servers = mask(plan.node_host(nodes.start)..plan.node_host(nodes.end));
    let (lag, down) = (rng.millis(0..6_000), rng.millis(3_000..12_000));
    let loss = match rng.index(3) {
        0 => cut(Hosts::Master(group), mask(0..plan.sentinels), down),
        _ => Fault::CrashNode {
            target: Target::Master { group },
            blow: [Blow::Kill, Blow::PowerOff][rng.index(2)],
            down,
            comeback: Comeback {
                as_master: false,
                empty: false,
                lost: 0,
                loading: rng.millis(0..500),
            },
        },
    };
    let (who, pick) = (rng.index(plan.sentinels), rng.index(64));
    let reaction = rng.millis(300..plan.down_after.as_millis() as u64 + 3_000);
    vec![
        (at, cut(Hosts::Master(group), servers, lag + down)),
        (at + lag, loss),
        (
            at + lag + reaction,
            Fault::ForcePromotion { who, group, pick },
        ),
    ]
}
