//! Decides whether the product survives without a host or a zone, and where masters go.
//!
//! See `docs/design/0030-daily-operations.md`.

mod balance;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use codis_core::addr::host_of;
use codis_core::api::{GroupStatus, Health, HostStatus, Stats, Status, Switchover, ZoneStatus};
use codis_core::applies::Abilities;
use codis_core::sickness::Sickness;
use codis_core::sites::Role;

use crate::judge::{self, Harm, Process, Product};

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
    /// The members of the coordinator, and whether each works.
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

    fn role(&self, addr: &str) -> Role {
        (self.stats.placement).role_at(addr, &self.stats.group.models)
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
            .filter(|it| !self.stats.is_disabled(&it.addr))
            .map(|it| it.addr.as_str())
    }

    /// Returns the copies that a switchover could promote now.
    fn candidates(&self, group: &'a GroupStatus) -> impl Iterator<Item = &'a str> {
        let is_open =
            group.paused.is_none() && group.servers.iter().take(1).all(|it| is_up(&it.health));
        self.copies(group)
            .filter(move |it| is_open && self.field(it, "slave_priority") != Some("0"))
            .filter(|it| self.role(it) != Role::Standby)
    }

    fn is_harmful(&self, master: &str, successor: &str) -> bool {
        let [old, new] = [master, successor].map(|it| judge::Server::polled(it, self.stats));
        judge::of_successor(&old, &new).is_some()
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
        self.switchovers(|master| !self.stays(master), |_, _, _| true)
    }

    /// Returns those, the switchovers from full disks, and those to zones with a better role.
    pub fn relocations(&self) -> Vec<Switchover> {
        let is_better = |group, master: &str, to: &str| {
            !self.stays(master)
                || (self.stats.sickness(master) == Some(Sickness::DiskFull)
                    && self.stats.sickness(to).is_none()
                    && !self.is_harmful(master, to))
                || (self.role(to) < self.role(master)
                    && !self.is_harmful(master, to)
                    && self.keeps_copies(group, master, to))
        };
        self.switchovers(|_| true, is_better)
    }

    /// Returns true unless a switchover would cost the group a member: the old master could not
    /// follow the new one, or it becomes distant before a second active server has joined.
    fn keeps_copies(&self, group: &'a GroupStatus, master: &str, to: &str) -> bool {
        if self.role(master) != Role::Standby {
            return self.abilities(master).defect(self.abilities(to)).is_none();
        }
        let running = group.servers.iter().filter(|it| {
            is_up(&it.health)
                && self.role(&it.addr) != Role::Standby
                && self.stays(&it.addr)
                && self.field(&it.addr, "slave_priority") != Some("0")
        });
        self.candidates(group).count() >= running.count().min(2)
    }

    /// Returns the best switchover of each master that `may_move`. `is_due` judges a group, its
    /// master and a candidate.
    fn switchovers(
        &self,
        may_move: impl Fn(&str) -> bool,
        is_due: impl Fn(&'a GroupStatus, &str, &str) -> bool,
    ) -> Vec<Switchover> {
        let (mut counts, mut moves) = (self.masters_by_host(), Vec::new());
        for group in &self.status.groups {
            let Some(master) = group.servers.first().filter(|it| may_move(&it.addr)) else {
                continue;
            };
            // The oldest version first, because the others can replicate it.
            let rank = |it: &&str| {
                let (version, count) = (self.abilities(it).version, counts.get(host_of(it)));
                let is_harmful = self.is_harmful(&master.addr, it);
                (is_harmful, self.role(it), version, count.copied())
            };
            let due = self.candidates(group);
            let due = due.filter(|it| is_due(group, &master.addr, it));
            if let Some(to) = due.min_by_key(rank) {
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
            .chain(&self.stats.placement.spares)
            .chain(others.coordinators.iter().map(|it| &it.0))
            .chain(&others.dashboards);
        addrs.map(|it| host_of(it)).collect()
    }

    /// Returns the product before any host has stopped.
    fn running(&self, others: &Others) -> Product {
        let mut product = Product::observed(self.status, self.stats);
        let members = others.coordinators.iter();
        product.coordinators = members.map(|it| Process::new(&it.0, it.1)).collect();
        let dashboards = others.dashboards.iter();
        product.dashboards = dashboards.map(|it| Process::new(it, true)).collect();
        product
    }

    /// Returns the product after the drained hosts have stopped, except for `running`.
    pub fn product(&self, others: &Others, running: Option<&str>) -> Product {
        let mut product = self.running(others);
        for host in self.drained.iter().filter(|it| Some(**it) != running) {
            product.stop(host);
        }
        product
    }

    /// Returns what the product would lack if `host` stopped, together with the other drained ones.
    pub fn obstacles(&self, host: &'a str, others: &Others) -> Vec<String> {
        texts(&self.losing(&self.running(others), &[host].into()))
    }

    /// Returns each host and each zone with what its loss would break.
    pub fn if_lost(&self, others: &'a Others) -> (Vec<HostStatus>, Vec<ZoneStatus>) {
        let (placement, product) = (&self.stats.placement, self.running(others));
        let zones = placement.zones_of(&self.stats.group.models);
        let mut by_zone: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
        for host in self.known(others) {
            let zone = zones.get(host).copied().unwrap_or_default();
            by_zone.entry(zone).or_default().insert(host);
        }
        let (mut hosts, mut zones) = (Vec::new(), Vec::new());
        for (zone, own) in by_zone {
            hosts.extend(own.iter().map(|host| {
                let harms = self.losing(&product, &[*host].into());
                HostStatus {
                    host: (*host).to_owned(),
                    zone: zone.to_owned(),
                    if_lost: texts(&harms),
                    if_lost_codes: harms.iter().map(|it| it.code.to_owned()).collect(),
                }
            }));
            zones.extend((!zone.is_empty()).then(|| ZoneStatus {
                zone: zone.to_owned(),
                if_lost: texts(&self.losing(&product, &own)),
            }));
        }
        (hosts, zones)
    }

    /// Returns what `product` would lack without the `lost` hosts, and the drained ones.
    fn losing(&self, product: &Product, lost: &BTreeSet<&'a str>) -> Vec<Harm> {
        let mut before = product.around(lost);
        // Sentinels that are not on record raise the votes that a failover needs.
        before.quorum = self.status.quorum;
        self.drained.difference(lost).for_each(|it| before.stop(it));
        let mut after = before.clone();
        lost.iter().for_each(|it| after.stop(it));
        let drained = &self.drained | lost;
        for Switchover { from, to, .. } in (Self { drained, ..*self }).evacuations() {
            after.promote(&to);
            if !lost.contains(host_of(&from)) {
                before.promote(&to);
            }
        }
        judge::harms(&before, &after)
    }
}

fn texts(harms: &[Harm]) -> Vec<String> {
    harms.iter().map(ToString::to_string).collect()
}
