//! Bodies of the HTTP APIs, as Codis 3.2 sends and reads them.

mod applications;
mod backup;
mod certificate;
mod clients;
mod code;
mod dashboard;
pub(crate) mod databases;
mod digest;
mod finding;
mod forecast;
mod inventory;
mod keys;
mod monitor;
mod overload;
mod placement;
mod polls;
mod problem;
mod protections;
mod proxy;
mod recovery;
mod sharding;
mod sites;
mod status;
mod sync;
mod traffic;
mod usage;

pub use applications::ClientPorts;
pub use applications::{CrossSlotErrors, EVICTION_FIELD, WRITERS_FIELD};
pub use backup::{
    BackupStatus, Cut, CutPause, CutQuery, Cuts, CutsQuery, DataSize, Follower, GroupCut,
    PROXY_IS_LOST, Restored, Sequence, Sources, TakenCut,
};
pub use certificate::{Certificate, Validity};
pub use clients::{ClientFilter, ClientInfo, ClientLoad, ClientQuery, ClientRanking, Membership};
pub use code::Code;
pub use dashboard::{
    Blocked, CopyProgress, GroupSection, GroupSet, MasterFields, Overview, Progress, ProxyReport,
    ProxySection, SentinelMonitored, SentinelSection, SentinelStats, ServerStats,
    SlotActionSection, SlotProgress, SlotRange, Stats, WriteAckSection,
};
pub use databases::DatabaseStatus;
pub use digest::slots_digest;
pub use finding::{Finding, Severity};
pub use forecast::MemoryForecast;
pub use inventory::{Inventory, ProxyInventory};
pub use keys::{BigKeys, HotKeys, HotQuery, KeyInfo, KeyLoad, KeyQuery, ScanQuery};
pub use monitor::{
    MonitorBatch, MonitorFilter, MonitorPoll, MonitorQuery, MonitorReport, MonitoredRequest,
};
pub use overload::Overload;
pub use placement::{HostStatus, ReplacementStatus, SpareState, SpareStatus, ZoneStatus};
pub use polls::{Down, Info, Poll, SENTINEL_ID, votes_needed};
pub use problem::Problem;
pub use protections::{MissingProtection, ProxyProtections};
pub use proxy::{
    CommandStats, Ops, OpsRedis, ProxyOverview, ProxySentinels, ProxyStats, Runtime,
    RuntimeGeneral, RuntimeHeap, Rusage, RusageRaw, Sessions, Slot,
};
pub use recovery::{Overlap, ProxyWitness, Recovery, RecoveryRequest};
pub use sharding::{Risk, RiskReport, RiskyRequests, ShardingCheck};
pub use sites::seconds_behind;
pub use sites::{GroupTakeover, Takeover, ZoneRole};
pub use status::{GroupStatus, Health, SentinelStatus, ServerStatus, Status, Switchover};
pub use sync::{Resource, Shortage, SyncFailure, SyncPhase, SyncProgress};
pub use traffic::{Point, SlowLog, SlowRequest, Traffic};
pub use usage::{Limited, USAGE_FIELD, Usage};

use serde::{Deserialize, Serialize};

/// HTTP status of an application error.
pub const STATUS_ERROR: u16 = 800;

/// The body of an application error.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RemoteError {
    /// The error message.
    #[serde(rename = "Cause", alias = "cause")]
    pub cause: String,
    /// Always `null` in Codis HA; Codis 3.2 puts a stack trace here.
    #[serde(rename = "Stack", alias = "stack")]
    pub stack: Option<serde_json::Value>,
}

impl RemoteError {
    /// Creates an error with the message `cause`.
    pub fn new(cause: impl Into<String>) -> Self {
        Self {
            cause: cause.into(),
            stack: None,
        }
    }
}

/// Returns the prefix of a dashboard's error when a server refused its promotion. Other versions of
/// codis-ha match this text, so it must not change.
pub fn did_not_lead(server: &str) -> String {
    format!("server-[{server}] did not take the order to lead")
}
