//! Ends the waits that an open master ends by itself, and a parked one cannot
//! (`docs/design/0045-parked-masters.md`).

use codis_core::sites::MAY_BE_AHEAD;

use super::{Finding, continues};
use crate::core::Core;
use crate::master::Master;
use crate::master::instance::Replica;
use crate::master::restarts::Restart;

impl Master {
    /// Ends `master-reboot-down-after-period` once the data is loaded. No `PONG` shows that.
    pub(super) fn note_parked_load(&mut self) {
        let report = self.server.info.as_ref();
        if self.awaits_opening() && report.is_some_and(|(_, info)| !info.loading) {
            self.server.rebooted = None;
        }
    }

    /// Compares the restarted master with its replicas. A standby that it waits for decides, even
    /// if that one no longer answers.
    pub(super) fn find_with_standbys(&mut self, core: &mut Core) -> Finding {
        let finding = self.find(core);
        if self.server.info.as_ref().is_none_or(|it| it.1.loading) {
            return finding;
        }
        self.note_standbys(core);
        // A mere doubt is no verdict while the other sentinels may still open the master.
        let is_due = |it: &Restart| it.awaits_any() || it.has_settled(core.now);
        let is_due = self.restarts.open().is_some_and(is_due);
        match (finding, self.awaited_standby(core)) {
            (finding @ Finding::Lacks(_), _) | (finding, None) => finding,
            _ if !is_due => Finding::Open,
            (_, Some(addr)) => Finding::Lacks(format!("the standby replica {addr} {MAY_BE_AHEAD}")),
        }
    }

    /// Returns true if a replica outside the set has what the restarted master has lost. More keys
    /// alone do not show that: it may have missed their deletion.
    pub(crate) fn proves_loss(&self, replica: &Replica) -> bool {
        let reports = self.server.info.as_ref().zip(replica.info());
        let Some((restart, ((_, master), own))) = self.restarts.open().zip(reports) else {
            return false;
        };
        let master = master.data_once_open();
        let is_witness = restart.has_emptied(&master)
            || continues(&master, &own.data)
            || self.has_later_writes(replica)
            || self.has_better_aof(replica);
        is_witness && self.may_have_surplus(replica)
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
            && self.awaited_standby(core).is_none();
        self.awaits_opening()
            && !(self.must_yield(core) || self.awaits_load())
            && (has_no_successor || !self.settings.lost_data_failover)
    }
}
