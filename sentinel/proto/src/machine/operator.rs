//! Operator commands: MONITOR, REMOVE, SET, RESET, FAILOVER and the like.

use codis_core::addr::Addr;
use codis_core::epoch::Epoch;
use codis_core::time::Time;

use crate::core::Core;
use crate::effect::Auth;
use crate::epochs::is_plausible;
use crate::info::HandOver;
use crate::link::Pace;
use crate::machine::{Machine, OrderError};
use crate::master::Master;
use crate::master::candidacy::Candidacy;
use crate::master::config::Config;
use crate::master::course::Course;
use crate::schedule::{Key, MasterId, Who};
use crate::settings::MasterSettings;
use crate::timing::Timing;

impl Machine {
    /// Starts to monitor a master with default settings.
    ///
    /// If the name was removed earlier with the same address, it gets its old config epoch back.
    /// A [recorded master](Self::record_master) gets its epoch too.
    /// Any other address starts at epoch zero, because no election chose it, and the first hello
    /// with a higher epoch corrects it. For a name that was monitored before, no vote is cast at or
    /// below the current epoch.
    pub fn monitor(
        &mut self,
        now: Time,
        name: &str,
        addr: Addr,
        quorum: u32,
    ) -> Result<(), OrderError> {
        self.enter(now);
        if self.names.contains_key(name) {
            return Err(OrderError::DuplicateMaster);
        }
        let removed = self.core.removed.remove(name);
        let known = removed.filter(|(_, was)| self.core.hosts.same(was, &addr));
        let settings = MasterSettings {
            down_after: self.core.timing.default_down_after,
            failover_timeout: self.core.timing.default_failover_timeout,
            ..MasterSettings::default()
        };
        let again = self.core.floors.contains_key(name);
        // It may have voted in the elections of this group, and then lost its state.
        self.core.rejoining |= !again && known.as_ref().is_some_and(|it| it.0 > Epoch::ZERO);
        let id = self.add_master(name, addr, quorum, settings);
        self.core.floors.entry(name.to_owned()).or_default();
        if let Some(master) = self.masters.get_mut(&id) {
            let is_from_operator = known.is_none();
            let epoch = known.map_or(Epoch::ZERO, |(epoch, _)| epoch);
            master.config = Config::new(epoch, is_from_operator);
            master.settings_due = now + self.core.timing.publish_period;
            if epoch > Epoch::ZERO {
                let due = now + self.core.timing.election_timeout;
                master.votes.expect_count_by(due);
            }
            if again {
                master.votes.skip_to(self.core.current_epoch);
            }
            self.core.raise_floor(name, epoch);
            master.emit_monitor(&mut self.core);
        }
        self.core.disk.want();
        self.settle();
        Ok(())
    }

    /// Stops monitoring a master.
    pub fn remove(&mut self, now: Time, name: &str) -> Result<(), OrderError> {
        self.enter(now);
        let id = self.names.remove(name).ok_or(OrderError::NoSuchMaster)?;
        if let Some(mut master) = self.masters.remove(&id) {
            master.emit_for(&mut self.core, "-monitor", &Who::Master);
            self.core.raise_floor(name, master.config.epoch());
            let pair = (master.config.epoch(), master.addr().clone());
            self.core.removed.insert(name.to_owned(), pair);
            master.close(&mut self.core);
        }
        self.pin_names();
        self.repace();
        self.core.disk.want();
        self.settle();
        Ok(())
    }

    /// Replaces the settings and the quorum of a master, and emits one `+set` event for each of
    /// `changes`.
    pub fn set(
        &mut self,
        now: Time,
        name: &str,
        settings: MasterSettings,
        quorum: u32,
        changes: &[String],
    ) -> Result<(), OrderError> {
        self.enter(now);
        let id = *self.names.get(name).ok_or(OrderError::NoSuchMaster)?;
        let master = self.masters.get_mut(&id);
        let before = master.map(|it| std::mem::replace(&mut it.settings, settings));
        self.pin_names();
        if let Some((master, before)) = self.masters.get_mut(&id).zip(before) {
            master.quorum = quorum.max(1);
            let auth = |it: &MasterSettings| (it.auth_user.clone(), it.auth_pass.clone());
            if auth(&before) != auth(&master.settings) {
                master.reconnect_servers(&mut self.core);
            }
            if before.product_ids != master.settings.product_ids {
                master.apply_roster(&mut self.core);
            }
            if before.renamed_commands != master.settings.renamed_commands {
                master.reprobe_orders(&mut self.core);
            }
            if before.down_after != master.settings.down_after {
                master.restart_watch(&mut self.core);
            }
            if before.write_check != master.settings.write_check {
                master.forget_writes(&mut self.core, false);
            }
            master.touch_servers(&mut self.core);
            if before.wanted_min() != master.settings.wanted_min() {
                master.publish_everywhere(&mut self.core);
            }
            if changes
                .iter()
                .any(|it| it.starts_with("product-sentinels "))
            {
                master.recount(&mut self.core);
            }
            for change in changes {
                let payload = format!("{} {change}", master.describe(&Who::Master));
                master.emit(&mut self.core, "+set", payload);
            }
        }
        self.repace();
        self.core.touch(Key::Master(id));
        self.core.disk.want();
        self.settle();
        Ok(())
    }

    /// Raises the epoch floor of a name, monitored or not. The config epoch follows only if an
    /// operator set the address: an address that was elected at a lower epoch must not acquire a
    /// higher one. An implausible floor is ignored ([`crate::epochs`]).
    pub fn raise_epoch_floor(&mut self, now: Time, name: &str, epoch: Epoch) {
        if !is_plausible(epoch, self.core.current_epoch) {
            return;
        }
        self.enter(now);
        self.core.raise_floor(name, epoch);
        let id = self.names.get(name);
        if let Some(master) = id.and_then(|id| self.masters.get_mut(id))
            && master.failover().is_none()
            && master.config.follow_floor(epoch)
        {
            self.core.touch(Key::Master(master.id));
        }
        self.core.disk.want();
        self.settle();
    }

    /// Changes the address that hellos announce. Without `ip`, each link's local address is used.
    pub fn announce(&mut self, now: Time, ip: Option<String>, port: u16) {
        self.enter(now);
        self.core.settings.announce_ip = ip;
        self.core.settings.announce_port = port;
        self.settle();
    }

    /// Reconnects to the other sentinels, after the credentials have changed.
    pub fn reconnect_sentinels(&mut self, now: Time) {
        self.enter(now);
        let awake = self.core.awake();
        let ids: Vec<_> = self.core.peer_links.values().copied().collect();
        for id in ids {
            if let Some(link) = self.core.links.get_mut(&id) {
                link.close(awake, &mut self.core.out);
                self.core.touch(Key::Link(id));
            }
        }
        for master in self.masters.values() {
            for who in master.instances() {
                self.core.touch(Key::Node(master.id, who));
            }
        }
        self.settle();
    }

    /// Replaces the time constants. Timers that are already running are affected too.
    pub fn set_timing(&mut self, now: Time, timing: Timing) {
        self.enter(now);
        self.core.timing = timing;
        let latest = self.core.now + self.core.timing.tilt_period;
        self.core.stall.tilt_no_later(latest);
        self.repace();
        self.core.touch(Key::Tilt);
        self.core.touch_links();
        for master in self.masters.values_mut() {
            self.core.touch(Key::Master(master.id));
            let hello_at = master
                .id
                .next_beat(self.core.now, self.core.timing.publish_period);
            for who in master.instances() {
                if let Some(node) = master.node_mut(&who) {
                    node.publish_at = node.publish_at.and(Some(hello_at));
                }
                self.core.touch(Key::Node(master.id, who));
            }
        }
        self.settle();
    }

    /// Resets the named masters: forgets sentinels, and replicas that are not on record.
    pub fn reset(&mut self, now: Time, names: &[String]) {
        self.enter(now);
        for name in names {
            let id = self.names.get(name);
            if let Some(master) = id.and_then(|id| self.masters.get_mut(id)) {
                master.reset(&mut self.core);
            }
        }
        self.repace();
        self.core.disk.want();
        self.settle();
    }

    /// Starts a failover without O_DOWN, to `to` if given. It still needs a majority of the votes,
    /// so that failovers requested at two sentinels cannot share an epoch.
    pub fn failover(&mut self, now: Time, name: &str, to: Option<Addr>) -> Result<(), OrderError> {
        self.order_failover(now, name, to, false)
    }

    /// Like [`Self::failover`], but the master hands over with `FAILOVER`, so no write is lost.
    pub fn hand_over(&mut self, now: Time, name: &str, to: Option<Addr>) -> Result<(), OrderError> {
        self.order_failover(now, name, to, true)
    }

    /// Starts a failover to `to` even if that replica lacks data, or is not known yet. This differs
    /// from [`Self::failover`] only while the master is down, and no majority may see it serving.
    pub fn force_failover(&mut self, now: Time, name: &str, to: &Addr) -> Result<(), OrderError> {
        self.enter(now);
        let id = *self.names.get(name).ok_or(OrderError::NoSuchMaster)?;
        if let Some(master) = self.masters.get_mut(&id)
            && master.is_irreplaceable(&self.core)
        {
            // If it refuses writes, it has counted as up only because nothing could replace it.
            master.selection.force(master.known(&self.core, to));
            master.update_s_down(&mut self.core, &Who::Master);
            master.selection.stop_forcing();
        }
        if let Some(master) = self.masters.get_mut(&id)
            && master.server.node.s_down.is_some()
            && master.failover().is_none()
        {
            master.add_replica(&mut self.core, to);
            master.selection.force(master.known(&self.core, to));
        }
        let ordered = self.order_failover(now, name, Some(to.clone()), false);
        if let Some(master) = self.masters.get_mut(&id)
            && master.failover().is_none()
        {
            master.selection.stop_forcing();
        }
        self.settle();
        ordered
    }

    fn order_failover(
        &mut self,
        now: Time,
        name: &str,
        to: Option<Addr>,
        coordinated: bool,
    ) -> Result<(), OrderError> {
        self.enter(now);
        let id = *self.names.get(name).ok_or(OrderError::NoSuchMaster)?;
        let Some(master) = self.masters.get_mut(&id) else {
            return Err(OrderError::NoSuchMaster);
        };
        let info = master.server.info.as_ref();
        let able = info.is_some_and(|(_, info)| info.hand_over != HandOver::Unsupported);
        if coordinated && !able {
            return Err(OrderError::NoGoodPrimary);
        }
        if master.votes.is_abstaining() {
            return Err(OrderError::Rejoining);
        }
        if master.failover().is_some() {
            return Err(OrderError::FailoverInProgress);
        }
        let to = to.map(|addr| master.known(&self.core, &addr));
        let refusal = to.clone().and_then(|addr| {
            let reason = match master.replicas.get(&addr) {
                Some(replica) => {
                    // The other reasons may suggest a forced promotion.
                    let first = master.refusal_by_majority(&self.core, replica);
                    first.or_else(|| master.refusal(&self.core, replica))?.text
                }
                None => "it is not a known replica".into(),
            };
            Some(OrderError::BadCandidate { addr, reason })
        });
        if let Some(refusal) = refusal {
            return Err(refusal);
        }
        if master.choose(&self.core, to.as_ref()).is_none() {
            return Err(OrderError::NoGoodReplica);
        }
        master.start_election(&mut self.core, true, to);
        // With an in-sync set, the plain switchover loses no write either, and the other sentinels
        // recover from the loss of its leader.
        master
            .course
            .set_coordinated(coordinated && master.in_sync.set().is_none());
        self.core.touch(Key::Master(id));
        self.settle();
        Ok(())
    }

    /// Requests a snapshot of the whole state (`SENTINEL FLUSHCONFIG`).
    pub fn flush(&mut self, now: Time) {
        self.enter(now);
        self.core.disk.want();
        self.settle();
    }

    /// Adds a master to the tables.
    pub(crate) fn add_master(
        &mut self,
        name: &str,
        addr: Addr,
        quorum: u32,
        settings: MasterSettings,
    ) -> MasterId {
        self.master_last += 1;
        let id = MasterId(self.master_last);
        let master = Master::new(&mut self.core, id, name, addr, quorum, settings);
        self.masters.insert(id, master);
        self.names.insert(name.to_owned(), id);
        id
    }

    /// Sets the pace of each link from the user with the shortest down-after.
    pub(crate) fn repace(&mut self) {
        for link in self.core.links.values_mut() {
            let masters = link.users.iter().filter_map(|(id, _)| self.masters.get(id));
            let Some(settings) = masters
                .map(|it| &it.settings)
                .min_by_key(|it| it.down_after)
            else {
                continue;
            };
            let mut pace = Pace::of(settings.down_after, &self.core.timing);
            if link.auth != Auth::Sentinel {
                pace = Pace::of_server(settings, &self.core.timing);
            }
            if link.pace != pace {
                link.pace = pace;
                self.core.schedule.touch(Key::Link(link.id));
            }
        }
    }
}

impl Master {
    /// Probes every server again, after command names have changed.
    fn reprobe_orders(&mut self, core: &mut Core) {
        self.server.orders.reset_probe();
        for replica in self.replicas.values_mut() {
            replica.server.orders.reset_probe();
        }
        self.touch_servers(core);
    }

    /// Reconnects to the servers with the current credentials.
    fn reconnect_servers(&self, core: &mut Core) {
        let (awake, servers) = (core.awake(), self.replicas.values().map(|it| &it.server));
        for server in std::iter::once(&self.server).chain(servers) {
            let id = server.node.link;
            if let Some(link) = core.links.get_mut(&id) {
                link.auth = Auth::Data {
                    user: self.settings.auth_user.clone(),
                    pass: self.settings.auth_pass.clone(),
                };
                link.close(awake, &mut core.out);
                core.touch(Key::Link(id));
            }
        }
        self.touch_servers(core);
    }

    /// Restarts the silence timer of every instance that is not S_DOWN, after down-after has
    /// changed: earlier PINGs were paced for the old value.
    fn restart_watch(&mut self, core: &mut Core) {
        let awake = core.awake();
        for who in self.instances() {
            if let Some(node) = self.node_mut(&who)
                && node.s_down.is_none()
            {
                node.watched_since = awake;
            }
            core.touch(Key::Node(self.id, who));
        }
    }

    fn reset(&mut self, core: &mut Core) {
        for who in self.instances() {
            if !self.is_recorded(core, &who) {
                self.forget(core, &who);
            }
        }
        if let Some(link) = core.links.get_mut(&self.server.node.link) {
            link.down.clear();
        }
        self.server.run_id.clear();
        self.server.change_role(core, crate::info::Role::Master);
        self.o_down.update(core.now, false);
        self.course = Course::Idle;
        self.restarts.reset(core, &self.server.node);
        self.forget_writes(core, false);
        self.votes.forget_leader();
        self.candidacy = Candidacy::new(core.now);
        self.selection.clear_refusals();
        self.peers.set_forgotten(Vec::new());
        self.emit_for(core, "+reset-master", &Who::Master);
        core.touch(Key::Master(self.id));
        self.touch_servers(core);
    }
}
