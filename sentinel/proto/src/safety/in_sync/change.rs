//! Changes of the in-sync set. Each is an election that confirms the master at a new epoch.
//!
//! The leader decides on the new set only when it has its votes: no lease is valid then, so the
//! acknowledged writes are final. It names only servers that it has fenced, and resigns if it
//! cannot verify the master. Without the fence, it then leaves the set unchanged.

use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::in_sync::{InSyncSet, MEMBERS_MAX, Member, is_id};
use codis_core::orders::REPLACED;
use codis_core::time::Time;

use crate::core::Core;
use crate::info::Info;
use crate::master::Master;
use crate::master::candidacy::YIELD_TIME;
use crate::master::course::{Failover, LEAD_TIME_MAX, Next, Stage};
use crate::master::instance::{Replica, Server};
use crate::master::lag::SAMPLE_PERIOD;
use crate::master::probe::Probe;
use crate::rules::{fence, sets};
use crate::schedule::Who;

/// How long a leader without the fence waits for the master's report, besides a round trip.
const MASTER_MAX: Duration = Duration::from_millis(250);
/// The time between two checks of a probe while writes wait.
pub(super) const ASK_PERIOD: Duration = Duration::from_millis(2);

/// The evidence that a new set lacks.
#[derive(Clone, Copy)]
pub(super) enum Missing {
    /// The replicas' reports since the master's restart.
    Comparison,
    /// A report of a master that has all acknowledged writes.
    Master,
}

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
    pub(crate) fn next_min(&self) -> Option<u8> {
        let wanted = self.settings.wanted_min();
        if self.peers.count_hellos(|it| it.wanted_min == wanted) + 1 >= self.majority() {
            wanted
        } else {
            self.in_sync.set().map(|set| set.min)
        }
    }

    /// Returns true if a member should leave. Being unreachable from this sentinel is not enough.
    fn is_leaving(&self, core: &Core, member: &Member) -> bool {
        let Some(replica) = self.replica_of(core, member) else {
            return true;
        };
        let is_excused = !replica.server.node.is_lost(core)
            && core.now < self.excused_until(core, replica, Time::ZERO) + SAMPLE_PERIOD;
        let master = self.in_sync.report(&self.server);
        let abilities = master.map(|it| it.abilities).unwrap_or_default();
        let is_unfit =
            |info: &Info| info.priority == 0 || info.abilities.defect(abilities).is_some();
        // Anyone can change the data of a server that was detached by hand.
        let is_detached = replica.info().is_some_and(|it| it.is_detached);
        self.in_sync.is_late(member)
            || is_detached
            || self.is_distant(core, replica)
            || (self.in_sync.is_behind(core.now, replica) && !is_excused)
            || self.in_sync.report(&replica.server).is_some_and(is_unfit)
            || self.has_restarted(core, member)
            || !self.may_have_acks(core, member)
    }

    fn should_change(&self, core: &Core) -> bool {
        let members = self.in_sync.set().map_or(&[][..], |set| &set.members);
        let has_room = self.in_sync.set().is_some() && members.len() < MEMBERS_MAX;
        let both = self.in_sync.set().zip(self.in_sync.report(&self.server));
        let is_outdated = self.in_sync.is_outdated(core.now, &self.server);
        let is_unnamed = both.is_some_and(|(set, master)| {
            empty_set(set.min, master).is_some_and(|it| it.master != set.master || is_outdated)
        });
        let can_join = |it: &Replica| it.joining.is_due() && !it.server.node.denies_fence(core);
        self.next_min() != self.in_sync.set().map(|set| set.min)
            || ((is_unnamed || self.awaits_opening()) && self.restarts.lost_data().is_none())
            || self.needs_reopening(core)
            || members.iter().any(|it| self.is_leaving(core, it))
            || (has_room && self.replicas.values().any(can_join))
    }

    /// Opens an election if the set should change. Returns when to check again.
    pub(crate) fn change_set_if_due(&mut self, core: &mut Core) -> Option<Time> {
        // A leader that cannot fence the master would resign, and leave the leases stopped.
        let can_finish = self.next_min().is_none() || !self.server.node.denies_fence(core);
        let can_win = can_finish && self.peers.reachable_voters(core) >= self.votes_needed();
        let is_master =
            self.server.node.s_down.is_none() && !self.has_missed_failover() && !self.is_swapped();
        if !(can_win && is_master && !self.awaits_load() && self.should_change(core)) {
            self.in_sync.cancel_change();
            return None;
        }
        let planned = self.in_sync.planned_change().unwrap_or_else(|| {
            let delay = self.peers.candidacy_delay(core, &self.name) + self.change_delay(core);
            let planned = self.in_sync.plan_change(core, delay);
            self.ask_info_now(core, &Who::Master);
            planned
        });
        // An election while the master is dead would only delay its failover.
        if !self.is_ready_to_open(core, planned.probe) {
            planned.probe.report(&self.server)?;
        }
        let at = planned.at.max(self.candidacy.passive_until());
        let at = at.max(self.candidacy.yields_until());
        if at > core.now {
            return Some(at);
        }
        self.in_sync.count_attempt();
        self.start_reelection(core);
        None
    }

    /// Returns how much later than usual this sentinel opens that election. As the leader, it would
    /// drop a member that it does not reach. And the hello that explains a demoted master may be in
    /// flight.
    fn change_delay(&self, core: &Core) -> Duration {
        let is_cut_off = self
            .staying(core)
            .any(|(_, it)| it.server.node.is_lost(core));
        match self.uses_fence() && (is_cut_off || self.demoted_master().is_some()) {
            true => YIELD_TIME,
            false => Duration::ZERO,
        }
    }

    /// Returns the members that have no reason to leave.
    fn staying<'a>(&'a self, core: &'a Core) -> impl Iterator<Item = (&'a Member, &'a Replica)> {
        let members = self.in_sync.set().into_iter().flat_map(|set| &set.members);
        members
            .filter(|member| !self.is_leaving(core, member))
            .filter_map(|member| Some((member, self.replica_of(core, member)?)))
    }

    /// Starts to verify the set, after this sentinel was elected to confirm the master.
    pub(crate) fn begin_check(&mut self, core: &mut Core, failover: &Failover) -> Next {
        if self.next_min().is_none() && !self.awaits_opening() {
            return self.confirm(core, failover, None);
        }
        let probe = Probe::begin(core);
        // The fence requests its own reports.
        if !self.uses_fence() {
            self.ask_info_now(core, &Who::Master);
        }
        self.enter(core, Stage::CheckSet(probe))
    }

    pub(super) fn has_passed(
        &self,
        core: &Core,
        probe: Probe,
        master: &Server,
        replica: &Addr,
    ) -> bool {
        let replica = self.replicas.get(replica);
        replica.is_some_and(|it| {
            probe.is_passed(master, &it.server) && self.is_in_place(core, master, it)
        })
    }

    /// Returns true if no earlier order can replace a replica's data: it is fenced, and follows no
    /// other server than `master`.
    fn is_in_place(&self, core: &Core, master: &Server, replica: &Replica) -> bool {
        if !self.uses_fence() {
            return true;
        }
        let Some(info) = replica
            .info()
            .filter(|_| self.is_fenced(core, &replica.server))
        else {
            return false;
        };
        // The replica may know its master by an address that we do not.
        let is_alias = |addr: &Addr| {
            let mut reports = master.info.iter();
            !self.replicas.contains(addr)
                && addr != self.addr()
                && reports.any(|(_, master)| sets::replicates(info.report(), master.report()))
        };
        let followed = replica.follows.as_ref();
        let follows = followed.is_some_and(|addr| *addr == master.node.addr || is_alias(addr));
        fence::is_in_place(self.in_sync.parent(), info.report(), follows).is_empty()
    }

    /// Confirms the master once the evidence for its next set is complete, or its time is over.
    pub(crate) fn check_set(
        &mut self,
        core: &mut Core,
        failover: &Failover,
        mut probe: Probe,
    ) -> Next {
        if self.uses_fence() && self.has_lost_master(core) {
            return self.resign(core);
        }
        self.restore_fsync(core, &Who::Master);
        if let Some(next) = self.open_master(core, failover, probe) {
            return next;
        }
        let master = match self.report_for_set(core, probe) {
            Ok(master) => master.clone(),
            Err(missing) => {
                return match self.wait_for(core, probe, missing) {
                    Some(again) => Next::At(Some(again)),
                    None if self.uses_fence() => self.resign(core),
                    None => self.confirm(core, failover, self.in_sync.set().cloned()),
                };
            }
        };
        probe.read(&self.server);
        self.course.update(Stage::CheckSet(probe));
        let joined = self.await_joiners(core, probe);
        let Some(joined) = joined.filter(|_| !self.awaits_member(core, probe)) else {
            return Next::At(Some(core.now + ASK_PERIOD));
        };
        let set = self.next_set(core, &master, &joined);
        self.report_given_up(core);
        self.confirm(core, failover, set)
    }

    /// Returns true if the master is down, or this sentinel cannot connect to it.
    fn has_lost_master(&self, core: &Core) -> bool {
        let (node, awake) = (&self.server.node, core.awake());
        let link = core.link(node.link);
        node.s_down.is_some() || !link.is_some_and(|it| it.is_up() || it.is_up_or_reopening(awake))
    }

    /// Returns true while a member that should stay is not fenced, and is still excused.
    fn awaits_member(&self, core: &Core, probe: Probe) -> bool {
        self.staying(core).any(|(_, replica)| {
            !self.is_fenced(core, &replica.server)
                && replica.server.node.s_down.is_none()
                && core.now < self.awaited_until(core, replica, probe.began)
        })
    }

    /// Returns the master's report, if a new set may be based on it.
    pub(super) fn report_for_set(&self, core: &Core, probe: Probe) -> Result<&Info, Missing> {
        // A new set would disqualify the replicas that have what a restarted master lacks.
        let is_restarted = self.in_sync.has_master_changed(&self.server);
        if is_restarted && self.awaits_comparison(core) {
            return Err(Missing::Comparison);
        }
        let has_lost_data = is_restarted && self.restarts.lost_data().is_some();
        let report = probe.report(&self.server);
        report
            .filter(|_| !has_lost_data && !self.must_yield(core))
            .filter(|_| self.is_fenced(core, &self.server) && self.is_restored(core, &self.server))
            .ok_or(Missing::Master)
    }

    /// Returns when to look for missing evidence again; `None` if the time for that is over.
    fn wait_for(&self, core: &Core, probe: Probe, missing: Missing) -> Option<Time> {
        let limit = if self.uses_fence() {
            LEAD_TIME_MAX
        } else {
            MASTER_MAX
        };
        let until = probe.began + limit + self.server.node.round_trip(core);
        (core.now < until).then(|| match missing {
            Missing::Comparison => core.now + ASK_PERIOD,
            Missing::Master => until,
        })
    }

    /// Returns the joiners that have passed the probe; `None` while others still may.
    fn await_joiners(&mut self, core: &mut Core, probe: Probe) -> Option<Vec<Addr>> {
        let joiners = || self.replicas.values().filter(|it| it.joining.is_due());
        let limit = joiners().map(|it| self.join_max(core, it)).max();
        let (joined, behind): (Vec<_>, Vec<_>) = joiners()
            .map(|it| it.server.node.addr.clone())
            .partition(|it| self.has_passed(core, probe, &self.server, it));
        if behind.is_empty() || Some(core.age(probe.began)) >= limit {
            return Some(joined);
        }
        for addr in behind {
            self.drive_probe(core, probe, addr);
        }
        None
    }

    /// Returns true if a live replica has not reported its data since the master's restart was
    /// noticed.
    pub(crate) fn awaits_comparison(&self, core: &Core) -> bool {
        let seen = self.restarts.open().map(|it| it.seen());
        let mut servers = self.replicas.values().map(|it| &it.server);
        self.awaits_load()
            || servers.any(|server| {
                let is_live = server.node.s_down.is_none() && !server.node.is_lost(core);
                is_live && server.info.as_ref().map(|(at, _)| *at) < seen
            })
    }

    fn next_set(&self, core: &Core, master: &Info, joined: &[Addr]) -> Option<InSyncSet> {
        let mut next = empty_set(self.next_min()?, master)?;
        if self
            .in_sync
            .set()
            .is_some_and(|set| sets::continues(&next, set))
        {
            let staying = self.staying(core);
            let kept = staying.filter(|(_, replica)| self.is_in_place(core, &self.server, replica));
            next.members.extend(kept.map(|(member, _)| member.clone()));
        }
        Some(self.with_members(next, joined))
    }

    /// Adds replicas that have passed a probe while no lease lasted.
    pub(super) fn with_members(&self, mut next: InSyncSet, joined: &[Addr]) -> InSyncSet {
        for replica in joined.iter().filter_map(|addr| self.replicas.get(addr)) {
            let (run_id, addr) = (&replica.server.run_id, &replica.server.node.shown);
            // One process may be known by two addresses.
            if !next.has(run_id) && next.members.len() < MEMBERS_MAX {
                let (run_id, addr) = (run_id.clone(), addr.clone());
                next.members.push(Member { run_id, addr });
            }
        }
        next
    }

    /// Reports a restarted master that is confirmed although it may lack acknowledged writes.
    fn report_given_up(&mut self, core: &mut Core) {
        let (in_sync, master) = (&self.in_sync, &self.server);
        let is_in_doubt = in_sync.has_master_changed(master) && !in_sync.is_whole(master);
        let set = in_sync.set().filter(|_| is_in_doubt);
        let mut members = set.iter().flat_map(|set| &set.members);
        let size = match members.find(|it| !self.has_restarted(core, it)) {
            Some(member) => format!("possibly the last writes, which {} had", member.addr),
            None if self.has_old_seal() => {
                "possibly all writes since an earlier stop, whose files it has".to_owned()
            }
            None if is_in_doubt && in_sync.reopened_from().is_some() => REPLACED.to_owned(),
            None => return,
        };
        self.report_loss_at_master(core, size);
    }

    pub(super) fn report_loss_at_master(&mut self, core: &mut Core, size: String) {
        let payload = format!(
            "{} #{} lacks {size}",
            self.describe(&Who::Master),
            self.addr()
        );
        self.restarts.record_loss(core.now, size);
        self.emit(core, "+failover-loss", payload);
    }
}
