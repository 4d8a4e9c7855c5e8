//! The slot fence: no lease for a slot table below a group's floor.
//!
//! A dashboard raises the floor at a majority of the sentinels before a slot leaves the group
//! (`docs/design/0017-slot-fence.md`).

use codis_core::epoch::Epoch;
use codis_core::lease::FenceVerdict;
use codis_core::table::Revision;

use crate::core::Core;
use crate::master::Master;

impl Master {
    pub(crate) fn fence(&mut self, core: &mut Core, epoch: Epoch, floor: Revision) -> FenceVerdict {
        let held = self.settings.lease_floor.revision().unwrap_or_default();
        let is_outdated = self.settings.lease_floor.outdates(floor) && floor.term > held.term;
        if self.settings.lease.is_zero() || self.votes.is_abstaining() || is_outdated {
            return FenceVerdict::Off;
        }
        if epoch != self.config.epoch() || self.is_unsettled(core) {
            // There may be no proxy whose lease requests would end an abandoned election.
            self.plan_confirmation(core);
            return FenceVerdict::Epoch;
        }
        if floor == Revision::ZERO {
            return FenceVerdict::Done;
        }
        self.settings.lease_floor.raise(floor);
        self.leases.fence(core, floor)
    }
}
