//! `GET /topom/status`: a product as the web page and `codis-admin status` show it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{
    DatabaseStatus, Finding, Overview, Severity, SlotActionSection, SlotRange, Stats, SyncPhase,
    SyncProgress,
};
use crate::api::{Code, Info, Poll, votes_needed};
use crate::model::{ActionState, Group, Proxy};
use crate::paths::monitored_group;
use crate::records::{Drain, Pause, ServerSettings};

/// The findings of a product, and one row for each of its processes.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Status {
    /// The name of the product.
    pub product: String,
    /// No finding is worse than `info`, and all polls are current.
    pub ok: bool,
    /// The clock of the dashboard, in seconds since 1970.
    pub time: i64,
    /// The admin address of the dashboard.
    pub dashboard: String,
    /// Its version.
    pub version: String,
    /// The kind and the address of its coordinator.
    pub coordinator: String,
    /// `proxy_write_ack`.
    pub write_ack: String,
    /// What the default write mode waits for.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub sync_waits_for: Vec<String>,
    /// Worst first.
    pub findings: Vec<Finding>,
    /// Sorted by id.
    pub groups: Vec<GroupStatus>,
    /// Sorted by id.
    pub proxies: Vec<ProxyStatus>,
    /// In the order of their record.
    pub sentinels: Vec<SentinelStatus>,
    /// The servers that have no id, and the sentinels that check none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub without_ids: Vec<String>,
    /// How many sentinels a failover needs.
    pub quorum: usize,
    /// All slots.
    pub slots: Vec<SlotRange>,
    /// Database 0, the pinned databases, and all others that have keys.
    pub databases: Vec<DatabaseStatus>,
    /// The settings and the progress of migrations.
    pub migration: SlotActionSection,
    /// The drained hosts.
    pub drained: BTreeMap<String, Drain>,
    /// What `server set` has stored.
    pub server_settings: ServerSettings,
    /// All hosts, sorted by zone. [`Status::of`] leaves them empty.
    pub hosts: Vec<super::HostStatus>,
    /// Their zones.
    pub zones: Vec<super::ZoneStatus>,
    /// The spares and the retired servers.
    pub spares: Vec<super::SpareStatus>,
    /// The targets of backups. [`Status::of`] leaves them empty.
    pub backups: Vec<super::BackupStatus>,
    /// `None` if the dashboard does not compute them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub missing_protections: Option<Vec<super::MissingProtection>>,
    /// The zones with their roles.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub zone_roles: Vec<super::ZoneRole>,
    /// Only a leader has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub inventory: Option<super::Inventory>,
}

/// A planned change of a group's master.
#[allow(missing_docs, reason = "the names are self-explanatory")]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Switchover {
    pub group: u32,
    pub from: String,
    pub to: String,
}

/// The result of the last poll of a process.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Health {
    /// `up`, `down` or `unknown`; for a proxy also `offline`.
    pub state: String,
    /// Why it is down.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub error: String,
    /// Its last answer if it is down, in seconds since 1970.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub down_since: Option<i64>,
}

/// A group and its servers.
#[allow(missing_docs, reason = "the names are self-explanatory")]
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct GroupStatus {
    pub id: u32,
    /// How many slots it owns.
    pub slots: usize,
    /// The master, then the replicas.
    pub servers: Vec<ServerStatus>,
    /// Present while its automatic failover is paused.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub paused: Option<Pause>,
}

/// A server. The sizes of one that is down are those of its last answer.
#[allow(missing_docs, reason = "the names are self-explanatory")]
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ServerStatus {
    /// Its address on record.
    pub addr: String,
    pub datacenter: String,
    /// Whether it answers.
    #[serde(flatten)]
    pub health: Health,
    /// Of a replica that answers: `in-sync`, `replicating` (outside an in-sync set, or without
    /// one), `syncing`, `link-down` or `detached`.
    pub replication: String,
    /// The bytes by which a replica is behind; both offsets are from the last polls.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lag_bytes: Option<u64>,
    /// `used_memory`.
    pub memory: u64,
    /// `maxmemory`; 0 is no limit.
    pub memory_max: u64,
    /// The keys of all its databases.
    pub keys: u64,
    /// Commands per second.
    pub requests: u64,
    /// Proxies may read from it.
    pub reads: bool,
    /// The state of its sync action.
    pub action: ActionState,
    /// Present until it has its master's data in memory and on disk.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sync: Option<SyncProgress>,
}

/// A proxy and its last poll.
#[allow(missing_docs, reason = "the names are self-explanatory")]
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ProxyStatus {
    pub id: u32,
    pub token: String,
    /// The address for clients.
    pub addr: String,
    /// The address of its API.
    pub admin_addr: String,
    pub datacenter: String,
    /// Whether it answers.
    #[serde(flatten)]
    pub health: Health,
    /// Requests per second.
    pub requests: u64,
    /// Connected clients.
    pub clients: u64,
    /// Error replies since its start.
    pub errors: u64,
    /// Requests that are waiting for a master, a lease or a slot.
    pub held: u64,
}

/// A sentinel and its last poll.
#[allow(missing_docs, reason = "the names are self-explanatory")]
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct SentinelStatus {
    pub addr: String,
    /// Whether it answers.
    #[serde(flatten)]
    pub health: Health,
    /// How many groups of the product it monitors.
    pub groups: usize,
}

impl Status {
    /// Summarizes an overview whose `stats.findings` are set.
    pub fn of(overview: Overview, time: i64) -> Self {
        let Overview {
            version,
            config,
            model,
            mut stats,
            ..
        } = overview;
        let findings = stats.findings.take().unwrap_or_default();
        let is_fine =
            |it: &Finding| it.severity == Severity::Info && it.code != Code::Settling.as_str();
        let setting = |name| config[name].as_str().unwrap_or_default();
        let own = |addr| {
            let monitors = stats.sentinel_poll(addr).up().into_iter();
            let monitors = monitors.flat_map(|it| &it.sentinel);
            monitors.filter(|it| monitored_group(&model.product_name, it.0).is_some())
        };
        let sentinels = &stats.sentinels.model.servers;
        let monitors = sentinels.iter().flat_map(|addr| own(addr));
        let sentinel = |addr| SentinelStatus {
            addr: String::from(addr),
            health: Health::of(stats.sentinel_poll(addr).state()),
            groups: own(addr).count(),
        };
        let groups = stats.group.models.iter();
        let servers = groups.flat_map(|it| &it.servers).map(|it| &it.addr);
        let unidentified = servers.filter(|it| !stats.group.ids.contains_key(*it));
        let is_blind = |addr| own(addr).any(|it| !it.1.master.contains_key("product-ids"));
        let blind = sentinels.iter().filter(|it| is_blind(it.as_str()));
        Self {
            without_ids: unidentified.chain(blind).cloned().collect(),
            ok: findings.iter().all(is_fine),
            time,
            version,
            coordinator: format!(
                "{} {}",
                setting("coordinator_name"),
                setting("coordinator_addr")
            ),
            write_ack: stats.write_ack.mode.to_string(),
            sync_waits_for: stats.write_ack.waits_for.clone(),
            findings,
            groups: stats
                .group
                .models
                .iter()
                .map(|it| group(&stats, it))
                .collect(),
            proxies: stats
                .proxy
                .models
                .iter()
                .map(|it| proxy(&stats, it))
                .collect(),
            quorum: votes_needed(sentinels.len(), monitors.map(|it| &it.1.master)),
            sentinels: sentinels
                .iter()
                .map(|addr| sentinel(addr.as_str()))
                .collect(),
            slots: SlotRange::of(&stats.slots),
            databases: DatabaseStatus::all(&stats),
            migration: stats.slot_action.clone(),
            drained: stats.drained.clone(),
            server_settings: stats.server_settings.clone(),
            spares: stats.spares.clone(),
            product: model.product_name.clone(),
            dashboard: model.admin_addr.clone(),
            ..Self::default()
        }
    }
}

impl Health {
    fn of(poll: Poll<'_, ()>) -> Self {
        let state = match poll {
            Poll::Pending => "unknown",
            Poll::Down(_) => "down",
            Poll::Up(()) => "up",
        };
        Self {
            state: state.to_owned(),
            error: poll.down().map_or("", |it| it.error).to_owned(),
            down_since: poll.down().map(|it| it.since),
        }
    }
}

fn group(stats: &Stats, group: &Group) -> GroupStatus {
    let key = group.id.to_string();
    let master = group.servers.first().map_or("", |it| &it.addr);
    let master_info = stats.server_poll(master).up();
    let set = stats.write_ack.sets.get(&key);
    let servers = group.servers.iter().map(|server| {
        let poll = stats.server_poll(&server.addr);
        let last = stats
            .group
            .stats
            .get(&server.addr)
            .and_then(|it| it.last.as_ref());
        let sizes = poll.up().or(last.map(|it| Info(&it.stats)));
        let replica = poll.up().filter(|_| server.addr != master);
        let lag_bytes = replica
            .zip(master_info)
            .and_then(|(it, master)| it.lag(master));
        let is_member = set.is_some_and(|set| set.members.contains(&server.addr));
        let sync = stats.group.syncs.get(&server.addr);
        let replication = replica.map_or("", |info| {
            if !info.follows(master, master_info) {
                "detached"
            } else if info.is_syncing() || sync.is_some_and(|it| it.phase < SyncPhase::CatchingUp) {
                "syncing"
            } else if info.text("master_link_status") != "up" {
                "link-down"
            } else if is_member {
                "in-sync"
            } else {
                "replicating"
            }
        });
        ServerStatus {
            addr: server.addr.clone(),
            datacenter: server.datacenter.clone(),
            health: Health::of(poll.state()),
            replication: replication.to_owned(),
            lag_bytes,
            memory: sizes.map_or(0, |it| it.number("used_memory")),
            memory_max: sizes.map_or(0, |it| it.number("maxmemory")),
            keys: sizes.map_or(0, keys),
            requests: poll
                .up()
                .map_or(0, |it| it.number("instantaneous_ops_per_sec")),
            reads: server.replica_group,
            action: server.action.state,
            sync: sync.cloned(),
        }
    });
    GroupStatus {
        id: group.id,
        slots: stats
            .slots
            .iter()
            .filter(|it| it.group_id == group.id)
            .count(),
        servers: servers.collect(),
        paused: stats.group.paused.get(&key).cloned(),
    }
}

fn keys(info: Info<'_>) -> u64 {
    let databases = info.0.iter().filter(|(name, _)| name.starts_with("db"));
    let counts = databases.filter_map(|(_, line)| super::databases::keys(line));
    counts.sum()
}

fn proxy(stats: &Stats, proxy: &Proxy) -> ProxyStatus {
    let poll = stats.proxy_poll(proxy);
    let mut row = ProxyStatus {
        id: proxy.id,
        token: proxy.token.clone(),
        addr: proxy.proxy_addr.clone(),
        admin_addr: proxy.admin_addr.clone(),
        datacenter: proxy.datacenter.clone(),
        health: Health::of(poll.state()),
        ..ProxyStatus::default()
    };
    if let Some(figures) = poll.up() {
        let traffic = figures.traffic(0);
        (row.requests, row.clients) = (figures.ops.qps, figures.sessions.alive);
        (row.errors, row.held) = (traffic.errors, traffic.held);
        if !figures.online {
            "offline".clone_into(&mut row.health.state);
        }
    }
    row
}
