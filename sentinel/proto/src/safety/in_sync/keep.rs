//! The members that a failover keeps (`docs/design/0027-keeping-members.md`).
//!
//! No lease lasts between the promotion and the publication of its epoch. So a replica that passes
//! a probe of the new master in that time has every acknowledged write, as in a join. The
//! master that a switchover replaces has them all without a probe.

use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::in_sync::{InSyncSet, MEMBERS_MAX, Member};
use codis_core::time::Time;

use super::change::{ASK_PERIOD, empty_set};
use crate::core::Core;
use crate::info::{Info, Role};
use crate::master::Master;
use crate::master::course::{Keep, Next, Stage};
use crate::master::instance::{Replica, can_follow};
use crate::master::probe::Probe;
use crate::rules::{epochs, fence, sets};
use crate::schedule::Who;

/// How long a replica may take to follow the new master, besides round trips.
const FOLLOW_MAX: Duration = Duration::from_millis(500);
/// The round trips of the command, the replication handshake and the report.
pub(super) const ROUND_TRIPS: u32 = 6;
/// The part of the leader's time that is reserved for a last report of the new master.
const RESERVE: Duration = Duration::from_millis(700);
/// The end of the leader's time is noticed within this time, unless the process was stalled.
const TIMER_SLACK: Duration = Duration::from_millis(100);

impl Master {
    /// Returns true if the promoted server is still the member that was chosen, with its data.
    pub(crate) fn is_chosen_member(&self, to: &Addr) -> bool {
        let (set, info) = (
            self.in_sync.set(),
            self.replicas.get(to).and_then(Replica::info),
        );
        let chosen = self.failover().filter(|it| it.loss.is_none());
        set.zip(info)
            .zip(chosen)
            .is_some_and(|((set, info), chosen)| {
                let histories = chosen.histories.iter().map(String::as_str);
                sets::is_still_member(set, histories, info.report()).is_empty()
                    || self
                        .replicas
                        .get(to)
                        .is_some_and(|it| self.in_sync.is_whole(&it.server))
            })
    }

    /// Returns false if the chosen member has restarted or resynced since it was chosen.
    pub(crate) fn may_still_promote(&self, to: &Addr) -> bool {
        let is_member = self.in_sync.set().is_none() || self.is_chosen_member(to);
        let reports_loss = self.failover().is_some_and(|it| it.loss.is_some());
        sets::may_proceed(is_member, reports_loss).is_empty()
    }

    /// Points the other members at the promoted one, or completes the promotion if none can stay.
    pub(crate) fn keep_members(&mut self, core: &mut Core, to: &Addr, until: Time) {
        let master = self.replicas.get(to).filter(|_| self.is_chosen_member(to));
        let objections = epochs::may_redirect(core.now + RESERVE < until);
        let Some(master) = master.filter(|_| objections.is_empty()) else {
            return self.promoted(core, to, &[]);
        };
        let others = self
            .replicas
            .values()
            .filter(|it| self.can_stay(core, it, master));
        let nodes: Vec<_> = others.map(|it| &it.server.node).collect();
        let Some(round_trip) = nodes.iter().map(|it| it.round_trip(core)).max() else {
            return self.promoted(core, to, &[]);
        };
        let wait = FOLLOW_MAX + (round_trip + master.server.node.round_trip(core)) * ROUND_TRIPS;
        let keep = Keep {
            to: to.clone(),
            replicas: nodes.iter().map(|it| it.addr.clone()).collect(),
            probe: Probe::begin(core),
            follow_by: (core.now + wait).min(until.before(RESERVE)),
            until,
        };
        self.enter(core, Stage::KeepMembers(Box::new(keep.clone())));
        for addr in &keep.replicas {
            self.order_to_follow(core, addr, None);
        }
    }

    /// Returns true if a replica has answered in this failover, and can follow the new master at
    /// once, without a full sync.
    fn can_stay(&self, core: &Core, replica: &Replica, master: &Replica) -> bool {
        let (Some((at, info)), Some(master)) = (&replica.server.info, master.info()) else {
            return false;
        };
        let fork = master.data.offset_before;
        self.failover().is_some_and(|it| *at >= it.started)
            && (info.role == Role::Replica && !info.loading && info.run_id != master.run_id)
            && can_follow(info, master)
            && (info.offset >= fork || self.in_sync.is_member(replica))
            && (self.in_sync.is_member(replica) || !self.awaits_file(replica))
            && info.abilities.defect(master.abilities).is_none()
            && self.is_eligible(core, replica)
    }

    /// Completes the promotion when the replicas have followed, or their time is over.
    pub(crate) fn await_members(&mut self, core: &mut Core, mut keep: Box<Keep>) -> Next {
        let master = self.replicas.get(&keep.to).map(|it| &it.server);
        let is_valid = core.now < keep.until && self.is_chosen_member(&keep.to);
        let Some(master) = master.filter(|it| is_valid && it.role == Role::Master) else {
            return self.abandon(core, &keep);
        };
        keep.probe.read(master);
        let replicas = keep.replicas.iter().filter_map(|it| self.replicas.get(it));
        let (kept, behind): (Vec<Addr>, Vec<Addr>) = replicas
            .filter(|it| !it.server.node.is_lost(core))
            .map(|it| it.server.node.addr.clone())
            .partition(|it| self.has_passed(core, keep.probe, master, it));
        // An empty set must not replace the old one unless its master is alive.
        if kept.is_empty() && master.node.is_lost(core) {
            return self.abandon(core, &keep);
        }
        let is_over = match &master.info {
            Some((at, _)) if kept.is_empty() => *at >= keep.follow_by,
            _ => core.now >= keep.follow_by,
        };
        if (behind.is_empty() || is_over) && !core.stall.is_tilt() {
            self.promoted(core, &keep.to, &kept);
            return Next::Again;
        }
        for addr in behind.into_iter().chain([keep.to.clone()]) {
            self.ask_info_if_answered(core, &Who::Replica(addr), keep.probe.began);
        }
        self.course.update(Stage::KeepMembers(keep));
        Next::At(Some(core.now + ASK_PERIOD))
    }

    /// Aborts the promotion. If the old master still runs, the replicas return to it.
    fn abandon(&mut self, core: &mut Core, keep: &Keep) -> Next {
        let epoch = self.order_epoch();
        let next = self.fail_candidate(core, &keep.to);
        let is_in_time = core.now < keep.until + TIMER_SLACK && !core.stall.is_tilt();
        if epochs::may_redirect(is_in_time).is_empty() && self.running_master(core).is_some() {
            for addr in &keep.replicas {
                self.redirect(core, addr, epoch, Some("+fix-slave-config"));
            }
        }
        next
    }

    /// Returns the master's last report, if it is up and still has all acknowledged writes.
    fn running_master(&self, core: &Core) -> Option<&Info> {
        let (set, info) = self.in_sync.set().zip(self.in_sync.report(&self.server))?;
        let is_running =
            sets::may_keep_master(set, info.report()) && !self.server.node.is_lost(core);
        is_running.then_some(info)
    }

    /// Returns the master's last report, if it may be a member under the master `to`.
    pub(crate) fn keepable_master(&self, core: &Core, to: &Addr) -> Option<&Info> {
        let (set, info) = self.in_sync.set().zip(self.in_sync.report(&self.server))?;
        let may_stay = fence::may_keep_previous(set, info.report(), self.follows(to));
        (may_stay && !self.server.node.is_lost(core)).then_some(info)
    }

    /// Returns the master that a switchover replaces by `to`, if it needs no full sync.
    fn kept_master(&self, core: &Core, to: &Addr, new: &Info) -> Option<Member> {
        self.server.info_after(self.selection.paused_by()?)?;
        let old = self.keepable_master(core, to)?;
        let stays = self.server.orders.refusal.is_none()
            && self.is_fenced(core, &self.server)
            && can_follow(old, new)
            && old.abilities.defect(new.abilities).is_none();
        stays.then(|| Member {
            run_id: old.run_id.clone(),
            addr: self.server.node.shown.clone(),
        })
    }

    /// Returns the set after the promotion of `to`.
    pub(crate) fn set_after_promotion(
        &self,
        core: &Core,
        to: &Addr,
        kept: &[Addr],
    ) -> Option<InSyncSet> {
        let master = self.replicas.get(to)?.info()?;
        let mut set = self.with_members(empty_set(self.next_min()?, master)?, kept);
        if self.is_chosen_member(to) && set.members.len() < MEMBERS_MAX {
            set.members.extend(self.kept_master(core, to, master));
        }
        Some(set)
    }
}
