//! The state that must survive a crash. The shell stores it in the format of the config file.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use codis_core::addr::Addr;
use codis_core::epoch::Epoch;
use codis_core::in_sync::InSyncSet;

use crate::ids::SentinelId;
use crate::machine::Machine;
use crate::master::Master;
use crate::master::config::Config;
use crate::settings::MasterSettings;

/// All durable state of one sentinel.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Snapshot {
    /// Our id.
    pub myid: SentinelId,
    /// The highest epoch seen.
    pub current_epoch: Epoch,
    /// The monitored masters by name.
    pub masters: BTreeMap<String, PersistedMaster>,
    /// The highest known config epoch of each name ever monitored. The current epoch never falls
    /// below these, so removing and re-adding a master cannot repeat an epoch.
    pub epoch_floors: BTreeMap<String, Epoch>,
    /// The last address of each name in a roster, for a start while the resolver is down.
    pub hosts: BTreeMap<String, IpAddr>,
    /// True if votes may have been lost, so the sentinel abstains until enough peers have reported.
    pub rejoining: bool,
}

/// The durable state of one monitored master.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PersistedMaster {
    /// The current address: the promoted replica's from the moment it is master.
    pub addr: Addr,
    /// The number of S_DOWN reports needed for O_DOWN, at least 1.
    pub quorum: u32,
    /// Everything `SENTINEL SET` changes.
    pub settings: MasterSettings,
    /// The epoch of `addr`.
    pub config_epoch: Epoch,
    /// The in-sync set of that epoch.
    pub in_sync: Option<InSyncSet>,
    /// The epoch of the last vote cast.
    pub leader_epoch: Epoch,
    /// Known replicas, in order of their address.
    pub replicas: Vec<Addr>,
    /// The replicas that have been in sync, each with the bytes that it lacks: 0 if it still is.
    pub replica_lags: BTreeMap<Addr, u64>,
    /// Known sentinels.
    pub sentinels: Vec<(SentinelId, Addr)>,
    /// Sentinels that were forgotten, the oldest first.
    pub forgotten: Vec<SentinelId>,
}

impl Snapshot {
    /// Returns the state of a sentinel that has never run.
    pub fn fresh(myid: SentinelId) -> Self {
        Self {
            myid,
            current_epoch: Epoch::ZERO,
            masters: BTreeMap::new(),
            epoch_floors: BTreeMap::new(),
            hosts: BTreeMap::new(),
            rejoining: false,
        }
    }
}

impl Machine {
    /// Returns the current durable state.
    pub fn snapshot(&self) -> Snapshot {
        let persisted = |master: &Master| PersistedMaster {
            addr: self.core.hosts.announced(master.addr()),
            quorum: master.quorum,
            settings: master.settings.clone(),
            config_epoch: master.config.epoch(),
            in_sync: master.in_sync.set().cloned(),
            leader_epoch: master.votes.epoch(),
            replicas: self.announced_replicas(master),
            replica_lags: master.stored_lags(&self.core),
            sentinels: master
                .peers
                .iter()
                .map(|(id, peer)| (id.clone(), self.core.hosts.announced(&peer.node().addr)))
                .collect(),
            forgotten: master.peers.forgotten().to_vec(),
        };
        Snapshot {
            myid: self.core.settings.myid.clone(),
            current_epoch: self.core.current_epoch,
            masters: self
                .masters
                .values()
                .map(|master| (master.name.clone(), persisted(master)))
                .collect(),
            epoch_floors: self.core.floors.clone(),
            hosts: self.core.hosts.pinned_ips(),
            rejoining: self.is_rejoining(),
        }
    }

    /// Returns the replicas' announced addresses without duplicates. Two names may temporarily
    /// resolve to one address.
    fn announced_replicas(&self, master: &Master) -> Vec<Addr> {
        let hosts = &self.core.hosts;
        let told: BTreeSet<Addr> = master
            .replicas
            .keys()
            .map(|it| hosts.announced(it))
            .collect();
        let own = hosts.announced(master.addr());
        told.into_iter().filter(|addr| *addr != own).collect()
    }

    /// Restores the state of the previous run.
    pub(crate) fn restore(&mut self, snapshot: Snapshot) {
        self.core.rejoining = snapshot.rejoining;
        for (name, epoch) in &snapshot.epoch_floors {
            self.core.raise_floor(name, *epoch);
        }
        let rosters = snapshot.masters.values().map(|it| &it.settings.product_ids);
        self.core.hosts.pin(rosters.flat_map(|it| it.names()));
        for (host, ip) in &snapshot.hosts {
            if self.core.hosts.is_unknown(host) {
                self.core.hosts.learn(host, &[*ip]);
            }
        }
        for (name, stored) in snapshot.masters {
            let id = self.add_master(&name, stored.addr, stored.quorum, stored.settings);
            let epoch = stored.config_epoch;
            self.core.raise_floor(&name, epoch);
            self.core.current_epoch = self.core.current_epoch.max(stored.leader_epoch);
            let Some(master) = self.masters.get_mut(&id) else {
                continue;
            };
            master.config = Config::new(epoch, epoch == Epoch::ZERO);
            master.votes.skip_to(stored.leader_epoch);
            master.restore_leases(self.core.now);
            master.peers.set_forgotten(stored.forgotten);
            for addr in &stored.replicas {
                master.add_replica(&mut self.core, addr);
            }
            master.restore_set(&mut self.core, stored.in_sync);
            master.restore_lags(&self.core, &stored.replica_lags);
            for (peer, addr) in &stored.sentinels {
                let elsewhere = self
                    .core
                    .peer_links
                    .get(peer)
                    .and_then(|id| self.core.link(*id));
                let addr = self
                    .core
                    .hosts
                    .peer_addr(elsewhere.map(|it| &it.addr), addr);
                let moved = elsewhere.is_some_and(|link| link.addr != addr);
                if !self.core.is_me(peer) && !moved && !master.peers.contains(peer) {
                    master.add_peer(&mut self.core, peer, &addr);
                }
            }
            master.emit_monitor(&mut self.core);
        }
        self.repace();
    }
}
