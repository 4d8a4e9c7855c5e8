//! Conditions under which a group must keep or regain its redundancy.

use std::time::Duration;

use super::scenes::{Scene, cut, one};
use super::{Comeback, FOREVER, Fault, Target};
use crate::moment::Moment;
use crate::plan::{Blow, Plan};
use crate::rng::Rng;

/// Draws a scene that begins at `at`, and the time that all servers then have to join their sets.
pub(crate) fn draw_unkind(rng: &mut Rng, plan: &Plan, at: Moment) -> (Scene, Duration) {
    let group = rng.index(plan.groups.len());
    let (master, pick) = (Target::Master { group }, plan.first_node(group) + 1);
    let (host, span) = (plan.node_host(pick), FOREVER);
    let (scene, seconds) = match rng.index(5) {
        0 => (slow_commands(rng, plan, group, at), 5),
        1 => {
            let extra = rng.millis(30..151);
            let restart = crash(Target::Node { pick });
            let distant = Fault::SlowHost { host, extra, span };
            (vec![(Moment::default(), distant), (at, restart)], 12)
        }
        2 => {
            let sentinel = rng.index(plan.sentinels);
            let site = 1 << plan.proxy_host(rng.index(plan.proxies)) | 1 << sentinel;
            (vec![(at, cut(one(host), site, span))], 5)
        }
        3 => {
            let (extra, first) = (rng.millis(500..4_000), rng.index(2));
            let slow =
                (first..plan.sentinels).map(|who| (at, Fault::SlowDisk { who, extra, span }));
            (slow.chain([(at, crash(master))]).collect(), 55)
        }
        _ => {
            let again = (at + rng.millis(400..900), crash(master));
            let again = Some(again).filter(|_| plan.groups[group].nodes > 2);
            ([(at, crash(master))].into_iter().chain(again).collect(), 12)
        }
    };
    (scene, Duration::from_secs(seconds))
}

/// Returns the crash of a master whose replica has writes for which no mark has reached a proxy.
pub(crate) fn crash_before_marks(plan: &Plan, at: Moment) -> Scene {
    let (replica, gap) = (one(plan.node_host(1)), Duration::from_millis(250));
    let proxies = (0..plan.proxies).map(|it| 1 << plan.proxy_host(it)).sum();
    vec![
        (at, cut(replica, proxies, gap * 2)),
        (at + gap, crash(Target::Master { group: 0 })),
    ]
}

fn slow_commands(rng: &mut Rng, plan: &Plan, group: usize, mut at: Moment) -> Scene {
    let longest = plan.down_after.as_millis() as u64 / 2;
    let command = |_| {
        let (from, span) = (at, rng.millis(100..longest));
        at = at + span * 2 + rng.millis(100..1_500);
        (from, Fault::SlowCommand { group, span })
    };
    (0..3).map(command).collect()
}

const fn crash(target: Target) -> Fault {
    Fault::CrashNode {
        target,
        blow: Blow::Kill,
        down: Duration::from_secs(2),
        comeback: Comeback {
            as_master: false,
            empty: false,
            lost: 0,
            loading: Duration::ZERO,
        },
    }
}
