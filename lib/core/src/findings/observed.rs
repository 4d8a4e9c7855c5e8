//! Read access to the statistics, as the checks need it.

use std::collections::BTreeMap;

use super::{Facts, Probes};
pub(super) use crate::addr::host_of as host;
use crate::api::databases;
use crate::api::{Blocked, GroupSet, MasterFields, ProxyStats, RemoteError, SentinelStats, Stats};
use crate::model::Proxy;
use crate::paths::monitor_name;

const TIMEOUT: &str = "no answer in time";

/// The result of the last poll of a process.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Poll<'a, T> {
    /// It has not been polled yet, or not recently.
    Pending,
    Down(Down<'a>),
    Up(T),
}

/// A process that does not answer.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Down<'a> {
    pub error: &'a str,
    /// Its last answer, in seconds since 1970.
    pub since: i64,
}

impl Down<'_> {
    /// Returns true if the process may only be busy.
    pub fn is_timeout(self) -> bool {
        self.error == TIMEOUT
    }

    /// Returns true if the host answers, and no process listens at the port.
    pub fn is_refused(self) -> bool {
        self.error.contains("refused")
    }

    /// Returns true if the process runs, and a certificate or a TLS setting is the obstacle.
    pub fn is_tls(self) -> bool {
        super::is_tls_failure(self.error)
    }

    /// Returns true if the process runs, and refuses the login.
    pub fn is_login(self) -> bool {
        crate::probes::is_refused_login(self.error)
    }
}

/// The fields of `INFO`, or of `SENTINEL MASTER`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Info<'a>(pub &'a BTreeMap<String, String>);

impl<'a> Info<'a> {
    pub fn text(self, name: &str) -> &'a str {
        self.0.get(name).map_or("", String::as_str)
    }

    /// Returns 0 for a field that is missing.
    pub fn number(self, name: &str) -> u64 {
        self.text(name).parse().unwrap_or(0)
    }

    /// Returns true if the companion makes it refuse writes, because its disk is nearly full.
    pub fn keeps_reserve(self) -> bool {
        self.text(crate::sickness::FIELD) == crate::sickness::Sickness::DiskFull.as_str()
            && !self.text("min_slaves_good_slaves").is_empty()
    }

    /// Returns true if the server is receiving or loading a full copy of its master.
    pub fn is_syncing(self) -> bool {
        self.text("master_sync_in_progress") == "1" || self.text("loading") == "1"
    }

    pub fn has_keys(self) -> bool {
        self.0.keys().any(|it| it.starts_with("db"))
    }

    /// Returns the number of keys in all databases.
    pub fn keys(self) -> u64 {
        self.0.values().filter_map(|it| databases::keys(it)).sum()
    }

    pub fn is_replica(self) -> bool {
        self.text("role") == "slave"
    }

    /// Returns true if this server is a replica of the one at `addr`, possibly under another name.
    pub fn follows(self, addr: &str, master: Option<Self>) -> bool {
        let stream = self
            .0
            .get("master_replid")
            .filter(|_| self.text("master_link_status") == "up");
        self.text("master_addr") == addr
            || (stream.is_some() && stream == master.and_then(|it| it.0.get("master_replid")))
    }

    /// Returns the bytes by which this replica is behind, if it has the stream of `master`.
    pub fn lag(self, master: Self) -> Option<u64> {
        let offset: u64 = self.text("slave_repl_offset").parse().ok()?;
        (self.text("master_replid") == master.text("master_replid"))
            .then(|| master.number("master_repl_offset").saturating_sub(offset))
    }
}

impl<'a, T> Poll<'a, T> {
    fn new(
        answer: Option<T>,
        error: Option<&'a RemoteError>,
        timeout: bool,
        (unixtime, age_ms): (i64, Option<u64>),
    ) -> Self {
        if error.is_some() || timeout {
            return Self::Down(Down {
                error: error.map_or(TIMEOUT, |it| &it.cause),
                since: unixtime.saturating_sub_unsigned(age_ms.unwrap_or(0) / 1000),
            });
        }
        let recent = answer.filter(|_| age_ms.is_none());
        recent.map_or(Self::Pending, Self::Up)
    }

    pub fn up(self) -> Option<T> {
        match self {
            Self::Up(answer) => Some(answer),
            Self::Pending | Self::Down(_) => None,
        }
    }

    pub fn down(self) -> Option<Down<'a>> {
        match self {
            Self::Down(down) => Some(down),
            Self::Pending | Self::Up(_) => None,
        }
    }

    /// Drops the answer, so that polls of all kinds of processes have one type.
    pub fn state(self) -> Poll<'a, ()> {
        match self {
            Self::Pending => Poll::Pending,
            Self::Down(down) => Poll::Down(down),
            Self::Up(_) => Poll::Up(()),
        }
    }
}

impl Stats {
    pub(crate) fn server_poll(&self, addr: &str) -> Poll<'_, Info<'_>> {
        self.group.stats.get(addr).map_or(Poll::Pending, |it| {
            let answer = (!it.stats.is_empty()).then_some(Info(&it.stats));
            Poll::new(
                answer,
                it.error.as_ref(),
                it.timeout,
                (it.unixtime, it.age_ms),
            )
        })
    }

    pub(crate) fn sentinel_poll(&self, addr: &str) -> Poll<'_, &SentinelStats> {
        self.sentinels.stats.get(addr).map_or(Poll::Pending, |it| {
            let answer = (!it.stats.is_empty()).then_some(it);
            Poll::new(
                answer,
                it.error.as_ref(),
                it.timeout,
                (it.unixtime, it.age_ms),
            )
        })
    }

    pub(crate) fn proxy_poll(&self, proxy: &Proxy) -> Poll<'_, &ProxyStats> {
        self.proxy
            .stats
            .get(&proxy.token)
            .map_or(Poll::Pending, |it| {
                Poll::new(
                    it.stats.as_ref(),
                    it.error.as_ref(),
                    it.timeout,
                    (it.unixtime, it.age_ms),
                )
            })
    }
}

/// The input of the checks.
#[derive(Debug)]
pub(super) struct Observed<'a> {
    pub stats: &'a Stats,
    pub facts: Facts<'a>,
    pub probes: &'a Probes,
    slots: BTreeMap<u32, usize>,
}

impl<'a> Observed<'a> {
    pub fn new(stats: &'a Stats, facts: Facts<'a>, probes: &'a Probes) -> Self {
        let mut slots = BTreeMap::new();
        for slot in &stats.slots {
            *slots.entry(slot.group_id).or_default() += 1;
        }
        Self {
            stats,
            facts,
            probes,
            slots,
        }
    }

    /// Returns the number of slots that a group owns; for group 0, the number of offline slots.
    pub fn slots_of(&self, group: u32) -> usize {
        self.slots.get(&group).copied().unwrap_or(0)
    }

    /// Returns the ids of the groups that own slots.
    pub fn owners(&self) -> impl Iterator<Item = u32> {
        self.slots.keys().copied().filter(|group| *group != 0)
    }

    pub fn in_sync_set(&self, group: u32) -> Option<&'a GroupSet> {
        self.stats.write_ack.sets.get(&group.to_string())
    }

    pub fn blocked(&self, group: u32) -> &'a [Blocked] {
        let reasons = self.stats.group.blocked.get(&group.to_string());
        reasons.map_or(&[], Vec::as_slice)
    }

    /// Returns true if a server answers, and has keys.
    pub fn has_keys(&self, addr: &str) -> bool {
        self.stats
            .server_poll(addr)
            .up()
            .is_some_and(Info::has_keys)
    }

    /// Returns each sentinel that answers, with its monitor of the group if it has one.
    pub fn monitors(&self, group: u32) -> Vec<(&'a str, Option<&'a MasterFields>)> {
        let name = monitor_name(self.facts.product, group);
        let monitor = |addr: &'a String| {
            let monitored = self.stats.sentinel_poll(addr).up()?.sentinel.get(&name);
            Some((addr.as_str(), monitored.map(|it| &it.master)))
        };
        let sentinels = self.stats.sentinels.model.servers.iter();
        sentinels.filter_map(monitor).collect()
    }

    /// Returns the address and the state of every server, sentinel and proxy.
    pub fn processes(&self) -> impl Iterator<Item = (&'a str, Poll<'a, ()>)> {
        let stats = self.stats;
        let servers = stats.group.models.iter().flat_map(|group| &group.servers);
        let servers = servers.map(|it| (&*it.addr, stats.server_poll(&it.addr).state()));
        let sentinels = stats.sentinels.model.servers.iter();
        let sentinels = sentinels.map(|it| (it.as_str(), stats.sentinel_poll(it).state()));
        let proxies = stats.proxy.models.iter();
        let proxies = proxies.map(|it| (&*it.admin_addr, stats.proxy_poll(it).state()));
        servers.chain(sentinels).chain(proxies)
    }

    pub fn lacks_polls(&self) -> bool {
        self.processes().any(|it| matches!(it.1, Poll::Pending))
    }

    /// Returns the time of the oldest current answer of a sentinel, a proxy or a server of `group`.
    pub fn oldest_poll(&self, group: Option<u32>) -> i64 {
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
