//! Changes of the in-sync set. Each is an election that confirms the master at a new epoch.
//!
//! The leader decides on the new set only when it has its votes: no lease is valid then, so the
//! acknowledged writes are final. Whatever it cannot verify in time is left unchanged.

use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::epoch::Epoch;
use codis_core::in_sync::{InSyncSet, MEMBERS_MAX, Member, is_id};
use codis_core::time::Time;

use crate::core::Core;
use crate::failover::steps::Next;
use crate::ids::CommandId;
use crate::info::{Info, Role};
use crate::instance::Replica;
use crate::master::Master;
use crate::master::course::{Check, Failover, Stage};
use crate::schedule::{Key, Who};

/// How long the leader waits for the master's report, and then for the joiners.
const MASTER_MAX: Duration = Duration::from_millis(250);
const JOIN_MAX: Duration = Duration::from_millis(100);
/// The time between two INFO requests to a joining replica.
const ASK_PERIOD: Duration = Duration::from_millis(2);

/// Returns the set of a master without members; `None` if its ids are unusable.
pub(super) fn empty_set(min: u8, master: &Info) -> Option<InSyncSet> {
    let is_valid = is_id(&master.run_id) && is_id(&master.data.history);
    is_valid.then(|| InSyncSet {
        min,
        master: master.run_id.clone(),
        history: master.data.history.clone(),
        members: Vec::new(),
    })
}

impl Master {
    /// Returns the minimum size of the next set; `None` if there should be no set. It changes only
    /// when a majority has the same setting, so that sentinels do not keep reverting each other's
    /// change.
    pub(super) fn next_min(&self) -> Option<u8> {
        let wanted = self.settings.wanted_min();
        if self.peers.count_hellos(|it| it.wanted_min == wanted) + 1 >= self.majority() {
            wanted
        } else {
            self.in_sync.set().map(|set| set.min)
        }
    }

    /// Handles a proxy's report that its writes wait for a member.
    pub(crate) fn note_late(&mut self, core: &mut Core, epoch: Epoch, index: u8) {
        if epoch == self.config.epoch() && self.in_sync.note_late(index) {
            core.touch(Key::Master(self.id));
        }
    }

    /// Returns true if a replica follows the master's stream, and could be promoted.
    fn is_fit(&self, core: &Core, replica: &Replica) -> bool {
        let master = self.server.info.as_ref().map(|(_, info)| info);
        let follows = replica.info().zip(master).is_some_and(|(info, master)| {
            info.role == Role::Replica
                && info.master_link_up
                && !info.loading
                && info.priority > 0
                && is_id(&info.run_id)
                && info.data.history == master.data.history
        });
        let node = &replica.server.node;
        follows
            && replica.follows.as_ref() == Some(self.addr())
            && replica.lag.is_in_sync()
            && !self.is_off_record(core, replica)
            && replica.server.orders.refusal.is_none()
            && node.s_down.is_none()
            && core.link_is_up(node.link)
    }

    /// Records since when each replica outside the set has been fit to join.
    pub(crate) fn watch_joiners(&mut self, core: &Core) {
        let is_joiner = |it: &Replica| {
            let is_outside = self
                .in_sync
                .set()
                .is_none_or(|set| !set.has(&it.server.run_id));
            self.uses_set() && is_outside && self.is_fit(core, it)
        };
        let fit: Vec<bool> = self.replicas.values().map(is_joiner).collect();
        for (replica, is_fit) in self.replicas.values_mut().zip(fit) {
            replica
                .joining
                .update(core.now, &replica.server.run_id, is_fit);
        }
    }

    fn joiners(&self, core: &Core) -> Vec<Addr> {
        let is_due = |it: &Replica| it.joining.is_due(core.now);
        let due = self.replicas.iter().filter(|(_, replica)| is_due(replica));
        due.map(|(addr, _)| addr.clone()).collect()
    }

    /// Returns true if a member should leave. Being unreachable from this sentinel is not enough.
    fn is_leaving(&self, core: &Core, member: &Member) -> bool {
        let Some(replica) = self.replica_of(core, member) else {
            return true;
        };
        self.in_sync.is_unfit_member(core.now, member, replica)
            || !self.holders(core).contains(&member)
    }

    /// Returns when the set should change next.
    fn change_due(&self, core: &Core) -> Option<Time> {
        let members = self.in_sync.set().map_or(&[][..], |set| &set.members);
        let is_other_mode = self.next_min() != self.in_sync.set().map(|set| set.min);
        if is_other_mode || members.iter().any(|it| self.is_leaving(core, it)) {
            return Some(core.now);
        }
        let has_room = self.in_sync.set().is_some() && members.len() < MEMBERS_MAX;
        let joins = self.replicas.values().filter_map(|it| it.joining.due());
        joins.min().filter(|_| has_room)
    }

    /// Opens an election if the set should change. Returns when to check again.
    pub(crate) fn change_set_if_due(&mut self, core: &mut Core) -> Option<Time> {
        let can_win = self.peers.reachable_voters(core) >= self.votes_needed();
        let due = self.change_due(core);
        let due = due.filter(|_| can_win && self.server.node.s_down.is_none());
        if due.is_none_or(|at| at > core.now) {
            self.in_sync.cancel_change();
            return due;
        }
        let planned = self.in_sync.planned_change().unwrap_or_else(|| {
            let delay = self.peers.candidacy_delay(core, &self.name);
            let planned = self.in_sync.plan_change(core, delay);
            self.ask_info_now(core, &Who::Master);
            planned
        });
        // An election while the master is dead would only delay its failover.
        self.master_report(planned.after)?;
        let at = planned.at.max(self.candidacy.passive_until());
        if at > core.now {
            return Some(at);
        }
        self.in_sync.count_attempt();
        self.start_reelection(core);
        None
    }

    /// Returns the master's reply to a command after `after`, if it serves as a master.
    fn master_report(&self, after: CommandId) -> Option<&Info> {
        let info = self.server.info_after(after);
        info.filter(|info| info.role == Role::Master && !info.loading)
    }

    /// Starts to verify the set, after this sentinel was elected to confirm the master.
    pub(crate) fn begin_check(&mut self, core: &mut Core, failover: &Failover) -> Next {
        if self.next_min().is_none() {
            return self.confirm(core, failover, None);
        }
        let check = Check {
            after: core.out.last_command(),
            offset: None,
            until: core.now + MASTER_MAX,
        };
        self.ask_info_now(core, &Who::Master);
        self.enter(core, Stage::CheckSet(check))
    }

    /// Waits for the reports of the master and the joiners, and then confirms the new set.
    pub(crate) fn check_set(&mut self, core: &mut Core, failover: &Failover, check: Check) -> Next {
        let report = self.master_report(check.after);
        let Some(master) = report.filter(|_| !self.must_yield(core)).cloned() else {
            if core.now < check.until {
                return Next::At(Some(check.until));
            }
            return self.confirm(core, failover, self.in_sync.set().cloned());
        };
        let Some(offset) = check.offset else {
            let (offset, until) = (Some(master.offset), core.now + JOIN_MAX);
            return self.enter(
                core,
                Stage::CheckSet(Check {
                    offset,
                    until,
                    ..check
                }),
            );
        };
        let has_caught_up = |addr: &Addr| {
            let replica = self.replicas.get(addr);
            let report = replica.and_then(|it| it.server.info_after(check.after));
            report.is_some_and(|it| it.data.history == master.data.history && it.offset >= offset)
        };
        let (joined, behind): (Vec<_>, Vec<_>) =
            self.joiners(core).into_iter().partition(has_caught_up);
        if !behind.is_empty() && core.now < check.until {
            for addr in behind {
                self.ask_info_if_answered(core, &Who::Replica(addr), failover.since);
            }
            return Next::At(Some(check.until.min(core.now + ASK_PERIOD)));
        }
        let set = self.next_set(core, &master, &joined);
        self.report_given_up(core);
        self.confirm(core, failover, set)
    }

    fn next_set(&self, core: &Core, master: &Info, joined: &[Addr]) -> Option<InSyncSet> {
        let mut next = empty_set(self.next_min()?, master)?;
        if let Some(set) = self.in_sync.set().filter(|set| next.continues(set)) {
            let stays = set.members.iter().filter(|it| !self.is_leaving(core, it));
            next.members.extend(stays.cloned());
        }
        for replica in joined.iter().filter_map(|addr| self.replicas.get(addr)) {
            let (run_id, addr) = (&replica.server.run_id, &replica.server.node.shown);
            // One process may be known by two addresses.
            if !next.has(run_id) && next.members.len() < MEMBERS_MAX {
                let (run_id, addr) = (run_id.clone(), addr.clone());
                next.members.push(Member { run_id, addr });
            }
        }
        Some(next)
    }

    /// Reports a restarted master that is confirmed although a member may have had more.
    fn report_given_up(&mut self, core: &mut Core) {
        let set = self
            .in_sync
            .set()
            .filter(|_| self.in_sync.has_master_changed(&self.server));
        let mut members = set.iter().flat_map(|set| &set.members);
        if let Some(member) = members.find(|it| !self.has_restarted(core, it)) {
            let size = format!("possibly the last writes, which {} had", member.addr);
            let payload = format!(
                "{} #{} lacks {size}",
                self.describe(&Who::Master),
                self.addr()
            );
            self.restarts.record_loss(core.now, size);
            self.emit(core, "+failover-loss", payload);
        }
    }
}
