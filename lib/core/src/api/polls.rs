//! Reads the last polls in the statistics of a dashboard.

use std::collections::BTreeMap;

use super::{MasterFields, ProxyStats, RemoteError, SentinelStats, Stats, databases};
use crate::model::Proxy;

/// The field that the dashboard adds to a sentinel's `INFO`: the reply to `SENTINEL MYID`.
pub const SENTINEL_ID: &str = "sentinel_id";

const TIMEOUT: &str = "no answer in time";

/// The result of the last poll of a process.
#[derive(Clone, Copy, Debug)]
pub enum Poll<'a, T> {
    /// It has not been polled yet, or not recently.
    Pending,
    /// The poll has failed.
    Down(Down<'a>),
    /// The answer.
    Up(T),
}

/// A process that does not answer.
#[derive(Clone, Copy, Debug)]
pub struct Down<'a> {
    /// Why it has failed.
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
        crate::probes::is_tls_failure(self.error)
    }

    /// Returns true if the process runs, and refuses the login.
    pub fn is_login(self) -> bool {
        crate::probes::is_refused_login(self.error)
    }
}

/// The fields of `INFO`, or of `SENTINEL MASTER`.
#[derive(Clone, Copy, Debug)]
pub struct Info<'a>(pub &'a BTreeMap<String, String>);

impl<'a> Info<'a> {
    /// Returns a field; empty if it is missing.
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

    /// Returns true if a database has keys.
    pub fn has_keys(self) -> bool {
        self.0.keys().any(|it| it.starts_with("db"))
    }

    /// Returns the number of keys in all databases.
    pub fn keys(self) -> u64 {
        self.0.values().filter_map(|it| databases::keys(it)).sum()
    }

    /// Returns true if the server follows a master.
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

    /// Returns the answer, if there is a recent one.
    pub fn up(self) -> Option<T> {
        match self {
            Self::Up(answer) => Some(answer),
            Self::Pending | Self::Down(_) => None,
        }
    }

    /// Returns the failure, if the last poll has failed.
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
    /// Returns the last poll of a server.
    pub fn server_poll(&self, addr: &str) -> Poll<'_, Info<'_>> {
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

    /// Returns the last poll of a sentinel.
    pub fn sentinel_poll(&self, addr: &str) -> Poll<'_, &SentinelStats> {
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

    /// Returns the last poll of a proxy.
    pub fn proxy_poll(&self, proxy: &Proxy) -> Poll<'_, &ProxyStats> {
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

/// Returns how many sentinels a failover needs: the quorum to find that the master is down, and a
/// majority of all that are on record or that they have found.
pub fn votes_needed<'a>(
    on_record: usize,
    monitors: impl Iterator<Item = &'a MasterFields>,
) -> usize {
    let of_one = |fields| {
        let counted = Info(fields).number("num-other-sentinels") + 1;
        (counted / 2 + 1).max(Info(fields).number("quorum"))
    };
    let most = monitors.map(of_one).max().unwrap_or(0);
    usize::try_from(most)
        .unwrap_or(usize::MAX)
        .max(on_record / 2 + 1)
}
