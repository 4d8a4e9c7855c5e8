//! Resumes a group from sealed files (`docs/design/0041-a-restart-of-everything.md`), or from a
//! parked master (`docs/design/0045-parked-masters.md`).

use std::time::Duration;

use crate::core::Core;
use crate::master::Master;
use crate::master::instance::Replica;
use crate::master::probe::Probe;
use crate::unfit::{self, Unfit};

/// How long a whole replica waits for the master, so that a reboot moves no master.
const RETURN_MAX: Duration = Duration::from_secs(10);

impl Master {
    /// Returns the run whose seal lets the master start, if no running member could replace it.
    pub(crate) fn resumable_run(&self, core: &Core) -> Option<&str> {
        let is_idle = !core.link_is_up(self.server.node.link)
            && !self.members().any(|it| self.is_usable(core, it));
        let set = self
            .in_sync
            .set()
            .filter(|_| is_idle && !self.votes.is_abstaining());
        set.map(|it| it.master.as_str())
    }

    /// Returns true if the master has not served since its start, and waits for a leader's order.
    pub(crate) fn awaits_opening(&self) -> bool {
        let (loaded, Some((_, info))) = (&self.server.loaded, &self.server.info) else {
            return false;
        };
        // Without a set, no rule would keep a parked replica from replacing its true master.
        let is_parked = (self.in_sync.set().is_some() || loaded.is_of_parked_master())
            && info.is_parked_since_start();
        // A power cut has followed its promotion, before a majority had stored that.
        let is_misled = self.policy().uses_set()
            && loaded.has_started_before(self.config.epoch())
            && info.is_unlinked_since_start();
        is_parked || is_misled
    }

    /// Returns true if the master's files are from an earlier stop than its last one.
    pub(crate) fn has_old_seal(&self) -> bool {
        self.in_sync
            .set()
            .is_some_and(|it| self.server.loaded.is_outdated(it))
    }

    /// Returns true if a restarted master needs no comparison: it is whole, or a leader has judged
    /// its seal.
    pub(crate) fn has_sealed_data(&self) -> bool {
        let server = &self.server;
        let is_named = self
            .in_sync
            .set()
            .is_some_and(|it| it.master == server.run_id);
        server.aof.setback().or(server.loaded.lost).is_none()
            && (self.in_sync.is_whole(server) || (is_named && server.loaded.is_sealed()))
    }

    /// Returns true if the promotion of a replica loses no acknowledged write.
    pub(crate) fn is_lossless(&self, replica: &Replica) -> bool {
        let is_down = self.server.node.s_down.is_some();
        self.in_sync.is_member(replica) || (is_down && self.in_sync.is_whole(&replica.server))
    }

    /// Delays the promotion of a whole replica while the master may only be booting.
    pub(crate) fn refusal_by_reboot(&self, core: &Core, replica: &Replica) -> Option<Unfit> {
        let (node, wait) = (&self.server.node, RETURN_MAX.min(self.settings.master_wait));
        let waits = self.in_sync.is_whole(&replica.server)
            && !core.link_is_up(node.link)
            && core.age(node.s_down?) < wait;
        waits.then(|| {
            let wait = wait.as_millis();
            let text =
                format!("it has restarted with every write; the master has {wait} ms to return");
            Unfit::lossy(unfit::WAITING, text)
        })
    }

    /// Returns true if a parked master has reported since `probe` began, and may get a new set.
    pub(super) fn may_open(&self, core: &Core, probe: Probe) -> bool {
        self.awaits_opening()
            && probe.is_answered(&self.server)
            && self.restarts.lost_data().is_none()
            && self.awaited_standby(core).is_none()
            && !(self.must_yield(core) || self.awaits_comparison(core))
    }
}
