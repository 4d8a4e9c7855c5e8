//! How a plan draws its faults.

use std::time::Duration;

use codis_sentinel_proto::PingReply;

use super::{Comeback, CrashPoint, Fault, Loss, Mark, Target, Way, scenes};
use crate::moment::Moment;
use crate::plan::{Blow, Plan, Refusal};
use crate::rng::Rng;
use crate::weights::Kind;

/// Draws the faults of a plan from `from` to its `heal_at`.
pub(crate) fn draw(rng: &mut Rng, plan: &Plan, from: Moment) -> Vec<(Moment, Fault)> {
    if plan.profile.weights().is_empty() {
        return Vec::new();
    }
    let gaps = match plan.boards {
        0 => 0..[800, 2_500, 6_000][rng.index(3)],
        _ => 500..8_000,
    };
    let mut faults = Vec::new();
    let mut at = from;
    while at < plan.heal_at {
        let kind = draw_kind(rng, plan);
        faults.extend(scenes::of_kind(rng, plan, kind, at));
        at = at + rng.millis(gaps.clone());
    }
    faults
}

/// A kind of fault, by the weights of the profile.
pub(super) fn draw_kind(rng: &mut Rng, plan: &Plan) -> Kind {
    let weights = plan.profile.weights();
    let total: u32 = weights.iter().map(|(_, weight)| weight).sum();
    let ticket = rng.within(0..u64::from(total)) as u32;
    let mut sum = 0;
    let drawn = weights.iter().find(|(_, weight)| {
        sum += weight;
        ticket < sum
    });
    drawn.expect("the ticket is below the total").0
}

/// The master of each group is lost once, at any time, and does not return before the end.
pub(crate) fn one_master_each(rng: &mut Rng, plan: &Plan) -> Vec<(Moment, Fault)> {
    let span = plan.heal_at.since(Moment::default());
    let lost = (0..plan.groups.len()).map(|group| {
        let at = Moment::default() + rng.millis(4_000..span.as_millis() as u64);
        let target = Target::Master { group };
        let fault = match rng.index(3) {
            0 => Fault::FreezeNode { target, span },
            _ => Fault::CrashNode {
                target,
                blow: draw_blow(rng),
                down: span,
                comeback: Comeback {
                    as_master: false,
                    empty: false,
                    lost: 0,
                    loading: Duration::ZERO,
                },
            },
        };
        (at, fault)
    });
    lost.collect()
}

/// Draws a partition between two servers of one group.
fn draw_lag(rng: &mut Rng, plan: &Plan, group: usize, way: Way, span: Duration) -> Fault {
    let first = plan.node_host(plan.first_node(group));
    let nodes = plan.groups[group].nodes;
    let a = rng.index(nodes);
    let b = (a + 1 + rng.index(nodes - 1)) % nodes;
    Fault::Pair {
        a: first + a,
        b: first + b,
        way,
        span,
    }
}

/// A fault of sentinels, servers or the network; none for the other kinds.
pub(super) fn draw_one(rng: &mut Rng, plan: &Plan, kind: Kind) -> Option<Fault> {
    let who = rng.index(plan.sentinels.max(1));
    let group = rng.index(plan.groups.len());
    let target = draw_target(rng, kind, group);
    let host = rng.index(plan.hosts());
    let span = draw_span(rng, plan);
    let way = [Way::Both, Way::Both, Way::Out, Way::In][rng.index(4)];
    Some(match kind {
        Kind::ForceFailover => Fault::ForceFailover { who, group },
        Kind::Readd => draw_readd(rng, who, group),
        Kind::Reset => Fault::Reset { who, group },
        Kind::Clock if rng.chance(500) => Fault::ClockJump { who, span },
        Kind::Clock => Fault::ClockStop { who, span },
        Kind::RefuseWrites => draw_refusal(rng, target, span),
        Kind::FreezeMaster | Kind::FreezeNode => Fault::FreezeNode { target, span },
        Kind::CrashSentinel => Fault::CrashSentinel {
            who,
            point: draw_point(rng),
            blow: draw_blow(rng),
            down: span,
        },
        Kind::LoseState => draw_loss(rng, who, span),
        Kind::StallSentinel => Fault::StallSentinel { who, span },
        Kind::StallAt => draw_stall(rng, who, span),
        Kind::Bounce => draw_bounce(rng, plan, target),
        Kind::RefuseDisk => Fault::RefuseDisk { who, span },
        Kind::SlowDisk => Fault::SlowDisk {
            who,
            extra: rng.millis(20..1_500),
            span,
        },
        Kind::CrashMaster | Kind::CrashNode => draw_crash(rng, target, span),
        Kind::SickNode => draw_sickness(rng, target, span),
        Kind::Isolate => Fault::Isolate { host, way, span },
        Kind::Split => Fault::Split {
            mask: rng.next(),
            way,
            span,
        },
        Kind::Pair => Fault::Pair {
            a: host,
            b: rng.index(plan.hosts()),
            way,
            span,
        },
        Kind::Lag => draw_lag(rng, plan, group, way, span),
        Kind::SlowHost => Fault::SlowHost {
            host,
            extra: rng.millis(5..400),
            span,
        },
        Kind::Loss => Fault::Loss {
            permille: rng.within(10..300) as u32,
            span,
        },
        Kind::Raw => Fault::Raw {
            permille: rng.within(20..400) as u32,
            span,
        },
        Kind::Resets => Fault::Resets {
            permille: rng.within(50..1_000) as u32,
        },
        _ => return None,
    })
}

fn draw_stall(rng: &mut Rng, who: usize, span: Duration) -> Fault {
    Fault::StallAt {
        who,
        mark: Mark::ALL[rng.index(Mark::ALL.len())],
        after: rng.chance(500),
        span,
    }
}

fn draw_crash(rng: &mut Rng, target: Target, down: Duration) -> Fault {
    let comeback = draw_comeback(rng);
    Fault::CrashNode {
        target,
        blow: draw_blow(rng),
        down,
        comeback,
    }
}

fn draw_bounce(rng: &mut Rng, plan: &Plan, target: Target) -> Fault {
    let down = rng.millis(5..plan.down_after.as_millis() as u64);
    let mut comeback = draw_comeback(rng);
    comeback.lost = [0, 0, 1_000, 20_000][rng.index(4)];
    Fault::CrashNode {
        target,
        blow: Blow::Kill,
        down,
        comeback,
    }
}

/// Mostly loses the state right after a vote, and often restarts at once: that is when a forgotten
/// vote matters most.
fn draw_loss(rng: &mut Rng, who: usize, span: Duration) -> Fault {
    let after_answer = CrashPoint::At {
        mark: Mark::Answer,
        after: true,
    };
    let after_vote = CrashPoint::At {
        mark: Mark::Vote,
        after: true,
    };
    Fault::LoseState {
        who,
        point: [draw_point(rng), after_answer, after_vote, after_vote][rng.index(4)],
        loss: [Loss::All, Loss::Last][rng.index(2)],
        down: [span, rng.millis(1..60)][rng.index(2)],
    }
}

fn draw_readd(rng: &mut Rng, who: usize, group: usize) -> Fault {
    let gap = rng.millis(0..3_000);
    Fault::Readd { who, group, gap }
}

fn draw_refusal(rng: &mut Rng, target: Target, span: Duration) -> Fault {
    let refusal = if rng.chance(500) {
        Refusal::Disk
    } else {
        Refusal::Memory
    };
    Fault::RefuseWrites {
        target,
        refusal,
        span,
    }
}

fn draw_target(rng: &mut Rng, kind: Kind, group: usize) -> Target {
    match kind {
        Kind::CrashMaster | Kind::FreezeMaster | Kind::Bounce | Kind::RefuseWrites => {
            Target::Master { group }
        }
        _ => Target::Node {
            pick: rng.index(64),
        },
    }
}

fn draw_sickness(rng: &mut Rng, target: Target, span: Duration) -> Fault {
    let replies = [PingReply::Other, PingReply::Busy, PingReply::MasterDown];
    Fault::SickNode {
        target,
        reply: replies[rng.index(3)],
        span,
    }
}

/// Draws a duration well below, near or well above down-after, where behavior differs.
fn draw_span(rng: &mut Rng, plan: &Plan) -> Duration {
    let down_after = plan.down_after.as_millis() as u64;
    match rng.index(4) {
        0 => rng.millis(1..down_after),
        1 => rng.millis(down_after..down_after + 500),
        2 => rng.millis(down_after..down_after * 4 + 2_000),
        _ => rng.millis(1_000..12_000),
    }
}

fn draw_point(rng: &mut Rng) -> CrashPoint {
    match rng.index(4) {
        0 => CrashPoint::Now,
        1 => CrashPoint::Count(rng.within(1..60) as u32),
        _ => CrashPoint::At {
            mark: Mark::ALL[rng.index(Mark::ALL.len())],
            after: rng.chance(500),
        },
    }
}

fn draw_blow(rng: &mut Rng) -> Blow {
    if rng.chance(300) {
        Blow::PowerOff
    } else {
        Blow::Kill
    }
}

fn draw_comeback(rng: &mut Rng) -> Comeback {
    Comeback {
        as_master: rng.chance(250),
        empty: rng.chance(250),
        lost: 0,
        loading: if rng.chance(400) {
            rng.millis(50..3_000)
        } else {
            Duration::ZERO
        },
    }
}
