//! Views: the answers to the queries of clients and operators.

use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::copies::Verdict;
use codis_core::epoch::Epoch;
use codis_core::history::Record;
use codis_core::in_sync::InSyncSet;
use codis_core::time::Time;
use codis_core::topology::Topology;

use crate::info::Info;
use crate::machine::Machine;
use crate::master::Master;
use crate::master::instance::{Replica, Server};
use crate::master::peers::Peer;
use crate::reports::state::role_view;
use crate::settings::MasterSettings;
use crate::timing::Timing;
use crate::view::{CandidateView, InSyncView, MasterView, ReplicaView, SentinelView};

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

    /// Returns the notification script of the masters that have none of their own.
    pub fn default_script(&self) -> Option<&str> {
        self.core.default_script.as_deref()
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

    /// Returns the failovers in progress: each one's start time and its record so far.
    pub fn failovers_in_progress(&self) -> Vec<(Time, Record)> {
        let open = self.core.history.open.values();
        open.map(|it| (it.zero, it.record.clone())).collect()
    }

    /// Returns how the replicas of a master compare with it after its last restart.
    pub fn restart_verdict(&self, name: &str) -> Option<Verdict> {
        Some(self.find(name)?.restart_verdict(&self.core))
    }

    /// Returns the in-sync set of a master's config epoch.
    pub fn in_sync_set(&self, name: &str) -> Option<&InSyncSet> {
        self.masters.get(self.names.get(name)?)?.in_sync.set()
    }

    /// Returns the run id of each replica whose age is known, with that age: it has each write that
    /// was acknowledged so long ago. `None` for a group without a standby.
    pub fn replica_ages(&self, now: Time, name: &str) -> Option<Vec<(String, Duration)>> {
        let master = self.masters.get(self.names.get(name)?)?;
        let age = |info: &Info| {
            let until = master.timeline.complete_until(info)?;
            Some((info.run_id.clone(), now.since(until)))
        };
        let reports = master.replicas.values().filter_map(Replica::info);
        (!master.settings.product_sites.is_empty()).then(|| reports.filter_map(age).collect())
    }
}
