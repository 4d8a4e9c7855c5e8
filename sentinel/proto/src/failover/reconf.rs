//! Points replicas at the master: after a failover, and whenever one is misconfigured.

use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::time::Time;

use crate::core::Core;
use crate::info::Role;
use crate::master::Master;
use crate::master::course::{Course, Failover, LEAD_TIME_MAX, Stage};
use crate::master::instance::{Reconf, Replica};
use crate::rules::{epochs, sets};
use crate::schedule::{Key, Who, sooner};

/// How long a replica may follow an earlier address of its master.
const MOVED_AFTER: Duration = Duration::from_secs(1);
/// How long a hello counts as a sentinel's current view. Hellos are sent every 2 s.
const HELLO_FRESH: Duration = Duration::from_secs(5);
/// An election has led to a promotion within this time, or never will. It is longer than
/// [`crate::master::candidacy::PASSIVE_AFTER_VOTE`].
const ELECTION_OVER: Duration = Duration::from_secs(5);
/// How long the master's INFO counts as current.
const MASTER_INFO_FRESH: Duration = Duration::from_secs(1);

impl Master {
    /// Advances the reconfiguration of the replicas. Returns the next deadline.
    pub(crate) fn reconfigure(&mut self, core: &mut Core, failover: &Failover) -> Option<Time> {
        if core.stall.is_tilt() {
            return None;
        }
        let ends = failover.since + self.settings.failover_timeout;
        let over = core.now >= ends || self.o_down.is_down();
        if over {
            self.emit_for(core, "+failover-end-for-timeout", &Who::Master);
            self.end_failover(core);
            self.reconfigure_the_rest(core, failover.since);
            return None;
        }
        let mut next = Some(ends);
        for addr in self.replicas.addrs() {
            next = sooner(next, self.reconfigure_one(core, &addr, failover.since));
        }
        let waits = |replica: &Replica| {
            let settled = matches!(replica.reconf, Reconf::Done | Reconf::Exempt);
            !settled && replica.server.node.s_down.is_none()
        };
        let master_up = self.server.node.s_down.is_none();
        if master_up && !self.replicas.values().any(waits) {
            self.end_failover(core);
            return None;
        }
        next
    }

    fn end_failover(&mut self, core: &mut Core) {
        self.emit_for(core, "+failover-end", &Who::Master);
        self.course = Course::Idle;
        core.touch(Key::Master(self.id));
        self.touch_servers(core);
    }

    /// Reconfigures a replica in its turn. Returns its deadline.
    fn reconfigure_one(&mut self, core: &mut Core, addr: &Addr, published: Time) -> Option<Time> {
        let timeout = core.timing.replica_reconf_timeout;
        let replica = self.replicas.get_mut(addr)?;
        if let Reconf::Sent(at) = replica.reconf {
            if core.now < at + timeout {
                return Some(at + timeout);
            }
            let again = !std::mem::replace(&mut replica.reconf_retried, true);
            replica.reconf = if again { Reconf::Waiting } else { Reconf::Done };
            let who = Who::Replica(addr.clone());
            self.emit_for(core, "-slave-reconf-sent-timeout", &who);
        }
        let waiting = self.replicas.get(addr)?.reconf == Reconf::Waiting;
        let turn = self.replicas.reconfiguring() < self.settings.parallel_syncs.max(1) as usize;
        let is_due = waiting && turn && self.may_reconfigure(core, addr, published);
        if is_due && self.order_to_follow(core, addr, Some("+slave-reconf-sent")) {
            self.replicas.get_mut(addr)?.reconf = Reconf::Sent(core.now);
            return Some(core.now + timeout);
        }
        None
    }

    /// After the failover timeout, reconfigures all remaining replicas at once.
    fn reconfigure_the_rest(&mut self, core: &mut Core, published: Time) {
        let left = self
            .replicas
            .iter()
            .filter(|(_, it)| it.reconf == Reconf::Waiting)
            .filter(|(addr, _)| self.may_reconfigure(core, addr, published));
        for addr in left.map(|(addr, _)| addr.clone()).collect::<Vec<_>>() {
            self.order_to_follow(core, &addr, Some("+slave-reconf-sent-be"));
        }
    }

    /// Updates a replica's reconfiguration state from its latest INFO.
    pub(crate) fn follow_reconf(&mut self, core: &mut Core, addr: &Addr) {
        let master = self.addr().clone();
        let who = Who::Replica(addr.clone());
        let Some(replica) = self.replicas.get_mut(addr) else {
            return;
        };
        let follows = replica.follows.as_ref() == Some(&master);
        let link_up = replica.info().is_some_and(|info| info.master_link_up);
        if let (Reconf::Sent(at), true) = (replica.reconf, follows) {
            replica.reconf = Reconf::InProgress(at);
            self.emit_for(core, "+slave-reconf-inprog", &who);
        }
        let Some(replica) = self.replicas.get_mut(addr) else {
            return;
        };
        if let (Reconf::InProgress(_), true, true) = (replica.reconf, follows, link_up) {
            replica.reconf = Reconf::Done;
            self.emit_for(core, "+slave-reconf-done", &who);
        }
        core.touch(Key::Master(self.id));
    }

    /// Returns true if the master is up and has recently reported the master role.
    fn looks_sane(&self, core: &Core, info_age_max: Duration) -> bool {
        let server = &self.server;
        let fresh = server.info_age(core).is_some_and(|age| age < info_age_max);
        let up = server.node.s_down.is_none() && !self.o_down.is_down();
        fresh && up && server.role == Role::Master
    }

    /// Handles a replica that reports the master role. It may be a former master that has returned.
    pub(crate) fn judge_returned(&mut self, core: &mut Core, addr: &Addr) {
        let server = &self.server;
        let stale = server
            .info_age(core)
            .is_none_or(|age| age >= MASTER_INFO_FRESH);
        let link = core.link(server.node.link);
        let asked = link.is_some_and(|link| link.waits_for(server.info_command));
        if self.config.is_former(addr) && stale && !asked {
            // The decision is made when the master's INFO arrives.
            self.ask_info_now(core, &Who::Master);
        }
        self.convert_if_due(core, addr);
    }

    /// Re-evaluates returned former masters after a hello, which may complete the needed majority.
    pub(crate) fn judge_all_returned(&mut self, core: &mut Core) {
        if core.stall.is_tilt() {
            return;
        }
        let chosen = self.course.chosen();
        let returned = |(addr, replica): (&Addr, &Replica)| {
            let waits = replica.server.role == Role::Master && self.config.is_former(addr);
            (waits && chosen != Some(addr)).then(|| addr.clone())
        };
        for addr in self
            .replicas
            .iter()
            .filter_map(returned)
            .collect::<Vec<_>>()
        {
            self.judge_returned(core, &addr);
        }
    }

    /// Converts a replica that reports the master role, once that is safe.
    ///
    /// A known former master is converted as soon as the current master reports the master role, a
    /// majority of sentinels has since sent hellos without a newer configuration, and no promotion
    /// can be in progress. If the server had been promoted again, that majority would include one
    /// of its voters. Any other server is converted after 8 s, by which time a switch that we
    /// missed would have reached us.
    pub(crate) fn convert_if_due(&mut self, core: &mut Core, addr: &Addr) {
        let Some(replica) = self.replicas.get(addr) else {
            return;
        };
        let server = &replica.server;
        let is_ordered = replica.ordered_until.is_some_and(|until| core.now < until);
        if is_ordered || self.is_master_itself(addr) {
            return;
        }
        let objections = epochs::may_demote_former(
            self.voter(core),
            self.agreeing_since(core, server.role_since),
            self.voters(),
            self.expects_switch(core),
            self.has_succeeded_master(replica),
        );
        let known_deposed = self.config.is_former(addr)
            && objections.is_empty()
            && epochs::may_testify(self.lacks_set()).is_empty()
            && self.looks_sane(core, MASTER_INFO_FRESH);
        let convert_after = core.timing.convert_after();
        let waited = core.age(server.role_since) > convert_after
            && server.node.was_up_for(core, convert_after)
            && self.may_overwrite(core, server.role_since)
            && self.looks_sane(core, 2 * core.timing.info_period);
        // Only its settings show a new monitor whether the discarded writes were acknowledged.
        let has_settings = self.policy().measures_lag() || core.now >= self.settings_due;
        if (known_deposed || waited) && has_settings && !self.has_missed_failover() {
            self.report_unreplicated(core, addr);
            self.order_to_follow(core, addr, Some("+convert-to-slave"));
        }
    }

    /// Returns true if a promotion may be in progress: we are in an election or have just voted,
    /// the epoch recently rose above the master's, or this process started too recently to know.
    pub(crate) fn expects_switch(&self, core: &Core) -> bool {
        let ours = match &self.course {
            Course::Idle => false,
            Course::Candidate { .. } => true,
            Course::Failover(failover) => failover.stage != Stage::ReconfSlaves,
        };
        let open =
            core.current_epoch > self.config.epoch() && core.age(core.epoch_rose) <= ELECTION_OVER;
        let deaf = core.age(core.started) <= ELECTION_OVER;
        ours || open || deaf || core.now < self.candidacy.passive_until()
    }

    /// Returns false if a server that changed its role at `since` may be the master or a member of
    /// an in-sync set that this sentinel has missed. Servers obey orders of any epoch.
    fn may_overwrite(&self, core: &Core, since: Time) -> bool {
        let agreeing = self.agreeing_since(core, since);
        !self.policy().uses_set()
            || epochs::may_demote(self.voter(core), agreeing, self.voters()).is_empty()
                && epochs::may_testify(self.lacks_set()).is_empty()
    }

    fn lacks_set(&self) -> bool {
        self.in_sync.set().is_none() && self.next_min().is_some()
    }

    /// Returns true if the leader that published its promotion at `published` may point a server
    /// at the new master. Its failover can last for minutes, and outlive the next one.
    pub(crate) fn may_reconfigure(&self, core: &Core, addr: &Addr, published: Time) -> bool {
        let is_confirmed = |replica: &Replica| {
            self.may_overwrite(core, published.max(replica.server.role_since))
                && self.looks_sane(core, 2 * core.timing.info_period)
        };
        !self.policy().uses_set()
            || epochs::may_redirect(core.age(published) < LEAD_TIME_MAX).is_empty()
            || self.replicas.get(addr).is_some_and(is_confirmed)
    }

    /// Counts the sentinels that have sent a recent hello after `since`, with no config epoch above
    /// ours.
    fn agreeing_since(&self, core: &Core, since: Time) -> usize {
        self.peers.count_hellos(|hello| {
            let is_recent = hello.at > since && core.age(hello.at) <= HELLO_FRESH;
            let may_abstain = self.policy().uses_set() && !hello.has_state;
            let counts = epochs::may_testify(may_abstain).is_empty();
            is_recent && counts && hello.config_epoch <= self.config.epoch()
        })
    }

    /// Returns true if a replica seems to follow an earlier address of a master that has a name.
    /// A master that has restarted is first compared with the replicas.
    fn has_moved_from(&self, core: &Core, replica: &Replica) -> bool {
        let is_old = |it: &Addr| *it == replica.server.node.addr || !self.config.is_former(it);
        let restart = self.restarts.open();
        core.hosts.is_pinned(self.addr().host())
            && core.link_is_trusted(self.server.node.link)
            && restart.is_none_or(|it| core.age(it.seen()) > MOVED_AFTER)
            && replica.info().is_some_and(|it| !it.master_link_up)
            && replica.follows.as_ref().is_some_and(is_old)
    }

    /// Returns true if a replica cannot connect to another address of the master's name than the
    /// one that answers. A replica that the master lists is syncing, and must not be interrupted.
    fn follows_silent_address(&self, core: &Core, replica: &Replica) -> bool {
        let info = replica.info().filter(|it| !it.master_link_up);
        let configured = info.and_then(|it| it.master.as_ref()?.host().parse().ok());
        let is_other = |ip| {
            core.hosts.has_choice(self.addr().host(), ip)
                && core.hosts.ip_at(self.addr()) != Some(ip)
        };
        let is_replica = |it: &Addr| core.hosts.same(it, &replica.server.node.addr);
        let of_master = self.server.info.as_ref();
        let restart = self.restarts.open();
        configured.is_some_and(is_other)
            && core.link_is_trusted(self.server.node.link)
            && restart.is_none_or(|it| core.age(it.seen()) > MOVED_AFTER)
            && of_master.is_some_and(|it| !it.1.replicas.iter().any(is_replica))
    }

    /// Returns true if a replica waits to be compared with the master, and that has happened.
    fn may_unpark(&self, core: &Core, replica: &Replica) -> bool {
        let link = core.link(self.server.node.link);
        let is_known = link.is_some_and(|it| it.is_up() && !it.waits_for(self.server.info_command));
        let restart = self.restarts.open();
        replica.is_parked()
            && is_known
            && self.server.info.as_ref().is_some_and(|it| !it.1.loading)
            && restart.is_none_or(|it| core.age(it.seen()) > MOVED_AFTER)
            && !self.must_yield(core)
    }

    /// Reconfigures a replica that follows the wrong master. Waits for failover-timeout first,
    /// because a failover leader would reconfigure it within that time. No leader does so for a
    /// member that has followed an aborted promotion, or for a master that was replaced because it
    /// followed another server. A leader whose own order was lost does not wait either.
    pub(crate) fn fix_if_due(&mut self, core: &mut Core, addr: &Addr) {
        let Some(replica) = self.replicas.get(addr) else {
            return;
        };
        let mut timeout = self.settings.failover_timeout;
        let followed = replica
            .follows
            .as_ref()
            .and_then(|it| self.replicas.get(it));
        let set = self.in_sync.set().filter(|it| !it.history.is_empty());
        let has_left = set.zip(replica.info()).is_some_and(|(set, info)| {
            sets::has_stream(set.history.as_str(), info.report()).is_empty()
        });
        let was_replaced = set.is_some() && self.config.is_former(addr) && !replica.is_parked();
        // The failover has ended without this replica, because it was silent at that time.
        let has_missed_order = set.is_some() && matches!(replica.reconf, Reconf::Sent(_));
        if (followed.is_some() && has_left) || was_replaced || has_missed_order {
            timeout = timeout.min(core.timing.convert_after());
        }
        // A server blocks while it resolves its master's name, which it does when the master dies.
        let configured = replica.info().and_then(|it| it.master.as_ref());
        let by_name = configured.is_some_and(|it| core.hosts.pinned_ip(it).is_some());
        let needs_address = replica.follows.as_ref() == Some(self.addr())
            && (by_name || self.follows_silent_address(core, replica));
        if needs_address || self.has_moved_from(core, replica) || self.may_unpark(core, replica) {
            timeout = timeout.min(MOVED_AFTER);
        }
        let astray = needs_address || replica.follows.as_ref() != Some(self.addr());
        let ordered = replica.ordered_until.is_some_and(|until| core.now < until);
        let due = core.age(replica.follows_since) > timeout
            && replica.server.node.was_up_for(core, timeout)
            && self.may_overwrite(core, replica.follows_since)
            && self.looks_sane(core, 2 * core.timing.info_period);
        // A dashboard parks a server that it has replaced.
        let stays_parked = replica.is_parked()
            && (self.may_have_surplus(core, replica) || self.is_off_record(core, replica));
        if astray && due && !ordered && !stays_parked && self.failover().is_none() {
            self.order_to_follow(core, addr, Some("+fix-slave-config"));
        }
    }
}
