//! The coordinated failover: the master itself hands over to the chosen replica.
//!
//! It differs from other failovers in two stages. Instead of promoting the replica directly, the
//! leader sends `FAILOVER TO <replica> TIMEOUT <ms>` to the master. The master pauses writes, waits
//! for the replica to catch up, becomes its replica and promotes it, so no acknowledged write is
//! lost. The promotion is complete when both servers report their new roles, or when the replica
//! does and the master is unreachable.
//!
//! While writes are paused, a hello published on the master blocks, with all later commands on that
//! connection, and the master would appear dead. The leader and its voters therefore do not publish
//! there meanwhile. Stock sentinels do, so the pause is limited to half of down-after, but is never
//! shorter than a replica needs to acknowledge its offset.

use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::time::Time;
use codis_core::topology::Refusal;

use crate::core::Core;
use crate::effect::Command;
use crate::ids::LinkId;
use crate::info::{HandOver, Role};
use crate::link::Purpose;
use crate::master::Master;
use crate::master::candidacy::PASSIVE_AFTER_VOTE;
use crate::master::course::{Course, Failover, LEAD_TIME_MAX, Next, Order, Stage};
use crate::master::instance::Server;
use crate::schedule::{Key, Who};

/// One part in this many of the leader's remaining time is reserved for observing the result.
const REST_PART: u32 = 6;
/// How often to check whether the master and its replicas are ready for `FAILOVER`.
const READY_POLL_PERIOD: Duration = Duration::from_millis(50);
/// A replica acknowledges its offset once per second, or slightly later under load. After a full
/// sync, the master sends its buffered writes only after the first acknowledgement, so catching up
/// takes two.
const PAUSE_MIN: Duration = Duration::from_millis(2300);

impl Master {
    /// Returns true if a hello published on the master might block: we are running a hand-over, or
    /// we voted for a sentinel that may be running one, or that has left one unfinished.
    pub(crate) fn may_hold_writes_back(&self, core: &Core) -> bool {
        let has_voted = self.votes.is_for_peer_within(core, LEAD_TIME_MAX);
        self.course.hands_over()
            || (has_voted && self.election_is_open())
            || self.unpublished_master(core).is_some()
    }

    /// Returns until when a hanging write is not held against the master. A leader may have started
    /// a hand-over, which ends by that time.
    pub(crate) fn writes_held_until(&self) -> Option<Time> {
        let given = self.votes.cast_at().filter(|_| self.election_is_open());
        given.map(|at| at + PASSIVE_AFTER_VOTE)
    }

    /// Returns true if the master is up and no promotion has followed our last vote.
    fn election_is_open(&self) -> bool {
        self.server.node.s_down.is_none() && self.config.epoch() < self.votes.epoch()
    }

    /// Sends `FAILOVER` to the master as soon as its link is up.
    pub(crate) fn send_hand_over(&mut self, core: &mut Core, to: &Addr, until: Time) -> Next {
        if core.now >= until || self.o_down.is_down() {
            return self.end_hand_over(core, "-failover-abort-master-timeout");
        }
        let link = self.server.node.link;
        if core.stall.is_tilt() || !core.link_is_up(link) || !self.clear_promotion(core, to) {
            return Next::At(Some(until));
        }
        let Some(listed) = self.ready_at_master(core, to) else {
            return Next::At(Some(until.min(core.now + READY_POLL_PERIOD)));
        };
        let left = until.since(core.now);
        let pause = (self.settings.down_after / 2).max(PAUSE_MIN);
        let command = Command::HandOver {
            to: listed,
            timeout: pause.min(left - left / REST_PART),
        };
        let epoch = self.order_epoch();
        let Some(sent) = self.send_order(core, &Who::Master, epoch, Purpose::HandOver, command)
        else {
            return Next::At(Some(until));
        };
        let who = Who::Replica(to.clone());
        self.ask_info_now(core, &Who::Master);
        self.ask_info_now(core, &who);
        self.emit_for(core, "+failover-state-wait-promotion", &who);
        let order = Order::Sent(sent);
        let to = to.clone();
        self.enter(core, Stage::WaitPromotion { to, until, order });
        Next::At(Some(until))
    }

    /// Returns the replica's address for `FAILOVER`, once the replica has acknowledged an offset.
    /// Before that, the master rejects the command or pauses writes until the timeout.
    fn ready_at_master(&mut self, core: &mut Core, to: &Addr) -> Option<Addr> {
        let since = self.failover()?.since;
        let listed = self.name_at_master(core, to)?;
        let info = self.server.info.as_ref();
        if info.is_some_and(|(at, info)| *at >= since && !info.unconfirmed.contains(&listed)) {
            return Some(listed);
        }
        self.ask_info_unless_in_flight(core, &Who::Master);
        None
    }

    /// Returns the address under which the master lists the replica at `to`; `FAILOVER` accepts no
    /// other. A server with several addresses is matched by its run id. Returns `None` while the
    /// run id of a listed replica is unknown.
    fn name_at_master(&self, core: &Core, to: &Addr) -> Option<Addr> {
        let info = self.server.info.as_ref().map(|(_, info)| info);
        let info = info.filter(|info| info.role == Role::Master && !info.replicas.contains(to));
        let (Some(info), Some(chosen)) = (info, self.replicas.get(to)) else {
            return Some(to.clone());
        };
        let others = info.replicas.iter().filter_map(|addr| {
            let replica = self.replicas.get(&self.known(core, addr))?;
            Some((addr, &replica.server))
        });
        let mut is_open = false;
        for (addr, server) in others {
            if server.run_id.is_empty() {
                is_open |= server.node.s_down.is_none();
            } else if server.run_id == chosen.server.run_id {
                return Some(addr.clone());
            }
        }
        (!is_open).then(|| to.clone())
    }

    /// Waits until the two servers have swapped roles, or the master has given up.
    pub(crate) fn await_hand_over(&mut self, core: &mut Core, failover: &Failover) -> Next {
        let Stage::WaitPromotion { to, until, order } = &failover.stage else {
            return Next::At(None);
        };
        let (to, until) = (to.clone(), *until);
        let master_link = self.server.node.link;
        let lost = !core.link_is_up(master_link);
        let Some(replica) = self.replicas.get(&to) else {
            return self.end_hand_over(core, "-failover-abort-slave-timeout");
        };
        let is_master = replica.server.role == Role::Master;
        let gone = lost || self.server.node.s_down.is_some();
        if is_master && (self.server.role == Role::Replica || gone) && !core.stall.is_tilt() {
            let link = replica.server.node.link;
            if self.awaits_marker(core, &to, link) && core.now < until {
                return Next::At(Some(until));
            }
            self.promoted(core, &to, &[]);
            return Next::Again;
        }
        let replica_down = replica.server.node.s_down.is_some();
        if core.now >= until || replica_down || self.o_down.is_down() {
            // Harmless if no hand-over is in progress.
            core.send(master_link, Purpose::HandOver, Command::AbortHandOver);
            return self.end_hand_over(core, "-failover-abort-slave-timeout");
        }
        match order {
            Order::Sent(command) => {
                let waits = core
                    .link(master_link)
                    .is_some_and(|link| link.waits_for(Some(*command)));
                if !waits {
                    // The reply was lost with the connection; INFO will show what the master did.
                    self.hand_over_answered(core);
                }
            }
            Order::Answered if gave_up(&self.server, failover.since) => {
                return self.end_hand_over(core, "-failover-abort-slave-timeout");
            }
            Order::Answered => {}
        }
        Next::At(Some(until))
    }

    /// With leases, sends the promotion and its marker to the server that has taken over. Returns
    /// true until that is answered: proxies drop the messages that precede the marker.
    fn awaits_marker(&mut self, core: &mut Core, to: &Addr, link: LinkId) -> bool {
        let mut marker = self.failover().and_then(|failover| failover.marker);
        if marker.is_none() && !self.settings.lease.is_zero() {
            marker = self.send_promotion(core, &Who::Replica(to.clone()));
        }
        if let Course::Failover(failover) = &mut self.course {
            failover.marker = marker;
        }
        core.link(link).is_some_and(|link| link.waits_for(marker))
    }

    /// Records that the master has processed `FAILOVER`, so later INFO replies reflect it.
    fn hand_over_answered(&mut self, core: &mut Core) {
        self.course.note_hand_over_started(core.now);
        self.ask_info_now(core, &Who::Master);
    }

    /// Handles the master's reply to `FAILOVER`.
    pub(crate) fn hand_over_replied(&mut self, core: &mut Core, result: Result<(), String>) {
        let Err(error) = result else {
            return self.hand_over_answered(core);
        };
        let payload = format!("{} #{error}", self.describe(&Who::Master));
        self.selection.record_master_refusal(Refusal {
            addr: self.server.node.shown.clone(),
            reason: format!("it refuses to hand over: {error}"),
        });
        self.emit(core, "-failover-abort-master-refused", payload);
        self.forget_hand_over(core);
    }

    fn end_hand_over(&mut self, core: &mut Core, event: &'static str) -> Next {
        self.emit_for(core, event, &Who::Master);
        self.forget_hand_over(core);
        Next::Again
    }

    /// Returns to the idle state, without a backoff before the next attempt.
    fn forget_hand_over(&mut self, core: &mut Core) {
        self.course = Course::Idle;
        self.candidacy.resume(core.now);
        core.touch(Key::Master(self.id));
        self.touch_servers(core);
    }
}

/// Returns true if an INFO after `since` shows a master with no hand-over in progress.
fn gave_up(master: &Server, since: Time) -> bool {
    let heard = master.info.as_ref().filter(|(at, _)| *at > since);
    heard.is_some_and(|(_, info)| info.role == Role::Master && info.hand_over == HandOver::Idle)
}
