//! Metrics for Prometheus, on a port of their own (`sentinel metrics-port`).
//!
//! A scrape requests [`SentinelMetrics`] from the event loop, with a timeout; the text is rendered
//! outside the loop. `exporter` has the metric names of redis_exporter, and `own` those that start
//! with `codis_sentinel_`.

use std::collections::BTreeMap;
use std::time::Duration;

mod exporter;
mod families;
mod own;
pub(crate) mod serve;

/// The event loop's state at the time of a scrape.
#[derive(Clone, Debug, Default)]
pub(crate) struct SentinelMetrics {
    /// The monitored masters.
    pub masters: Vec<MasterMetrics>,
    /// True while in TILT.
    pub tilt: bool,
    /// How often it has entered TILT.
    pub tilts: u64,
    /// Running scripts.
    pub scripts_running: usize,
    /// Running and queued scripts.
    pub scripts_queued: usize,
    /// Failures to simulate, as INFO shows them.
    pub simulated: u8,
    /// The highest epoch seen.
    pub current_epoch: u64,
    /// Clients of the command port.
    pub clients: usize,
    /// Subscribers among them.
    pub subscribers: usize,
    /// Bytes of events that subscribers have not read.
    pub unread_bytes: usize,
    /// Requests received.
    pub commands: u64,
    /// Connections accepted.
    pub connections: u64,
    /// Connections refused because of the client limit.
    pub rejected: u64,
    /// Subscribers disconnected for reading too slowly.
    pub cut_off: u64,
    /// Events published, by name.
    pub events: BTreeMap<&'static str, u64>,
    /// Writes of the state that failed.
    pub persist_failures: u64,
    /// The last write of the state failed, so this sentinel does not vote.
    pub disk_refuses: bool,
}

/// The metrics of one master.
#[derive(Clone, Debug, Default)]
#[allow(missing_docs, reason = "the names are self-explanatory")]
pub(crate) struct MasterMetrics {
    pub name: String,
    /// Its address, as `ip:port`.
    pub addr: String,
    pub s_down: bool,
    pub o_down: bool,
    /// A failover is in progress.
    pub failing_over: bool,
    /// A failover could not succeed now.
    pub blocked: bool,
    /// The number of replicas, and of those that are not S_DOWN.
    pub replicas: [usize; 2],
    /// The number of sentinels including this one, and of those that are not S_DOWN.
    pub sentinels: [usize; 2],
    /// Whether enough sentinels are up for a failover, and the text of CKQUORUM.
    pub quorum_ok: (bool, String),
    pub quorum: u32,
    pub parallel_syncs: u32,
    pub failover_timeout: Duration,
    pub down_after: Duration,
    /// Age of the last acceptable reply to a PING.
    pub last_ok_ping: Duration,
    /// The epoch of its address.
    pub config_epoch: u64,
    /// The highest epoch in which this sentinel voted about this master.
    pub fence_epoch: u64,
    /// The last failover that changed its address.
    pub last_failover: Option<LastFailover>,
}

/// A failover that changed a master's address.
#[derive(Clone, Debug, Default)]
pub(crate) struct LastFailover {
    /// When it began, as Unix time.
    pub start: Duration,
    /// The time from the start until each stage was first reached.
    pub stages: Vec<(String, Duration)>,
}
