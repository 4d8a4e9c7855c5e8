//! Describes one master and its instances, for the topology record and for [`crate::views`].

use std::time::Duration;

use codis_core::in_sync::InSyncSet;
use codis_core::time::Time;
use codis_core::topology::{Replica as ReplicaRecord, Topology};

use crate::core::Core;
use crate::failover::candidate::Rank;
use crate::info::Role;
use crate::link::Link;
use crate::master::Master;
use crate::master::instance::{Node, Reconf, Replica, Server};
use crate::master::peers::Peer;
use crate::view::{CandidateView, InstanceView, ReplicaView, RoleView};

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
            master_ip: core.hosts.pinned_ip(self.addr()),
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

    pub(crate) fn instance_view(&self, core: &Core, now: Time, node: &Node) -> InstanceView {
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

    pub(crate) fn replica_view(&self, core: &Core, now: Time, replica: &Replica) -> ReplicaView {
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

    pub(crate) fn master_flags(&self, core: &Core) -> Vec<&'static str> {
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

    pub(crate) fn peer_flags(&self, core: &Core, peer: &Peer) -> Vec<&'static str> {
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

pub(crate) fn role_view(server: &Server, now: Time) -> RoleView {
    RoleView {
        info_refresh: server
            .info
            .as_ref()
            .map_or(Duration::ZERO, |(at, _)| now.since(*at)),
        reported_master: server.role == Role::Master,
        reported_for: now.since(server.role_since),
    }
}
