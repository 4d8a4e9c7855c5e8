//! One product: its dashboards, proxies, sentinels and servers, as processes on free loopback
//! ports.

mod asking;
mod builder;
mod findings;
mod leading;
mod proxies;
mod specs;
mod standard;
mod variants;

pub use crate::http::{Answer, call, call_with, figure};
pub(crate) use crate::process::Probe;
pub use crate::process::{Process, Spec, free_port, neighbour, peer};
pub use crate::redis::call as redis_call;
pub use crate::remote::{Hang, Remote};
pub use crate::wait::{until, until_within};
pub use builder::{Builder, Product};
pub use leading::{leads, until_leads, who};
pub use proxies::Proxy;
pub use specs::{LEASE, TIMERS};
pub use standard::{until_covered, until_leased};

use std::path::{Path, PathBuf};

use codis_core::api::{MasterFields, SentinelStats};
use codis_core::model::Group;
use codis_core::records::GroupTopology;
use codis_core::{json, paths, xauth};
use specs::overridden;
use tempfile::TempDir;

/// The product of all tests.
pub const PRODUCT: &str = "demo";

/// Half of the slots for each of two groups.
pub const HALVES: [(std::ops::RangeInclusive<u16>, u32); 2] = [(0..=511, 1), (512..=1023, 2)];

/// `down-after` of the sentinels, in milliseconds: long enough that a busy machine does not cause a
/// failover.
pub const DOWN_AFTER_MILLIS: u32 = 3000;

/// A directory for everything that a test starts.
pub struct Bed {
    dir: TempDir,
    /// Lines for the file of each dashboard that is started.
    pub settings: String,
    /// Lines for the file of each proxy that is started.
    pub proxy_settings: String,
    /// Dashboards and proxies have the default write mode and reads, as in the standard product.
    /// Otherwise their files ask for write mode 0, and for reads without leases.
    pub has_defaults: bool,
    /// Settings for each server of a standard product.
    pub server_settings: Vec<(String, String)>,
    /// The program of those servers, unless it is the installed one.
    pub server_program: Option<PathBuf>,
    /// `CODIS_TEST_TIMERS` of each dashboard, proxy and sentinel; see `codis_runtime::timers`.
    pub timers: String,
    /// What dashboards and proxies belong to.
    pub product: String,
}

impl Bed {
    pub fn new() -> Self {
        Self::with_settings("")
    }

    pub fn with_settings(settings: &str) -> Self {
        Self {
            dir: tempfile::tempdir().unwrap(),
            settings: settings.to_owned(),
            proxy_settings: String::new(),
            has_defaults: false,
            server_settings: Vec::new(),
            server_program: None,
            timers: String::new(),
            product: PRODUCT.to_owned(),
        }
    }

    /// A directory or file of its own below the bed.
    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// A record as it is on disk.
    pub fn record(&self, path: &str) -> Option<String> {
        let file = self
            .path("store")
            .join("data")
            .join(path.trim_start_matches('/'));
        std::fs::read_to_string(file).ok()
    }

    /// The stored topology of group 1.
    pub fn held(&self) -> GroupTopology {
        json::decode(
            self.record("/codis3/demo/ha/group-0001")
                .unwrap()
                .as_bytes(),
        )
        .unwrap()
    }

    /// A dashboard on the bed's store, online.
    pub async fn dashboard(&self) -> Dashboard {
        let dashboard = self.dashboard_offline("127.0.0.1", free_port(), &[]);
        dashboard.online().await;
        dashboard
    }

    /// A dashboard that may have to wait for its lock.
    pub fn dashboard_offline(&self, ip: &str, port: u16, flags: &[&str]) -> Dashboard {
        let spec = overridden(self.usual_dashboard(ip, port), &self.settings);
        Dashboard::launch(&spec.args(flags), &self.product)
    }

    /// A dashboard with these lines in its file, which name its coordinator.
    pub fn dashboard_on(&self, ip: &str, port: u16, lines: &str, flags: &[&str]) -> Dashboard {
        let spec = self
            .usual_dashboard(ip, port)
            .unset("coordinator_name")
            .unset("coordinator_addr");
        let spec = overridden(overridden(spec, lines), &self.settings);
        Dashboard::launch(&spec.args(flags), &self.product)
    }

    fn usual_dashboard(&self, ip: &str, port: u16) -> Spec {
        self.dashboard_spec(ip, port)
            .set("sentinel_down_after", format!("{DOWN_AFTER_MILLIS}ms"))
            .set("sentinel_failover_timeout", "10s")
            .env("CODIS_FAULT_POINTS", self.fault(port).display())
    }

    /// The file that injects faults into the dashboard on `port`; see `codis_runtime::fault`.
    pub fn fault(&self, port: u16) -> PathBuf {
        self.path(&format!("fault-{port}"))
    }

    /// A real Redis server, answering.
    pub async fn redis(&self) -> Redis {
        let spec = self.redis_spec(free_port()).sync_at_once();
        Redis::up(&spec.set("repl-ping-replica-period", 1)).await
    }

    /// A master with replicas that are in sync.
    pub async fn replicated(&self, replicas: usize) -> Vec<Redis> {
        let mut servers = Vec::new();
        for _ in 0..=replicas {
            servers.push(self.redis().await);
        }
        replicate(&servers).await;
        servers
    }

    /// A sentinel from `binary`, `codis-sentinel` or `redis-sentinel`.
    pub async fn sentinel(&self, binary: &Path) -> Redis {
        Redis::up(&self.sentinel_spec(binary, free_port())).await
    }

    /// Three sentinels from `binary` that know each other, and in group 1 so many replicas.
    pub async fn sentinels(&self, binary: &Path, board: &Dashboard, replicas: usize) -> Vec<Redis> {
        let sentinels = self.unregistered_sentinels(binary).await;
        self.register(&sentinels, board, replicas).await;
        sentinels
    }

    async fn unregistered_sentinels(&self, binary: &Path) -> Vec<Redis> {
        let mut sentinels = Vec::new();
        for _ in 0..3 {
            sentinels.push(self.sentinel(binary).await);
        }
        sentinels
    }

    async fn register(&self, sentinels: &[Redis], board: &Dashboard, replicas: usize) {
        for sentinel in sentinels {
            let path = format!("sentinels/add/X/{}", sentinel.addr);
            board.put(&path).await;
        }
        let first = paths::monitor_name(&self.product, 1);
        until("sentinels know each other and the replicas", async || {
            let section = board.stats().await.sentinels;
            let has = |fields: &MasterFields, name: &str, value: &str| {
                fields.get(name).is_some_and(|held| held == value)
            };
            let in_sync = |stats: &SentinelStats| {
                !stats.sentinel.is_empty()
                    && stats.sentinel.iter().all(|(name, monitored)| {
                        let slaves = &monitored.slaves;
                        has(&monitored.master, "num-other-sentinels", "2")
                            && (*name != first || slaves.len() == replicas)
                            && slaves.iter().all(|s| has(s, "master-link-status", "ok"))
                    })
            };
            !section.model.out_of_sync
                && section.stats.len() == 3
                && section.stats.values().all(in_sync)
        })
        .await;
    }
}

/// Makes the other servers replicas of the first, and waits until they are in sync.
async fn replicate(servers: &[Redis]) {
    let (host, port) = servers[0].addr.split_once(':').unwrap();
    for replica in &servers[1..] {
        replica.call(&["REPLICAOF", host, port]).await.unwrap();
    }
    for replica in &servers[1..] {
        until("replica is in sync", async || {
            replica.follows(&servers[0]).await
        })
        .await;
    }
}

/// A dashboard process.
pub struct Dashboard {
    pub process: Process,
    pub addr: String,
    pub port: u16,
    pub product: String,
    probe: Probe,
}

impl Dashboard {
    /// Starts a dashboard of `product`, and does not wait for it.
    pub fn launch(spec: &Spec, product: &str) -> Self {
        let addr = spec.probe().addr().to_owned();
        Self {
            process: spec.launch(),
            port: port_of(&addr),
            addr,
            product: product.to_owned(),
            probe: spec.probe().clone(),
        }
    }

    /// Waits until it has its records.
    pub async fn online(&self) {
        until("dashboard is online", async || {
            self.probe.check().await.is_ok()
        })
        .await;
    }

    /// A change that must be refused; returns the cause.
    pub async fn refused(&self, path: &str) -> String {
        let answer = self.try_put(path, "").await;
        assert_eq!(answer.status, 800, "{path}: {}", answer.body);
        answer.cause()
    }

    pub async fn try_put(&self, path: &str, body: &str) -> Answer {
        let path = secret(&self.product, path);
        call(&self.addr, "PUT", &path, body).await.unwrap()
    }

    pub async fn get(&self, path: &str) -> serde_json::Value {
        serde_json::from_str(&self.read(path).await.body).unwrap()
    }

    /// The newest entries of one kind in the audit log, the oldest of them first.
    pub async fn audit(&self, kind: &str) -> Vec<serde_json::Value> {
        let path = format!("/api/topom/audit/{}/1000", xauth::dashboard(&self.product));
        let log = self.get(&path).await;
        let entries = log.as_array().unwrap().iter();
        entries
            .filter(|entry| entry["kind"] == kind)
            .cloned()
            .collect()
    }

    pub async fn stats(&self) -> codis_core::api::Stats {
        let answer = self.read("/topom/stats").await;
        codis_core::api::Stats::decode(answer.body.as_bytes()).unwrap()
    }

    pub async fn group(&self, id: u32) -> Group {
        let groups = self.stats().await.group.models;
        groups.into_iter().find(|group| group.id == id).unwrap()
    }

    /// The servers of a group in order.
    pub async fn order(&self, id: u32) -> Vec<String> {
        self.group(id)
            .await
            .servers
            .into_iter()
            .map(|server| server.addr)
            .collect()
    }

    /// Creates a group of these servers.
    pub async fn fill_group(&self, id: u32, servers: &[Redis]) {
        self.put(&format!("group/create/X/{id}")).await;
        for server in servers {
            self.put(&format!("group/add/X/{id}/{}", server.addr)).await;
        }
    }

    /// Tries to assign a range of slots to a group.
    pub async fn assign(&self, slots: std::ops::RangeInclusive<u16>, group: u32) -> Answer {
        self.try_put("slots/assign/X", &mappings(&[(slots, group)]))
            .await
    }
}

/// The body of a call that assigns each range of slots to its group.
fn mappings(ranges: &[(std::ops::RangeInclusive<u16>, u32)]) -> String {
    let slots = ranges.iter().flat_map(|(slots, group)| {
        let mapping = move |id| serde_json::json!({ "id": id, "group_id": group });
        slots.clone().map(mapping)
    });
    serde_json::Value::Array(slots.collect()).to_string()
}

fn port_of(addr: &str) -> u16 {
    addr.rsplit(':').next().unwrap().parse().unwrap()
}

fn secret(product: &str, path: &str) -> String {
    format!(
        "/api/topom/{}",
        path.replacen("/X", &format!("/{}", xauth::dashboard(product)), 1)
    )
}

/// A Redis server or a sentinel.
pub struct Redis {
    pub process: Process,
    pub addr: String,
}

impl Redis {
    /// Starts a server or sentinel, and waits until it replies.
    pub async fn up(spec: &Spec) -> Self {
        Self {
            process: spec.up().await,
            addr: spec.probe().addr().to_owned(),
        }
    }

    pub fn port(&self) -> u16 {
        port_of(&self.addr)
    }

    /// Whether it replicates `master` over a link that is up.
    pub async fn follows(&self, master: &Self) -> bool {
        self.info("master_port").await == Some(master.port().to_string())
            && self.info("master_link_status").await.as_deref() == Some("up")
    }

    pub async fn call(&self, words: &[&str]) -> redis::RedisResult<redis::Value> {
        redis_call(&self.addr, words).await
    }

    /// Returns true if it has `key` in database 0.
    pub async fn has(&self, key: &str) -> bool {
        self.call(&["EXISTS", key]).await.unwrap() == redis::Value::Int(1)
    }

    /// One field of `INFO`.
    pub async fn info(&self, field: &str) -> Option<String> {
        crate::redis::info(&self.addr, field).await
    }
}
