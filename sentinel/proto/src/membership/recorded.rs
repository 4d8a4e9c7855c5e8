//! The servers and the number of sentinels that a dashboard has on record for a group.
//!
//! A sentinel learns replicas from their master. So after a reset or a lost state it does not know
//! a replica that is down, nor any while the master is down. Such a replica may have the last copy.

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

use codis_core::addr::Addr;
use codis_core::sites::SiteList;

use crate::core::Core;
use crate::hello::Hello;
use crate::ids::SentinelId;
use crate::instance::{Replica, Server};
use crate::master::{INSTANCES_MAX, Master};
use crate::schedule::Who;
use crate::settings::MasterSettings;

/// The servers on record, whose text is a comma-separated list of addresses. It also carries the
/// lists that [`MasterSettings`] has no field for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServerList {
    addrs: Vec<Addr>,
    sites: SiteList,
    removed_sentinels: Vec<Addr>,
}

impl MasterSettings {
    /// Replaces `product-servers`.
    pub fn set_servers(&mut self, servers: ServerList) {
        self.product_servers.addrs = servers.addrs;
    }

    /// Returns `product-sites`: the servers in standby zones.
    pub const fn sites(&self) -> &SiteList {
        &self.product_servers.sites
    }

    /// Replaces them.
    pub fn set_sites(&mut self, sites: SiteList) {
        self.product_servers.sites = sites;
    }

    /// Returns `removed-sentinels`: the sentinels whose hellos are ignored.
    pub fn removed_sentinels(&self) -> ServerList {
        ServerList::of(self.product_servers.removed_sentinels.clone())
    }

    /// Replaces them.
    pub fn set_removed_sentinels(&mut self, sentinels: ServerList) {
        self.product_servers.removed_sentinels = sentinels.addrs;
    }
}

impl ServerList {
    fn of(addrs: Vec<Addr>) -> Self {
        Self {
            addrs,
            ..Self::default()
        }
    }
}

impl FromStr for ServerList {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let addrs = text.split(',').filter(|addr| !addr.is_empty());
        let addrs: Result<Vec<Addr>, _> = addrs.map(str::parse).collect();
        let addrs = addrs.ok().filter(|addrs| addrs.len() <= INSTANCES_MAX);
        let invalid =
            || format!("`{text}`: must be at most {INSTANCES_MAX} comma-separated addresses");
        addrs.map(Self::of).ok_or_else(invalid)
    }
}

impl fmt::Display for ServerList {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let addrs: Vec<String> = self.addrs.iter().map(Addr::to_string).collect();
        f.write_str(&addrs.join(","))
    }
}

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
            let is_same = |it: &Server| {
                it.node.addr == own.node.addr || (!own.run_id.is_empty() && it.run_id == own.run_id)
            };
            known == *self.addr() || listed.is_some_and(|it| !is_same(it))
        };
        !recorded.is_empty() && recorded.iter().all(is_another)
    }

    /// Returns true if an operator has removed the sender of a hello, and then notes its id.
    pub(crate) fn ignores(&mut self, core: &Core, hello: &Hello) -> bool {
        let removed = &self.settings.product_servers.removed_sentinels;
        self.removed_ids.retain(|addr, _| removed.contains(addr));
        let found = removed.iter().find(|it| core.hosts.same(it, &hello.from));
        self.removed_ids
            .extend(found.map(|addr| (addr.clone(), hello.id.clone())));
        found.is_some()
    }

    /// Returns true if a removed sentinel has announced this id. It gets no vote.
    pub(crate) fn is_removed(&self, id: &SentinelId) -> bool {
        let mut removed = self.settings.product_servers.removed_sentinels.iter();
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

    /// Monitors the replicas on record if the master is down and has listed none. The other
    /// sentinels are then discovered through them.
    pub(crate) fn fall_back_on_record(&mut self, core: &mut Core) {
        if self.server.node.s_down.is_none() || !self.replicas.is_empty() {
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
