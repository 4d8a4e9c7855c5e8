//! Decides whether a host can be drained, and where masters go.
//!
//! See `docs/design/0030-daily-operations.md`.

mod balance;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use codis_core::addr::host_of;
use codis_core::api::{GroupStatus, Health, Stats, Status, Switchover};
use codis_core::applies::Abilities;

/// Added to the priority of a drained replica. A sentinel prefers lower numbers.
const PRIORITY_OFFSET: u32 = 1_000_000_000;

/// Returns the priority that a server should have, given its present one. 0 stays 0.
pub const fn priority(present: u32, is_drained: bool) -> u32 {
    match (present, is_drained) {
        (1..=PRIORITY_OFFSET, true) => present + PRIORITY_OFFSET,
        (1_000_000_001..=2_000_000_000, false) => present - PRIORITY_OFFSET,
        _ => present,
    }
}

/// The processes that are not in the status.
#[derive(Clone, Debug, Default)]
pub struct Others {
    /// The members of the coordinator, and whether each accepts connections.
    pub coordinators: Vec<(String, bool)>,
    /// The admin addresses of the leader, and of the standbys that have called it recently.
    pub dashboards: Vec<String>,
}

/// The product as of the last polls, with the hosts that are or would be drained.
#[derive(Clone, Debug)]
pub struct Hosts<'a> {
    /// The status that was computed from `stats`.
    pub status: &'a Status,
    /// The statistics.
    pub stats: &'a Stats,
    /// The drained hosts.
    pub drained: BTreeSet<&'a str>,
}

fn is_up(health: &Health) -> bool {
    health.state == "up"
}

impl<'a> Hosts<'a> {
    fn stays(&self, addr: &str) -> bool {
        !self.drained.contains(host_of(addr))
    }

    fn field(&self, addr: &str, name: &str) -> Option<&'a str> {
        Some(self.stats.group.stats.get(addr)?.stats.get(name)?)
    }

    fn abilities(&self, addr: &str) -> Abilities {
        Abilities::read(|name| self.field(addr, name))
    }

    /// Returns the replicas on other hosts than the drained ones that have the master's data.
    fn copies(&self, group: &'a GroupStatus) -> impl Iterator<Item = &'a str> {
        let has_set = self
            .stats
            .write_ack
            .sets
            .contains_key(&group.id.to_string());
        let wanted = if has_set { "in-sync" } else { "replicating" };
        let replicas = group.servers.iter().skip(1);
        replicas
            .filter(move |it| it.replication == wanted && self.stays(&it.addr))
            .map(|it| it.addr.as_str())
    }

    /// Returns the copies that a switchover could promote now.
    fn candidates(&self, group: &'a GroupStatus) -> impl Iterator<Item = &'a str> {
        let is_open =
            group.paused.is_none() && group.servers.iter().take(1).all(|it| is_up(&it.health));
        self.copies(group)
            .filter(move |it| is_open && self.field(it, "slave_priority") != Some("0"))
    }

    fn masters_by_host(&self) -> BTreeMap<&'a str, usize> {
        let mut counts = BTreeMap::new();
        for master in self.status.groups.iter().flat_map(|it| it.servers.first()) {
            *counts.entry(host_of(&master.addr)).or_default() += 1;
        }
        counts
    }

    /// Returns the switchovers that take the masters off the drained hosts, as far as possible now.
    pub fn evacuations(&self) -> Vec<Switchover> {
        let (mut counts, mut moves) = (self.masters_by_host(), Vec::new());
        for group in &self.status.groups {
            let Some(master) = group.servers.first().filter(|it| !self.stays(&it.addr)) else {
                continue;
            };
            // The oldest version first, because the others can replicate it.
            let rank = |it: &&str| (self.abilities(it).version, counts.get(host_of(it)).copied());
            if let Some(to) = self.candidates(group).min_by_key(rank) {
                *counts.entry(host_of(to)).or_default() += 1;
                moves.push(Switchover {
                    group: group.id,
                    from: master.addr.clone(),
                    to: to.to_owned(),
                });
            }
        }
        moves
    }

    /// Returns the hosts that have a process of the product.
    pub fn known(&self, others: &'a Others) -> BTreeSet<&'a str> {
        let servers = self.status.groups.iter().flat_map(|it| &it.servers);
        let addrs = (servers.map(|it| &it.addr))
            .chain(self.status.proxies.iter().map(|it| &it.admin_addr))
            .chain(self.status.sentinels.iter().map(|it| &it.addr))
            .chain(others.coordinators.iter().map(|it| &it.0))
            .chain(&others.dashboards);
        addrs.map(|it| host_of(it)).collect()
    }

    /// Returns what the product would lack if `host` stopped, together with the other drained ones.
    pub fn obstacles(&self, host: &str, others: &Others) -> Vec<String> {
        let status = self.status;
        let sentinels = status
            .sentinels
            .iter()
            .map(|it| (&it.addr, is_up(&it.health)));
        let proxies = status
            .proxies
            .iter()
            .map(|it| (&it.admin_addr, is_up(&it.health)));
        let coordinators = others.coordinators.iter().map(|it| (&it.0, it.1));
        let majority = others.coordinators.len() / 2 + 1;
        let kinds: [(_, _, Vec<_>); 4] = [
            ("sentinels", status.quorum, sentinels.collect()),
            (
                "members of the coordinator",
                majority,
                coordinators.collect(),
            ),
            ("proxies", 1, proxies.collect()),
            (
                "dashboards",
                1,
                others.dashboards.iter().map(|it| (it, true)).collect(),
            ),
        ];
        let lacks = |(kind, needed, all): (&str, usize, Vec<(&String, bool)>)| {
            let left = all.iter().filter(|it| it.1 && self.stays(it.0)).count();
            (left < needed && all.iter().any(|it| host_of(it.0) == host))
                .then(|| format!("{left} running {kind} would remain, and it takes {needed}"))
        };
        let moves = self.evacuations();
        let is_affected = |it: &&GroupStatus| {
            it.slots > 0 && it.servers.iter().any(|it| host_of(&it.addr) == host)
        };
        let groups = status.groups.iter().filter(is_affected);
        let of_groups = groups.filter_map(|it| self.obstacle_in(it, &moves));
        kinds
            .into_iter()
            .filter_map(lacks)
            .chain(of_groups)
            .collect()
    }

    fn obstacle_in(&self, group: &'a GroupStatus, moves: &[Switchover]) -> Option<String> {
        let (id, master) = (group.id, group.servers.first()?);
        let master = match moves.iter().find(|it| it.group == id) {
            Some(Switchover { from, to, .. }) => {
                if self.abilities(from).defect(self.abilities(to)).is_some() {
                    return Some(format!(
                        "{to} has a newer version than {from}, so group {id} would have no copy \
                         there until that is upgraded"
                    ));
                }
                to
            }
            None if !is_up(&master.health) => {
                return Some(format!("the master of group {id} does not answer"));
            }
            None if self.stays(&master.addr) => &master.addr,
            None if group.paused.is_some() => {
                return Some(format!("the failover of group {id} is paused"));
            }
            None => return Some(format!("group {id} has no replica in sync on another host")),
        };
        let follows = |it: &&str| self.abilities(it).defect(self.abilities(master)).is_none();
        let left = self
            .copies(group)
            .filter(|it| it != master)
            .filter(follows)
            .count();
        let write_ack = &self.stats.write_ack;
        let min = write_ack.sets.get(&id.to_string()).map_or(0, |it| it.min);
        let needed = usize::from(min.max(write_ack.mode.replicas()));
        (left < needed).then(|| {
            format!("group {id} would keep {left} replicas in sync, and its writes need {needed}")
        })
    }
}
