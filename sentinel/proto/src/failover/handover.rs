//! The coordinated failover: the master itself hands over to the chosen replica.
//!
//! It differs from the other failovers in two stages. Where they tell the replica to be a master,
//! this one tells the master `FAILOVER TO <replica> TIMEOUT <ms>`: it holds writes back, waits
//! until the replica has all of them, becomes its replica and makes it a master. So no write that
//! was acknowledged is lost. The promotion counts when both say so, or when the replica says so
//! and the master cannot be asked any more.
//!
//! While writes are held back, a hello that somebody publishes on the master waits too, and
//! everything behind it on that connection: the master would seem dead. So neither the leader nor
//! those who voted for it publish there meanwhile. Stock sentinels do; for their sake the pause is
//! at most half of down-after, but not less than it takes a replica to tell how far it is.

use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::time::Time;
use codis_core::topology::Refusal;

use crate::core::Core;
use crate::detection::link::Purpose;
use crate::effect::Command;
use crate::failover::steps::{LEAD_TIME_MAX, Next};
use crate::info::{HandOver, Role};
use crate::instance::Server;
use crate::master::Master;
use crate::master::candidacy::PASSIVE_AFTER_VOTE;
use crate::master::course::{Course, Failover, Order, Stage};
use crate::schedule::{Key, Who};

/// Of the time that a leader has, this part is left for hearing of the end.
const REST_PART: u32 = 6;
/// How often it is checked whether the master and its replicas are ready for the order.
const ASKED_AGAIN: Duration = Duration::from_millis(50);
/// A replica confirms its offset once a second, or a little later under load. After a full sync the
/// master sends what was written since only after the first of these, so it takes two.
const PAUSE_MIN: Duration = Duration::from_millis(2300);

impl Master {
    /// Whether a hello that is published on the master may wait there: it hands over, or we voted
    /// for a sentinel that may be telling it to.
    pub(crate) fn may_hold_writes_back(&self, core: &Core) -> bool {
        let has_voted = self.votes.is_for_peer_within(core, LEAD_TIME_MAX);
        self.course.hands_over() || (has_voted && self.election_is_open())
    }

    /// Until when a write that hangs is no fault of the master: somebody may have told it to hand
    /// over, and a leader ends within that time.
    pub(crate) fn writes_held_until(&self) -> Option<Time> {
        let given = self.votes.cast_at().filter(|_| self.election_is_open());
        given.map(|at| at + PASSIVE_AFTER_VOTE)
    }

    /// We voted while the master was up, and nobody was promoted since.
    fn election_is_open(&self) -> bool {
        self.server.node.s_down.is_none() && self.config.epoch() < self.votes.epoch()
    }

    /// Tells the master to hand over, as soon as its link is up.
    pub(crate) fn send_hand_over(&mut self, core: &mut Core, to: &Addr, until: Time) -> Next {
        if core.now >= until || self.o_down.is_down() {
            return self.end_hand_over(core, "-failover-abort-master-timeout");
        }
        let link = self.server.node.link;
        if core.stall.is_tilt() || !core.link_is_up(link) {
            return Next::At(Some(until));
        }
        let Some(listed) = self.ready_at_master(core, to) else {
            return Next::At(Some(until.min(core.now + ASKED_AGAIN)));
        };
        let left = until.since(core.now);
        let pause = (self.settings.down_after / 2).max(PAUSE_MIN);
        let command = Command::HandOver {
            to: listed,
            timeout: pause.min(left - left / REST_PART),
        };
        let Some(sent) = core.send(link, Purpose::HandOver, command) else {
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

    /// The address of the replica for the order, once the replica has confirmed an offset to the
    /// master. Before that the master refuses the order, or holds writes back until it times out.
    fn ready_at_master(&mut self, core: &mut Core, to: &Addr) -> Option<Addr> {
        let since = self.failover()?.since;
        let listed = self.name_at_master(to)?;
        let info = self.server.info.as_ref();
        if info.is_some_and(|(at, info)| *at >= since && !info.unconfirmed.contains(&listed)) {
            return Some(listed);
        }
        self.ask_info_unless_in_flight(core, &Who::Master);
        None
    }

    /// The address by which the master lists the replica at `to`: it hands over to no other. A
    /// server of several addresses is found by its run id. Nothing while one that is listed has not
    /// yet said who it is.
    fn name_at_master(&self, to: &Addr) -> Option<Addr> {
        let info = self.server.info.as_ref().map(|(_, info)| info);
        let info = info.filter(|info| info.role == Role::Master && !info.replicas.contains(to));
        let (Some(info), Some(chosen)) = (info, self.replicas.get(to)) else {
            return Some(to.clone());
        };
        let others = info.replicas.iter().filter_map(|addr| {
            let replica = self.replicas.get(addr)?;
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

    /// Waits until both have changed places, or the master gave up.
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
            self.promoted(core, &to);
            return Next::Again;
        }
        let replica_down = replica.server.node.s_down.is_some();
        if core.now >= until || replica_down || self.o_down.is_down() {
            // Harmless when there is nothing to abort any more.
            core.send(master_link, Purpose::HandOver, Command::AbortHandOver);
            return self.end_hand_over(core, "-failover-abort-slave-timeout");
        }
        match order {
            Order::Sent(command) => {
                let waits = core
                    .link(master_link)
                    .is_some_and(|link| link.waits_for(Some(*command)));
                if !waits {
                    // Lost with its connection: what the master does will show.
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

    /// What INFO says from now on is about the time after the order.
    fn hand_over_answered(&mut self, core: &mut Core) {
        self.course.note_hand_over_started(core.now);
        self.ask_info_now(core, &Who::Master);
    }

    /// The master took the order, or refused it.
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

    /// Everything is as before, and nobody has to wait for anything.
    fn forget_hand_over(&mut self, core: &mut Core) {
        self.course = Course::Idle;
        self.candidacy.resume(core.now);
        core.touch(Key::Master(self.id));
        self.touch_servers(core);
    }
}

/// Whether the master says, after it took the order, that it is a master and hands nothing over.
fn gave_up(master: &Server, since: Time) -> bool {
    let heard = master.info.as_ref().filter(|(at, _)| *at > since);
    heard.is_some_and(|(_, info)| info.role == Role::Master && info.hand_over == HandOver::Idle)
}
