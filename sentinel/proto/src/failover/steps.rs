//! The failover of one master, from candidacy to the last replica.
//!
//! ```text
//! Idle -> Candidate -> WaitStart -> SelectSlave -> SendSlaveofNoOne -> WaitPromotion
//!   ^         |            |             |                |              |     |
//!   +---------+------------+-------------+----------------+--------------+     v
//!   +-------------------------------------------------- ReconfSlaves <- KeepMembers
//! ```
//!
//! Each step is taken as soon as its condition holds, several in one sweep if possible. Until the
//! promotion is observed, a failover can be aborted at any time; a replica that was already
//! promoted is later reconfigured like any replica that reports the master role. After the
//! promotion the address has changed for all clients, and the remaining work is to reconfigure the
//! other replicas.

use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::time::Time;

use crate::core::Core;
use crate::election::leader::Tally;
use crate::failover::catch_up::{LEASED_MAX, Progress};
use crate::ids::{CommandId, LinkId};
use crate::link::Link;
use crate::master::Master;
use crate::master::course::{Course, Failover, LEAD_TIME_MAX, Next, Order, Stage};
use crate::master::instance::Replica;
use crate::schedule::{Key, Who, sooner};

/// A switchover stops waiting for the fence at the old master when so much of that time is left.
const PROMOTION_RESERVE: Duration = Duration::from_secs(1);
/// How long a winner waits for the vote of a peer that may reach the master again.
const NEWER_OPINION_MAX: Duration = Duration::from_millis(250);
/// How long the choice of a candidate waits for fresh INFO.
const FRESH_INFO_MAX: Duration = Duration::from_millis(100);
/// The same where a late replica may have acknowledged writes, so that no other can be chosen.
const FINAL_OFFSETS_MAX: Duration = Duration::from_millis(500);
/// How much longer a leader waits to reconnect to the replica that an operator has named.
const RECONNECT_MAX: Duration = Duration::from_millis(500);
/// With leases, the leader of a switchover waits this long after the last promotion. Proxies need
/// the time to subscribe at the replicas, and cannot delay the votes until they have a lease.
const TENURE_MIN: Duration = Duration::from_millis(300);
/// How long the fence may delay a promotion before the leader resigns, besides round trips.
const CLEARANCE_MAX: Duration = Duration::from_millis(500);
/// The round trips of the mark, the question, the list and the kills.
const CLEARANCE_ROUND_TRIPS: u32 = 4;
/// The most refusals that are listed in the event when no replica can be promoted.
const REASONS_MAX: usize = 8;
/// An upper bound on the steps in one sweep.
const STEPS_MAX: usize = 16;

impl Master {
    /// Takes every step that is possible now. Returns the next deadline.
    pub(crate) fn advance(&mut self, core: &mut Core) -> Option<Time> {
        for _ in 0..STEPS_MAX {
            if let Next::At(at) = self.step(core) {
                return at;
            }
        }
        // Only attempts that end at the instant they start can get here.
        core.touch(Key::Master(self.id));
        None
    }

    fn step(&mut self, core: &mut Core) -> Next {
        match self.course.clone() {
            Course::Idle => {
                self.selection.stop_forcing();
                let at = self.plan_candidacy(core);
                if self.course == Course::Idle {
                    return Next::At(at);
                }
                Next::Again
            }
            Course::Candidate { at, probes_until } => {
                if !self.o_down.is_down() || core.stall.is_tilt() || core.disk.refuses() {
                    self.course = Course::Idle;
                    return Next::Again;
                }
                let link = core.link(self.server.node.link);
                let is_probing = probes_until > core.now && link.is_some_and(Link::is_probing);
                let at = if is_probing { at.max(probes_until) } else { at };
                if at > core.now {
                    return Next::At(Some(at));
                }
                self.start_election(core, false, None);
                Next::Again
            }
            Course::Failover(failover) => self.step_failover(core, failover),
        }
    }

    fn step_failover(&mut self, core: &mut Core, failover: Failover) -> Next {
        match &failover.stage {
            Stage::WaitStart { ends, is_slow } => {
                let ends = self.extend_election(core, &failover, *ends, *is_slow);
                self.await_votes(core, &failover, ends)
            }
            Stage::KeepMembers(keep) => self.await_members(core, keep.clone()),
            Stage::CheckSet(probe) => self.check_set(core, &failover, *probe),
            Stage::SelectSlave { fresh_by } => self.select(core, &failover, *fresh_by),
            Stage::SendSlaveofNoOne { to, until } if failover.coordinated => {
                self.send_hand_over(core, to, *until)
            }
            Stage::WaitPromotion { .. } if failover.coordinated => {
                self.await_hand_over(core, &failover)
            }
            Stage::SendSlaveofNoOne { to, until } => {
                self.send_slaveof_noone(core, to, *until, true)
            }
            Stage::WaitPromotion { to, until, order } => {
                self.await_promotion(core, to, *until, *order)
            }
            Stage::ReconfSlaves => Next::At(self.reconfigure(core, &failover)),
        }
    }

    pub(crate) fn enter(&mut self, core: &mut Core, stage: Stage) -> Next {
        self.course.enter(core.now, stage);
        self.touch_servers(core);
        Next::Again
    }

    fn await_votes(&mut self, core: &mut Core, failover: &Failover, ends: Time) -> Next {
        let is_unnecessary = if failover.confirms {
            self.server.node.s_down.is_some()
        } else {
            !failover.forced && !self.o_down.is_down() && !core.stall.is_tilt()
        };
        let tally = self.count(core, failover);
        let over = core.now >= ends || is_unnecessary || core.disk.refuses();
        let subscribed_by = self.server.role_since + TENURE_MIN;
        let is_planned = failover.forced && self.server.node.s_down.is_none();
        let is_early = is_planned && !self.settings.lease.is_zero() && core.now < subscribed_by;
        let (asked_until, quorum) = (failover.started + NEWER_OPINION_MAX, self.quorum as usize);
        let is_disputed = !failover.forced
            && core.now < asked_until
            && (self.peers).awaits_newer_opinion(core, failover.epoch, quorum);
        match tally {
            Tally::Won if !over && failover.confirms => self.begin_check(core, failover),
            Tally::Won if !over && is_early => Next::At(Some(subscribed_by.min(ends))),
            Tally::Won if !over && is_disputed => Next::At(Some(asked_until.min(ends))),
            Tally::Won if !over && !core.stall.is_tilt() => {
                self.candidacy.note_won(core.now);
                self.emit_for(core, "+elected-leader", &Who::Master);
                self.emit_for(core, "+failover-state-select-slave", &Who::Master);
                self.pause_writes(core, failover);
                let round_trip = self
                    .members()
                    .map(|it| it.server.node.round_trip(core))
                    .max();
                let mut fresh_by = core.now + FRESH_INFO_MAX + round_trip.unwrap_or_default();
                if self.compares_acks() {
                    fresh_by = core.now + FINAL_OFFSETS_MAX;
                }
                // The fence requests its own reports.
                let needs_reports = self.compares_acks() || self.in_sync.set().is_some();
                if needs_reports && !self.uses_fence() {
                    for addr in self.replicas.addrs() {
                        self.ask_info_now(core, &Who::Replica(addr));
                    }
                }
                self.enter(core, Stage::SelectSlave { fresh_by })
            }
            Tally::Won | Tally::Open if !over => {
                let waits = self.drains_until(core).or(self.leased_until(core));
                Next::At(sooner(Some(ends), waits))
            }
            Tally::Won | Tally::Open | Tally::Split => {
                self.lose(core, false);
                Next::Again
            }
            Tally::Theirs => {
                self.lose(core, true);
                Next::Again
            }
        }
    }

    /// Returns true if the master is down, and the replica that an operator has named is
    /// disconnected. A rival leader's fence can close that connection during the election. An
    /// operator's failover is not retried, so the leader waits for the connection.
    fn awaits_target(&self, core: &Core, failover: &Failover) -> bool {
        let target = failover
            .target
            .as_ref()
            .and_then(|it| self.replicas.get(it));
        let node = target.map(|it| &it.server.node);
        failover.forced
            && self.server.node.s_down.is_some()
            && node.is_some_and(|it| it.s_down.is_none() && !core.link_is_up(it.link))
    }

    fn select(&mut self, core: &mut Core, failover: &Failover, fresh_by: Time) -> Next {
        let since = match self.in_sync.set() {
            Some(_) => failover.since,
            None => self.offsets_final_since().unwrap_or(failover.started),
        };
        if core.stall.is_tilt() {
            return Next::At(None);
        }
        if core.now < fresh_by && !self.replicas.are_fresh(core, since) {
            return Next::At(Some(fresh_by));
        }
        if core.now < fresh_by + RECONNECT_MAX && self.awaits_target(core, failover) {
            return Next::At(Some(fresh_by + RECONNECT_MAX));
        }
        let Some(to) = self.choose(core, failover.target.as_ref()) else {
            let inst = self.describe(&Who::Master);
            let why = self.selection.refusals().iter().take(REASONS_MAX);
            let why: Vec<String> = why.map(|it| format!("{} {}", it.addr, it.reason)).collect();
            let text = if why.is_empty() {
                "no replica is known".to_owned()
            } else {
                why.join("; ")
            };
            let payload = format!("{inst} #{text}");
            self.abort_with(core, "-failover-abort-no-good-slave", payload);
            self.candidacy.note_no_replica(core.now);
            if !failover.forced {
                self.release_voters(core, failover.epoch);
            }
            return Next::Again;
        };
        if !failover.coordinated {
            match self.catch_up(core, failover, &to) {
                Progress::Ready => {}
                Progress::Behind(again) => return Next::At(Some(again)),
                Progress::TooLate(why) => {
                    let payload = format!("{} #{why}", self.describe(&Who::Master));
                    self.abort_with(core, "-failover-abort-slave-timeout", payload);
                    return Next::Again;
                }
            }
        }
        if self.is_completion_void(core, &to) {
            return self.resign(core);
        }
        let replica = self.replicas.get(&to);
        let loss = replica.and_then(|it| self.loss(core, it));
        let has_acks_on_disk = replica.is_some_and(|it| self.has_acks_on_disk(core, it));
        let reports = self.members().filter_map(Replica::info);
        let histories = reports.map(|it| it.data.history.clone()).collect();
        self.course.set_data(histories, loss, has_acks_on_disk);
        let is_lossless = self
            .replicas
            .get(&to)
            .is_some_and(|it| self.is_lossless(it));
        if !(is_lossless || failover.forced) {
            self.restarts.record_doubt(core.now);
        }
        let chosen = Who::Replica(to.clone());
        self.emit_for(core, "+selected-slave", &chosen);
        self.emit_for(core, "+failover-state-send-slaveof-noone", &chosen);
        let mut until = core.now + LEAD_TIME_MAX.min(self.settings.failover_timeout);
        if failover.forced && !failover.coordinated {
            // The voters do not stay passive for longer because the master was slow.
            until = until.min(failover.since + LEASED_MAX + LEAD_TIME_MAX);
        }
        self.enter(core, Stage::SendSlaveofNoOne { to, until })
    }

    fn send_slaveof_noone(&mut self, core: &mut Core, to: &Addr, until: Time, first: bool) -> Next {
        if self.candidate_link(core, to, until).is_none() {
            let has_answered = self
                .replicas
                .get(to)
                .is_some_and(|it| self.is_fenced(core, &it.server));
            if first && has_answered && self.uses_fence() {
                // The other sentinels have not cleared the order, or the replica is still syncing.
                // Neither is a reason to bar it.
                return self.resign(core);
            }
            return self.fail_candidate(core, to);
        }
        if core.stall.is_tilt() {
            return Next::At(Some(until));
        }
        if core.now + PROMOTION_RESERVE >= until {
            self.leave_master_behind();
        }
        if !self.clear_promotion(core, to) {
            return self.await_clearance(core, to, until);
        }
        if !self.may_still_promote(to) {
            // As a master, it would erase the data of the replicas that already follow it.
            return self.fail_candidate(core, to);
        }
        if let Err(breach) = self.check_promotion(core, to) {
            return self.abort_for_breach(core, breach);
        }
        let who = Who::Replica(to.clone());
        let Some(sent) = self.send_promotion(core, &who) else {
            return Next::At(Some(until));
        };
        self.config.add_former(to);
        self.ask_info_now(core, &who);
        if first {
            self.emit_for(core, "+failover-state-wait-promotion", &who);
        }
        let order = Order::Sent(sent);
        let to = to.clone();
        self.enter(core, Stage::WaitPromotion { to, until, order });
        Next::At(Some(until))
    }

    /// Returns true once the fence allows the promotion of `to`, and `to` syncs each write. A
    /// switchover also waits for the old master, whose order must precede the end of its pause.
    pub(crate) fn clear_promotion(&mut self, core: &mut Core, to: &Addr) -> bool {
        let is_paused = self.selection.paused_by().is_some() && !self.server.node.is_lost(core);
        let servers = [
            Some(Who::Replica(to.clone())),
            is_paused.then_some(Who::Master),
        ];
        let is_restored = self.restore_fsync(core, &Who::Replica(to.clone()));
        let is_cleared = servers.iter().flatten().all(|who| {
            self.clear_order(core, who, self.order_epoch())
                && self
                    .server_of(who)
                    .is_some_and(|it| self.is_fenced(core, it))
        });
        is_cleared && is_restored
    }

    /// Waits for the fence, or resigns if another sentinel may have a better path to the replica.
    fn await_clearance(&mut self, core: &mut Core, to: &Addr, until: Time) -> Next {
        let (Some(failover), Some(replica)) = (self.failover(), self.replicas.get(to)) else {
            return Next::At(Some(until));
        };
        let is_unsent = matches!(failover.stage, Stage::SendSlaveofNoOne { .. });
        let patience = CLEARANCE_MAX + replica.server.node.round_trip(core) * CLEARANCE_ROUND_TRIPS;
        // Another leader would wait for the same disk.
        let is_syncing =
            self.is_fenced(core, &replica.server) && !self.is_restored(core, &replica.server);
        let is_overdue =
            is_unsent && !(failover.forced || is_syncing) && core.age(failover.since) >= patience;
        // If the next leaders fare no better, the replica is slow, and gets the whole time.
        if is_overdue && !self.candidacy.has_yielded_failover() {
            self.candidacy.yield_failover();
            return self.resign(core);
        }
        let patience = until.since(core.now).checked_sub(PROMOTION_RESERVE);
        let patience = patience.filter(|_| self.selection.paused_by().is_some());
        Next::At(Some(patience.map_or(until, |left| core.now + left)))
    }

    fn await_promotion(&mut self, core: &mut Core, to: &Addr, until: Time, order: Order) -> Next {
        let Some(link) = self.candidate_link(core, to, until) else {
            return self.fail_candidate(core, to);
        };
        match order {
            Order::Sent(command) => {
                let waits = core
                    .link(link)
                    .is_some_and(|it| it.waits_for(Some(command)));
                if waits || !core.link_is_up(link) {
                    return Next::At(Some(until));
                }
                // The connection was lost, so the command may not have arrived.
                self.send_slaveof_noone(core, to, until, false)
            }
            Order::Answered => Next::At(Some(until)),
        }
    }

    /// Handles the reply to the promotion command, or to the hand-over command.
    pub(crate) fn order_answered(
        &mut self,
        core: &mut Core,
        command: CommandId,
        result: Result<(), String>,
    ) {
        let Some(to) = self.course.update_order(command, Order::Answered) else {
            return;
        };
        if self.course.hands_over() {
            self.hand_over_replied(core, result);
        } else if let Err(error) = result {
            self.fail_candidate(core, &to);
            if let Some(replica) = self.replicas.get_mut(&to) {
                replica.failed_with = Some(error);
            }
        }
    }

    /// Returns the link of the chosen replica, if it can still be promoted in time.
    fn candidate_link(&self, core: &Core, to: &Addr, until: Time) -> Option<LinkId> {
        let node = &self.replicas.get(to)?.server.node;
        (core.now < until && node.s_down.is_none()).then_some(node.link)
    }

    /// Aborts the attempt, and skips the replica for a while.
    pub(crate) fn fail_candidate(&mut self, core: &mut Core, to: &Addr) -> Next {
        self.replicas.note_failed_promotion(core.now, to);
        self.abort(core, "-failover-abort-slave-timeout");
        self.candidacy.resume(core.now);
        Next::Again
    }

    /// Aborts a failover before its promotion.
    pub(crate) fn abort(&mut self, core: &mut Core, event: &'static str) {
        let payload = self.describe(&Who::Master);
        self.abort_with(core, event, payload);
    }

    fn abort_with(&mut self, core: &mut Core, event: &'static str, payload: String) {
        let reconfiguring = self
            .failover()
            .is_some_and(|f| f.stage == Stage::ReconfSlaves);
        assert!(!reconfiguring, "a promotion cannot be aborted");
        if self.failover().is_none_or(|failover| !failover.confirms) {
            self.emit(core, event, payload);
        }
        self.course = Course::Idle;
        self.resume_writes(core);
        core.touch(Key::Master(self.id));
        self.touch_servers(core);
    }
}
