//! Plans with dashboards: the operators' commands, and the profiles without sentinels.

use std::time::Duration;

use codis_core::paths::monitor_name;
use codis_topom::slots::mover::Limits;

use super::{Group, PRODUCT, Plan, ZoneOrder};
use crate::fault::{self, Fault};
use crate::moment::Moment;
use crate::profile::Profile;
use crate::rng::Rng;
use crate::wire::Server;

/// The slots that are used; all others are offline and stay so.
pub(crate) const SLOTS: u16 = 8;

/// Faults and operators act until then.
const HEAL_AT: Moment = Moment(40_000_000);

/// An operator's command.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Wish {
    /// Migrate a slot to a group.
    Move { slot: u16, group: u32 },
    /// Migrate a range of slots to a group.
    Range { first: u16, last: u16, group: u32 },
    /// Cancel a migration.
    Cancel { slot: u16 },
    /// Remove a pending migration from the queue.
    Remove { slot: u16 },
    /// A server becomes the master of its group.
    Promote { server: Server },
    /// A server receives `REPLICAOF`.
    Sync { server: Server },
    /// A proxy is removed, whether it answers or not.
    Leave { proxy: usize },
    /// It is registered again.
    Join { proxy: usize },
    /// A pause between migrate commands.
    Interval { micros: i64 },
    /// Pause or resume all migrations.
    Disable(bool),
    /// A command for the zones.
    Zone(ZoneOrder),
}

impl Plan {
    /// Replaces the sentinels by dashboards, proxies and clients.
    pub(super) fn draw_moves(&mut self, rng: &mut Rng) {
        self.sentinels = 0;
        self.stock.clear();
        let (groups, nodes) = (2 + rng.index(2), 2 + rng.index(2));
        self.draw_dashboards(rng, groups, nodes);
        self.boards = 2 + rng.index(2);
        self.proxies = 2 + rng.index(2);
        self.leader_lease = Duration::from_secs([3, 5, 10][rng.index(3)]);
        self.delay = 100..2_000;
        self.sync = (1, 50);
        self.heal_at = HEAL_AT;
        let from = Moment(0) + rng.millis(1_000..4_000);
        self.faults = fault::draw(rng, self, from);
        if self.profile == Profile::Stuck {
            let at = Moment(0) + rng.millis(8_000..30_000);
            let (proxy, span) = (0, fault::FOREVER);
            self.faults.push((at, Fault::StopProxy { proxy, span }));
        }
        self.draw_wishes(rng);
    }

    /// What all plans with dashboards have: `groups` groups of `nodes` servers, and clients.
    pub(super) fn draw_dashboards(&mut self, rng: &mut Rng, groups: usize, nodes: usize) {
        let group = |id| Group {
            name: monitor_name(PRODUCT, id),
            nodes,
            quorum: 2,
        };
        self.groups = (1..=groups as u32).map(group).collect();
        self.clients = 3;
        self.limits = Limits {
            slots: 1 + rng.index(4),
            slots_of_pair: 1 + rng.index(2),
        };
    }

    pub(super) fn draw_wishes(&mut self, rng: &mut Rng) {
        let mut at = Moment(0) + rng.millis(500..2_000);
        while at < self.heal_at {
            let slot = rng.index(usize::from(SLOTS)) as u16;
            let group = 1 + rng.index(self.groups.len()) as u32;
            let last = slot + rng.index(usize::from(SLOTS - slot)) as u16;
            let server = Server {
                group,
                number: 1 + rng.index(self.groups[0].nodes) as u32,
            };
            let proxy = slot as usize % self.proxies;
            let wishes = match self.profile {
                Profile::Fleet => 40,
                Profile::Servers | Profile::Stuck => 20,
                _ if self.is_product() => 14,
                _ => 25,
            };
            let wish = match rng.index(wishes) {
                25..32 => Wish::Leave { proxy },
                32..40 => Wish::Join { proxy },
                20..24 => Wish::Promote { server },
                24 => Wish::Sync { server },
                0..9 => Wish::Move { slot, group },
                9..12 => Wish::Range {
                    first: slot,
                    last,
                    group,
                },
                12..17 => Wish::Cancel { slot },
                17 => Wish::Remove { slot },
                18 => Wish::Interval {
                    micros: [0, 1_000, 100_000][rng.index(3)],
                },
                _ => Wish::Disable(rng.chance(500)),
            };
            self.wishes.push((at, wish));
            at = at + rng.millis(20..2_500);
        }
    }
}
