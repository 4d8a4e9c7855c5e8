//! Follows the servers and sentinels that a dashboard has on record.

use std::net::IpAddr;

use codis_core::addr::Addr;

use crate::core::Core;
use crate::hello::Hello;
use crate::ids::SentinelId;
use crate::master::Master;
use crate::master::instance::{Replica, Server};
use crate::schedule::Who;

impl Master {
    /// Returns the replicas on record that we do not monitor. If we know as many as the record has,
    /// they are assumed to be the same servers under other addresses.
    pub(crate) fn unmonitored(&self, core: &Core) -> Vec<Addr> {
        let recorded = &self.settings.product_servers.addrs;
        if recorded.len() <= self.replicas.len() + 1 {
            return Vec::new();
        }
        let is_unknown = |addr: &&Addr| {
            let known = self.known(core, addr);
            known != *self.addr() && !self.replicas.contains(&known)
        };
        recorded.iter().filter(is_unknown).cloned().collect()
    }

    /// Returns true if it is a replica on record, which is never forgotten.
    pub(crate) fn is_recorded(&self, core: &Core, who: &Who) -> bool {
        let mut recorded = self.settings.product_servers.addrs.iter();
        matches!(who, Who::Replica(addr) if recorded.any(|it| self.known(core, it) == *addr))
    }

    /// Returns true if the record does not list this replica, under any address.
    pub(crate) fn is_off_record(&self, core: &Core, replica: &Replica) -> bool {
        let recorded = &self.settings.product_servers.addrs;
        let is_another = |addr: &Addr| {
            let known = self.known(core, addr);
            let listed = self.replicas.get(&known).map(|it| &it.server);
            let own = &replica.server;
            let is_same = |it: &Server| it.node.addr == own.node.addr || it.is_same_process(own);
            known == *self.addr() || listed.is_some_and(|it| !is_same(it))
        };
        !recorded.is_empty() && recorded.iter().all(is_another)
    }

    /// Returns true if an operator has removed the sender of a hello, and then notes its id.
    pub(crate) fn ignores(&mut self, core: &Core, hello: &Hello) -> bool {
        let removed = &self.settings.removed_sentinels.addrs;
        self.removed_ids.retain(|addr, _| removed.contains(addr));
        let found = removed.iter().find(|it| core.hosts.same(it, &hello.from));
        self.removed_ids
            .extend(found.map(|addr| (addr.clone(), hello.id.clone())));
        found.is_some()
    }

    /// Returns true if a removed sentinel has announced this id. It gets no vote.
    pub(crate) fn is_removed(&self, id: &SentinelId) -> bool {
        let mut removed = self.settings.removed_sentinels.addrs.iter();
        removed.any(|addr| self.removed_ids.get(addr) == Some(id))
    }

    /// Forgets sentinels that are down until no more are left than a dashboard has just counted.
    /// While the master is up, the dashboard does that with a reset.
    pub(crate) fn recount(&mut self, core: &mut Core) {
        let recorded = self.settings.product_sentinels as usize;
        if recorded == 0 || self.server.node.s_down.is_none() {
            return;
        }
        let down = self
            .peers
            .iter()
            .filter(|(_, it)| it.node().s_down.is_some());
        let down: Vec<Who> = down.map(|(id, _)| Who::Peer(id.clone())).collect();
        for who in down
            .iter()
            .take(self.peers.voters().saturating_sub(recorded))
        {
            self.emit_for(core, "-sentinel", who);
            self.forget(core, who);
        }
    }

    /// Monitors the replicas on record if the master is parked, or is down and has listed none. The
    /// other sentinels are then discovered through them.
    ///
    /// Replicas that are down count as none, but only while sentinels remain to be discovered: a
    /// monitored server is later made a replica, and loses its own keys. That also needs an in-sync
    /// set, or a server that has never synced could be promoted.
    pub(crate) fn fall_back_on_record(&mut self, core: &mut Core) {
        let is_down = |server: &Server| server.node.s_down.is_some();
        let lacks_peers = self.peers.voters() < self.settings.product_sentinels as usize;
        let is_absent =
            |it: &Replica| lacks_peers && self.policy().uses_set() && is_down(&it.server);
        // A parked master lists no replicas, and must be compared with them.
        let is_alone = is_down(&self.server) && self.replicas.values().all(is_absent);
        if !(is_alone || self.awaits_opening()) {
            return;
        }
        // Any other name is one that the dashboard could not resolve.
        let mut usable = self.unmonitored(core);
        usable.retain(|it| it.host().parse::<IpAddr>().is_ok() || core.hosts.is_pinned(it.host()));
        for addr in usable {
            if self.add_replica(core, &addr) {
                self.emit_for(core, "+slave", &Who::Replica(addr));
                core.disk.want();
            }
        }
    }
}
