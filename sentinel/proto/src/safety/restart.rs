//! Keeps a restarted master from overwriting the data that its replicas have.
//!
//! Redis Sentinel keeps a master that restarts within down-after. Its replicas reconnect within a
//! second, and replace their data with whatever the master has left. Here, a new run id opens a
//! *check*: each replica is compared with the master by [`crate::rules::copies`]. If a promotable
//! one is newer, the *verdict* is that the master has lost data. The master is then S_DOWN at once,
//! although it answers, and a failover replaces it. The verdict is judged again at each report, and
//! is withdrawn once no promotable replica is newer.
//!
//! This file opens and ends the check. `evidence`, `checkpoints` and `streams` feed the comparison,
//! and `finding` combines its results. `successors` says which replicas may replace the master, and
//! `standbys` protects those that the sentinels cannot promote.

mod checkpoints;
mod evidence;
mod finding;
mod standbys;
mod streams;
mod successors;

use std::collections::BTreeSet;
use std::time::Duration;

use codis_core::time::Time;

use self::finding::Finding;
use crate::core::Core;
use crate::info::Info;
use crate::master::Master;
use crate::master::instance::Replica;
use crate::schedule::{Key, Who};

/// A master whose uptime is at most this when it is first seen is assumed to have started with us.
const JUST_STARTED: Duration = Duration::from_secs(2);

impl Master {
    /// Tracks the connection to the master. When it is lost, requests the replicas' INFO at once,
    /// so that their data is on record even if they resync before the next poll.
    pub(crate) fn note_presence(&mut self, core: &mut Core) {
        if !self.restarts.note_connection(core, &self.server.node) {
            return;
        }
        for addr in self.replicas.addrs() {
            self.ask_info_now(core, &Who::Replica(addr));
        }
    }

    /// Ends the restart check after the master was elected without our vote. There may have been
    /// another master in between, so data from an earlier run proves nothing.
    pub(crate) fn drop_restart(&mut self, core: &mut Core) {
        self.accept(core, "the other sentinels elected it since");
        self.restarts.reset(core, &self.server.node);
    }

    /// Starts a restart check after the master's run id changed. `server.info` is still that of the
    /// previous run.
    ///
    /// A server that has not answered INFO as the master is skipped. It may have restarted before
    /// its promotion, and then never had what its replicas have.
    pub(crate) fn note_restart(&mut self, core: &Core) {
        if !self.restarts.has_seen_as_master(&self.server) && self.in_sync.last_known().is_none() {
            return;
        }
        // Without acknowledgements by replicas, the run that has ended took writes that a replica
        // never saw. Such a replica can still have more keys, because it has missed deletions too.
        // So record which ones were out of touch, before the next run's reports hide that. A run
        // that had lost data itself was down, and took no writes.
        let may_have_acked = self.policy().measures_lag()
            && self.settings.write_ack == 0
            && self.restarts.lost_data().is_none();
        let unsynced = if may_have_acked {
            self.samples.unsynced(self.addr(), &self.replicas)
        } else {
            BTreeSet::new()
        };
        self.settle_lags();
        if let Some((_, before)) = &self.server.info {
            self.restarts.begin(core.now, &before.data, unsynced);
        }
        // With an in-sync set, the set itself says which replicas the master has outlived.
        if may_have_acked && !self.policy().uses_set() {
            for node in self.replicas.values().map(|replica| &replica.server.node) {
                let lost = core.link(node.link).filter(|link| !link.is_up());
                if let Some(since) = lost.and_then(|link| link.ping.waiting_since) {
                    self.restarts.note_absent(&node.addr, core.real(since));
                }
            }
        }
    }

    /// Handles the master's first INFO since we started. If the master has restarted too, as after
    /// a power cut, it is compared with the replicas that were stored as in sync.
    pub(crate) fn note_first_run(&mut self, core: &Core, info: &Info) {
        let set = self.in_sync.set();
        let is_new = info.loading
            || info.uptime.is_some_and(|span| span <= JUST_STARTED)
            || set.is_some_and(|set| set.master != info.run_id);
        // Without a replica that was in sync, more keys anywhere would prove nothing.
        let has_witness = (self.replicas.values()).any(|replica| replica.lag.is_in_sync());
        // After a switch, this is another master than the one that the stored lags refer to.
        let is_stored_master = self.config.era() == 0;
        if self.policy().measures_lag() && is_stored_master && is_new && has_witness {
            self.restarts.begin_without_history(core.now);
        }
    }

    /// Returns true if a parked member is loading the files that the master must be compared with.
    fn is_loading_member(&self, replica: &Replica) -> bool {
        self.in_sync.set().is_some()
            && !self.in_sync.excludes(replica)
            && replica.is_parked()
            && replica.server.node.s_down.is_none()
            && replica.info().is_some_and(|info| info.loading)
    }

    /// Returns true if the check waits for such a member. A smaller file loads sooner, so the
    /// master that has lost more would otherwise open first.
    pub(crate) fn awaits_load(&self) -> bool {
        let mut replicas = self.replicas.values();
        self.restarts.open().is_some() && replicas.any(|replica| self.is_loading_member(replica))
    }

    /// Returns true if a sync could destroy what a restarted master lacks.
    pub(crate) fn may_have_surplus(&self, core: &Core, replica: &Replica) -> bool {
        let is_checked = self.restarts.open().is_some() && self.server.info.is_some();
        is_checked && (self.is_loading_member(replica) || self.shows_more(core, replica))
    }

    /// Compares a restarted master with its replicas, and updates the verdict.
    pub(crate) fn check_restart(&mut self, core: &mut Core) {
        self.note_parked_load();
        self.check_parked_master(core);
        // After a stall of this process, its reports may be from before a failover.
        if self.restarts.open().is_none() || core.stall.is_tilt() {
            return;
        }
        if self.has_sealed_data() {
            self.accept(core, "it has the files of its last clean stop");
            return self.restarts.close();
        }
        if self.is_alone_in_verdict(core) {
            self.accept(core, "no quorum of sentinels confirms that it lost data");
            return self.restarts.give_up(&self.server.run_id);
        }

        self.follow_doubt(core);
        match self.find(core) {
            Finding::Open => {}
            Finding::Lacks(what) if self.would_stay_parked(core) => {
                self.accept_loss(core, format!("{what}, but cannot be promoted"));
                return self.restarts.give_up(&self.server.run_id);
            }
            Finding::Lacks(what) => self.report_lost_data(core, &what),
            Finding::Gone(what) => self.accept_loss(core, what),
            Finding::Whole => self.accept(core, "no promotable replica has more data"),
        }
        // The check must end once the master has served for a while: it then has new writes, which
        // a late verdict would discard. A master that does not serve yet has none.
        if !(self.awaits_load() || self.must_yield(core) || self.awaits_opening()) {
            self.restarts.close_if_accepted(core.now);
        }
    }

    /// Ends `master-reboot-down-after-period` once the data is loaded. That period ends at the
    /// first `PONG`, which a parked master never sends.
    fn note_parked_load(&mut self) {
        let report = self.server.info.as_ref();
        if self.awaits_opening() && report.is_some_and(|(_, info)| !info.loading) {
            self.server.rebooted = None;
        }
    }

    /// Returns true if no failover will replace a parked master that has lost data.
    ///
    /// An open master ends such a verdict by itself, when the newer replica has copied it. No
    /// replica can copy a parked one, so the group would be down permanently. The master is then
    /// opened, and the loss is reported. A member or a standby is never given up in this way.
    fn would_stay_parked(&self, core: &Core) -> bool {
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

    fn report_lost_data(&mut self, core: &mut Core, what: &str) {
        if self.restarts.set_verdict(core.now) {
            let payload = format!("{} #{what}", self.describe(&Who::Master));
            self.emit(core, "+master-lost-data", payload);
            core.touch(Key::Node(self.id, Who::Master));
        }
    }

    /// Reports once that no promotion can restore the data, and accepts the master.
    fn accept_loss(&mut self, core: &mut Core, what: String) {
        let is_new = self.restarts.mark_reported();
        if is_new {
            let payload = format!("{} #{what}", self.describe(&Who::Master));
            self.emit(core, "+master-lost-data", payload);
        }
        if self.restarts.clear_verdict() || is_new {
            self.report_accepted(core, &what);
            self.restarts.record_loss(core.now, what);
        }
    }

    fn accept(&mut self, core: &mut Core, why: &str) {
        if self.restarts.clear_verdict() {
            self.report_accepted(core, why);
        }
    }

    fn report_accepted(&self, core: &mut Core, why: &str) {
        let payload = format!("{} #followed: {why}", self.describe(&Who::Master));
        self.emit(core, "-master-lost-data", payload);
        core.touch(Key::Node(self.id, Who::Master));
    }

    /// Returns true if the verdict has stood for failover-timeout without O_DOWN, as happens when
    /// the other sentinels do not know the replica with more data. The master has served clients
    /// all that time, so the lost data will not return, and our S_DOWN alone only keeps us from
    /// advertising it. A master that waits for a standby has served no client, so that verdict
    /// stays.
    fn is_alone_in_verdict(&self, core: &Core) -> bool {
        let old = |at: Time| core.age(at) > self.settings.failover_timeout;
        self.restarts.lost_data().is_some_and(old)
            && !self.o_down.is_down()
            && self.failover().is_none()
            && self.awaited_standby(core).is_none()
    }
}
