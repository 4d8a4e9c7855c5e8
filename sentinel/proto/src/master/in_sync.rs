//! The stored in-sync set of one master, and what proxies report about its members.
//! [`crate::safety::in_sync`] has the rules.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::epoch::Epoch;
use codis_core::in_sync::{InSyncSet, Member};
use codis_core::time::Time;

use crate::core::Core;
use crate::ids::{CommandId, PersistId};
use crate::info::{Info, Role};
use crate::master::instance::{Replica, Server};
use crate::master::probe::Probe;
use crate::master::replicas::Replicas;
use crate::rules::{fence, sets};

/// The most tickets of proxies that are checked at a time.
const TICKETS_MAX: usize = 4096;
/// The lag of a new member counts after this time: older samples may still show it as behind.
const LAG_COUNTS_AFTER: Duration = Duration::from_secs(3);
/// A set without members is renewed for a new replication id only at this age. The first replica
/// of a new group usually joins earlier, which renews the set too.
const RENEW_AFTER: Duration = Duration::from_secs(10);
/// The backoff after an election without a result; it doubles with each further one.
const RETRY_MIN: Duration = Duration::from_millis(25);
const RETRY_DOUBLINGS_MAX: u32 = 7;

/// A lease holder, and the index of the member that it asks about.
pub(crate) type Asker = (String, u8);

/// The set of the current config epoch, and what this sentinel has observed since its adoption.
#[derive(Debug, Default)]
pub(crate) struct InSync {
    /// `None` if writes are acknowledged without a set.
    set: Option<InSyncSet>,
    /// Counts the changes of `set`.
    changes: u64,
    /// The set of the previous master, while that process is a member.
    parent: Option<InSyncSet>,
    /// The set before the last promotion, while the set of that promotion is unknown.
    last_known: Option<InSyncSet>,
    /// The snapshot that holds it.
    durable_with: PersistId,
    adopted_at: Time,
    /// The last command before its adoption. Replies up to this one may predate the members.
    adopted_after: CommandId,
    /// Since when it has had no member.
    empty_since: Option<Time>,
    /// The run ids of the members that a proxy has reported as late.
    late: BTreeSet<String>,
    /// The last ticket of each proxy for each member.
    tickets: BTreeMap<Asker, (u64, Probe)>,
    /// `unclean-after-milliseconds` has passed.
    is_waived: bool,
    planned: Option<PlannedChange>,
    /// Elections that this sentinel has opened since the adoption.
    attempts: u32,
    /// The elections that it has opened to complete the promotion of another leader.
    completions: Vec<Epoch>,
    /// The election in which this sentinel has ordered the master to take that role.
    opened_at: Option<Epoch>,
    /// The master's replication id before that order, if it had all acknowledged writes.
    reopened_from: Option<String>,
    /// All servers and sentinels support the order fence.
    is_fenced: bool,
}

/// An election that is planned to change the set.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PlannedChange {
    /// Its earliest time.
    pub(crate) at: Time,
    /// Shows whether the master has answered since it was planned.
    pub(crate) probe: Probe,
}

impl InSync {
    pub(crate) const fn set(&self) -> Option<&InSyncSet> {
        self.set.as_ref()
    }

    /// Returns a number that changes with the set.
    pub(crate) const fn changes(&self) -> u64 {
        self.changes
    }

    pub(crate) const fn empty_since(&self) -> Option<Time> {
        self.empty_since
    }

    /// Returns true if `unclean-after-milliseconds` has passed.
    pub(crate) const fn is_waived(&self) -> bool {
        self.is_waived
    }

    pub(crate) fn is_durable(&self, core: &Core) -> bool {
        core.disk.is_durable(self.durable_with)
    }

    /// Replaces the set, and discards what was observed about the previous one.
    pub(crate) fn replace(&mut self, core: &Core, set: Option<InSyncSet>) {
        let is_empty = set.as_ref().is_some_and(|set| set.members.is_empty());
        let both = set.as_ref().zip(self.set());
        let parent =
            both.and_then(|(set, last)| sets::next_parent(set, last, self.parent.as_ref()));
        let parent = parent.cloned();
        *self = Self {
            set,
            changes: self.changes + 1,
            parent,
            adopted_at: core.now,
            adopted_after: core.out.last_command(),
            empty_since: is_empty.then(|| self.empty_since.unwrap_or(core.now)),
            ..Self::default()
        };
    }

    /// Requests the snapshot that makes the set durable.
    pub(crate) fn persist(&mut self, core: &mut Core) {
        self.durable_with = core.disk.want();
    }

    /// Returns what a server has reported since the set was adopted.
    pub(crate) fn report<'a>(&self, server: &'a Server) -> Option<&'a Info> {
        server.info_after(self.adopted_after)
    }

    /// Returns true if a replica's last report shows that it has all acknowledged writes.
    pub(crate) fn is_member(&self, replica: &Replica) -> bool {
        let both = self.set().zip(replica.info());
        both.is_some_and(|(set, info)| {
            sets::is_member(set, self.parent.as_ref(), info.report()).is_empty()
                && (self.is_fenced || !self.awaits_demotion(info))
        })
    }

    /// Returns true if a server has all acknowledged writes, although the set does not name its
    /// process or stream: it has restarted from sealed files, or is the reopened master.
    pub(crate) fn is_whole(&self, server: &Server) -> bool {
        let both = self.set().zip(server.info.as_ref());
        both.is_some_and(|(set, (_, info))| {
            let continues = |history| fence::is_reopened(set, history, info.report()).is_empty();
            server.loaded.is_whole(set, self.parent.as_ref(), info)
                || self.reopened_from().is_some_and(continues)
        })
    }

    pub(crate) const fn opened_at(&self) -> Option<Epoch> {
        self.opened_at
    }

    pub(crate) fn reopened_from(&self) -> Option<&str> {
        self.reopened_from.as_deref()
    }

    pub(crate) fn note_opening(&mut self, epoch: Epoch, reopened_from: Option<String>) {
        (self.opened_at, self.reopened_from) = (Some(epoch), reopened_from);
    }

    pub(crate) const fn parent(&self) -> Option<&InSyncSet> {
        self.parent.as_ref()
    }

    pub(crate) const fn last_known(&self) -> Option<&InSyncSet> {
        self.last_known.as_ref()
    }

    pub(crate) fn set_last_known(&mut self, set: Option<InSyncSet>) {
        self.last_known = set;
    }

    pub(crate) const fn is_fenced(&self) -> bool {
        self.is_fenced
    }

    pub(crate) const fn set_fenced(&mut self, is_fenced: bool) {
        self.is_fenced = is_fenced;
    }

    /// Returns true if the previous master has not become a replica yet. Without the fence, that
    /// command may still arrive, and would undo a promotion.
    fn awaits_demotion(&self, member: &Info) -> bool {
        let parent = self.parent.as_ref();
        member.role == Role::Master && parent.is_some_and(|it| it.history == member.data.history)
    }

    /// Returns since when the previous master has been connecting to the new one.
    pub(crate) fn connecting_since(&self, member: &Replica) -> Option<Time> {
        let info = member.info().filter(|it| !it.master_link_up)?;
        sets::is_previous_master(self.parent.as_ref(), info.report()).then_some(self.adopted_at)
    }

    /// Changes the address of a member, which has got its name.
    pub(crate) fn rename(&mut self, from: &Addr, to: &Addr) {
        let members = self.set.iter_mut().flat_map(|set| &mut set.members);
        for member in members.filter(|it| it.addr == *from) {
            member.addr = to.clone();
            self.changes += 1;
        }
    }

    /// Returns true if there is a set, and no member had this replica's address. It may then be
    /// behind, whatever this sentinel has measured.
    pub(crate) fn excludes(&self, replica: &Replica) -> bool {
        let addr = &replica.server.node.shown;
        self.set()
            .is_some_and(|set| set.members.iter().all(|it| it.addr != *addr))
    }

    /// Returns false if the replica at a member's address has reported that it is another process,
    /// or lacks the replication stream of the set. A whole one has the writes.
    pub(crate) fn may_have_writes(&self, member: &Member, replica: Option<&Replica>) -> bool {
        let report = replica.and_then(|it| self.report(&it.server));
        let (parent, report) = (self.parent.as_ref(), report.map(Info::report));
        self.set()
            .is_some_and(|set| sets::may_have_writes(set, parent, &member.run_id, report))
            || replica.is_some_and(|it| self.is_whole(&it.server))
    }

    /// Returns true if the master is another process than the set names, or has another stream.
    pub(crate) fn has_master_changed(&self, master: &Server) -> bool {
        let both = self.set().zip(self.report(master));
        both.is_some_and(|(set, info)| sets::has_master_changed(set, info.report()))
    }

    /// Returns true if a set without members should be renewed, because the master has changed.
    ///
    /// A master starts a new replication id when it creates or frees its backlog: for its first
    /// replica, and an hour after its last one. A dashboard attaches no replica to it until the set
    /// has that id. It then shows no previous id, unlike one that has copied another server.
    pub(crate) fn is_outdated(&self, now: Time, master: &Server) -> bool {
        let is_new_backlog = |info: &Info| info.data.history_before.is_empty();
        self.empty_since.is_some()
            && self.report(master).is_some_and(is_new_backlog)
            && now.since(self.adopted_at) >= RENEW_AFTER
            && self.has_master_changed(master)
    }

    /// Returns true if the samples of the master's offset show a member as behind.
    pub(crate) fn is_behind(&self, now: Time, replica: &Replica) -> bool {
        replica.lag.bytes() > 0 && now.since(self.adopted_at) >= LAG_COUNTS_AFTER
    }

    /// Returns true if a proxy has reported a member as late.
    pub(crate) fn is_late(&self, member: &Member) -> bool {
        self.late.contains(&member.run_id)
    }

    pub(crate) fn note_late(&mut self, member: Member) {
        self.late.insert(member.run_id);
    }

    /// Returns true if the group has one copy, or refuses writes for lack of members.
    pub(crate) fn needs_member(&self) -> bool {
        self.set()
            .is_none_or(|set| set.members.is_empty() || set.is_short())
    }

    /// Returns the probe for a proxy's ticket, which begins when that ticket first arrives.
    pub(crate) fn probe_for(&mut self, core: &Core, asker: Asker, ticket: u64) -> &mut Probe {
        if self.tickets.len() >= TICKETS_MAX {
            self.tickets.clear();
        }
        let new = (ticket, Probe::begin(core));
        let open = self.tickets.entry(asker).or_insert(new);
        if open.0 != ticket {
            *open = new;
        }
        &mut open.1
    }

    /// Sets whether `unclean-after-milliseconds` has passed. A waiver stays while the master is not
    /// the one of the set. Returns true if the state changed.
    pub(crate) fn update_waiver(&mut self, master: &Server, has_passed: bool) -> bool {
        let is_waived = has_passed || (self.is_waived && self.has_master_changed(master));
        std::mem::replace(&mut self.is_waived, is_waived) != is_waived
    }

    /// Delays the next join of the replicas that `next` drops, or that were due and did not join.
    pub(crate) fn count_strikes(
        &self,
        now: Time,
        replicas: &mut Replicas,
        next: Option<&InSyncSet>,
    ) {
        let both = self.set().zip(next);
        let Some((set, next)) = both.filter(|(set, next)| set.master == next.master) else {
            return;
        };
        for replica in replicas.values_mut() {
            replica.joining.note_change(now, set, next);
        }
    }

    pub(crate) const fn planned_change(&self) -> Option<PlannedChange> {
        self.planned
    }

    /// Plans an election after `delay` and the backoff of earlier attempts.
    pub(crate) fn plan_change(&mut self, core: &Core, delay: Duration) -> PlannedChange {
        let backoff = RETRY_MIN * (2_u32.pow(self.attempts.min(RETRY_DOUBLINGS_MAX)) - 1);
        *self.planned.insert(PlannedChange {
            at: core.now + (backoff + delay),
            probe: Probe::begin(core),
        })
    }

    pub(crate) const fn cancel_change(&mut self) {
        self.planned = None;
    }

    /// Records that the planned election starts.
    pub(crate) const fn count_attempt(&mut self) {
        self.planned = None;
        self.attempts += 1;
    }

    pub(crate) fn completions(&self) -> &[Epoch] {
        &self.completions
    }

    pub(crate) fn note_completion(&mut self, epoch: Epoch) {
        self.completions.push(epoch);
    }

    pub(crate) const fn clear_attempts(&mut self) {
        self.attempts = 0;
    }
}
