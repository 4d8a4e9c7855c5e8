//! The entry points of leases and of their fence.

use codis_core::epoch::Epoch;
use codis_core::lease::{Answer, Claim, FenceVerdict};
use codis_core::table::Revision;
use codis_core::time::Time;

use crate::machine::Machine;
use crate::machine::standing::Standing;

impl Machine {
    /// Handles a proxy's claims: lease requests, releases and reports. The answers are in the same
    /// order.
    ///
    /// A holder numbers its requests. One that arrives out of order is ignored, because it might
    /// release a lease that a later one requested.
    pub fn lease(
        &mut self,
        now: Time,
        request: (&str, u64),
        claims: &[(String, Claim)],
    ) -> Vec<Answer> {
        let mut answers = Vec::with_capacity(claims.len());
        let mut once = Standing::once(claims);
        self.renew(now, request, &mut once, |_, answer, _| {
            answers.push(*answer)
        });
        answers
    }

    /// Raises the floor of a master that is still at `epoch`, and reports whether all leases below
    /// it have ended. Revision zero only checks the epoch.
    pub fn fence(&mut self, now: Time, name: &str, epoch: Epoch, floor: Revision) -> FenceVerdict {
        self.enter(now);
        let master = self.names.get(name).and_then(|id| self.masters.get_mut(id));
        let verdict = master.map(|master| master.fence(&mut self.core, epoch, floor));
        self.settle();
        verdict.unwrap_or(FenceVerdict::Off)
    }
}
