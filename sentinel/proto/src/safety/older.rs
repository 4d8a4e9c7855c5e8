//! Keeps older state from overwriting newer state, and reports where that has happened
//! (`docs/design/0033-older-state.md`).

use std::sync::Arc;

use codis_core::epoch::Epoch;
use codis_core::in_sync::InSyncSet;
use codis_core::stamp::Stamp;
use codis_core::time::Time;

use crate::core::Core;
use crate::hello::Hello;
use crate::info::{Info, Role};
use crate::master::Master;
use crate::schedule::Who;
use crate::view::WitnessView;

impl Master {
    pub(crate) fn witness_view(&self, now: Time) -> WitnessView {
        let overruled = self.witness.overruled.as_ref();
        WitnessView {
            stamp: Stamp {
                id: self.settings.product_id,
                version: self.settings.product_version,
            },
            leased_version: self.witness.leased_version,
            leased_ago: self.witness.leased_at.map(|at| now.since(at)),
            overruled: overruled.map(|(at, _, master)| (now.since(*at), master.clone())),
        }
    }

    /// Notes a proxy's epoch, before the leases do. If our open vote explains it, this sentinel has
    /// forgotten nothing: the leader may have stopped between its topology and its hellos.
    pub(crate) fn note_applied(&mut self, epoch: Epoch) {
        let has_voted = self.votes.epoch() == epoch && self.votes.leader().is_some();
        if epoch > self.leases.applied() && has_voted && self.uses_fence() {
            self.witness.attended = epoch;
        }
    }

    /// Returns true if a failover seems to have happened without this sentinel: a proxy has a
    /// higher epoch, and a server has succeeded the master. Confirming the master would undo it.
    pub(crate) fn has_missed_failover(&self) -> bool {
        let mut replicas = self.replicas.values();
        self.leases.applied() > self.config.epoch().max(self.witness.attended)
            && replicas.any(|it| it.server.role == Role::Master && self.has_succeeded_master(it))
    }

    /// Reports a hello that only a lost vote can explain.
    pub(crate) fn check_for_two_masters(&mut self, core: &mut Core, hello: &Hello) {
        let (Some(own), Some(other)) = (self.in_sync.set(), &hello.set) else {
            return;
        };
        let (epoch, is_other) = (self.config.epoch(), own.master != other.master);
        let is_overruled = match hello.config_epoch.cmp(&epoch) {
            std::cmp::Ordering::Less => false,
            std::cmp::Ordering::Equal => is_other,
            std::cmp::Ordering::Greater => {
                // No election lies between the two, so that server cannot have joined the set.
                let is_outsider = hello.config_epoch.0 - 1 == epoch.0 && !own.has(&other.master);
                is_other
                    && ((is_outsider && self.serves(core, own)) || self.has_succeeded(own, other))
            }
        };
        let is_reported = self
            .witness
            .overruled
            .as_ref()
            .is_some_and(|it| it.1 == epoch);
        if is_overruled && !is_reported {
            let (master, other) = (self.server.node.shown.clone(), &hello.master);
            let payload = format!("{} #{other} was master too", self.describe(&Who::Master));
            self.emit(core, "+failover-loss", payload);
            self.witness.overruled = Some((core.now, epoch, master));
        }
    }

    /// Returns true if the master of a set answers with its role.
    fn serves(&self, core: &Core, set: &InSyncSet) -> bool {
        let (node, mut reports) = (&self.server.node, self.server.info.iter());
        node.s_down.is_none()
            && core.link_is_up(node.link)
            && reports.any(|(_, it)| it.role == Role::Master && it.run_id == set.master)
    }

    /// Returns true if our master has succeeded the stream of `next`, whose master is no member.
    fn has_succeeded(&self, own: &InSyncSet, next: &InSyncSet) -> bool {
        let before = self
            .server
            .info
            .as_ref()
            .map(|it| &it.1.data.history_before);
        !own.has(&next.master) && !next.history.is_empty() && before == Some(&next.history)
    }

    /// Marks the report of a replica that was detached, and perhaps flushed, outside an election.
    /// Its previous replication id still is the master's, whatever has happened to that data.
    pub(crate) fn mark_detached(&self, core: &Core, who: &Who, info: &mut Arc<Info>) {
        let Who::Replica(addr) = who else {
            return;
        };
        let before = self.replicas.get(addr).and_then(|it| it.info());
        let Some(before) = before.filter(|it| it.run_id == info.run_id) else {
            return;
        };
        if !self.policy().uses_set() || info.role != Role::Master {
            return;
        }
        let is_same = before.data.history == info.data.history;
        let raised = self.replicas.get(addr).and_then(|it| it.server.raised);
        let was_replica = before.role == Role::Replica || raised.is_some();
        if (was_replica && !self.expects_switch(core)) || (before.is_detached && is_same) {
            Arc::make_mut(info).is_detached = true;
        }
        let has_keys = |it: &Info| it.data.keys > Some(it.data.expires);
        // Keys may have arrived after its last report. Only a master that still runs can show that.
        let master = self.server.info.as_ref();
        let may_have_had_keys = has_keys(before)
            || master
                .zip(raised)
                .is_some_and(|((at, it), raised)| *at > raised && has_keys(it))
            || (before.role == Role::Replica && !core.link_is_up(self.server.node.link));
        let is_flushed =
            may_have_had_keys && info.data.keys == Some(0) && !self.expects_election(core);
        if is_flushed || (before.is_flushed && is_same) {
            Arc::make_mut(info).is_flushed = true;
        }
    }

    /// Returns true if a leader may have promoted a replica without our knowledge.
    fn expects_election(&self, core: &Core) -> bool {
        self.failover().is_some() || self.voter(core).binding > self.config.epoch()
    }
}
