//! Places the processes of a cluster on its hosts. Nothing here does I/O.

mod removal;
mod speed;
#[cfg(test)]
pub(crate) mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use anyhow::{Context as _, anyhow, bail, ensure};
use codis_core::addr::host_of;
use codis_core::defaults;
use codis_core::units::ByteSize;

use super::description::port_of;
use crate::apply::cluster::{Cluster, Host, Role};
use crate::apply::file::{self, Description, Place, Roles};
use crate::apply::list;
use crate::apply::settings::Settings;

const SERVER_PORT: u16 = 6379;
const SENTINEL_PORT: u16 = 26379;
/// The number of sentinels, and of members of etcd.
const VOTERS: usize = 3;
const DASHBOARDS: usize = 2;
/// From this many hosts on, the servers have hosts of their own.
const SEPARATE_FROM: usize = 6;
/// `repl-backlog-size` of the shipped file, which counts against `maxmemory`.
const BACKLOG_MIB: i64 = 64;
const MAXMEMORY_MIN_MIB: i64 = 256;

/// A host as the command line names it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Machine {
    pub address: Ipv4Addr,
    pub name: Option<String>,
    pub zone: Option<String>,
}

/// A description that has hosts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Layout {
    /// Without its `cluster`.
    pub wanted: Description,
    pub cluster: Cluster,
}

impl Layout {
    /// Returns an error if the description has no hosts, or is not safe.
    pub(crate) fn of(wanted: &Description) -> anyhow::Result<Self> {
        let layout = Self::unchecked(wanted);
        let layout = layout.context("it has no [cluster], so `init` has not written it")?;
        super::refuse(&layout.wanted.problems(&layout.cluster))?;
        Ok(layout)
    }

    /// Returns `None` if the description has no hosts.
    pub(crate) fn unchecked(wanted: &Description) -> Option<Self> {
        let mut wanted = wanted.clone();
        let cluster = wanted.cluster.take()?;
        Some(Self { wanted, cluster })
    }

    pub(crate) fn parse(text: &str) -> anyhow::Result<Self> {
        Self::of(&file::parse(text).map_err(|it| anyhow!(list(&it)))?)
    }

    /// Returns true if `host` runs the follower of the backups. The host of a sentinel stays in
    /// its place when others are added or removed.
    pub(crate) fn follows_backup(&self, host: &Host) -> bool {
        let last = self.wanted.all_sentinels().last();
        self.cluster
            .backup
            .as_ref()
            .is_some_and(|it| match it.host {
                Some(address) => address == host.address,
                None => last.is_some_and(|it| host.is_named(host_of(it))),
            })
    }

    /// Places all but the groups. `cluster` has no hosts yet.
    pub(crate) fn new(
        cluster: Cluster,
        machines: &[Machine],
        pins_db0: bool,
    ) -> anyhow::Result<Self> {
        ensure!(
            machines.len() >= VOTERS,
            "name three hosts or more: with fewer, the loss of one would stop the cluster"
        );
        let databases = u16::from(!pins_db0)..=15;
        let wanted = Description {
            groups: BTreeMap::new(),
            sentinels: None,
            spares: None,
            zones: machines[0].zone.as_ref().map(|_| BTreeMap::new()),
            roles: Roles::default(),
            pins: Some(databases.map(|db| (db, Place::Any)).collect()),
            // With a written mode, `apply` waits until it is in force.
            write_ack: Some(defaults::WRITE_ACK),
            rebalance: true,
            returning: BTreeSet::new(),
            cluster: None,
        };
        let mut layout = Self { wanted, cluster };
        let is_separate = machines.len() >= SEPARATE_FROM;
        let voters = voters(machines, is_separate);
        for (index, machine) in machines.iter().enumerate() {
            let rank = voters.iter().position(|it| *it == index);
            let roles = [
                (
                    rank.is_some() && layout.cluster.coordinator.is_none(),
                    Role::Etcd,
                ),
                (rank.is_some_and(|it| it < DASHBOARDS), Role::Dashboard),
                (rank.is_some() || !is_separate, Role::Proxy),
            ];
            let roles = roles.into_iter().filter(|it| it.0).map(|it| it.1);
            layout.push(machine, roles.collect())?;
            if rank.is_some() {
                let sentinel = format!("{}:{SENTINEL_PORT}", machine.address);
                layout
                    .wanted
                    .sentinels
                    .get_or_insert_default()
                    .push(sentinel);
            }
        }
        Ok(layout)
    }

    /// Adds a host without a sentinel and etcd. It has a proxy if the other hosts of servers do.
    pub(crate) fn add_host(&mut self, machine: &Machine) -> anyhow::Result<()> {
        let has_proxy = self.server_hosts().iter().any(|it| it.has(Role::Proxy));
        self.push(
            machine,
            has_proxy.then_some(Role::Proxy).into_iter().collect(),
        )
    }

    fn push(&mut self, machine: &Machine, roles: BTreeSet<Role>) -> anyhow::Result<()> {
        self.check_unused(machine)?;
        match (&mut self.wanted.zones, &machine.zone) {
            (Some(zones), Some(zone)) => {
                drop(zones.insert(machine.address.to_string(), zone.clone()))
            }
            (None, None) => {}
            _ => bail!("name the zone of every host, as in HOST@ZONE, or of none"),
        }
        self.forget_removed(machine);
        self.cluster.hosts.push(Host {
            address: machine.address,
            name: machine.name.clone(),
            roles,
            replaces: BTreeSet::new(),
            settings: Settings::default(),
        });
        Ok(())
    }

    fn check_unused(&self, Machine { address, name, .. }: &Machine) -> anyhow::Result<()> {
        for host in &self.cluster.hosts {
            let label = host.label();
            ensure!(
                host.address != *address,
                "two hosts have the address {address}"
            );
            ensure!(
                name.is_none() || host.name != *name,
                "{label} has the address {} already: if it is lost, use --replace \
                 {label}={address}",
                host.address
            );
            ensure!(
                !host.replaces.contains(address),
                "{address} was replaced by {label}: once `apply` has succeeded, delete it from \
                 `replaces` in cluster.toml, and repeat this"
            );
        }
        Ok(())
    }

    /// Returns the hosts that take servers: all, unless those of the sentinels have none.
    pub(crate) fn server_hosts(&self) -> Vec<Host> {
        let (wanted, hosts) = (&self.wanted, &self.cluster.hosts);
        let is_voter = |host: &Host| wanted.sentinel_port(host).is_some();
        let is_separate = match wanted.groups.is_empty() {
            true => hosts.len() >= SEPARATE_FROM,
            false => !(hosts.iter()).any(|it| is_voter(it) && !wanted.server_ports(it).is_empty()),
        };
        let taking = hosts.iter().filter(|it| !(is_separate && is_voter(it)));
        taking.cloned().collect()
    }

    /// Adds groups. The hosts with the fewest servers get them, and the masters come first.
    pub(crate) fn add_groups(&mut self, count: usize, replicas: usize) -> anyhow::Result<()> {
        let hosts = self.server_hosts();
        let first = self.wanted.groups.keys().last().map_or(1, |it| it + 1);
        let ids: Vec<u32> = (first..).take(count).collect();
        for removed in &mut self.cluster.removed {
            removed.groups.retain(|it| !ids.contains(it));
        }
        let sites = self.sites();
        for copy in 0..=replicas {
            let mut hosts = hosts.clone();
            let site = sites.get(copy).and_then(Option::as_ref);
            hosts.retain(|it| self.wanted.site_of(&it.address.to_string()) == site);
            let has_standby = sites.iter().any(Option::is_some);
            for &id in &ids {
                let host = self.host_for(id, &hosts, has_standby).with_context(|| {
                    let zones = self.wanted.zones.as_ref().filter(|_| !has_standby);
                    let kind = zones.map_or("hosts", |_| "zones");
                    format!(
                        "the {} copies of a group need as many {kind} with servers, and there are \
                         {copy}: add {kind}, or lower --replicas",
                        replicas + 1
                    )
                })?;
                self.add_server(id, host)?;
            }
        }
        Ok(())
    }

    fn add_server(&mut self, group: u32, host: &Host) -> anyhow::Result<()> {
        let used = self.wanted.server_ports(host);
        let first_port = self.wanted.all_servers().map(|it| port_of(it)).min();
        let mut ports = first_port.unwrap_or(SERVER_PORT)..=u16::MAX;
        let port = ports.find(|it| !used.contains(it));
        let addr = host.addr(port.context("no port is left")?);
        self.wanted.groups.entry(group).or_default().push(addr);
        Ok(())
    }

    /// Returns the standby zone of each copy of the last group, the active ones first.
    fn sites(&self) -> Vec<Option<String>> {
        let last = self.wanted.groups.values().last().into_iter().flatten();
        let mut sites = Vec::from_iter(last.map(|it| self.wanted.site_of(host_of(it)).cloned()));
        sites.sort();
        sites
    }

    fn host_for<'a>(
        &self,
        group: u32,
        hosts: &'a [Host],
        may_share_zone: bool,
    ) -> Option<&'a Host> {
        let wanted = &self.wanted;
        let has_copy = |host: &Host| {
            let address = host.address.to_string();
            wanted
                .servers(group)
                .iter()
                .any(|it| host_of(it) == address)
        };
        let zone = |host: &Host| {
            wanted
                .zone_of(host)
                .cloned()
                .unwrap_or_else(|| host.label())
        };
        let taken = BTreeSet::from_iter(hosts.iter().filter(|it| has_copy(it)).map(zone));
        // Among equal hosts, the next one after the master.
        let master = wanted.servers(group).first().map(|it| host_of(it));
        let start = (hosts.iter()).position(|it| Some(&*it.address.to_string()) == master);
        let ring = hosts
            .iter()
            .cycle()
            .skip(start.unwrap_or(0))
            .take(hosts.len());
        let shares_zone = |host: &Host| taken.contains(&zone(host));
        let free = ring.filter(|it| !has_copy(it) && (may_share_zone || !shares_zone(it)));
        free.min_by_key(|it| (shares_zone(it), wanted.server_ports(it).len()))
    }

    pub(crate) fn pins_db0(&self) -> bool {
        (self.wanted.pins.as_ref()).is_some_and(|it| it.contains_key(&0))
    }

    /// Sets `maxmemory` for this much data. The data of a store takes three quarters of it.
    pub(crate) fn size_for(&mut self, data: ByteSize) {
        let groups = if self.pins_db0() {
            1
        } else {
            self.wanted.groups.len()
        };
        let share = (data.bytes() >> 20) / i64::try_from(groups.max(1)).unwrap_or(i64::MAX);
        let room = if self.cluster.is_cache { 0 } else { share / 3 };
        let mib = (share + room + BACKLOG_MIB).max(MAXMEMORY_MIN_MIB);
        self.cluster.maxmemory = ByteSize::from_mib(mib);
    }

    /// Puts `machine` in the place of the host at `lost`, with its roles, ports and zone.
    pub(crate) fn replace(&mut self, lost: Ipv4Addr, machine: &Machine) -> anyhow::Result<()> {
        let hosts = &mut self.cluster.hosts;
        let index = hosts.iter().position(|it| it.address == lost);
        let index = index.with_context(|| format!("no host has the address {lost}"))?;
        let mut host = hosts.remove(index);
        self.check_unused(machine)?;
        (host.address, host.name) = (machine.address, machine.name.clone());
        host.replaces.insert(lost);
        self.forget_removed(machine);
        let follower = self.cluster.backup.iter_mut().flat_map(|it| &mut it.host);
        (follower.filter(|it| **it == lost)).for_each(|it| *it = machine.address);
        let (wanted, old) = (&mut self.wanted, lost.to_string());
        let lists = wanted.groups.values_mut();
        let lists = lists.chain(&mut wanted.sentinels).chain(&mut wanted.spares);
        for addr in lists.flatten().filter(|it| host_of(it) == old) {
            *addr = host.addr(port_of(addr));
        }
        let zone = wanted.zones.as_mut().and_then(|zones| zones.remove(&old));
        if let Some(zone) = machine.zone.clone().or(zone) {
            let zones = wanted.zones.get_or_insert_default();
            zones.insert(host.address.to_string(), zone);
        }
        self.cluster.hosts.insert(index, host);
        Ok(())
    }

    /// Returns a zone with so many sentinels that its loss stops the cluster.
    pub(crate) fn critical_zone(&self) -> Option<&String> {
        let hosts = self.cluster.hosts.iter();
        let voters = hosts.filter(|it| self.wanted.sentinel_port(it).is_some());
        let zones: Vec<&String> = voters.filter_map(|it| self.wanted.zone_of(it)).collect();
        let count = |zone: &String| zones.iter().filter(|it| **it == zone).count();
        zones
            .iter()
            .copied()
            .find(|it| 2 * count(it) >= zones.len())
    }
}

/// Returns the indexes of the hosts for sentinels and etcd, in as many zones as possible. Those
/// for the dashboards come first.
fn voters(machines: &[Machine], from_the_end: bool) -> Vec<usize> {
    let mut order: Vec<usize> = (0..machines.len()).collect();
    if from_the_end {
        order.reverse();
    }
    let mut zones = BTreeSet::new();
    let (first, others): (Vec<usize>, Vec<usize>) = order.into_iter().partition(|index| {
        let zone = machines[*index].zone.as_ref();
        zone.is_none_or(|zone| zones.insert(zone))
    });
    first.into_iter().chain(others).take(VOTERS).collect()
}
