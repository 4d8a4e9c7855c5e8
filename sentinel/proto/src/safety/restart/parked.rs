//! Ends the waits that an open master ends by itself, and a parked one cannot
//! (`docs/design/0045-parked-masters.md`).

use crate::core::Core;
use crate::master::Master;

impl Master {
    /// Ends `master-reboot-down-after-period` once the data is loaded. No `PONG` shows that.
    pub(super) fn note_parked_load(&mut self) {
        let report = self.server.info.as_ref();
        if self.awaits_opening() && report.is_some_and(|(_, info)| !info.loading) {
            self.server.rebooted = None;
        }
    }

    /// Returns true if no failover will replace a parked master that has lost data. No replica can
    /// copy it, so that verdict would stand permanently. A member is never given up here.
    pub(super) fn would_stay_parked(&self, core: &Core) -> bool {
        let verdict = self.restarts.lost_data();
        let mut replicas = self.replicas.values();
        let has_no_successor = verdict
            .is_some_and(|at| core.age(at) > self.settings.failover_timeout)
            && self.failover().is_none()
            && replicas.all(|replica| self.refusal(core, replica).is_some())
            && !self.would_overwrite_standby(core);
        self.awaits_opening()
            && !(self.must_yield(core) || self.awaits_load())
            && (has_no_successor || !self.settings.lost_data_failover)
    }
}
