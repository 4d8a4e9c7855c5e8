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
pub mod serve;

/// The event loop's state at the time of a scrape.
#[derive(Clone, Debug, Default)]
pub struct SentinelMetrics {
    /// The monitored masters.
    pub masters: Vec<MasterMetrics>,
    /// In TILT.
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
    /// Requests.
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
pub struct MasterMetrics {
    /// Its name.
    pub name: String,
    /// Its address, as `ip:port`.
    pub addr: String,
    /// S_DOWN.
    pub s_down: bool,
    /// O_DOWN.
    pub o_down: bool,
    /// A failover is in progress.
    pub failing_over: bool,
    /// A failover could not succeed now.
    pub blocked: bool,
    /// Replicas, and those of them that are not S_DOWN.
    pub replicas: [usize; 2],
    /// Sentinels with this one, and those of them that are not S_DOWN.
    pub sentinels: [usize; 2],
    /// Whether a failover could be agreed on, and the text of CKQUORUM.
    pub quorum_ok: (bool, String),
    /// Settings.
    pub quorum: u32,
    /// Settings.
    pub parallel_syncs: u32,
    /// Settings.
    pub failover_timeout: Duration,
    /// Settings.
    pub down_after: Duration,
    /// Age of the last acceptable reply to a PING.
    pub last_ok_ping: Duration,
    /// The epoch of its address.
    pub config_epoch: u64,
    /// The highest epoch at which this sentinel voted about it.
    pub fence_epoch: u64,
    /// The last failover that changed its address.
    pub last_failover: Option<LastFailover>,
}

/// A failover that changed a master's address.
#[derive(Clone, Debug, Default)]
pub struct LastFailover {
    /// When it began, as Unix time.
    pub start: Duration,
    /// When each stage was reached for the first time, after the beginning.
    pub stages: Vec<(String, Duration)>,
}
