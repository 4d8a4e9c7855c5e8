//! Read access to the statistics, as the checks need it.

use std::collections::BTreeMap;

use super::Facts;
pub(crate) use codis_core::addr::host_of as host;
use codis_core::api::{Blocked, GroupSet, MasterFields, Stats};
pub(crate) use codis_core::api::{Down, Info, Poll};
use codis_core::paths::monitor_name;

/// The input of the checks.
#[derive(Debug)]
pub(super) struct Observed<'a> {
    pub stats: &'a Stats,
    pub facts: &'a Facts<'a>,
    slots: BTreeMap<u32, usize>,
}

impl<'a> Observed<'a> {
    pub(crate) fn new(stats: &'a Stats, facts: &'a Facts<'a>) -> Self {
        let mut slots = BTreeMap::new();
        for slot in &stats.slots {
            *slots.entry(slot.group_id).or_default() += 1;
        }
        Self {
            stats,
            facts,
            slots,
        }
    }

    /// Returns the number of slots that a group owns; for group 0, the number of offline slots.
    pub(crate) fn slots_of(&self, group: u32) -> usize {
        self.slots.get(&group).copied().unwrap_or(0)
    }

    /// Returns the ids of the groups that own slots.
    pub(crate) fn owners(&self) -> impl Iterator<Item = u32> {
        self.slots.keys().copied().filter(|group| *group != 0)
    }

    pub(crate) fn in_sync_set(&self, group: u32) -> Option<&'a GroupSet> {
        self.stats.write_ack.sets.get(&group.to_string())
    }

    pub(crate) fn blocked(&self, group: u32) -> &'a [Blocked] {
        let reasons = self.stats.group.blocked.get(&group.to_string());
        reasons.map_or(&[], Vec::as_slice)
    }

    /// Returns true if a server answers, and has keys.
    pub(crate) fn has_keys(&self, addr: &str) -> bool {
        self.stats
            .server_poll(addr)
            .up()
            .is_some_and(Info::has_keys)
    }

    /// Returns each sentinel that answers, with its monitor of the group if it has one.
    pub(crate) fn monitors(&self, group: u32) -> Vec<(&'a str, Option<&'a MasterFields>)> {
        let name = monitor_name(self.facts.product, group);
        let monitor = |addr: &'a String| {
            let monitored = self.stats.sentinel_poll(addr).up()?.sentinel.get(&name);
            Some((addr.as_str(), monitored.map(|it| &it.master)))
        };
        let sentinels = self.stats.sentinels.model.servers.iter();
        sentinels.filter_map(monitor).collect()
    }

    /// Returns the address and the state of every server, sentinel and proxy.
    pub(crate) fn processes(&self) -> impl Iterator<Item = (&'a str, Poll<'a, ()>)> {
        let stats = self.stats;
        let servers = stats.group.models.iter().flat_map(|group| &group.servers);
        let servers = servers.map(|it| (&*it.addr, stats.server_poll(&it.addr).state()));
        let sentinels = stats.sentinels.model.servers.iter();
        let sentinels = sentinels.map(|it| (it.as_str(), stats.sentinel_poll(it).state()));
        let proxies = stats.proxy.models.iter();
        let proxies = proxies.map(|it| (&*it.admin_addr, stats.proxy_poll(it).state()));
        servers.chain(sentinels).chain(proxies)
    }

    pub(crate) fn lacks_polls(&self) -> bool {
        self.processes().any(|it| matches!(it.1, Poll::Pending))
    }

    /// Returns the time of the oldest current answer of a sentinel, a proxy or a server of `group`.
    pub(crate) fn oldest_poll(&self, group: Option<u32>) -> i64 {
        let stats = self.stats;
        let record = stats.group.models.iter().filter(|it| Some(it.id) == group);
        let servers = record.flat_map(|it| &it.servers);
        let servers = servers.filter_map(|it| stats.group.stats.get(&it.addr));
        let times = servers
            .map(|it| (it.unixtime, it.age_ms))
            .chain(
                stats
                    .sentinels
                    .stats
                    .values()
                    .map(|it| (it.unixtime, it.age_ms)),
            )
            .chain(
                stats
                    .proxy
                    .stats
                    .values()
                    .map(|it| (it.unixtime, it.age_ms)),
            );
        let current = times.filter_map(|(time, age)| age.is_none().then_some(time));
        current.min().unwrap_or(self.facts.now)
    }
}

/// Returns the time of the newest poll.
pub(super) fn newest_poll(stats: &Stats) -> Option<i64> {
    let servers = stats.group.stats.values().map(|it| it.unixtime);
    let proxies = stats.proxy.stats.values().map(|it| it.unixtime);
    servers.chain(proxies).max()
}
