//! The slot fence: no lease for a slot table below a group's *floor*.
//!
//! A proxy that has missed a migration would keep writing to the slot's old owner, and those writes
//! would be lost. So a dashboard raises the floor at a majority of the sentinels before a slot
//! leaves the group (`docs/design/0017-slot-fence.md`). Each majority for a lease then has one that
//! refuses.

use codis_core::epoch::Epoch;
use codis_core::lease::FenceVerdict;
use codis_core::table::Revision;

use crate::core::Core;
use crate::master::Master;

impl Master {
    pub(crate) fn fence(&mut self, core: &mut Core, epoch: Epoch, floor: Revision) -> FenceVerdict {
        let held = self.settings.lease_floor.revision().unwrap_or_default();
        // A new leading dashboard with a lower version has restored old records. Its floor would
        // let old tables write again.
        let is_outdated = self.settings.lease_floor.outdates(floor) && floor.term > held.term;
        // Without leases a floor stops no write. A sentinel that abstains may have forgotten
        // leases. Neither may count for the dashboard's majority.
        if self.settings.lease.is_zero() || self.votes.is_abstaining() || is_outdated {
            return FenceVerdict::Off;
        }
        // The dashboard copies the keys from the master of `epoch`. If another one has been or is
        // being elected, that copy would lack its writes.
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
