//! The product as the judge sees it, and the changes that can be planned.

use std::collections::{BTreeMap, BTreeSet};

use codis_core::addr::host_of;
use codis_core::api::{Finding, GroupStatus, Health, ServerStatus, Stats, Status};
use codis_core::applies::{Abilities, Capacity};
use codis_core::model::ActionState;
use codis_core::sickness::Sickness;
use codis_core::sites::Role;
use codis_core::write_ack::WriteAck;

/// The processes of a product, and what its writes need.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Product {
    /// By id.
    pub groups: BTreeMap<u32, Group>,
    /// All on record.
    pub sentinels: Vec<Process>,
    /// The quorum that they are configured with.
    pub quorum: usize,
    /// All on record.
    pub proxies: Vec<Process>,
    /// The members of the coordinator.
    pub coordinators: Vec<Process>,
    /// The leader and its standbys.
    pub dashboards: Vec<Process>,
    /// `proxy_write_ack`.
    pub write_ack: WriteAck,
    /// Slots go offline.
    pub has_lost_slots: bool,
}

/// One process.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Process {
    /// Its address.
    pub addr: String,
    /// It answers, and can do its job.
    pub is_up: bool,
    /// It has not been polled yet.
    pub is_unpolled: bool,
    /// Its host is drained, so it may stop at any time.
    pub is_stopped: bool,
}

/// One group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Group {
    /// The master first.
    pub servers: Vec<Server>,
    /// It has slots, or some are queued for it.
    pub is_used: bool,
    /// The number of those slots.
    pub slots: usize,
    /// Its master has keys, or does not answer.
    pub may_have_keys: bool,
    /// It loses slots without a migration of their keys.
    pub is_bypassed: bool,
    /// Its failover is paused.
    pub is_paused: bool,
    /// `ha_min_sync`, if that is in force.
    pub min_sync: u8,
}

/// One server.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Server {
    /// Its process.
    pub process: Process,
    /// It is a replica that has the master's data now.
    pub is_copy: bool,
    /// It is in the in-sync set or in a standby zone, even if it does not answer.
    pub is_member: bool,
    /// Its version.
    pub abilities: Abilities,
    /// The keys that it would keep as a master.
    pub capacity: Capacity,
    /// The seconds by which its clock is ahead of the dashboard's.
    pub clock: Option<i64>,
    /// The status reports a disk of its host.
    pub is_disk_full: bool,
    /// What else is wrong with it.
    pub sickness: Option<Sickness>,
    /// Its settings.
    pub limits: Limits,
    /// The memory that counts towards its `maxmemory`.
    pub used: u64,
    /// Its connections.
    pub clients: u64,
}

/// The settings of a server that can harm the product.
#[allow(missing_docs, reason = "the names are those of the settings")]
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Limits {
    pub maxmemory: u64,
    pub policy: String,
    pub maxclients: u64,
}

impl Limits {
    /// Changes a setting, if it is one of these.
    pub fn set(&mut self, name: &str, value: &str) {
        match name {
            "maxmemory" => self.maxmemory = value.parse().unwrap_or(0),
            "maxmemory-policy" => value.clone_into(&mut self.policy),
            "maxclients" => self.maxclients = value.parse().unwrap_or(0),
            _ => {}
        }
    }
}

impl Process {
    /// Creates a process on a host that is not drained.
    pub fn new(addr: &str, is_up: bool) -> Self {
        Self {
            addr: addr.to_owned(),
            is_up,
            ..Self::default()
        }
    }

    pub(super) const fn runs(&self) -> bool {
        self.is_up && !self.is_stopped
    }

    fn of(addr: &str, health: &Health, stats: &Stats) -> Self {
        Self {
            is_unpolled: !["up", "down"].contains(&health.state.as_str()),
            ..Self::new(addr, health.state == "up" && !stats.is_disabled(addr))
        }
    }
}

impl Server {
    /// Creates a replica that answers and is in sync.
    pub fn in_sync(addr: &str) -> Self {
        Self {
            process: Process::new(addr, true),
            is_copy: true,
            is_member: true,
            ..Self::default()
        }
    }

    /// Reads what the last poll shows of the server itself.
    pub fn polled(addr: &str, stats: &Stats) -> Self {
        let poll = stats.group.stats.get(addr);
        let field = |name: &str| Some(poll?.stats.get(name)?.as_str());
        let micros = field("server_time_usec").and_then(|it| it.parse::<i64>().ok());
        let findings = stats.findings.iter().flatten();
        let mut findings = findings.flat_map(Finding::with_consequences);
        Self {
            is_disk_full: findings.any(|it| it.code == "disk-full" && it.object == host_of(addr)),
            process: Process::new(addr, field("role").is_some()),
            sickness: Sickness::of(field),
            abilities: Abilities::read(field),
            capacity: Capacity::read(field),
            clock: (micros.zip(poll))
                .map(|(it, poll)| (it / 1_000_000).saturating_sub(poll.unixtime)),
            ..Self::default()
        }
    }

    pub(super) fn addr(&self) -> &str {
        &self.process.addr
    }
}

impl Group {
    fn observed(group: &GroupStatus, stats: &Stats) -> Self {
        let set = stats.write_ack.sets.get(&group.id.to_string());
        // While no sentinel reports the set, any replica may be in it.
        let may_have_set = stats.write_ack.mode == WriteAck::Sync;
        let server = |it: &ServerStatus| Server {
            process: Process::of(&it.addr, &it.health, stats),
            is_copy: it.replication == set.map_or("replicating", |_| "in-sync"),
            is_member: set.map_or(may_have_set, |set| set.members.contains(&it.addr))
                || stats.placement.role_at(&it.addr, &stats.group.models) == Role::Standby,
            ..Server::polled(&it.addr, stats)
        };
        let mut servers = Vec::from_iter(group.servers.iter().map(server));
        if may_have_set && is_master_detached(group, stats) {
            // It answers, but only its replicas may have the last writes.
            servers[0].process.is_up = false;
        }
        let actions = stats.slots.iter().map(|it| &it.action);
        let arriving = actions.filter(|it| it.state != ActionState::Nothing);
        let slots = group.slots + arriving.filter(|it| it.target_id == group.id).count();
        Self {
            servers,
            is_used: slots > 0,
            slots,
            may_have_keys: (group.servers.first())
                .is_some_and(|it| it.keys > 0 || it.health.state != "up"),
            is_bypassed: false,
            is_paused: group.paused.is_some(),
            min_sync: set.map_or(0, |it| it.min),
        }
    }

    pub(super) fn server(&self, addr: &str) -> Option<&Server> {
        self.servers.iter().find(|it| it.addr() == addr)
    }

    /// Counts the replicas that can confirm a write.
    pub(super) fn copies(&self) -> usize {
        let Some((master, replicas)) = self.servers.split_first() else {
            return 0;
        };
        let confirms = |it: &&Server| {
            it.is_copy && it.process.runs() && it.abilities.defect(master.abilities).is_none()
        };
        replicas.iter().filter(confirms).count()
    }
}

impl Product {
    /// Reads the last polls. They show no drain, no coordinator and no dashboard.
    pub fn observed(status: &Status, stats: &Stats) -> Self {
        let groups = status.groups.iter();
        let (sentinels, proxies) = (status.sentinels.iter(), status.proxies.iter());
        Self {
            groups: groups
                .map(|it| (it.id, Group::observed(it, stats)))
                .collect(),
            sentinels: sentinels
                .map(|it| Process::of(&it.addr, &it.health, stats))
                .collect(),
            quorum: quorum(stats),
            proxies: proxies
                .map(|it| Process::of(&it.admin_addr, &it.health, stats))
                .collect(),
            write_ack: stats.write_ack.mode,
            ..Self::default()
        }
    }

    /// Returns a copy with only the groups that have a server on one of these hosts.
    #[must_use]
    pub fn around(&self, hosts: &BTreeSet<&str>) -> Self {
        let is_there = |it: &Server| hosts.contains(host_of(it.addr()));
        let groups = self.groups.iter();
        let groups = groups.filter(|(_, it)| it.servers.iter().any(is_there));
        Self {
            groups: groups.map(|(id, it)| (*id, it.clone())).collect(),
            sentinels: self.sentinels.clone(),
            proxies: self.proxies.clone(),
            coordinators: self.coordinators.clone(),
            dashboards: self.dashboards.clone(),
            ..*self
        }
    }

    /// Stops all processes of a host.
    pub fn stop(&mut self, host: &str) {
        let servers = self.groups.values_mut().flat_map(|it| &mut it.servers);
        let others = [
            &mut self.sentinels,
            &mut self.proxies,
            &mut self.coordinators,
            &mut self.dashboards,
        ];
        let all = servers.map(|it| &mut it.process);
        for process in all.chain(others.into_iter().flatten()) {
            process.is_stopped |= host_of(&process.addr) == host;
        }
    }

    /// Makes a replica the master, and that master its replica.
    pub fn promote(&mut self, addr: &str) {
        for servers in self.groups.values_mut().map(|it| &mut it.servers) {
            if let Some(place) = servers.iter().position(|it| it.addr() == addr) {
                servers[0].is_copy = true;
                servers.swap(0, place);
            }
        }
    }

    /// Removes the server, sentinel or proxy with this address.
    pub fn remove(&mut self, addr: &str) {
        for group in self.groups.values_mut() {
            group.servers.retain(|it| it.addr() != addr);
        }
        self.sentinels.retain(|it| it.addr != addr);
        self.proxies.retain(|it| it.addr != addr);
    }

    /// Queues slots for a group.
    pub fn send_slots(&mut self, group: u32) {
        if let Some(group) = self.groups.get_mut(&group) {
            (group.is_used, group.slots) = (true, group.slots + 1);
        }
    }

    /// Moves a slot without its keys. Group 0 stands for offline.
    pub fn assign_slot(&mut self, from: u32, to: u32) {
        if from != to {
            self.send_slots(to);
            self.has_lost_slots |= to == 0;
            self.groups
                .entry(from)
                .and_modify(|it| it.is_bypassed = true);
        }
    }

    /// Changes a setting at all servers.
    pub fn set(&mut self, name: &str, value: &str) {
        for server in self.groups.values_mut().flat_map(|it| &mut it.servers) {
            server.limits.set(name, value);
        }
    }
}

/// Returns true if the master is parked, or follows a server outside its group. Just after a
/// promotion, its last poll can still show it as a replica within the group.
fn is_master_detached(group: &GroupStatus, stats: &Stats) -> bool {
    let poll = (group.servers.first()).and_then(|master| stats.group.stats.get(&master.addr));
    poll.and_then(|poll| poll.stats.get("master_addr"))
        .is_some_and(|followed| group.servers.iter().all(|it| it.addr != *followed))
}

/// Returns the highest quorum of any monitor; 0 if there is none.
pub fn quorum(stats: &Stats) -> usize {
    let monitors = stats
        .sentinels
        .stats
        .values()
        .flat_map(|it| it.sentinel.values());
    let quorums = monitors.filter_map(|it| it.master.get("quorum")?.parse().ok());
    quorums.max().unwrap_or(0)
}
