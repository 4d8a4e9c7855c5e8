//! The traffic of proxies: their counters, the dashboard's time series, and slow requests.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};

use super::ProxyStats;

/// The counters of a proxy since its start. A reset of the statistics does not change them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Traffic {
    /// When they were read.
    pub uptime_ms: u64,
    /// Requests.
    pub requests: u64,
    /// Error replies of any kind.
    pub errors: u64,
    /// Requests and connections that failed through no fault of the client.
    pub unserved: u64,
    /// Requests that are waiting now for a master, a lease or a slot.
    pub held: u64,
    /// A histogram as `BOUND:COUNT,...`, with upper bounds in microseconds. It is text because the
    /// dashboard copies it much more often than it reads it.
    pub latency: String,
}

impl Traffic {
    /// Formats a histogram for [`Self::latency`].
    pub fn encode_latency(buckets: impl Iterator<Item = (u64, u64)>) -> String {
        let used = buckets.filter(|(_, count)| *count > 0);
        let used: Vec<String> = used
            .map(|(bound, count)| format!("{bound}:{count}"))
            .collect();
        used.join(",")
    }

    /// Returns the bound and the count of each bucket.
    pub(crate) fn buckets(&self) -> impl Iterator<Item = (u64, u64)> {
        self.latency.split(',').filter_map(|bucket| {
            let (bound, count) = bucket.split_once(':')?;
            Some((bound.parse().ok()?, count.parse().ok()?))
        })
    }
}

impl ProxyStats {
    /// Returns the counters, or what a proxy of Codis 3.2 has of them, given the time of the poll.
    pub fn traffic(&self, unixtime: i64) -> Cow<'_, Traffic> {
        let derived = || Traffic {
            uptime_ms: unixtime.unsigned_abs().saturating_mul(1000),
            requests: self.ops.total,
            errors: self.ops.redis.errors.max(self.ops.fails),
            unserved: self.ops.fails,
            ..Traffic::default()
        };
        let own = self.traffic.as_ref();
        own.map_or_else(|| Cow::Owned(derived()), Cow::Borrowed)
    }
}

/// An element of `GET /topom/series`: the traffic of all proxies since the previous point.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Point {
    /// Seconds since 1970.
    pub time: i64,
    /// Requests per second.
    pub requests: f64,
    /// Error replies per second.
    pub errors: f64,
    /// The median latency in microseconds; absent without requests.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub p50_us: Option<u64>,
    /// The 99th percentile.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub p99_us: Option<u64>,
    /// The most requests that were waiting at one poll.
    pub held: u64,
    /// Slots that were migrating or queued.
    pub moving: usize,
}

/// An entry of the slow log. Bytes that are not UTF-8 are replaced.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SlowRequest {
    /// The id of the entry, unique within its proxy.
    pub id: u64,
    /// Seconds since 1970.
    pub time: u64,
    /// How long it took.
    pub usecs: u64,
    /// The command and its arguments, shortened.
    pub args: Vec<String>,
    /// The address of the client.
    pub client: String,
    /// The name of the client.
    pub name: String,
    /// The server; empty if the proxy answered.
    pub backend: String,
    /// The admin address of the proxy; only in the log of all proxies.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub proxy: String,
}

/// The slow log of all proxies.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SlowLog {
    /// Newest first.
    pub requests: Vec<SlowRequest>,
    /// The admin addresses of the proxies whose log could not be read.
    pub missing: Vec<String>,
}
