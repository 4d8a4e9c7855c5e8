//! The acknowledgement mode of a product: which one applies, what prevents it, and the in-sync sets
//! (`docs/design/0019-the-in-sync-set.md`).
//!
//! A change of mode never leaves writes unprotected: the new mode is in force before the old one
//! ends.

mod default;

use std::collections::{BTreeMap, BTreeSet};

use codis_core::api::{GroupSet, MasterFields, ProxyReport, SentinelStats, WriteAckSection};
use codis_core::defaults;
use codis_core::epoch::Epoch;
use codis_core::in_sync::{InSyncSet, Member};
use codis_core::model::{Group, Proxy};
use codis_core::paths::monitor_name;
use codis_core::records::Fence;
use codis_core::write_ack::WriteAck;

use crate::Edit;
use crate::records::aliases::Aliases;
use crate::sentinels::watchlist::WRITE_ACK_SYNC;
use crate::{Change, Cluster, Refusal};

pub use default::{ServerKind, awaits_default};

/// The records, the settings, and the last polls.
#[derive(Clone, Copy, Debug)]
pub struct Observed<'a> {
    /// `product_name`.
    pub product: &'a str,
    /// `proxy_write_ack` in `dashboard.toml`, if it has one.
    pub file: Option<WriteAck>,
    /// True unless `ha_lease` is off.
    pub has_leases: bool,
    /// The records.
    pub cluster: &'a Cluster,
    /// The sentinels' statistics, by address.
    pub sentinels: &'a BTreeMap<String, SentinelStats>,
    /// The proxies' statistics, by token.
    pub proxies: &'a BTreeMap<String, ProxyReport>,
    /// What is known of each server, by address. It matters only while [`awaits_default`].
    pub servers: &'a BTreeMap<String, ServerKind>,
    /// The other addresses of the servers.
    pub aliases: &'a Aliases,
    /// The addresses of the proxies and sentinels that are older than the last release.
    pub too_old: &'a BTreeSet<String>,
}

/// Returns the mode that an operator has written, in the records or as `file` in `dashboard.toml`.
pub fn written(cluster: &Cluster, file: Option<WriteAck>) -> Option<WriteAck> {
    cluster.fence().stored_mode().or(file)
}

/// Returns the mode of a product whose `dashboard.toml` has `file`.
pub fn mode(cluster: &Cluster, file: Option<WriteAck>) -> WriteAck {
    match written(cluster, file) {
        Some(mode) => mode,
        None if awaits_default(cluster, file) => WriteAck::Replicas(0),
        None => defaults::WRITE_ACK,
    }
}

/// Describes a sentinel or a proxy that does not support in-sync sets.
pub fn unsupported(kind: &str, addr: &str) -> String {
    let what = match kind {
        "sentinel" => "redis-sentinel or an older codis-sentinel",
        _ => "a Codis 3.2 proxy or an older codis-proxy",
    };
    format!("{kind}-[{addr}] is {what}: upgrade or remove it")
}

impl Observed<'_> {
    fn mode(&self) -> WriteAck {
        mode(self.cluster, self.file)
    }

    /// Stores the product's mode; `None` reverts to that of `dashboard.toml`, or to the default.
    pub fn store(&self, write_ack: Option<WriteAck>) -> Edit {
        let fence = self.cluster.fence();
        let Some(mode) = write_ack.or(self.file) else {
            return Ok(vec![Change::PutFence(default::of(fence, fence.sync))]);
        };
        let obstacles = match mode {
            WriteAck::Sync => self.obstacles(),
            WriteAck::Replicas(_) if self.cluster.placement().standby_zones().next().is_some() => {
                vec!["a standby zone needs \"sync\"; see codis-admin zone list".to_owned()]
            }
            WriteAck::Replicas(count) => self.short_groups(count),
        };
        if !obstacles.is_empty() {
            return Err(Refusal::WriteAck(mode, obstacles.join("; ")));
        }
        Ok(vec![Change::PutFence(Fence {
            write_ack,
            is_default: false,
            ..fence.clone()
        })])
    }

    /// Returns the record as it should be now: whether the sentinels must maintain in-sync sets,
    /// and whether the default has started.
    pub fn fence(&self) -> Fence {
        let held = self.cluster.fence();
        let sync = self.wants_sets() && held.leases;
        match written(self.cluster, self.file) {
            None => default::of(held, sync),
            Some(_) => Fence {
                write_ack: held.stored_mode(),
                is_default: false,
                sync,
                ..held.clone()
            },
        }
    }

    /// Returns true if `"sync"` is impossible even once all peers answer.
    pub fn excludes_sets(&self) -> bool {
        !(self.has_leases && self.cluster.has_sentinels() && self.unsupported().is_empty())
    }

    /// Returns true unless the records and all proxies have the mode. The sentinels do not count.
    pub fn is_changing(&self) -> bool {
        let mode = self.mode();
        self.cluster.fence().sync != (mode == WriteAck::Sync)
            || self.other_than(mode.replicas()).next().is_some()
            || (self.cluster.fence().leases && self.may_start_default())
    }

    /// Returns true if the sentinels should maintain in-sync sets now.
    fn wants_sets(&self) -> bool {
        if awaits_default(self.cluster, self.file) {
            return self.may_start_default() && self.default_obstacles().is_empty();
        }
        let has_sets = self.cluster.fence().sync;
        match self.mode() {
            WriteAck::Sync => has_sets || self.not_ready().is_empty(),
            WriteAck::Replicas(count) => has_sets && self.other_than(count).next().is_some(),
        }
    }

    /// Returns the proxies that must be sent the mode now.
    pub fn outdated_proxies(&self) -> Vec<&Proxy> {
        let mode = self.mode();
        let lacks_sets = mode == WriteAck::Sync && !self.without_set(&self.sets()).is_empty();
        if lacks_sets || self.is_default_near() {
            return Vec::new();
        }
        self.other_than(mode.replicas()).collect()
    }

    /// Returns the mode, why it is not in force, and the sets.
    pub fn section(&self) -> WriteAckSection {
        let (mode, sets) = (self.mode(), self.sets());
        let mut pending = match mode {
            WriteAck::Sync if !self.cluster.fence().sync => self.not_ready(),
            WriteAck::Sync => [self.unsupported(), self.idle_sentinels()].concat(),
            WriteAck::Replicas(_) => Vec::new(),
        };
        let is_default = written(self.cluster, self.file).is_none();
        let (mut waits_for, mut is_starting) = (Vec::new(), false);
        if awaits_default(self.cluster, self.file) {
            (waits_for, is_starting) = (self.default_waits_for(), self.is_default_near());
        } else if pending.is_empty() && is_default {
            waits_for = self.in_progress(&sets);
            is_starting = !waits_for.is_empty();
        } else if pending.is_empty() {
            pending = self.in_progress(&sets);
        }
        WriteAckSection {
            mode,
            stored: self.cluster.fence().stored_mode().is_some(),
            is_default,
            pending,
            waits_for,
            is_starting,
            sets,
        }
    }

    /// Returns the steps of a change that are not done yet.
    fn in_progress(&self, sets: &BTreeMap<String, GroupSet>) -> Vec<String> {
        let mode = self.mode();
        let groups: Vec<String> = match mode {
            WriteAck::Sync => self.without_set(sets),
            WriteAck::Replicas(_) => sets.keys().cloned().collect(),
        };
        let groups = groups.iter().map(|group| {
            format!("group-[{group}] changes its mode when its master and most sentinels answer")
        });
        let proxies = self.other_than(mode.replicas()).map(|proxy| {
            let addr = &proxy.admin_addr;
            format!("proxy-[{addr}] has not accepted the mode (see the log of the dashboard)")
        });
        groups.chain(proxies).collect()
    }

    /// Returns why in-sync sets cannot be enabled yet. A sentinel shows that it supports them only
    /// for a group that it monitors.
    fn not_ready(&self) -> Vec<String> {
        let obstacles = self.obstacles();
        let has_monitors = |addr: &String| {
            self.answer_of(addr)
                .is_some_and(|it| !it.sentinel.is_empty())
        };
        let are_ready = self.cluster.sentinel().servers.iter().all(has_monitors);
        if obstacles.is_empty() && !(are_ready && self.cluster.fence().leases) {
            let why = "the sentinels monitor no group yet (codis-admin group add-server)";
            return vec![why.to_owned()];
        }
        obstacles
    }

    /// Returns why `sync` is refused. A peer that does not answer may not support it.
    fn obstacles(&self) -> Vec<String> {
        if !self.has_leases {
            return vec!["ha_lease is \"off\" in dashboard.toml: set it to \"auto\"".to_owned()];
        }
        if !self.cluster.has_sentinels() {
            return vec!["the product has no sentinels (codis-admin sentinel add)".to_owned()];
        }
        let silent = |kind, addr| format!("{kind}-[{addr}] does not answer: start or remove it");
        let sentinels = self.cluster.sentinel().servers.iter();
        let sentinels = sentinels.filter(|addr| self.answer_of(addr).is_none());
        let proxies = self
            .cluster
            .proxies()
            .filter(|it| self.replicas_of(it).is_none());
        let mut obstacles = self.unsupported();
        obstacles.extend(sentinels.map(|addr| silent("sentinel", addr)));
        obstacles.extend(proxies.map(|proxy| silent("proxy", &proxy.admin_addr)));
        obstacles
    }

    fn unsupported(&self) -> Vec<String> {
        let lacks_sets = |addr: &&String| {
            let mut monitors = self
                .answer_of(addr)
                .into_iter()
                .flat_map(|it| it.sentinel.values());
            self.too_old.contains(*addr)
                || monitors.any(|it| !it.master.contains_key(WRITE_ACK_SYNC))
        };
        let sentinels = self.cluster.sentinel().servers.iter().filter(lacks_sets);
        let proxies = self.cluster.proxies().filter(|it| {
            self.too_old.contains(&it.admin_addr) || self.replicas_of(it) == Some(None)
        });
        let sentinels = sentinels.map(|addr| unsupported("sentinel", addr));
        sentinels
            .chain(proxies.map(|it| unsupported("proxy", &it.admin_addr)))
            .collect()
    }

    /// Describes the sentinels that monitor no group. The dashboard sends none to unsupported ones.
    fn idle_sentinels(&self) -> Vec<String> {
        let has_servers = self.cluster.groups().any(|it| !it.servers.is_empty());
        let is_idle = |addr: &&String| {
            has_servers
                && self
                    .answer_of(addr)
                    .is_some_and(|it| it.sentinel.is_empty())
        };
        let idle = self.cluster.sentinel().servers.iter().filter(is_idle);
        let describe = |addr| {
            format!(
                "sentinel-[{addr}] monitors no group: if it is redis-sentinel or an older \
                 codis-sentinel, upgrade or remove it"
            )
        };
        idle.map(describe).collect()
    }

    /// Describes the groups whose writes would all fail with `count` required replicas.
    fn short_groups(&self, count: u8) -> Vec<String> {
        let has_slots = |group: &&Group| !self.cluster.slot_ids(group.id).is_empty();
        let is_short = |group: &&Group| count > 0 && group.servers.len() <= usize::from(count);
        let short = self.cluster.groups().filter(is_short).filter(has_slots);
        short
            .map(|it| format!("group-[{}] has too few replicas: add some", it.id))
            .collect()
    }

    fn answers(&self) -> impl Iterator<Item = &SentinelStats> {
        let sentinels = self.cluster.sentinel().servers.iter();
        sentinels.filter_map(|addr| self.answer_of(addr))
    }

    fn answer_of(&self, sentinel: &str) -> Option<&SentinelStats> {
        self.sentinels
            .get(sentinel)
            .filter(|it| it.error.is_none() && !it.timeout)
    }

    /// Returns what a proxy reports as its required number of replicas, if it answers.
    fn replicas_of(&self, proxy: &Proxy) -> Option<Option<u16>> {
        let report = self
            .proxies
            .get(&proxy.token)
            .filter(|it| it.age_ms.is_none())?;
        Some(report.stats.as_ref()?.write_ack)
    }

    /// Returns the proxies that report a number other than `count`.
    fn other_than(&self, count: u8) -> impl Iterator<Item = &Proxy> {
        let differs = move |it: &&Proxy| {
            self.replicas_of(it)
                .flatten()
                .is_some_and(|it| it != u16::from(count))
        };
        self.cluster.proxies().filter(differs)
    }

    fn monitors(&self, group: u32) -> Vec<&MasterFields> {
        let name = monitor_name(self.product, group);
        let answers = self.answers();
        answers
            .filter_map(|it| Some(&it.sentinel.get(&name)?.master))
            .collect()
    }

    /// Returns the groups that a sentinel reports without a set.
    fn without_set(&self, sets: &BTreeMap<String, GroupSet>) -> Vec<String> {
        let groups = self
            .cluster
            .groups()
            .filter(|it| !self.monitors(it.id).is_empty());
        groups
            .map(|it| it.id.to_string())
            .filter(|id| !sets.contains_key(id))
            .collect()
    }

    /// Returns the set of each group that has one, by group id.
    pub fn sets(&self) -> BTreeMap<String, GroupSet> {
        let of_group = |group: &Group| Some((group.id.to_string(), self.set(group.id)?));
        self.cluster.groups().filter_map(of_group).collect()
    }

    /// Returns true if the sentinels know that a member no longer has the acknowledged writes. It
    /// stays in the set while its master is down.
    fn is_void(&self, group: u32, member: &Member) -> bool {
        let name = monitor_name(self.product, group);
        let answers = self.answers();
        let replicas = answers
            .filter_map(|it| it.sentinel.get(&name))
            .flat_map(|it| &it.slaves);
        let mut own = replicas.filter(|it| it.get("name") == Some(&member.addr.to_string()));
        own.any(|it| {
            it.get("promotion-refused")
                .is_some_and(|it| it.contains("needs-force"))
        })
    }

    /// Returns the set of the highest epoch that a sentinel reports.
    pub fn set(&self, group: u32) -> Option<GroupSet> {
        let number = |fields: &MasterFields, name| fields.get(name)?.parse::<u64>().ok();
        let mut monitors = self.monitors(group);
        let epoch = monitors
            .iter()
            .filter_map(|it| number(it, "config-epoch"))
            .max()?;
        monitors.retain(|it| number(it, "config-epoch") == Some(epoch));
        let mut set: InSyncSet = monitors
            .iter()
            .find_map(|it| it.get("in-sync-set")?.parse().ok())?;
        set.members.retain(|member| !self.is_void(group, member));
        let on_record = |addr: String| self.aliases.server_at(&addr).unwrap_or(&addr).to_owned();
        // A sentinel counts from its own start.
        let empty_for = monitors
            .iter()
            .filter_map(|it| number(it, "in-sync-empty-time"))
            .max();
        Some(GroupSet {
            epoch: Epoch(epoch),
            members: set
                .members
                .iter()
                .map(|it| on_record(it.addr.to_string()))
                .collect(),
            min: set.min,
            single_copy_ms: set.members.is_empty().then(|| empty_for.unwrap_or(0)),
        })
    }
}

#[cfg(test)]
mod tests;
