//! Plans in which servers stay lost for so long that spares replace them.

use std::time::Duration;

use super::Plan;
use crate::fault::{Fault, Hosts, Way};
use crate::moment::Moment;
use crate::net::Host;
use crate::rng::Rng;

impl Plan {
    /// `ha_replace_after`; zero without spares.
    pub(crate) fn replace_after(&self) -> Duration {
        self.down_after * u32::from(self.spares > 0)
    }

    /// Cuts the power of the spares and of a lost server's group at about the time when that server
    /// is retired, so that the dashboard may decide on polls from before the cut.
    fn draw_dark_group(&mut self, rng: &mut Rng, lost: Host, lost_at: Moment) {
        let group = (lost - self.sentinels) / self.groups[0].nodes;
        let spares = (self.first_node(self.groups.len())..).take(self.spares);
        let nodes = self.nodes_of(group).chain(spares);
        let cut = Fault::PowerCut {
            sites: nodes.fold(0, |all, it| all | 1 << self.sites[self.node_host(it)]),
            erased: None,
            down: rng.millis(2_000..8_000),
        };
        let at = lost_at + self.replace_after() + rng.millis(3_000..5_000);
        self.faults.push((at, cut));
    }

    /// Draws the loss of one or two servers from `at` on. Each returns at any step of its
    /// replacement, or long after it. Returns a time shortly before the last one begins.
    pub(super) fn draw_losses(&mut self, rng: &mut Rng, mut at: Moment) -> Moment {
        for round in 0..1 + rng.index(2) {
            at = at + rng.millis(0..10_000) * round as u32;
            let servers = self.first_node(self.groups.len()) + self.spares * round;
            let (host, longest) = (self.node_host(rng.index(servers)), rng.index(3));
            let span = self.replace_after() + rng.millis(0..[4_000, 8_000, 30_000][longest]);
            let cut = |a: u64, b: u64| Fault::Cut {
                a: Hosts::Mask(a),
                b: Hosts::Mask(b),
                way: Way::Both,
                rejects: false,
                span,
            };
            let boards = (1 << self.store_host()) - (1 << self.board_host(0));
            let fault = match rng.index(8) {
                0..4 => Fault::PowerCut {
                    sites: 1 << self.sites[host],
                    erased: None,
                    down: span,
                },
                4..6 => cut(1 << host, !0),
                // The server works, and only the dashboards miss it.
                6 => cut(1 << host, boards),
                _ => cut(boards | 1 << self.store_host(), !0),
            };
            self.faults.push((at, fault));
            if round == 0 && self.seed % 16 == 15 {
                self.draw_dark_group(rng, host, at);
            }
        }
        at + self.replace_after().mul_f32(0.8) + rng.millis(0..4_000)
    }
}
