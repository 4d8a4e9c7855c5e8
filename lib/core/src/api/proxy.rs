//! Bodies of the proxy's admin API.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::epoch::Epoch;
use crate::identity::ServerId;
use crate::model;
use crate::table::Revision;

fn is_zero<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// One slot as a proxy routes it: an element of `fillslots` and of `GET /proxy/slots`.
///
/// The two epochs are an extension: Codis 3.2 ignores them, and its dashboard omits them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Slot {
    /// 0..=1023.
    pub id: u16,
    /// The proxy holds requests for this slot.
    #[serde(skip_serializing_if = "is_zero")]
    pub locked: bool,
    /// If not empty, `locked` applies only to these databases. Codis 3.2 holds all of them.
    #[serde(skip_serializing_if = "is_zero")]
    pub locked_databases: Vec<u16>,
    /// The owner, or the target of a migration; empty means offline.
    #[serde(skip_serializing_if = "is_zero")]
    pub backend_addr: String,
    /// The owner's group.
    #[serde(skip_serializing_if = "is_zero")]
    pub backend_addr_group_id: u32,
    /// The config epoch of `backend_addr`.
    #[serde(skip_serializing_if = "is_zero")]
    pub backend_addr_epoch: Epoch,
    /// The source of a migration; not empty while migrating.
    #[serde(skip_serializing_if = "is_zero")]
    pub migrate_from: String,
    /// The source's group.
    #[serde(skip_serializing_if = "is_zero")]
    pub migrate_from_group_id: u32,
    /// The config epoch of `migrate_from`.
    #[serde(skip_serializing_if = "is_zero")]
    pub migrate_from_epoch: Epoch,
    /// 0 sync, 1 semi-async, or [`Slot::FORWARD_PINNED`].
    #[serde(skip_serializing_if = "is_zero")]
    pub forward_method: u8,
    /// Read candidates by priority.
    #[serde(skip_serializing_if = "is_zero")]
    pub replica_groups: Vec<Vec<String>>,
    /// The databases that are pinned to this slot.
    #[serde(skip_serializing_if = "is_zero")]
    pub pinned: Vec<u16>,
    /// The product's count of changes of owner when the slot reached its owner; 0 if unknown.
    #[serde(skip_serializing_if = "is_zero")]
    pub arrival: u32,
    /// A small number of the owner's group, which never changes; 0 if unknown.
    #[serde(skip_serializing_if = "is_zero")]
    pub group_index: u16,
    /// The ids of the servers of the owner's and the source's group, by address.
    #[serde(skip_serializing_if = "is_zero")]
    pub server_ids: BTreeMap<String, ServerId>,
}

impl Slot {
    /// The `forward_method` of all slots of a product with pinned databases, whose slots never
    /// migrate key by key. A proxy that does not support pins refuses it.
    pub const FORWARD_PINNED: u8 = 2;

    /// Returns true if the slot is locked for all databases.
    pub const fn is_fully_locked(&self) -> bool {
        self.locked && self.locked_databases.is_empty()
    }

    /// Returns true if the slot is locked for this database.
    pub fn is_locked_for(&self, db: u16) -> bool {
        self.is_fully_locked() || (self.locked && self.locked_databases.contains(&db))
    }
}

/// `GET /proxy/stats`.
#[allow(missing_docs, reason = "the names are self-explanatory")]
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ProxyStats {
    /// A dashboard has started the proxy.
    pub online: bool,
    /// The proxy has been shut down.
    pub closed: bool,
    /// What it learned from sentinels.
    pub sentinels: ProxySentinels,
    pub ops: Ops,
    pub sessions: Sessions,
    pub rusage: Rusage,
    pub backend: Backend,
    /// Extension: after a stall of its process, the proxy holds requests until a dashboard contacts
    /// it.
    #[serde(skip_serializing_if = "is_zero")]
    pub stall_fence: bool,
    /// Extension: how often one of its workers has stalled.
    #[serde(skip_serializing_if = "is_zero")]
    pub stalls: u64,
    /// Extension: the newest revision of the slot table that it has received.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub table_revision: Option<Revision>,
    /// Codis HA: the newest records that it has received a table from.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stamp: Option<crate::stamp::Stamp>,
    /// Codis HA: the last time at which each group had two masters with leases.
    #[serde(skip_serializing_if = "is_zero")]
    pub overlaps: Vec<super::Overlap>,
    /// Extension: the slot fence covers this proxy.
    #[serde(skip_serializing_if = "is_zero")]
    pub fenced: bool,
    /// Extension: it supports pinned databases.
    #[serde(skip_serializing_if = "is_zero")]
    pub pins: bool,
    /// Extension: the number of replicas that the dashboard requires for a write. Proxies that omit
    /// it do not support `proxy_write_ack = "sync"`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub write_ack: Option<u16>,
    /// Extension: whether `/ready` answers 200. Proxies that omit it report no problems either.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ready: Option<bool>,
    /// Extension: why writes through this proxy fail.
    #[serde(skip_serializing_if = "is_zero")]
    pub problems: Vec<super::Problem>,
    /// Extension: why `proxy_acl_file` cannot be loaded, while the previous rules are in force.
    #[serde(skip_serializing_if = "is_zero")]
    pub users_error: String,
    /// Extension: the counters for the dashboard's charts and findings.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub traffic: Option<super::Traffic>,
    /// Extension: the digest of its [`Membership`](super::Membership).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub membership: Option<u32>,
    /// Extension: its use of limited resources.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub usage: Vec<super::Usage>,
    /// Extension: the keys whose changes it asks the masters for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tracked_keys: Option<u64>,
    /// Extension: who has recently got `CROSSSLOT`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub cross_slot: Vec<super::CrossSlotErrors>,
    /// Runtime statistics; only with flag 4.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub runtime: Option<Runtime>,
    // A proxy sends the following only to its dashboard, whose statistics omit them.
    /// Extension: its overloaded servers; `None` if it does not detect them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub overloads: Option<Vec<super::Overload>>,
    /// Extension: its failed probes of new connections.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failed_probes: Option<Vec<crate::probes::Failure>>,
    /// Extension: whether its reads need a lease under `"sync"`. Version 0.6 has no `reads`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub leases_reads: Option<bool>,
    /// Extension: its settings for reads.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reads: Option<crate::defaults::ReadSettings>,
    /// Extension: how its clients reach it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client_ports: Option<super::ClientPorts>,
    /// Extension: the keyed digest of its users; empty without `proxy_acl_file`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub users_digest: Option<String>,
    /// Extension: the version of its program.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
}

/// Runtime statistics in the format of Codis 3.2. There is no garbage collector and allocations are
/// not counted, so those fields are always 0.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Runtime {
    /// Overall memory use.
    pub general: RuntimeGeneral,
    /// Heap memory.
    pub heap: RuntimeHeap,
    /// Garbage collection.
    pub gc: RuntimeGc,
    /// Worker threads.
    pub num_procs: u64,
    /// Sessions and tasks of all workers.
    pub num_goroutines: u64,
    /// Always 0.
    pub num_cgo_call: u64,
    /// Always 0: there are no off-heap buffers.
    pub mem_offheap: u64,
}

/// Overall memory use.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RuntimeGeneral {
    /// Resident anonymous memory, in bytes.
    pub alloc: u64,
    /// Reserved anonymous memory, in bytes.
    pub sys: u64,
    /// Always 0.
    pub lookups: u64,
    /// Always 0: not counted.
    pub mallocs: u64,
    /// Always 0: not counted.
    pub frees: u64,
}

/// Heap memory.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RuntimeHeap {
    /// As [`RuntimeGeneral::alloc`].
    pub alloc: u64,
    /// As [`RuntimeGeneral::sys`].
    pub sys: u64,
    /// Reserved and not in RAM.
    pub idle: u64,
    /// In RAM.
    pub inuse: u64,
    /// Always 0: not counted.
    pub objects: u64,
}

/// Garbage collection statistics, which are always 0.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct RuntimeGc {
    /// Always 0.
    pub num: u64,
    /// Always 0.
    pub cpu_fraction: f64,
    /// Always 0.
    pub total_pausems: u64,
}

/// The sentinel part of a proxy's stats.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ProxySentinels {
    /// The watched sentinels.
    #[serde(skip_serializing_if = "is_zero")]
    pub servers: Vec<String>,
    /// Group id, in decimal, to master address.
    #[serde(skip_serializing_if = "is_zero")]
    pub masters: BTreeMap<String, String>,
    /// Extension: group id, in decimal, to the config epoch held.
    #[serde(skip_serializing_if = "is_zero")]
    pub epochs: BTreeMap<String, Epoch>,
    /// Extension: group id, in decimal, to the state of its lease: `held`, `lost`, or `off` if it
    /// needs none. Absent while no group needs a lease.
    #[serde(skip_serializing_if = "is_zero")]
    pub leases: BTreeMap<String, String>,
    /// Extension: the groups for which this process has held a lease at some time.
    #[serde(skip_serializing_if = "is_zero")]
    pub leased: Vec<u32>,
    /// Extension: the sentinels that cannot be followed, and why.
    #[serde(skip_serializing_if = "is_zero")]
    pub unfollowed: BTreeMap<String, String>,
    /// Extension: the members of in-sync sets that confirm writes only through sentinels, and why.
    #[serde(skip_serializing_if = "is_zero")]
    pub unreached: BTreeMap<String, String>,
    /// At least one slot was last filled by a sentinel and not by the dashboard.
    #[serde(skip_serializing_if = "is_zero")]
    pub switched: bool,
}

/// Request counters since start or reset.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Ops {
    /// Decoded requests.
    pub total: u64,
    /// Requests and sessions that the proxy failed.
    pub fails: u64,
    /// Error replies.
    pub redis: OpsRedis,
    /// Requests in the last second.
    pub qps: u64,
    /// Per command, sorted by name; only with flag 1.
    #[serde(skip_serializing_if = "is_zero")]
    pub cmd: Vec<CommandStats>,
}

/// Error replies delivered to clients.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct OpsRedis {
    /// Made by the proxy or by a backend.
    pub errors: u64,
}

/// Counters of one command.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct CommandStats {
    /// Upper-case name.
    pub opstr: String,
    /// Requests.
    pub calls: u64,
    /// Microseconds from decode to flush, summed.
    pub usecs: u64,
    /// `usecs / calls`.
    pub usecs_percall: u64,
    /// Requests that the proxy failed.
    pub fails: u64,
    /// Error replies.
    pub redis_errtype: u64,
}

/// Client sessions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Sessions {
    /// Accepted since start or reset.
    pub total: u64,
    /// Open now.
    pub alive: u64,
}

/// Resource use of the process.
#[allow(missing_docs, reason = "the names are self-explanatory")]
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Rusage {
    /// When it was sampled; free text.
    pub now: String,
    /// Cores in use over the last second.
    pub cpu: f64,
    /// Resident bytes.
    pub mem: u64,
    pub raw: RusageRaw,
}

/// Raw resource counters; times in nanoseconds, sizes in bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[allow(missing_docs, reason = "the names are those of getrusage(2)")]
pub struct RusageRaw {
    pub utime: u64,
    pub stime: u64,
    pub cutime: u64,
    pub cstime: u64,
    pub num_threads: u64,
    pub vm_size: u64,
    pub vm_rss: u64,
}

/// Backend settings shown in stats.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Backend {
    /// Replicas are never read.
    pub primary_only: bool,
}

/// `GET /proxy`.
#[allow(missing_docs, reason = "the names are self-explanatory")]
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ProxyOverview {
    pub version: String,
    /// The compiler, target and profile.
    pub compile: String,
    /// Settings by their name in the file, without passwords.
    pub config: serde_json::Value,
    pub model: model::Proxy,
    pub stats: ProxyStats,
    /// All slots; left out of reports.
    #[serde(skip_serializing_if = "is_zero")]
    pub slots: Vec<Slot>,
}
