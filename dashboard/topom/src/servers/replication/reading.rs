//! What the `INFO` of a server says about its replication and memory.

use codis_core::addr::Addr;

/// The whole, in the unit of all fractions here.
pub(super) const WHOLE: u64 = 10_000;

/// Less progress than this says little about the time left.
pub(super) const MEASURABLE: u64 = WHOLE / 10;

/// On a host, threads of the kernel have the lower process ids.
const HOST_PID_MIN: u64 = 100;

/// One poll of a server. Sizes are in bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Reading {
    pub(super) run_id: String,
    /// Since Redis 7, the backlog is the start of the replicas' buffer, and survives a resize.
    pub(super) shares_backlog: bool,
    /// It seems to run in a container.
    pub(super) is_contained: bool,
    pub(super) is_replica: bool,
    pub(super) is_linked: bool,
    pub(super) may_be_promoted: bool,
    pub(super) offset: u64,
    /// The bytes of the snapshot so far, while it receives or loads one.
    pub(super) received: Option<u64>,
    /// The size of that snapshot, if the master sends it from a file.
    pub(super) file_size: Option<u64>,
    pub(super) is_loading: bool,
    /// The bytes of the load so far.
    pub(super) loaded: u64,
    /// The seconds that the load still needs.
    pub(super) load_left: Option<u64>,
    pub(super) full_syncs: u64,
    /// The replicas that do not have a snapshot yet.
    pub(super) waiting: Vec<String>,
    pub(super) is_snapshotting: bool,
    pub(super) has_snapshot_failed: bool,
    /// It writes an append-only file, or is about to.
    pub(super) is_rewriting: bool,
    pub(super) rewrite_seconds: u64,
    pub(super) has_rewrite_failed: bool,
    /// The fraction of the keys that its fork has written.
    pub(super) forked: u64,
    pub(super) resident: u64,
    /// The pages that its fork has copied.
    pub(super) copied: u64,
    /// Its memory without the buffers of replication.
    pub(super) data: u64,
    pub(super) backlog: u64,
    /// The buffers of replication beyond the backlog.
    pub(super) excess: u64,
    pub(super) maxmemory: u64,
    /// It may evict keys, so it is always full.
    pub(super) is_cache: bool,
    pub(super) host_memory: u64,
    /// The names that it tracks for `CLIENT TRACKING`.
    pub(super) tracked: u64,
    pub(super) has_append_failed: bool,
    /// It has `min-replicas-to-write`.
    pub(super) needs_replicas: bool,
}

impl Reading {
    /// Reads the fields of `INFO`.
    pub fn of<'a>(field: impl Fn(&str) -> Option<&'a str>) -> Self {
        let text = |name| field(name).unwrap_or_default();
        let number = |name| text(name).parse::<u64>().unwrap_or(0);
        let is_set = |name| text(name) == "1";
        let major = text("redis_version").split('.').next().unwrap_or_default();
        let is_loading = is_set("loading") || is_set("async_loading");
        // A load from the socket has no known size.
        let has_estimate = is_loading
            && number("loading_total_bytes") > 1
            && fraction(text("loading_loaded_perc")) >= MEASURABLE;
        let backlog = number("mem_replication_backlog");
        // The last two are the buffers of Redis 8 and Valkey at the replica.
        let excess = [
            "mem_clients_slaves",
            "replica_full_sync_buffer_size",
            "replicas_repl_buffer_size",
        ];
        let excess = excess.map(number).into_iter().fold(0, u64::saturating_add);
        let replicas = (0..).map_while(|index| field(&format!("slave{index}")));
        Self {
            run_id: text("run_id").to_owned(),
            shares_backlog: major.parse().is_ok_and(|it: u32| it >= 7),
            is_contained: (1..HOST_PID_MIN).contains(&number("process_id")),
            is_replica: text("role") == "slave",
            is_linked: text("master_link_status") == "up",
            may_be_promoted: text("slave_priority") != "0",
            offset: number("master_repl_offset"),
            received: is_set("master_sync_in_progress").then(|| number("master_sync_read_bytes")),
            file_size: Some(number("master_sync_total_bytes")).filter(|it| *it > 0),
            is_loading,
            loaded: number("loading_loaded_bytes"),
            load_left: has_estimate.then(|| number("loading_eta_seconds")),
            full_syncs: number("sync_full"),
            waiting: replicas.filter_map(waiting).collect(),
            is_snapshotting: is_set("rdb_bgsave_in_progress"),
            has_snapshot_failed: text("rdb_last_bgsave_status") == "err",
            is_rewriting: is_set("aof_enabled")
                && (is_set("aof_rewrite_in_progress") || is_set("aof_rewrite_scheduled")),
            rewrite_seconds: number("aof_current_rewrite_time_sec"),
            has_rewrite_failed: text("aof_last_bgrewrite_status") == "err",
            forked: fraction(text("current_fork_perc")),
            resident: number("used_memory_rss"),
            copied: number("current_cow_size"),
            data: number("used_memory").saturating_sub(backlog.saturating_add(excess)),
            backlog,
            excess,
            maxmemory: number("maxmemory"),
            is_cache: number(codis_core::api::EVICTION_FIELD) == 1
                && text("maxmemory_policy").starts_with("allkeys"),
            host_memory: number("total_system_memory"),
            tracked: number("tracking_total_keys"),
            has_append_failed: text("aof_last_write_status") == "err",
            needs_replicas: field("min_slaves_good_slaves").is_some(),
        }
    }

    /// Returns the part of the backlog that the buffer of a replica can use at no cost.
    pub(super) const fn shared_backlog(&self) -> u64 {
        if self.shares_backlog { self.backlog } else { 0 }
    }

    /// Returns the memory that the buffer of a replica can use without allocating more.
    pub(super) const fn buffered(&self) -> u64 {
        self.shared_backlog().saturating_add(self.excess)
    }
}

/// Reads a percentage with two decimals.
fn fraction(percent: &str) -> u64 {
    let digits = percent.replace('.', "");
    digits.parse().map_or(0, |it: u64| it.min(WHOLE))
}

/// Returns the address in a master's entry of a replica that is not online.
fn waiting(entry: &str) -> Option<String> {
    let field = |name| entry.split(',').find_map(|it| it.strip_prefix(name));
    let port = field("port=")?.parse().ok().filter(|it| *it > 0)?;
    (field("state=")? != "online").then_some(Addr::new(field("ip=")?, port).to_string())
}
