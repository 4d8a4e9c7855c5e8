//! Plans with late orders, and with programs that lack the order fence.

use std::time::Duration;

use super::Plan;
use crate::fault::{self, Fault};
use crate::moment::Moment;
use crate::net::Host;
use crate::profile::Profile;
use crate::rng::Rng;

impl Plan {
    /// Whether orders may be delayed for any time: there are sets, and all programs have the fence.
    pub(crate) fn is_fenced(&self) -> bool {
        self.has_sets() && self.unfenced == 0
    }

    /// Whether `codis-server-start` supplies `appendfsync always`. Otherwise it is `everysec`.
    pub(crate) fn syncs(&self) -> bool {
        matches!(self.profile, Profile::Durable | Profile::Snapshots)
    }

    /// Whether a sentinel permits the commands of the fence, or a server has them.
    pub(crate) const fn supports_fence(&self, host: Host) -> bool {
        self.unfenced >> host & 1 == 0
    }

    /// Whether a server without the fence lacks all of `CLIENT`, and not only the list.
    pub(crate) const fn lacks_client(&self) -> bool {
        self.seed.is_multiple_of(2)
    }

    /// Whether the run has a series of failovers, switchovers and `group replicate` in one group.
    pub(crate) const fn provokes_orders(&self) -> bool {
        matches!(
            self.profile,
            Profile::Orders | Profile::Unfenced | Profile::Durable
        )
    }

    /// Adds the faults that cause and delay orders from `at` on.
    pub(super) fn draw_orders(&mut self, rng: &mut Rng, at: Moment) {
        if self.profile == Profile::Unfenced {
            let sentinels = rng.within(1..1 << self.sentinels);
            let servers = rng.within(1..1 << self.first_node(self.groups.len())) << self.sentinels;
            // A majority that denies its promises would rightly stop all orders.
            let sentinels = 1 << sentinels.trailing_zeros();
            self.unfenced = [sentinels, servers, sentinels | servers][rng.index(3)];
        }
        if self.provokes_orders() {
            let scene = fault::draw_orders(rng, self, at);
            self.faults.extend(scene);
            // The faults last until a late order has had time to do harm.
            for (at, fault) in &self.faults {
                let span = match fault {
                    Fault::DelayOrder(trap) => trap.span,
                    _ => Duration::ZERO,
                };
                self.heal_at = self.heal_at.max(*at + span + Duration::from_secs(2));
            }
        }
        if self.profile == Profile::Spares && self.seed.is_multiple_of(3) {
            for group in 0..self.groups.len() {
                self.faults.push((at, fault::draw_trap(rng, group)));
            }
        }
    }
}
