//! Plans in which the whole product runs on six hosts, and two or three faults overlap.

use std::time::Duration;

use codis_core::guard::Reads;

use super::{Plan, Wish};
use crate::fault::{self, Fault};
use crate::moment::Moment;
use crate::profile::Profile;
use crate::rng::Rng;

/// The number of physical hosts.
pub(crate) const SITES: usize = 6;

/// By then the proxies are online, and the slots have keys.
const FIRST_FAULT: Moment = Moment(3_000_000);

impl Plan {
    /// Adds dashboards, proxies with leases and clients to the sentinels.
    pub(super) fn draw_product(&mut self, rng: &mut Rng) {
        self.sentinels = 3 + usize::from(self.changes_sentinels());
        self.stock = vec![false; self.sentinels];
        self.acquainted = true;
        let nodes = if rng.chance(if self.has_sets() { 400 } else { 200 }) {
            3
        } else {
            2
        };
        self.draw_dashboards(rng, 2, nodes);
        (self.boards, self.proxies) = (2, 2);
        self.down_after = Duration::from_secs([2, 5, 5][rng.index(3)]);
        self.refused_after = Duration::from_millis(300);
        self.unreachable_after = Duration::from_millis([0, 500, 0, 300][self.seed as usize % 4]);
        self.master_wait = self.down_after + Duration::from_secs(2);
        self.lease = Duration::from_millis([500, 1_000, 1_000][rng.index(3)]);
        self.reads = match (self.profile, rng.chance(500)) {
            (Profile::Confirmed | Profile::Durable | Profile::Snapshots, _) => Reads::Confirmed,
            (_, true) => Reads::Leased,
            (_, false) => Reads::Unleased,
        };
        if self.profile == Profile::Spares {
            self.spares = 1 + rng.index(3);
        }
        if let Some(story) = self.story() {
            return self.draw_zones(rng, story);
        }
        self.draw_sites(rng);
        // The first replicas join their sets in that time.
        let joined = Duration::from_secs(if self.has_sets() { 2 } else { 0 });
        let first = FIRST_FAULT + joined + rng.millis(0..2_000);
        self.draw_faults(rng, first);
    }

    /// Whether servers rewrite their files, keep checkpoints, and get old snapshots of their disks.
    pub(crate) fn has_snapshots(&self) -> bool {
        self.profile == Profile::Snapshots
    }

    /// Draws the faults from `first` on, and the operators' commands.
    fn draw_faults(&mut self, rng: &mut Rng, first: Moment) {
        let mut at = first;
        if matches!(self.profile, Profile::Unkind | Profile::Slow) {
            let (scene, recovery) = fault::draw_unkind(rng, self, at);
            self.heal_at = scene.last().map_or(at, |(last, _)| *last) + recovery;
            self.faults = scene;
        }
        if self.profile == Profile::Unkind {
            return;
        }
        if self.changes_sentinels() {
            // The other faults begin before the change, or while the sentinels are reset after it.
            let change = (
                at + rng.millis(0..4_000),
                fault::draw_list_change(rng, self),
            );
            self.faults.push(change);
            at = at + [Duration::ZERO, rng.millis(0..14_000)][rng.index(2)];
        }
        if self.profile == Profile::Spares {
            at = self.draw_losses(rng, at);
        }
        if self.has_snapshots() {
            let scene = fault::draw_disks(rng, self, at);
            self.faults.extend(scene);
        }
        let scenes = match self.provokes_orders() || self.has_snapshots() {
            true => {
                at = at + rng.millis(0..10_000);
                rng.index(3)
            }
            false => 2 + rng.index(2),
        };
        for _ in 0..scenes {
            let scene = fault::draw_scene(rng, self, at);
            self.faults.extend(scene);
            let gap_max = [300, 2_000, 6_000][rng.index(3)];
            at = at + rng.millis(0..gap_max);
        }
        let last = self.faults.iter().map(|(at, _)| *at).max().unwrap_or(at);
        self.heal_at = last + rng.millis(2_000..9_000) + self.replace_after() * 2;
        self.draw_orders(rng, first);
        if !(self.changes_sentinels() || self.syncs()) {
            self.draw_gone(rng);
        }
        self.draw_wishes(rng);
        self.move_around_faults(rng);
        if self.profile == Profile::Rollback {
            self.draw_rollback(rng);
        }
        if self.profile == Profile::Confirmed && self.seed.is_multiple_of(2) {
            self.faults
                .extend(fault::crash_before_marks(self, FIRST_FAULT));
        }
    }

    /// Copies the records while slots begin to move, and puts the copy back later.
    fn draw_rollback(&mut self, rng: &mut Rng) {
        let moved = FIRST_FAULT + rng.millis(0..4_000);
        let (first, last, group) = (0, 5, 1 + rng.index(self.groups.len()) as u32);
        self.wishes
            .push((moved, Wish::Range { first, last, group }));
        let gap_max = [30, 300, 3_000][rng.index(3)];
        let copied = moved + rng.millis(0..gap_max);
        let reverted = copied + rng.millis(0..6_000);
        self.faults.push((copied, Fault::CopyRecords));
        self.faults.push((reverted, Fault::RevertRecords));
        self.heal_at = self.heal_at.max(reverted + rng.millis(8_000..20_000));
    }

    /// Processes of one kind are on different sites.
    fn draw_sites(&mut self, rng: &mut Rng) {
        let groups = self.groups.iter().map(|group| group.nodes);
        let kinds = [self.sentinels].into_iter().chain(groups);
        for count in kinds.chain([self.spares, self.proxies, self.boards]) {
            let mut free: Vec<usize> = (0..SITES).collect();
            let sites = (0..count).map(|_| free.swap_remove(rng.index(free.len())));
            self.sites.extend(sites);
        }
    }

    /// After some power cuts one site stays off.
    fn draw_gone(&mut self, rng: &mut Rng) {
        let last = self.faults.iter().rev().find_map(|(_, fault)| match fault {
            Fault::PowerCut { sites, .. } => Some(*sites),
            _ => None,
        });
        if let Some(sites) = last.filter(|_| rng.chance(400)) {
            let off: Vec<usize> = (0..SITES).filter(|site| sites >> site & 1 == 1).collect();
            self.gone = Some(off[rng.index(off.len())]);
        }
    }

    /// Starts migrations just before and after faults, so that they overlap.
    pub(super) fn move_around_faults(&mut self, rng: &mut Rng) {
        for (at, _) in &self.faults {
            let at = Moment(at.0.max(FIRST_FAULT.0) - 200_000) + rng.millis(0..2_000);
            let first = rng.index(6) as u16;
            let group = 1 + rng.index(self.groups.len()) as u32;
            let last = first + 2;
            self.wishes.push((at, Wish::Range { first, last, group }));
        }
    }
}
