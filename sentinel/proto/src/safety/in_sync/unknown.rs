//! Protects acknowledged writes while a master is known without its set.
//!
//! The dashboard's record has no set. If a leader stops between its topology and its hellos, its
//! voters learn the new master from that record. They grant no lease until they have elected a set,
//! so the processes of the previous set still have every acknowledged write.

use codis_core::addr::Addr;
use codis_core::epoch::Epoch;
use codis_core::in_sync::InSyncSet;

use crate::core::Core;
use crate::master::Master;
use crate::master::instance::Replica;
use crate::rules::sets;

impl Master {
    /// Returns our set, if the election of `epoch` has promoted its member `to`. The set of a
    /// sentinel that has missed that election may be of any age.
    pub(crate) fn set_before_promotion(&self, to: &Addr, epoch: Epoch) -> Option<InSyncSet> {
        let is_member = self.in_sync.is_member(self.replicas.get(to)?);
        let set = self.in_sync.set().filter(|_| self.next_min().is_some());
        set.filter(|_| is_member && self.votes.epoch() >= epoch)
            .cloned()
    }

    /// Returns true if the master has restarted, and this process of the previous set has not.
    /// Its promotion is still reported as a possible loss: other sentinels may have lost a later
    /// set with their disks.
    pub(crate) fn has_outlived_master(&self, replica: &Replica) -> bool {
        let both = self.in_sync.last_known().zip(replica.info());
        both.is_some_and(|(set, info)| {
            !set.has(&self.server.run_id)
                && (set.has(&info.run_id) || set.master == info.run_id)
                && sets::has_stream(set.history.as_str(), info.report()).is_empty()
        })
    }

    /// Reports a crashed master that is opened without a set, beside a server that may have run
    /// since before the crash. Nothing shows whether that server was a member.
    pub(super) fn report_opening_without_set(&mut self, core: &mut Core) {
        let lacks_set = self.in_sync.set().is_none() && self.policy().uses_set();
        if !lacks_set || self.server.loaded.is_sealed() {
            return;
        }
        let has_restarted = |replica: &Replica| {
            let is_new = replica.info().is_some_and(|it| it.master_link_down_ms < 0);
            is_new && !self.has_outlived_master(replica)
        };
        let survivor = self.replicas.values().find(|it| !has_restarted(it));
        if let Some(addr) = survivor.map(|it| &it.server.node.shown) {
            let size = format!("possibly the last writes, which {addr} had");
            self.report_loss_at_master(core, size);
        }
    }
}
