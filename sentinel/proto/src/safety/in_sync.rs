//! The in-sync set of a master: which replicas have every acknowledged write, and what follows for
//! leases and promotions (`docs/design/0019-the-in-sync-set.md`).
//!
//! [`change`] decides when and how the set changes, [`joiners`] which replicas may join, [`keep`]
//! which members a failover keeps, and [`vouch`] answers proxies that wait for a member.
//! [`resume`] continues after a clean stop of all servers, and [`open`] opens a parked master.
//! [`unknown`] protects the members while a new master is known without its set.

mod change;
mod joiners;
mod keep;
mod open;
mod resume;
mod unknown;
mod vouch;

use codis_core::in_sync::{HOLDER_SUFFIX, InSyncSet, Member};
use codis_core::time::Time;

use crate::core::Core;
use crate::master::Master;
use crate::master::instance::Replica;
use crate::rules::sets::{self, Consent};
use crate::schedule::{Key, Who};
use crate::unfit::{self, Unfit};

impl Master {
    /// Adopts the set of the config epoch, after that epoch or its master has changed.
    pub(crate) fn adopt_set(&mut self, core: &mut Core, set: Option<InSyncSet>) {
        if set.is_none() && self.in_sync.set().is_none() {
            self.in_sync.clear_attempts();
            self.in_sync.set_last_known(None);
            return;
        }
        self.in_sync
            .count_strikes(core.now, &mut self.replicas, set.as_ref());
        let before = self
            .in_sync
            .set()
            .map(|it| it.members.clone())
            .unwrap_or_default();
        self.restore_set(core, set);
        self.in_sync.persist(core);
        let now = self
            .in_sync
            .set()
            .map(|it| it.members.clone())
            .unwrap_or_default();
        for (event, these, others) in [("-in-sync", &before, &now), ("+in-sync", &now, &before)] {
            let changed = these.iter().filter(|it| !others.contains(it));
            for addr in changed
                .map(|it| self.known(core, &it.addr))
                .collect::<Vec<_>>()
            {
                if addr != *self.addr() {
                    self.emit_for(core, event, &Who::Replica(addr));
                }
            }
        }
        for who in self.instances() {
            self.ask_info_now(core, &who);
        }
    }

    /// Adopts a set that is already on disk.
    pub(crate) fn restore_set(&mut self, core: &mut Core, mut set: Option<InSyncSet>) {
        for member in set.iter_mut().flat_map(|set| &mut set.members) {
            // The leader may not have named it yet.
            let known = self.known(core, &member.addr);
            if core.hosts.is_pinned(known.host()) {
                member.addr = known;
            }
            self.add_replica(core, &member.addr);
        }
        self.in_sync.replace(core, set);
        core.touch(Key::Master(self.id));
        self.touch_servers(core);
    }

    /// Returns true if `holder` waits for the members, or there is no set.
    pub(crate) fn set_allows_holder(&self, holder: &str) -> bool {
        self.in_sync.set().is_none() || holder.ends_with(HOLDER_SUFFIX)
    }

    /// Returns the replicas whose last reports show that they have all acknowledged writes.
    pub(crate) fn members(&self) -> impl Iterator<Item = &Replica> {
        self.replicas
            .values()
            .filter(|it| self.in_sync.is_member(it))
    }

    fn replica_of(&self, core: &Core, member: &Member) -> Option<&Replica> {
        self.replicas.get(&self.known(core, &member.addr))
    }

    /// Returns true if a member is known to have restarted.
    fn has_restarted(&self, core: &Core, member: &Member) -> bool {
        let replica = self.replica_of(core, member);
        let report = replica.and_then(|it| self.in_sync.report(&it.server));
        report.is_some_and(|info| info.run_id != member.run_id)
    }

    /// Returns true if this member may still have the acknowledged writes. One that does not answer
    /// may, until `unclean-after-milliseconds` has passed. One that an operator has removed from
    /// the group does not count.
    fn may_have_acks(&self, core: &Core, member: &Member) -> bool {
        let replica = self.replica_of(core, member);
        let is_silent = replica.is_none_or(|it| it.server.node.s_down.is_some());
        let is_removed = replica.is_some_and(|it| self.is_off_record(core, it));
        let is_given_up = is_removed || (is_silent && self.in_sync.is_waived());
        self.in_sync.may_have_writes(member, replica) && !is_given_up
    }

    /// Returns true if a member may still have the acknowledged writes.
    pub(crate) fn has_holder(&self, core: &Core) -> bool {
        let mut members = self.in_sync.set().into_iter().flat_map(|it| &it.members);
        members.any(|it| self.may_have_acks(core, it))
    }

    /// Returns true if the master must be replaced although it answers: it may lack acknowledged
    /// writes that a member has.
    pub(crate) fn must_yield(&self, core: &Core) -> bool {
        let has_changed =
            self.in_sync.has_master_changed(&self.server) && !self.in_sync.is_whole(&self.server);
        !sets::may_replace_set(has_changed, self.has_holder(core)).is_empty()
    }

    /// Returns why a replica outside the set may be promoted without an operator.
    pub(crate) fn consent(&self, core: &Core) -> Consent {
        if self.in_sync.is_waived() || self.restarts.lost_data().is_some() {
            let has_holder = self.has_holder(core);
            Consent::LastResort { has_holder }
        } else {
            Consent::None
        }
    }

    /// Returns why a replica outside the set is not promoted.
    pub(crate) fn refusal_by_set(&self, core: &Core, replica: &Replica) -> Unfit {
        const TEXT: &str = "it is not in the in-sync set";
        if self.server.node.s_down.is_none() {
            let text = format!("{TEXT}: {}", self.why_outside(core, replica));
            return Unfit::lossy(unfit::NOT_IN_SYNC, text);
        }
        let text = format!(
            "{TEXT} and may lack acknowledged writes; only a forced promotion accepts the loss"
        );
        Unfit::lossy(unfit::NEEDS_FORCE, text)
    }

    /// Applies `unclean-after-milliseconds`. Returns when it passes.
    pub(crate) fn update_waiver(&mut self, core: &mut Core) -> Option<Time> {
        // Counted from O_DOWN: a master that only this sentinel cannot reach still accepts writes.
        let (limit, down) = (self.settings.unclean_after, self.o_down.since());
        let due = down.map(|since| since + limit);
        let due = due.filter(|_| !limit.is_zero() && self.policy().uses_set());
        let has_passed = due.is_some_and(|at| at <= core.now);
        if self.in_sync.update_waiver(&self.server, has_passed) {
            self.touch_servers(core);
        }
        due.filter(|at| *at > core.now)
    }
}
