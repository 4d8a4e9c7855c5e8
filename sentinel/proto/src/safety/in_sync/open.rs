//! Opens the master: after a parked start, or when it follows another server.

use codis_core::orders::REPLACED;

use super::change::ASK_PERIOD;
use crate::core::Core;
use crate::info::{HandOver, Info, Role};
use crate::master::Master;
use crate::master::course::{Failover, LEAD_TIME_MAX, Next};
use crate::master::instance::Replica;
use crate::master::probe::Probe;
use crate::rules::fence;
use crate::schedule::Who;

impl Master {
    /// Returns the report of the set's own master process, if that follows another server.
    pub(super) fn demoted_master(&self) -> Option<&Info> {
        let (set, info) = self.in_sync.set().zip(self.in_sync.report(&self.server))?;
        (info.run_id == set.master && info.role == Role::Replica).then_some(info)
    }

    fn is_intact(&self, master: &Info) -> bool {
        let set = self.in_sync.set();
        set.is_some_and(|set| fence::is_intact(set, master.report()).is_empty())
    }

    /// Returns the server that the master follows, if that is up and has the master role.
    fn successor(&self) -> Option<&Replica> {
        let replica = self.replicas.get(self.followed.as_ref()?)?;
        let server = &replica.server;
        (server.role == Role::Master && server.node.s_down.is_none()).then_some(replica)
    }

    /// Returns true if a leader may reopen a master that follows another server.
    fn may_reopen(&self, core: &Core) -> bool {
        let Some(info) = self.demoted_master().filter(|_| self.uses_fence()) else {
            return false;
        };
        // A proxy may know of a failover that these sentinels have lost with their disks.
        let is_replaced = self.leases.applied() > self.config.epoch() && self.successor().is_some();
        let is_settled = !info.loading && info.hand_over != HandOver::UnderWay;
        is_settled && !is_replaced && (self.is_intact(info) || !self.has_holder(core))
    }

    /// Returns true if that needs an election of its own.
    pub(crate) fn needs_reopening(&self, core: &Core) -> bool {
        self.may_reopen(core) && !self.is_swapped()
    }

    /// Returns true if the master has swapped roles with a member, as by `FAILOVER`. A failover
    /// adopts that swap, which keeps the operator's choice and avoids a full sync.
    pub(super) fn is_swapped(&self) -> bool {
        let followed = self
            .followed
            .as_ref()
            .and_then(|addr| self.replicas.get(addr));
        let Some((master, replica)) = self.demoted_master().zip(followed) else {
            return false;
        };
        // The member's last report may precede the swap.
        let has_new_stream = self
            .in_sync
            .set()
            .is_some_and(|set| set.history == master.data.history_before);
        self.in_sync.is_member(replica)
            && replica.server.node.s_down.is_none()
            && (replica.server.role == Role::Master || has_new_stream)
    }

    /// Returns true if the master has reported since `probe` began, and may be given its role.
    pub(super) fn is_ready_to_open(&self, core: &Core, probe: Probe) -> bool {
        match self.demoted_master().filter(|_| self.uses_fence()) {
            Some(_) => probe.is_answered(&self.server) && self.may_reopen(core),
            None => self.may_open(core, probe),
        }
    }

    /// Orders the master to take that role. Returns `None` unless the leader waits for that.
    pub(super) fn open_master(
        &mut self,
        core: &mut Core,
        failover: &Failover,
        probe: Probe,
    ) -> Option<Next> {
        let is_ordered = self.in_sync.opened_at() == Some(failover.epoch);
        let is_late = core.age(probe.began) >= LEAD_TIME_MAX || core.stall.is_tilt();
        if is_ordered && self.report_for_set(core, probe).is_ok() {
            return None;
        } else if is_ordered && is_late {
            // The old set must not be confirmed: its leases would let an unnamed master write.
            return Some(self.resign(core));
        } else if !is_ordered {
            let is_due = self.is_fenced(core, &self.server) && self.is_ready_to_open(core, probe);
            if is_late || !is_due {
                return None;
            }
            self.send_promotion(core, &Who::Master)?;
            self.note_opening(core, failover);
            self.ask_info_now(core, &Who::Master);
        }
        Some(Next::At(Some(core.now + ASK_PERIOD)))
    }

    fn note_opening(&mut self, core: &mut Core, failover: &Failover) {
        let demoted = self.demoted_master();
        let intact = demoted.filter(|info| self.is_intact(info));
        let has_lost_stream = demoted.is_some() && intact.is_none();
        let history = intact.map(|info| info.data.history.clone());
        self.in_sync.note_opening(failover.epoch, history);
        self.emit_for(core, "+master-resumes", &Who::Master);
        // The order removes the evidence, so a later leader could not report this.
        if has_lost_stream {
            self.report_loss_at_master(core, REPLACED.to_owned());
        }
        self.report_opening_without_set(core);
    }
}
