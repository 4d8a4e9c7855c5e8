//! The data behind `SENTINEL MASTER` and related commands. Ages are relative to the time of the
//! query.

use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::api::Blocked;
use codis_core::epoch::Epoch;
use codis_core::in_sync::InSyncSet;
use codis_core::table::Floor;

use crate::ids::SentinelId;

/// The fields common to masters, replicas and sentinels.
#[derive(Clone, PartialEq, Debug)]
#[allow(missing_docs, reason = "the names are self-explanatory")]
pub struct InstanceView {
    /// The configured name, `ip:port`, or the sentinel's id.
    pub name: String,
    pub addr: Addr,
    /// The run id, or a sentinel's id; empty while unknown.
    pub run_id: String,
    /// The flags, in the order in which the shell joins them with commas.
    pub flags: Vec<&'static str>,
    /// The number of commands in flight.
    pub pending_commands: usize,
    /// The number of masters that share the link.
    pub link_refcount: usize,
    /// Age of the oldest unanswered PING; zero when there is none.
    pub last_ping_sent: Duration,
    /// Age of the last acceptable PING reply.
    pub last_ok_ping_reply: Duration,
    /// Age of the last reply of any kind to a PING.
    pub last_ping_reply: Duration,
    /// How long it has been S_DOWN.
    pub s_down: Option<Duration>,
    /// How long it has been O_DOWN.
    pub o_down: Option<Duration>,
    pub down_after: Duration,
}

/// The role that a master or replica reports.
#[derive(Clone, PartialEq, Debug)]
pub struct RoleView {
    /// Age of the last INFO; zero when there was none.
    pub info_refresh: Duration,
    /// True if it reports the master role.
    pub reported_master: bool,
    /// How long it has reported its current role.
    pub reported_for: Duration,
}

/// The in-sync set of a master.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct InSyncView {
    /// `write-ack-sync`.
    pub is_wanted: bool,
    /// `in-sync-min`.
    pub min: u8,
    /// `unclean-after-milliseconds`; zero means never.
    pub unclean_after: Duration,
    /// `servers-fsync-always`.
    pub fsync_always: bool,
    /// The set of the config epoch.
    pub set: Option<InSyncSet>,
    /// For how long this sentinel has known the set to be empty.
    pub empty_for: Option<Duration>,
}

/// A monitored master.
#[derive(Clone, PartialEq, Debug)]
#[allow(missing_docs, reason = "the names are self-explanatory")]
pub struct MasterView {
    /// The common fields. The address is the configured one until the switch.
    pub instance: InstanceView,
    pub role: RoleView,
    /// The address to give clients: the promoted replica's once it is master.
    pub current: Addr,
    /// `none`, `wait_start`, `select_slave`, `send_slaveof_noone`, `wait_promotion`,
    /// `reconf_slaves` or `update_config`; only while a failover is in progress.
    pub failover_state: Option<&'static str>,
    /// The epoch of the address.
    pub config_epoch: Epoch,
    /// The number of known replicas.
    pub replicas: usize,
    /// The number of known sentinels, excluding this one.
    pub other_sentinels: usize,
    /// The number of S_DOWN reports needed for O_DOWN.
    pub quorum: u32,
    pub failover_timeout: Duration,
    pub parallel_syncs: u32,
    /// `refused-after-milliseconds`; zero is off.
    pub refused_after: Duration,
    /// `unreachable-after-milliseconds`; zero is off.
    pub unreachable_after: Duration,
    /// How long leases last; zero is off.
    pub lease: Duration,
    /// The lowest revision of the slot table that may get a lease.
    pub lease_floor: Floor,
    /// `master-wait-milliseconds`; zero is off.
    pub master_wait: Duration,
    /// `failover-paused-until`, in seconds since 1970.
    pub paused_until: u64,
    /// `write-ack-replicas`.
    pub write_ack: u32,
    pub in_sync: InSyncView,
    /// The number of sentinels that a dashboard has on record; zero if unknown.
    pub product_sentinels: u32,
    /// The comma-separated servers that a dashboard has on record.
    pub product_servers: String,
    /// `product-ids`.
    pub product_ids: String,
    pub notification_script: Option<String>,
    pub client_reconfig_script: Option<String>,
    /// What would prevent a failover now.
    pub blocked: Vec<Blocked>,
    /// The last loss in a restart that no promotion could undo: its age and its size.
    pub restart_loss: Option<(Duration, String)>,
    /// What it knows about the records and about older state.
    pub witness: WitnessView,
}

/// What a sentinel can show against older state (`docs/design/0033-older-state.md`).
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct WitnessView {
    /// `product-id` and `product-version`.
    pub stamp: codis_core::stamp::Stamp,
    /// The highest version of the records in a request for a lease, since the sentinel started.
    pub leased_version: u64,
    /// The age of the last such request.
    pub leased_ago: Option<Duration>,
    /// The age of the last sign of two masters, and the master that it had then.
    pub overruled: Option<(Duration, Addr)>,
}

/// A replica.
#[derive(Clone, PartialEq, Debug)]
#[allow(missing_docs, reason = "the names are self-explanatory")]
pub struct ReplicaView {
    pub instance: InstanceView,
    pub role: RoleView,
    /// How long its link to the master has been down; zero if the link is up or was never up.
    pub master_link_down: Duration,
    pub master_link_up: bool,
    /// The master that it replicates from; `None` is shown as `?` and port 0.
    pub master: Option<Addr>,
    /// `slave_priority`.
    pub priority: u32,
    /// `slave_repl_offset`.
    pub offset: u64,
    /// `replica_announced`.
    pub announced: bool,
    /// Stable codes of the reasons why it cannot be promoted now.
    pub refused_words: Vec<&'static str>,
}

/// Another sentinel of a master.
#[derive(Clone, PartialEq, Debug)]
#[allow(missing_docs, reason = "the names are self-explanatory")]
pub struct SentinelView {
    pub instance: InstanceView,
    /// Age of its last hello.
    pub last_hello: Duration,
    /// The candidate that it last voted for.
    pub voted_leader: Option<SentinelId>,
    /// The epoch of that vote.
    pub voted_leader_epoch: Epoch,
}

/// A replica as a candidate for promotion.
#[derive(Clone, PartialEq, Debug)]
#[allow(missing_docs, reason = "the names are self-explanatory")]
pub struct CandidateView {
    pub addr: Addr,
    /// Its place in the promotion order, from 1; `None` if it is refused.
    pub rank: Option<u32>,
    /// `slave_priority`; `None` before its first INFO.
    pub priority: Option<u32>,
    /// Its replication offset in bytes.
    pub offset: u64,
    /// Bytes behind the highest offset of all replicas.
    pub behind: u64,
    /// Its run id; empty while unknown.
    pub run_id: String,
    pub link_up: bool,
    /// How long its link to the master has been down, by its own report.
    pub link_down: Duration,
    /// Age of its last INFO; `None` before the first.
    pub info_age: Option<Duration>,
    /// Age of its last acceptable PING reply.
    pub ok_ping: Duration,
    /// Why it cannot be promoted; empty if it can.
    pub refused: Vec<String>,
    /// The stable code of each of these reasons.
    pub refused_words: Vec<&'static str>,
    /// Why the last failover skipped it.
    pub last_refused: Option<PastRefusal>,
}

/// Why the last failover skipped a replica.
#[derive(Clone, PartialEq, Debug)]
pub struct PastRefusal {
    /// The reason, as a message.
    pub reason: String,
    /// The time since that failover's selection.
    pub age: Duration,
    /// The epoch of that failover.
    pub epoch: Epoch,
}
