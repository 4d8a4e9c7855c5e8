//! Queries about the monitored instances.

use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::epoch::Epoch;
use codis_core::in_sync::InSyncSet;
use codis_core::time::Time;
use codis_core::topology::{Replica as ReplicaRecord, Topology};

use crate::core::Core;
use crate::detection::link::Link;
use crate::failover::candidate::Rank;
use crate::info::Role;
use crate::instance::{Node, Reconf, Replica, Server};
use crate::machine::Machine;
use crate::master::Master;
use crate::master::peers::Peer;
use crate::settings::MasterSettings;
use crate::timing::Timing;
use crate::view::{
    CandidateView, InSyncView, InstanceView, MasterView, ReplicaView, RoleView, SentinelView,
};

impl Machine {
    fn find(&self, name: &str) -> Option<&Master> {
        self.masters.get(self.names.get(name)?)
    }

    /// Returns the monitored names, sorted.
    pub fn master_names(&self) -> Vec<String> {
        self.names.keys().cloned().collect()
    }

    /// Returns a master's config epoch, and its address as shown to clients.
    pub fn current(&self, name: &str) -> Option<(Epoch, &Addr)> {
        let master = self.find(name)?;
        Some((master.config.epoch(), &master.server.node.shown))
    }

    /// Returns the view for `SENTINEL MASTER`.
    pub fn master(&self, now: Time, name: &str) -> Option<MasterView> {
        let master = self.find(name)?;
        let settings = &master.settings;
        let mut instance = master.instance_view(&self.core, now, &master.server.node);
        instance.name.clone_from(&master.name);
        instance.run_id.clone_from(&master.server.run_id);
        instance.flags = master.master_flags(&self.core);
        instance.o_down = master.o_down.since().map(|at| now.since(at));
        let loss = master.restarts.loss();
        Some(MasterView {
            instance,
            role: role_view(&master.server, now),
            current: master.server.node.shown.clone(),
            failover_state: master.failover().map(|failover| failover.state()),
            config_epoch: master.config.epoch(),
            replicas: master.replicas.len(),
            other_sentinels: master.peers.len(),
            quorum: master.quorum,
            failover_timeout: settings.failover_timeout,
            parallel_syncs: settings.parallel_syncs,
            refused_after: settings.refused_after,
            unreachable_after: settings.unreachable_after,
            lease: settings.lease,
            lease_floor: settings.lease_floor,
            master_wait: settings.master_wait,
            paused_until: settings.paused_until,
            write_ack: settings.write_ack,
            in_sync: InSyncView {
                is_wanted: settings.write_ack_sync,
                min: settings.in_sync_min,
                unclean_after: settings.unclean_after,
                fsync_always: settings.fsync_always,
                set: master.in_sync.set().cloned(),
                empty_for: master.in_sync.empty_since().map(|at| now.since(at)),
            },
            product_sentinels: settings.product_sentinels,
            product_servers: settings.product_servers.to_string(),
            product_ids: settings.product_ids.to_string(),
            notification_script: settings.notification_script.clone(),
            client_reconfig_script: settings.client_reconfig_script.clone(),
            blocked: master.obstacles.reported().to_vec(),
            witness: master.witness_view(now),
            restart_loss: loss.map(|(at, size)| (now.since(*at), size.clone())),
        })
    }

    /// Returns the views for `SENTINEL REPLICAS`.
    pub fn replicas(&self, now: Time, name: &str) -> Option<Vec<ReplicaView>> {
        let master = self.find(name)?;
        let view = |replica| master.replica_view(&self.core, now, replica);
        Some(master.replicas.values().map(view).collect())
    }

    /// Returns a master's replicas in promotion order, with the refused ones last.
    pub fn candidates(&mut self, now: Time, name: &str) -> Option<Vec<CandidateView>> {
        self.enter(now);
        self.settle();
        let master = self.masters.get(self.names.get(name)?)?;
        Some(master.candidates(&self.core))
    }

    /// Returns the views for `SENTINEL SENTINELS`.
    pub fn sentinels(&self, now: Time, name: &str) -> Option<Vec<SentinelView>> {
        let master = self.find(name)?;
        let view = |(id, peer): (&_, &Peer)| {
            let mut instance = master.instance_view(&self.core, now, peer.node());
            instance.name = format!("{id}");
            instance.run_id.clone_from(&instance.name);
            instance.flags = master.peer_flags(&self.core, peer);
            let opinion = peer.opinion();
            SentinelView {
                instance,
                last_hello: now.since(peer.last_hello_at().unwrap_or(peer.created())),
                voted_leader: opinion.and_then(|it| it.leader.clone()),
                voted_leader_epoch: opinion.map_or(Epoch::ZERO, |it| it.leader_epoch),
            }
        };
        Some(master.peers.iter().map(view).collect())
    }

    /// Returns the settings and the quorum of a master.
    pub fn settings_of(&self, name: &str) -> Option<(&MasterSettings, u32)> {
        self.find(name).map(|it| (&it.settings, it.quorum))
    }

    /// Returns the topology record of a master.
    pub fn topology(&self, now: Time, name: &str) -> Option<Topology> {
        self.find(name).map(|it| it.topology(&self.core, now))
    }

    /// Returns the age and text of the last INFO of a master and then of its replicas, for
    /// `SENTINEL INFO-CACHE`.
    pub fn info_cache(&self, now: Time, name: &str) -> Option<Vec<(Duration, Option<String>)>> {
        let master = self.find(name)?;
        let replicas = master.replicas.values().map(|it| &it.server);
        let cached = |server: &Server| match &server.info {
            Some((at, info)) => (now.since(*at), Some(info.text.clone())),
            None => (Duration::ZERO, None),
        };
        Some(
            std::iter::once(&master.server)
                .chain(replicas)
                .map(cached)
                .collect(),
        )
    }

    /// Returns the inputs of `SENTINEL CKQUORUM`: voters that are not S_DOWN (including us), all
    /// voters, and the quorum.
    pub fn usable_sentinels(&self, name: &str) -> Option<(usize, usize, u32)> {
        let master = self.find(name)?;
        let usable = master.peers.usable_voters();
        Some((usable, master.peers.voters(), master.quorum))
    }

    /// Returns the time constants in effect.
    pub fn timing(&self) -> &Timing {
        &self.core.timing
    }

    /// Returns the highest epoch seen.
    pub fn current_epoch(&self) -> Epoch {
        self.core.current_epoch
    }

    /// Returns true while this sentinel suspends its decisions after a stall.
    pub fn is_tilt(&self) -> bool {
        self.core.stall.is_tilt()
    }

    /// Returns true if the last snapshot write failed. This sentinel does not vote meanwhile.
    pub fn is_disk_refusing(&self) -> bool {
        self.core.disk.refuses()
    }
}

impl Master {
    /// Builds the current topology record.
    pub(crate) fn topology(&self, core: &Core, now: Time) -> Topology {
        let text = |flags: Vec<&'static str>| flags.into_iter().map(str::to_owned).collect();
        let record = |replica: &Replica| {
            let info = replica.info();
            let at = replica.server.info.as_ref().map(|(at, _)| *at);
            ReplicaRecord {
                addr: replica.server.node.shown.clone(),
                run_id: replica.server.run_id.clone(),
                offset: info.map_or(0, |info| info.offset),
                link_up: info.is_some_and(|info| info.master_link_up),
                priority: (info.filter(|_| !self.is_distant(core, replica)))
                    .map_or(0, |info| info.priority),
                info_age_ms: at.map(|at| now.since(at).as_millis() as u64),
                flags: text(self.replica_flags(core, replica)),
            }
        };
        let flags = self.topology_flags(core).into_iter().map(str::to_owned);
        let resumes = self.resumable_run(core);
        let resumes = resumes.map(|it| format!("{}{it}", codis_core::topology::RESUMES_PREFIX));
        Topology {
            name: self.name.clone(),
            epoch: self.config.epoch(),
            master: self.server.node.shown.clone(),
            run_id: self.server.run_id.clone(),
            flags: flags.chain(resumes).collect(),
            replicas: self.replicas.values().map(record).collect(),
            failover_state: self.failover().map_or("none", |it| it.state()).to_owned(),
            fence_epoch: self.votes.epoch(),
            sentinel: core.settings.myid.to_string(),
            refused: self.selection.refusals().to_vec(),
            blocked: self.obstacles.reported().to_vec(),
            voters: self.counted_sentinels(),
            unmonitored: self.unmonitored(core),
            in_sync: self.in_sync.set().map(InSyncSet::addrs),
            member_has_acks: self.has_holder(core),
            roster: self.settings.product_ids.clone(),
            master_ip: core.hosts.pinned_ip(self.addr().host()),
        }
    }

    /// Returns how many sentinels monitor the master. A dashboard's count is preferred, because it
    /// knows of a removal first. Our own count is complete only after we have reached a server.
    fn counted_sentinels(&self) -> Option<usize> {
        let has_met = !self.server.run_id.is_empty() || !self.replicas.is_empty();
        match self.settings.product_sentinels {
            0 => has_met.then(|| self.peers.voters()),
            count => Some(count as usize),
        }
    }

    /// Returns the flags of `SENTINEL MASTER`, plus those that a stock sentinel does not have.
    fn topology_flags(&self, core: &Core) -> Vec<&'static str> {
        let mut flags = self.master_flags(core);
        if self.server.node.s_down.is_some() && self.early_until(core).is_some() {
            let is_unreachable = self.unreachable_at(core).is_some();
            flags.push(if is_unreachable {
                "unreachable"
            } else {
                "refused"
            });
        }
        if self.restarts.lost_data().is_some() {
            flags.push("lost_data");
        }
        if self.writes.reported().is_some() {
            flags.push("write_refused");
        }
        // A healthy master has no flag but `master`.
        let node = &self.server.node;
        if (node.s_down.is_some() || !core.link_is_up(node.link))
            && self.has_lossless_successor(core)
        {
            flags.push("replica_has_acks");
        }
        let (is_away, has_set) = (!core.link_is_up(node.link), self.in_sync.set().is_some());
        // A master may have opened without the sentinels, before its member has restarted.
        if has_set && (is_away || self.awaits_opening() || self.must_yield(core)) {
            flags.push(codis_core::topology::COMPARES_MEMBERS);
        }
        let lacks_set = !has_set && self.settings.wanted_min().is_some();
        if is_away && (self.votes.is_abstaining() || lacks_set) {
            flags.push(codis_core::topology::SET_UNKNOWN);
        }
        if !whole(core, node) {
            flags.push(codis_core::topology::OPENS_PARKED);
        }
        flags
    }

    /// Returns every replica as a candidate, in rank order, with the refused ones last.
    pub(crate) fn candidates(&self, core: &Core) -> Vec<CandidateView> {
        let offsets = self.replicas.values().filter_map(Replica::info);
        let best = offsets.map(|info| info.offset).max().unwrap_or(0);
        let view = |replica: &Replica| (self.rank(replica), self.candidate(core, replica, best));
        let mut views: Vec<(Rank, CandidateView)> = self.replicas.values().map(view).collect();
        views.sort_by(|(a, one), (b, other)| {
            let refused = |view: &CandidateView| !view.refused.is_empty();
            (refused(one), a).cmp(&(refused(other), b))
        });
        let mut place = 0;
        let ranked = |(_, mut view): (Rank, CandidateView)| {
            if view.refused.is_empty() {
                place += 1;
                view.rank = Some(place);
            }
            view
        };
        views.into_iter().map(ranked).collect()
    }

    fn candidate(&self, core: &Core, replica: &Replica, best: u64) -> CandidateView {
        let (server, node) = (&replica.server, &replica.server.node);
        let info = replica.info();
        let offset = info.map_or(0, |info| info.offset);
        let link_down = info.map_or(0, |info| info.master_link_down_ms.max(0));
        let refusals = self.refusals(core, replica);
        CandidateView {
            addr: node.addr.clone(),
            rank: None,
            priority: info.map(|info| info.priority),
            offset,
            behind: best - offset,
            run_id: server.run_id.clone(),
            link_up: info.is_some_and(|info| info.master_link_up),
            link_down: Duration::from_millis(link_down.unsigned_abs()),
            info_age: server.info_age(core),
            ok_ping: core.awake().since(node.silent_since(core)),
            refused_words: refusals.iter().map(|it| it.word).collect(),
            refused: refusals.into_iter().map(|it| it.text).collect(),
            last_refused: self.selection.past_refusal(core.now, &node.addr),
        }
    }

    fn instance_view(&self, core: &Core, now: Time, node: &Node) -> InstanceView {
        let link = core.link(node.link);
        let awake = now.before(core.stall.lost);
        let ping = link.map(|link| &link.ping);
        let waiting = ping.and_then(|ping| ping.waiting_since);
        let replied = ping.and_then(|ping| ping.replied);
        InstanceView {
            name: String::new(),
            addr: node.shown.clone(),
            run_id: String::new(),
            flags: Vec::new(),
            pending_commands: link.map_or(0, |link| link.pending.len()),
            link_refcount: link.map_or(0, |link| link.users.len()),
            last_ping_sent: waiting.map_or(Duration::ZERO, |at| awake.since(at)),
            last_ok_ping_reply: awake.since(node.silent_since(core)),
            last_ping_reply: awake.since(replied.unwrap_or(node.watched_since)),
            s_down: node.s_down.map(|at| now.since(at)),
            o_down: None,
            down_after: self.settings.down_after,
        }
    }

    fn replica_view(&self, core: &Core, now: Time, replica: &Replica) -> ReplicaView {
        let mut instance = self.instance_view(core, now, &replica.server.node);
        instance.name = replica.server.node.shown.to_string();
        instance.run_id.clone_from(&replica.server.run_id);
        instance.flags = self.replica_flags(core, replica);
        let info = replica.info();
        let told = info.and_then(|info| info.master.clone());
        let down_ms = info.map_or(0, |info| info.master_link_down_ms);
        ReplicaView {
            instance,
            role: role_view(&replica.server, now),
            master_link_down: Duration::from_millis(down_ms.max(0).unsigned_abs()),
            master_link_up: info.is_some_and(|info| info.master_link_up),
            master: told.or_else(|| replica.follows.clone()),
            priority: info.map_or(100, |info| info.priority),
            offset: info.map_or(0, |info| info.offset),
            announced: info.is_none_or(|info| info.announced),
            refused_words: self
                .refusals(core, replica)
                .iter()
                .map(|it| it.word)
                .collect(),
        }
    }

    fn master_flags(&self, core: &Core) -> Vec<&'static str> {
        let failover = self.failover();
        let forced = failover.is_some_and(|it| it.forced);
        let coordinated = failover.is_some_and(|it| it.coordinated);
        let down = self.server.node.s_down.is_some();
        pick(&[
            (down, "s_down"),
            (self.o_down.is_down(), "o_down"),
            (true, "master"),
            (!whole(core, &self.server.node), "disconnected"),
            (failover.is_some(), "failover_in_progress"),
            (forced && !coordinated, "force_failover"),
            (down && self.server.script_kill_sent, "script_kill_sent"),
            (coordinated, "coordinated_failover"),
        ])
    }

    fn replica_flags(&self, core: &Core, replica: &Replica) -> Vec<&'static str> {
        let node = &replica.server.node;
        let chosen = self.course.chosen();
        let (sent, inprog, done) = match replica.reconf {
            Reconf::Waiting | Reconf::Exempt => (false, false, false),
            Reconf::Sent(_) => (true, false, false),
            Reconf::InProgress(_) => (false, true, false),
            Reconf::Done => (false, false, true),
        };
        let reconf = self.failover().is_some();
        pick(&[
            (node.s_down.is_some(), "s_down"),
            (true, "slave"),
            (!whole(core, node), "disconnected"),
            (chosen == Some(&node.addr), "promoted"),
            (reconf && sent, "reconf_sent"),
            (reconf && inprog, "reconf_inprog"),
            (reconf && done, "reconf_done"),
            (replica.server.script_kill_sent, "script_kill_sent"),
        ])
    }

    fn peer_flags(&self, core: &Core, peer: &Peer) -> Vec<&'static str> {
        let agrees = peer.opinion().is_some_and(|it| it.down);
        pick(&[
            (peer.node().s_down.is_some(), "s_down"),
            (true, "sentinel"),
            (!whole(core, peer.node()), "disconnected"),
            (agrees, "master_down"),
        ])
    }
}

fn whole(core: &Core, node: &Node) -> bool {
    core.link(node.link).is_some_and(Link::is_whole)
}

fn pick(flags: &[(bool, &'static str)]) -> Vec<&'static str> {
    let set = flags.iter().filter(|(is, _)| *is);
    set.map(|(_, name)| *name).collect()
}

fn role_view(server: &Server, now: Time) -> RoleView {
    RoleView {
        info_refresh: server
            .info
            .as_ref()
            .map_or(Duration::ZERO, |(at, _)| now.since(*at)),
        reported_master: server.role == Role::Master,
        reported_for: now.since(server.role_since),
    }
}
