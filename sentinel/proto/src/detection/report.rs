//! INFO polling: when INFO is requested, and how replies are handled.

use std::sync::Arc;
use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::time::Time;

use crate::core::Core;
use crate::effect::Command;
use crate::ids::CommandId;
use crate::info::{Info, Role};
use crate::link::Purpose;
use crate::master::Master;
use crate::master::course::Stage;
use crate::master::instance::{Reconf, Replica, Server};
use crate::master::lag::SAMPLE_PERIOD;
use crate::schedule::{Key, Who};

/// The INFO period of a server that is not in its expected state. Info-period caps all periods.
const INFO_PERIOD_UNSETTLED: Duration = Duration::from_secs(1);
/// The INFO period of a replica whose master is down, because its offset decides the selection, and
/// of a master that is loading after a restart.
const INFO_PERIOD_MASTER_DOWN: Duration = Duration::from_millis(100);
/// The INFO period of the replica that is being promoted.
const INFO_PERIOD_PROMOTION: Duration = Duration::from_millis(10);
/// The INFO period of a replica that is being reconfigured.
const INFO_PERIOD_RECONF: Duration = Duration::from_millis(50);
/// The INFO period while an operator's command waits for fresh INFO.
const INFO_PERIOD_REFRESH: Duration = Duration::from_millis(100);
/// A replica that needs no full sync has its link up this long after it got a new master.
const HANDSHAKE_MAX: Duration = Duration::from_secs(2);
/// Fast polling for an expected change stops after this time.
const EXPECTED_SOON: Duration = Duration::from_secs(10);

impl Master {
    fn info_period(&self, core: &Core, who: &Who) -> Duration {
        let idle = core.timing.info_period;
        let period = match who {
            Who::Master | Who::Replica(_) if self.selection.is_refreshing(core.now) => {
                INFO_PERIOD_REFRESH
            }
            Who::Master if self.course.hands_over() => INFO_PERIOD_PROMOTION,
            Who::Master if self.restarts.loading_since().is_some() => INFO_PERIOD_MASTER_DOWN,
            Who::Master if self.server.role == Role::Replica => INFO_PERIOD_UNSETTLED,
            Who::Master if self.server.node.s_down.is_some() => INFO_PERIOD_UNSETTLED,
            // Replicas are discovered through the master's INFO.
            Who::Master if self.replicas.is_empty() => INFO_PERIOD_UNSETTLED,
            Who::Master => idle,
            Who::Replica(addr) => self
                .replicas
                .get(addr)
                .map_or(idle, |replica| self.replica_period(core, replica)),
            Who::Peer(_) => return Duration::MAX,
        };
        let longest = if self.policy().measures_lag() {
            SAMPLE_PERIOD
        } else {
            idle
        };
        period.min(idle).min(longest)
    }

    fn replica_period(&self, core: &Core, replica: &Replica) -> Duration {
        let soon = |at: Time, often| {
            let expected = core.age(at) < EXPECTED_SOON;
            if expected {
                often
            } else {
                INFO_PERIOD_UNSETTLED
            }
        };
        let in_place = replica.server.role == Role::Replica
            && replica.follows.as_ref() == Some(self.addr())
            && replica.info().is_some_and(|info| info.master_link_up);
        let may_join_soon =
            self.policy().uses_set() && core.age(replica.follows_since) < HANDSHAKE_MAX;
        let stage = self
            .failover()
            .map(|failover| (&failover.stage, failover.since));
        match (stage, replica.reconf, self.server.node.s_down) {
            (Some((Stage::WaitPromotion { to, .. }, _)), _, _)
                if *to == replica.server.node.addr =>
            {
                INFO_PERIOD_PROMOTION
            }
            (Some((Stage::ReconfSlaves, _)), Reconf::Sent(at) | Reconf::InProgress(at), _) => {
                soon(at, INFO_PERIOD_RECONF)
            }
            (_, _, Some(down)) => soon(down, INFO_PERIOD_MASTER_DOWN),
            (Some((Stage::SelectSlave { .. } | Stage::WaitStart { .. }, since)), _, None) => {
                soon(since, INFO_PERIOD_MASTER_DOWN)
            }
            (Some(_) | None, _, None) if in_place => core.timing.info_period,
            (Some(_) | None, _, None) if may_join_soon => INFO_PERIOD_RECONF,
            (Some(_) | None, _, None) => INFO_PERIOD_UNSETTLED,
        }
    }

    /// Requests INFO if it is due. Returns when the next request is due.
    pub(crate) fn info_if_due(&mut self, core: &mut Core, who: &Who) -> Option<Time> {
        let server = self.server_of(who)?;
        if core.link(server.node.link)?.waits_for(server.info_command) {
            return None;
        }
        let period = self.info_period(core, who);
        let due = server.info_sent.map(|at| self.id.next_beat(at, period));
        if due.is_some_and(|at| at > core.now) {
            return due;
        }
        self.ask_info_now(core, who);
        let server = self.server_of(who)?;
        let sent = core.link(server.node.link)?.waits_for(server.info_command);
        (!sent).then_some(core.now + INFO_PERIOD_UNSETTLED)
    }

    /// Requests INFO, even if another request is in flight.
    pub(crate) fn ask_info_now(&mut self, core: &mut Core, who: &Who) {
        let now = core.now;
        let Some(server) = self.server_mut(who) else {
            return;
        };
        let sent = core.send(server.node.link, Purpose::Info, Command::Info);
        // If the link is full, sweeping the instance again now would not help.
        if sent.is_some() {
            server.info_sent = Some(now);
            server.info_command = sent;
            core.touch(Key::Node(self.id, who.clone()));
        }
    }

    /// Requests INFO unless a request is already in flight.
    pub(crate) fn ask_info_unless_in_flight(&mut self, core: &mut Core, who: &Who) {
        let is_in_flight = self.server_of(who).is_some_and(|server| {
            core.link(server.node.link)
                .is_some_and(|link| link.waits_for(server.info_command))
        });
        if !is_in_flight {
            self.ask_info_now(core, who);
        }
    }

    /// Handles an INFO reply.
    pub(crate) fn handle_info(
        &mut self,
        core: &mut Core,
        who: &Who,
        id: CommandId,
        mut info: Arc<Info>,
    ) {
        self.mark_detached(core, who, &mut info);
        core.touch(Key::Node(self.id, who.clone()));
        if self.failover().is_some() || self.restarts.open().is_some() || self.awaits_opening() {
            core.touch(Key::Master(self.id));
        }
        if self.policy().uses_set() {
            // A member's report decides whether a restarted master is down.
            core.touch(Key::Node(self.id, Who::Master));
            core.touch(Key::Master(self.id));
        }
        self.note_run_id(core, who, &info);
        if *who == Who::Master {
            self.writes.note_trouble(core.awake(), &info);
            self.add_listed_replicas(core, &info.replicas);
            self.replicas.note_successor(&self.config, &info);
            self.note_position(id, &info);
        }
        let now = core.now;
        self.note_followed(core, who, &info);
        if let Who::Replica(addr) = who {
            self.replicas.keep_data(addr, &info);
            self.replicas.note_progress(now, addr, &info);
        }
        let role = info.role;
        let published = (*who == Who::Master).then(|| self.checkpoint.clone());
        if let Some(server) = self.server_mut(who) {
            server.note_in_sync(who, now, &info);
            server.info_id = id;
            server.aof.note(&info);
            server.loaded.note(&info, published.flatten());
            let before = server.info.replace((now, Arc::clone(&info)));
            let before = before.map(|(_, before)| before);
            server.raised = match (&before, role) {
                (_, Role::Replica) | (None, Role::Master) => None,
                (Some(before), Role::Master) if before.run_id != info.run_id => None,
                (Some(before), Role::Master) if before.role == Role::Replica => Some(now),
                (Some(_), Role::Master) => server.raised,
            };
            if before.is_none_or(|before| !is_alike(&before, &info)) {
                core.touch(Key::Master(self.id));
            }
        }
        self.note_late_promotion(who);
        self.note_lag(core, who, &info);
        self.note_role(core, who, role);
        if core.stall.is_tilt() {
            return;
        }
        match who {
            Who::Master => self.act_on_master_info(core, role),
            Who::Replica(addr) => self.act_on_replica_info(core, addr, role),
            Who::Peer(_) => {}
        }
    }

    /// Records which server this one replicates.
    fn note_followed(&mut self, core: &mut Core, who: &Who, info: &Info) {
        let follows = info.master.as_ref().map(|addr| self.known(core, addr));
        if let Some(addr) = &follows
            && core.hosts.is_unknown(addr.host())
        {
            core.resolve(addr.host());
        }
        if *who == Who::Master {
            self.followed.clone_from(&follows);
        }
        if let Who::Replica(addr) = who
            && let Some(replica) = self.replicas.get_mut(addr)
            && info.role == Role::Replica
            && replica.follows != follows
        {
            replica.follows = follows;
            replica.follows_since = core.now;
        }
    }

    fn note_run_id(&mut self, core: &mut Core, who: &Who, info: &Info) {
        let counts = *who == Who::Master && !self.settings.reboot_down_after.is_zero();
        let now = core.now;
        let is_known = |server: &Server| server.run_id == info.run_id;
        if info.run_id.is_empty() || self.server_of(who).is_none_or(is_known) {
            return;
        }
        self.defer_orders_to_master_itself(core);
        let Some(server) = self.server_mut(who) else {
            return;
        };
        let known = !server.run_id.is_empty();
        server.run_id.clone_from(&info.run_id);
        if known {
            if counts {
                server.rebooted = Some(now);
            }
            self.emit_for(core, "+reboot", who);
            if *who == Who::Master {
                self.note_restart(core);
                self.writes.forget_refusals();
            }
        } else if *who == Who::Master {
            self.note_first_run(core, info);
        }
        core.touch(Key::Master(self.id));
    }

    fn note_role(&mut self, core: &mut Core, who: &Who, role: Role) {
        let now = core.now;
        let configured = match who {
            Who::Master => Role::Master,
            Who::Replica(_) | Who::Peer(_) => Role::Replica,
        };
        let Some(server) = self.server_mut(who) else {
            return;
        };
        if server.role == role {
            return;
        }
        server.role = role;
        server.role_since = now;
        let event = if role == configured {
            "+role-change"
        } else {
            "-role-change"
        };
        let name = match role {
            Role::Master => "master",
            Role::Replica => "slave",
        };
        let payload = format!("{} new reported role is {name}", self.describe(who));
        self.emit(core, event, payload);
        core.touch(Key::Master(self.id));
    }

    /// After the master's INFO, checks the replicas that report the master role.
    fn act_on_master_info(&mut self, core: &mut Core, role: Role) {
        if role == Role::Replica {
            return;
        }
        let claims = |replica: &&Replica| replica.server.role == Role::Master;
        let claimants = self.replicas.values().filter(claims);
        let claimants: Vec<Addr> = claimants.map(|it| it.server.node.addr.clone()).collect();
        for addr in claimants {
            let chosen = self.course.chosen();
            if chosen != Some(&addr) {
                self.convert_if_due(core, &addr);
            }
        }
    }

    fn act_on_replica_info(&mut self, core: &mut Core, addr: &Addr, role: Role) {
        if role == Role::Replica {
            self.follow_reconf(core, addr);
            self.fix_if_due(core, addr);
            return;
        }
        if self.course.hands_over() {
            // The hand-over step evaluates this together with the master's INFO.
            return core.touch(Key::Master(self.id));
        }
        let stage = self.failover().map(|failover| &failover.stage);
        if let Some(Stage::WaitPromotion { to, until, .. }) = stage
            && to == addr
            && core.now < *until
        {
            let until = *until;
            return self.keep_members(core, addr, until);
        }
        if self.course.chosen() == Some(addr) {
            return;
        }
        let raised = self.replicas.get(addr).and_then(|it| it.server.raised);
        if raised == Some(core.now) && self.in_sync.is_fenced() && self.may_hold_writes_back(core) {
            // If its leader has stopped, both reports decide whether we complete the promotion.
            self.ask_info_now(core, &Who::Master);
        }
        self.judge_returned(core, addr);
    }
}

/// Returns true if two replies agree in the stable fields that decide whether a replica is
/// eligible.
fn is_alike(before: &Info, now: &Info) -> bool {
    let state = |it: &Info| (it.priority, it.loading, it.master_link_up);
    state(before) == state(now)
}

#[cfg(test)]
mod tests {
    use codis_core::epoch::Epoch;

    use super::*;
    use crate::ids::SentinelId;
    use crate::input::Channel;
    use crate::schedule::MasterId;
    use crate::settings::{MasterSettings, Settings};

    /// An instance whose link is full must wait: touching it again in the same sweep would loop
    /// forever.
    #[test]
    fn a_full_link_is_not_asked_in_a_circle() {
        let now = Time::from_millis(100_000);
        let settings = Settings {
            myid: SentinelId::new("me"),
            announce_port: 1,
            announce_ip: None,
            seed: 1,
        };
        let mut core = Core::new(now, settings, Epoch::ZERO);
        let addr = Addr::new("m", 1);
        let settings = MasterSettings::default();
        let mut master = Master::new(&mut core, MasterId(1), "demo", addr, 2, settings);
        let link = core.links.get_mut(&master.server.node.link).unwrap();
        link.sweep(now, Duration::ZERO, &mut core.out);
        link.connected(now, Channel::Command, "ip".into());
        link.pending = (1000..1200)
            .map(|id| (CommandId(id), Purpose::ScriptKill))
            .collect();
        while core.schedule.pop_touched().is_some() {}
        let next = master.sweep_node(&mut core, &Who::Master);
        let touched = std::iter::from_fn(|| core.schedule.pop_touched());
        let again = touched.filter(|key| matches!(key, Key::Node(..)));
        assert_eq!(again.count(), 0);
        assert!(next.is_some_and(|at| at > now));
    }
}
