//! Takes the snapshots that the shell persists, and restores one at the start.

use std::collections::BTreeSet;

use codis_core::addr::Addr;
use codis_core::epoch::Epoch;
use codis_core::identity::Announcement;

use crate::machine::Machine;
use crate::master::Master;
use crate::master::config::Config;
use crate::persist::{PersistedMaster, Snapshot};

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

    /// Returns the last checkpoint of each master. No decision waits for their storage.
    pub fn checkpoints(&self) -> impl Iterator<Item = (&str, &Announcement)> {
        let masters = self.masters.values();
        masters.filter_map(|it| Some((it.name.as_str(), it.checkpoint.as_ref()?)))
    }

    /// Restores one of [`Self::checkpoints`], before the first input.
    pub fn restore_checkpoint(&mut self, name: &str, announced: Announcement) {
        if let Some(master) = self.masters.values_mut().find(|it| it.name == name) {
            master.checkpoint = Some(announced);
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
