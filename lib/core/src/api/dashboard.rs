//! Bodies of the dashboard's API.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{ProxyStats, RemoteError};
use crate::epoch::Epoch;
use crate::pins::Pins;
use crate::records::Pause;
use crate::write_ack::WriteAck;
use crate::{json, model};

fn is_zero<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// `GET /topom`.
#[allow(missing_docs, reason = "the names are self-explanatory")]
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Overview {
    pub version: String,
    /// The compiler, target and profile.
    pub compile: String,
    /// Settings by their name in the file, without passwords.
    pub config: serde_json::Value,
    pub model: model::Topom,
    pub stats: Stats,
}

/// `GET /topom/stats`.
#[allow(missing_docs, reason = "the names are self-explanatory")]
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Stats {
    /// The dashboard has been shut down.
    pub closed: bool,
    /// All 1024 slots.
    pub slots: Vec<model::SlotMapping>,
    pub group: GroupSection,
    pub proxy: ProxySection,
    pub slot_action: SlotActionSection,
    pub sentinels: SentinelSection,
    /// Extension: what is wrong, one finding per cause. Codis 3.2 omits it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub findings: Option<Vec<super::Finding>>,
    /// Extension: why writes fail, and where data is at risk or was lost.
    #[serde(skip_serializing_if = "is_zero")]
    pub problems: Vec<super::Problem>,
    /// Extension: when writes are acknowledged.
    #[serde(skip_serializing_if = "is_zero")]
    pub write_ack: WriteAckSection,
    /// Extension: the slot of each pinned database.
    #[serde(skip_serializing_if = "is_zero")]
    pub pins: Pins,
    /// Extension: the drained hosts.
    #[serde(skip_serializing_if = "is_zero")]
    pub drained: BTreeMap<String, crate::records::Drain>,
    /// Extension: the settings of the servers.
    #[serde(skip_serializing_if = "is_zero")]
    pub server_settings: crate::records::ServerSettings,
    /// Extension: the record of zones and spares.
    #[serde(skip_serializing_if = "is_zero")]
    pub placement: crate::placement::Placement,
    /// Extension: the spares and the retired servers.
    #[serde(skip_serializing_if = "is_zero")]
    pub spares: Vec<super::SpareStatus>,
    /// Extension: the replacements that are planned, blocked or in progress.
    #[serde(skip_serializing_if = "is_zero")]
    pub replacements: Vec<super::ReplacementStatus>,
}

/// The acknowledgement mode of a product, and the in-sync sets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct WriteAckSection {
    /// The configured mode. Without one, 0 until the default has started.
    pub mode: WriteAck,
    /// An operator has stored it with the product, and it overrides `dashboard.toml`.
    pub stored: bool,
    /// No operator has written a mode.
    #[serde(skip_serializing_if = "is_zero")]
    pub is_default: bool,
    /// Why a written mode is not in force, or why the default no longer is.
    pub pending: Vec<String>,
    /// What the default waits for; empty once it is in force.
    #[serde(skip_serializing_if = "is_zero")]
    pub waits_for: Vec<String>,
    /// The default waits only for the dashboard's next polls and steps.
    #[serde(skip_serializing_if = "is_zero")]
    pub is_starting: bool,
    /// By group id, in decimal. Groups without a set are absent.
    pub sets: BTreeMap<String, GroupSet>,
}

/// The in-sync set of a group, as the sentinels report it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct GroupSet {
    /// The epoch of the set.
    pub epoch: Epoch,
    /// The addresses of the members.
    pub members: Vec<String>,
    /// With fewer members, writes are refused.
    pub min: u8,
    /// For how long the set has been empty; absent if it has a member.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub single_copy_ms: Option<u64>,
}

impl Stats {
    /// Decodes the body. It is not generic, so that all programs share one copy of the code, which
    /// is optimized in every profile.
    ///
    /// # Errors
    /// Those of [`json::decode`].
    pub fn decode(body: &[u8]) -> Result<Self, serde_json::Error> {
        json::decode(body)
    }
}

/// Groups and the last poll of each server.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct GroupSection {
    /// Sorted by id.
    pub models: Vec<model::Group>,
    /// By server address; an entry is missing until the first poll ends.
    pub stats: BTreeMap<String, ServerStats>,
    /// Extension: by group id, in decimal, what would prevent a failover if the master died now. A
    /// group without an entry could fail over.
    pub blocked: BTreeMap<String, Vec<Blocked>>,
    /// Extension: the groups whose automatic failover is paused, by id in decimal.
    #[serde(skip_serializing_if = "is_zero")]
    pub paused: BTreeMap<String, Pause>,
    /// Extension: the ids on record, by server address.
    #[serde(skip_serializing_if = "is_zero")]
    pub ids: BTreeMap<String, crate::identity::ServerId>,
    /// Extension: the servers that are in a sync or have not saved its result, by address.
    #[serde(skip_serializing_if = "is_zero")]
    pub syncs: BTreeMap<String, super::SyncProgress>,
}

/// Why the master of a group could not be replaced.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Blocked {
    /// A machine-readable code, such as `no-replica` or `too-few-sentinels`.
    pub reason: String,
    /// The server or sentinel that it is about; empty when it is about the group.
    pub server: String,
    /// What is wrong, and the next step.
    pub text: String,
}

impl Blocked {
    /// The reason of a sentinel that has refused one of its own steps. That is a defect.
    pub const BROKEN_INVARIANT: &str = "broken-invariant";
}

/// The last poll of a server: its statistics, an error, or a timeout.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ServerStats {
    /// INFO, all as text, with `maxmemory` and `master_addr` added.
    #[serde(skip_serializing_if = "is_zero")]
    pub stats: BTreeMap<String, String>,
    /// Why the poll failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<RemoteError>,
    /// Seconds since 1970.
    pub unixtime: i64,
    /// The poll timed out.
    #[serde(skip_serializing_if = "is_zero")]
    pub timeout: bool,
    /// How long it has not responded; absent while it responds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub age_ms: Option<u64>,
    /// The last successful poll; absent while it responds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last: Option<Box<ServerStats>>,
}

/// Proxies and the last poll of each.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ProxySection {
    /// Sorted by id.
    pub models: Vec<model::Proxy>,
    /// By token.
    pub stats: BTreeMap<String, ProxyReport>,
}

/// The last poll of a proxy.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ProxyReport {
    /// Absent if the poll failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stats: Option<ProxyStats>,
    /// Why the poll failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<RemoteError>,
    /// Seconds since 1970.
    pub unixtime: i64,
    /// The poll timed out.
    #[serde(skip_serializing_if = "is_zero")]
    pub timeout: bool,
    /// How long it has not responded; absent while it responds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub age_ms: Option<u64>,
    /// The last successful poll; absent while it responds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last: Option<Box<ProxyReport>>,
    /// Why the last attempt to send or compare its slots failed; only while it answers polls.
    #[serde(skip_serializing_if = "is_zero")]
    pub slots_error: String,
}

/// Migration settings and progress.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SlotActionSection {
    /// Microseconds between two migration commands, 0..=1000000.
    pub interval: u32,
    /// No pending migration is started.
    pub disabled: bool,
    /// The last status text.
    pub progress: Progress,
    /// Migration commands in flight.
    pub executor: u32,
    /// Extension: the progress of each slot that is migrating.
    #[serde(skip_serializing_if = "is_zero")]
    pub slots: Vec<SlotProgress>,
    /// The progress of the copies, for slots that migrate as a whole.
    #[serde(skip_serializing_if = "is_zero")]
    pub copies: Vec<CopyProgress>,
    /// Slots that have reached their target since the queue was last empty.
    #[serde(skip_serializing_if = "is_zero")]
    pub migrated: usize,
}

/// The progress of copying the slots that leave one server.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct CopyProgress {
    /// The address of the source server.
    pub source: String,
    /// Keys that were copied.
    pub keys: u64,
    /// The total size of their values.
    pub bytes: u64,
    /// The remaining keys, estimated from the part that has been scanned.
    pub keys_left: u64,
    /// The rate; 0 while the copy is stalled.
    pub keys_per_second: u64,
}

/// The progress of a migrating slot. Its state and its groups are in its mapping.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SlotProgress {
    /// 0..=1023.
    pub id: u16,
    /// The database whose keys are migrating.
    pub db: u32,
    /// The keys left in that database after the last migration command.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub left: Option<u64>,
    /// Consecutive failed attempts.
    #[serde(skip_serializing_if = "is_zero")]
    pub failures: u32,
    /// Why the last attempt failed, with advice.
    #[serde(skip_serializing_if = "is_zero")]
    pub error: String,
}

/// One status text for all slots.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Progress {
    /// Empty, `[OK] ...` or `[ERROR] ...`.
    pub status: String,
}

/// Sentinels and the last poll of each.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct SentinelSection {
    /// The stored record.
    pub model: model::Sentinel,
    /// By sentinel address.
    pub stats: BTreeMap<String, SentinelStats>,
    /// Group id, in decimal, to the master address that the sentinels agree on.
    pub masters: BTreeMap<String, String>,
}

/// The last poll of a sentinel.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct SentinelStats {
    /// INFO, all as text.
    #[serde(skip_serializing_if = "is_zero")]
    pub stats: BTreeMap<String, String>,
    /// By monitored name.
    #[serde(skip_serializing_if = "is_zero")]
    pub sentinel: BTreeMap<String, SentinelMonitored>,
    /// Why the poll failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<RemoteError>,
    /// Seconds since 1970.
    pub unixtime: i64,
    /// The poll timed out.
    #[serde(skip_serializing_if = "is_zero")]
    pub timeout: bool,
    /// How long it has not responded; absent while it responds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub age_ms: Option<u64>,
    /// The last successful poll; absent while it responds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last: Option<Box<SentinelStats>>,
}

/// The fields of `SENTINEL MASTER` or of one replica, as text.
pub type MasterFields = BTreeMap<String, String>;

/// A monitored group: the fields of `SENTINEL MASTERS` and `SENTINEL SLAVES`, as text.
#[allow(missing_docs, reason = "the names are self-explanatory")]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SentinelMonitored {
    pub master: MasterFields,
    pub slaves: Vec<MasterFields>,
}

/// An element of `GET /topom/slots/ranges`: adjacent slots with the same group and action.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SlotRange {
    /// The first slot.
    pub begin: u16,
    /// The last slot.
    pub end: u16,
    /// 0 means offline.
    pub group_id: u32,
    /// The state of the migration; empty without one.
    #[serde(skip_serializing_if = "is_zero")]
    pub state: model::ActionState,
    /// The group that takes the slots over; 0 without a migration.
    #[serde(skip_serializing_if = "is_zero")]
    pub target_id: u32,
}

impl SlotRange {
    /// Joins neighbouring slots that have the same group and action.
    pub fn of(slots: &[model::SlotMapping]) -> Vec<Self> {
        let key = |it: &model::SlotMapping| (it.group_id, it.action.state, it.action.target_id);
        let runs = slots.chunk_by(|a, b| a.id + 1 == b.id && key(a) == key(b));
        let range = |run: &[model::SlotMapping]| Self {
            begin: run[0].id,
            end: run[run.len() - 1].id,
            group_id: run[0].group_id,
            state: run[0].action.state,
            target_id: run[0].action.target_id,
        };
        runs.map(range).collect()
    }
}
