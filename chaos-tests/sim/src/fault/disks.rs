//! Scenes with rewrites of append-only files, and with old snapshots of disks.

use std::time::Duration;

use super::Fault;
use super::scenes::Scene;
use crate::moment::Moment;
use crate::plan::Plan;
use crate::rng::Rng;

/// What happens to the disks of a group.
#[derive(Clone, Copy, Debug)]
pub(crate) enum DiskFault {
    /// An operator takes a snapshot of each.
    Copy,
    /// The servers whose bit is set rewrite their files.
    Rewrite {
        mask: u64,
    },
    Restore(Restore),
}

/// A server loses its power, and gets its snapshot back.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Restore {
    /// Which one; `None` is the master.
    pub pick: Option<usize>,
    /// The other servers of its group lose their power too.
    pub cuts_group: bool,
    /// So do the sites whose bit is set.
    pub sites: u64,
    pub down: Duration,
    /// The files are copied, so they have the present time.
    pub renews_times: bool,
    /// The sentinels that restart have no checkpoints.
    pub wipes_sentinels: bool,
}

/// Draws a rewrite that is directly followed by a power cut, or the life of a snapshot.
pub(crate) fn draw_disks(rng: &mut Rng, plan: &Plan, at: Moment) -> Scene {
    let group = rng.index(plan.groups.len());
    let of_disks = |fault| Fault::Disks { group, fault };
    let (mask, down) = ([!0, !0, rng.next()][rng.index(3)], rng.millis(500..5_000));
    let rewrite = of_disks(DiskFault::Rewrite { mask });
    if plan.seed.is_multiple_of(4) {
        let site_of = |node| 1 << plan.sites[plan.node_host(node)];
        let sites = plan.nodes_of(group).fold(0, |all, it| all | site_of(it));
        let erased = None;
        let cut = Fault::PowerCut {
            sites,
            erased,
            down,
        };
        return vec![(at, rewrite), (at + rng.millis(0..300), cut)];
    }
    let age = rng.millis(6_000..16_000);
    let restore = Restore {
        pick: rng.chance(250).then(|| rng.index(64)),
        cuts_group: rng.chance(850),
        sites: [0, !0, !0, rng.next()][rng.index(4)],
        down,
        renews_times: rng.chance(400),
        wipes_sentinels: rng.chance(400),
    };
    let mut scene = vec![(at, of_disks(DiskFault::Copy))];
    let mut meanwhile = |rng: &mut Rng, chance, fault| {
        let later = at + rng.micros(0..age.as_micros() as u64);
        scene.extend(rng.chance(chance).then_some((later, fault)));
    };
    meanwhile(rng, 800, rewrite);
    let who = rng.index(plan.sentinels);
    meanwhile(rng, 250, Fault::ForceFailover { who, group });
    scene.push((at + age, of_disks(DiskFault::Restore(restore))));
    scene
}
