//! The invariants that one sentinel can check (`docs/internals/protocol.md`).
//!
//! [`crate::rules`] decides each step. These checks run where the step takes effect, and read the
//! state again, so they detect a path that bypasses a rule. Such a step is refused.

use codis_core::addr::Addr;
use codis_core::api::Blocked;
use codis_core::epoch::Epoch;
use codis_core::in_sync::InSyncSet;

use crate::core::Core;
use crate::master::Master;
use crate::master::course::{Failover, Next};
use crate::schedule::{Key, Who};

/// What a step would have done.
pub(crate) type Breach = &'static str;

const fn ensure(holds: bool, breach: Breach) -> Result<(), Breach> {
    if holds { Ok(()) } else { Err(breach) }
}

impl Master {
    /// Checks a lease for `epoch`.
    pub(crate) fn check_lease(&self, core: &Core, epoch: Epoch) -> Result<(), Breach> {
        let is_for_peer = self.votes.leader().is_some_and(|it| !core.is_me(it));
        let may_be_sent = is_for_peer && !self.is_writing_vote(core);
        ensure(
            !(may_be_sent && self.votes.epoch() > epoch),
            "grant a lease after its vote for another leader",
        )
    }

    /// Checks that this sentinel may act as the leader of `failover`.
    fn check_leader(&self, core: &Core, failover: &Failover) -> Result<(), Breach> {
        ensure(
            failover.epoch > self.config.epoch(),
            "decide an epoch a second time",
        )?;
        ensure(
            self.votes.epoch() >= failover.epoch && !self.is_writing_vote(core),
            "lead without its own vote on disk",
        )?;
        ensure(
            self.leases.last_below(core.now, failover.epoch).is_none(),
            "lead while a proxy has its lease for an earlier epoch",
        )
    }

    /// Checks the order to promote `to`, and the publication of that promotion.
    pub(crate) fn check_promotion(&self, core: &Core, to: &Addr) -> Result<(), Breach> {
        let failover = self.failover().filter(|it| it.chosen() == Some(to));
        let failover = failover.ok_or("promote a replica that it has not chosen")?;
        self.check_leader(core, failover)?;
        let has_address = |set: &InSyncSet| {
            let mut members = set.members.iter();
            members.any(|it| self.known(core, &it.addr) == *to)
        };
        let has_process = |set: &InSyncSet| {
            let replica = self.replicas.get(to).and_then(|it| it.info());
            replica.is_some_and(|it| set.has(&it.run_id))
        };
        let set = self.in_sync.set();
        ensure(
            failover.loss.is_some() || set.is_none_or(|it| has_address(it) || has_process(it)),
            "promote a replica outside the in-sync set without reporting a loss",
        )
    }

    /// Checks the re-election of the master with the set `next`.
    pub(crate) fn check_confirmation(
        &self,
        core: &Core,
        failover: &Failover,
        next: Option<&InSyncSet>,
    ) -> Result<(), Breach> {
        self.check_leader(core, failover)?;
        let Some(next) = next else {
            return Ok(());
        };
        let continued = self.in_sync.set().filter(|it| next.continues(it));
        ensure(
            continued.is_some() || self.in_sync.is_whole(&self.server) || !self.has_holder(core),
            "confirm a restarted master while a member may have more data",
        )?;
        let follows = |run_id: &str| {
            let mut reports = self.replicas.values().filter_map(|it| it.info());
            reports.any(|it| it.run_id == run_id && it.data.history == next.history)
        };
        let mut run_ids = next.members.iter().map(|it| it.run_id.as_str());
        ensure(
            run_ids.all(|it| continued.is_some_and(|set| set.has(it)) || follows(it)),
            "admit a member that does not follow the master",
        )
    }

    /// Reports a step that was refused. The report lasts until this sentinel restarts.
    pub(crate) fn report_breach(&mut self, core: &mut Core, breach: Breach) {
        assert!(core.survives_breaches, "a sentinel would {breach}");
        if self.obstacles.note_breach(breach) {
            let payload = format!("{} #refused to {breach}", self.describe(&Who::Master));
            self.emit(core, "+broken-invariant", payload);
            core.touch(Key::Master(self.id));
        }
    }

    /// Reports a refused step of a leader, and leaves the failover to another sentinel.
    pub(crate) fn abort_for_breach(&mut self, core: &mut Core, breach: Breach) -> Next {
        self.report_breach(core, breach);
        self.lose(core, true);
        Next::Again
    }

    /// Returns the last refused step, as an obstacle.
    pub(crate) fn breach(&self, core: &Core) -> Option<Blocked> {
        let (breach, id) = (self.obstacles.breach()?, &core.settings.myid);
        Some(Blocked {
            reason: Blocked::BROKEN_INVARIANT.to_owned(),
            server: String::new(),
            text: format!("sentinel {id} has refused to {breach}"),
        })
    }
}

#[cfg(test)]
mod tests;
