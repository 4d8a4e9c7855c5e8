//! Metrics per group, server and proxy, so that an alert can name its subject.

use std::collections::{BTreeMap, BTreeSet};

use codis_core::api::{Blocked, Finding, Problem, ServerStats, SpareStatus, WriteAckSection};
use codis_core::model::Group;
use codis_core::write_ack::WriteAck;
use codis_findings::LostWrites;
use codis_topom::Cluster;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric as _};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;

use super::{Encoded, gauge};
use crate::term::context::Context;

/// A server and its last INFO reply. `info` is `None` while the server does not answer.
struct Server<'a> {
    group: &'a Group,
    addr: &'a str,
    info: Option<&'a BTreeMap<String, String>>,
    /// The replication offset of its group's master.
    master_offset: Option<u64>,
}

impl Server<'_> {
    fn is_master(&self) -> bool {
        let master = self.group.servers.first();
        master.is_some_and(|master| master.addr == self.addr)
    }

    fn number(&self, field: &str) -> Option<u64> {
        self.info?.get(field)?.parse().ok()
    }
}

fn is_linked(server: &Server<'_>) -> Option<u64> {
    let status = server.info?.get("master_link_status");
    let is_up = status.is_some_and(|status| status == "up");
    (!server.is_master()).then_some(u64::from(is_up))
}

fn is_cache(server: &Server<'_>) -> Option<u64> {
    let evicts = server.info?.get("maxmemory_policy")? != "noeviction";
    Some(u64::from(
        evicts && server.info?.contains_key(codis_core::api::EVICTION_FIELD),
    ))
}

/// Both offsets are from the same round of polls, but not from the same moment.
fn lag(server: &Server<'_>) -> Option<u64> {
    let offset = server.number("slave_repl_offset")?;
    (!server.is_master()).then_some(server.master_offset?.saturating_sub(offset))
}

/// A server metric: name, help text and value. It is omitted where the value is `None`.
type Row = (&'static str, &'static str, fn(&Server<'_>) -> Option<u64>);

const GAUGES: [Row; 9] = [
    (
        "server_cache",
        "1 if the server is allowed to evict keys",
        is_cache,
    ),
    ("server_up", "1 if the server answers", |server| {
        Some(u64::from(server.info.is_some()))
    }),
    (
        "server_master",
        "1 if the server is the master of its group",
        |server| Some(u64::from(server.is_master())),
    ),
    (
        "server_linked",
        "1 if the link of the replica to its master is up",
        is_linked,
    ),
    (
        "server_lag_bytes",
        "Bytes by which the replica is behind its master",
        lag,
    ),
    ("server_memory_bytes", "Memory in use", |server| {
        server.number("used_memory")
    }),
    (
        "server_memory_bytes_max",
        "Memory limit, 0 if there is none",
        |server| server.number("maxmemory"),
    ),
    (
        "server_backlog_bytes",
        "Size of the replication backlog",
        |server| server.number("repl_backlog_size"),
    ),
    ("server_clients", "Connected clients", |server| {
        server.number("connected_clients")
    }),
];

const COUNTERS: [Row; 3] = [
    (
        "server_commands",
        "Commands processed by the server",
        |server| server.number("total_commands_processed"),
    ),
    (
        "server_full_syncs",
        "Full syncs that it has served",
        |server| server.number("sync_full"),
    ),
    (
        "server_evicted_keys",
        "Keys evicted because the memory was full",
        |server| server.number("evicted_keys"),
    ),
];

/// Encodes the metrics of all servers.
pub(crate) fn servers(
    out: &mut DescriptorEncoder<'_>,
    cluster: &Cluster,
    answers: &BTreeMap<String, ServerStats>,
) -> Encoded {
    let info = |addr: &str| {
        let answer = answers.get(addr)?;
        let is_fresh = answer.age_ms.is_none() && !answer.stats.is_empty();
        is_fresh.then_some(&answer.stats)
    };
    let mut all = Vec::new();
    for group in cluster.groups() {
        let offset = |addr| info(addr)?.get("master_repl_offset")?.parse().ok();
        let master_offset = group.servers.first().and_then(|first| offset(&first.addr));
        all.extend(group.servers.iter().map(|server| Server {
            group,
            addr: &server.addr,
            info: info(&server.addr),
            master_offset,
        }));
    }
    let kinds = [
        (MetricType::Gauge, GAUGES.as_slice()),
        (MetricType::Counter, COUNTERS.as_slice()),
    ];
    for (kind, rows) in kinds {
        for (name, help, value) in rows {
            let mut family = out.encode_descriptor(name, help, None, kind)?;
            for server in &all {
                let Some(value) = value(server) else {
                    continue;
                };
                let labels = [
                    ("group", server.group.id.to_string()),
                    ("server", server.addr.to_owned()),
                ];
                let encoder = family.encode_family(&labels)?;
                match kind {
                    MetricType::Counter => ConstCounter::new(value).encode(encoder)?,
                    _ => gauge(value).encode(encoder)?,
                }
            }
        }
    }
    Ok(())
}

/// Encodes the reasons why groups could not fail over.
pub(crate) fn blocked(
    out: &mut DescriptorEncoder<'_>,
    groups: &BTreeMap<String, Vec<Blocked>>,
) -> Encoded {
    let help = "1 for each reason why the master of a group could not be replaced now";
    let mut family = out.encode_descriptor("group_blocked", help, None, MetricType::Gauge)?;
    for (group, reasons) in groups {
        let mut words: Vec<&str> = reasons.iter().map(|it| it.reason.as_str()).collect();
        words.sort_unstable();
        words.dedup();
        for reason in words {
            let labels = [("group", group.as_str()), ("reason", reason)];
            gauge(1).encode(family.encode_family(&labels)?)?;
        }
    }
    Ok(())
}

/// Encodes the groups that are expected to lack a replica.
pub(crate) fn drained(out: &mut DescriptorEncoder<'_>, cluster: &Cluster) -> Encoded {
    let help = "1 if all replicas of a group are on drained hosts";
    let mut family = out.encode_descriptor("group_drained", help, None, MetricType::Gauge)?;
    let hosts = &cluster.maintenance().drained;
    for group in cluster.groups().filter(|it| it.servers.len() > 1) {
        let mut replicas = group.servers[1..].iter();
        let is_drained = replicas.all(|it| hosts.contains_key(codis_core::addr::host_of(&it.addr)));
        let labels = [("group", group.id.to_string())];
        gauge(u64::from(is_drained)).encode(family.encode_family(&labels)?)?;
    }
    Ok(())
}

/// Encodes the spares and the retired servers.
pub(crate) fn spares(out: &mut DescriptorEncoder<'_>, spares: &[SpareStatus]) -> Encoded {
    let help = "1 for each spare or retired server, with its state";
    let mut family = out.encode_descriptor("spare", help, None, MetricType::Gauge)?;
    for spare in spares {
        let labels = [
            ("server", spare.addr.as_str()),
            ("state", spare.state.as_str()),
        ];
        gauge(1).encode(family.encode_family(&labels)?)?;
    }
    Ok(())
}

/// Encodes why writes fail, and where data is at risk or was lost.
pub(crate) fn problems(out: &mut DescriptorEncoder<'_>, problems: &[Problem]) -> Encoded {
    let help = "1 for each reason why writes fail, or data is at risk or was lost";
    let mut family = out.encode_descriptor("problem", help, None, MetricType::Gauge)?;
    let labels = |problem: &Problem| {
        [
            ("kind", problem.kind.clone()),
            ("reason", problem.reason.clone()),
            ("group", problem.group.to_string()),
            ("proxy", problem.proxy.clone()),
        ]
    };
    for labels in problems.iter().map(labels).collect::<BTreeSet<_>>() {
        gauge(1).encode(family.encode_family(&labels)?)?;
    }
    Ok(())
}

/// Encodes the findings, without their consequences.
pub(crate) fn findings(out: &mut DescriptorEncoder<'_>, findings: &[Finding]) -> Encoded {
    let help = "1 for each finding";
    let mut family = out.encode_descriptor("finding", help, None, MetricType::Gauge)?;
    for finding in findings {
        let labels = [
            ("code", finding.code.clone()),
            ("severity", finding.severity.to_string()),
            ("object", finding.object.clone()),
            ("acknowledged", finding.acknowledged.is_some().to_string()),
        ];
        gauge(1).encode(family.encode_family(&labels)?)?;
    }
    Ok(())
}

/// Encodes the acknowledgement mode and the in-sync sets.
pub(crate) fn sets(out: &mut DescriptorEncoder<'_>, section: &WriteAckSection) -> Encoded {
    let help = "1 if this configured value of proxy_write_ack is in force";
    let mut family = out.encode_descriptor("write_ack", help, None, MetricType::Gauge)?;
    let labels = [("mode", section.mode.to_string())];
    let is_starting = section.mode == WriteAck::Sync && section.is_starting;
    gauge((section.pending.is_empty() && !is_starting).into())
        .encode(family.encode_family(&labels)?)?;
    let help = "1 for each member of the in-sync set";
    let mut family = out.encode_descriptor("server_in_sync", help, None, MetricType::Gauge)?;
    for (group, set) in &section.sets {
        for server in &set.members {
            let labels = [("group", group.as_str()), ("server", server.as_str())];
            gauge(1).encode(family.encode_family(&labels)?)?;
        }
    }
    let (name, help) = (
        "group_single_copy_seconds",
        "Time since the in-sync set became empty",
    );
    let mut family = out.encode_descriptor(name, help, None, MetricType::Gauge)?;
    for (group, set) in &section.sets {
        let seconds = ConstGauge::new(set.single_copy_ms.unwrap_or(0) as f64 / 1e3);
        seconds.encode(family.encode_family(&[("group", group.as_str())])?)?;
    }
    Ok(())
}

/// Encodes the size of recent data losses.
pub(crate) fn losses(
    out: &mut DescriptorEncoder<'_>,
    cluster: &Cluster,
    all: &[LostWrites],
) -> Encoded {
    let help = "Lower bound of the bytes of writes lost in failovers of the last 15 minutes";
    let mut family = out.encode_descriptor("group_lost_bytes", help, None, MetricType::Gauge)?;
    for group in cluster.groups() {
        let losses = all.iter().filter(|loss| loss.group == group.id);
        let bytes = losses.map(|loss| loss.bytes).sum();
        gauge(bytes).encode(family.encode_family(&[("group", group.id)])?)?;
    }
    Ok(())
}

/// Encodes which proxies answer, and which do not have the newest slots.
pub(crate) fn proxies(
    out: &mut DescriptorEncoder<'_>,
    context: &Context,
    cluster: &Cluster,
) -> Encoded {
    let revision = context.state.view().revision;
    let shown = context.state.shown();
    let answers = context.polls.proxies();
    let is_up = |token: &str| {
        let answer = answers.get(token);
        answer.is_some_and(|it| it.age_ms.is_none() && it.stats.is_some())
    };
    let is_behind = |token: &str| {
        let state = shown.proxies.get(token);
        state.is_some_and(|it| it.status.acked < revision || it.status.failing.is_some())
    };
    let help = "1 if the proxy answers";
    by_proxy(out, cluster, "proxy_up", help, is_up)?;
    let help = "1 if the proxy does not have the newest slots, or refused them";
    by_proxy(out, cluster, "proxy_behind", help, is_behind)
}

fn by_proxy(
    out: &mut DescriptorEncoder<'_>,
    cluster: &Cluster,
    name: &str,
    help: &str,
    is: impl Fn(&str) -> bool,
) -> Encoded {
    let mut family = out.encode_descriptor(name, help, None, MetricType::Gauge)?;
    for proxy in cluster.proxies() {
        let labels = [("proxy", proxy.admin_addr.as_str())];
        gauge(u64::from(is(&proxy.token))).encode(family.encode_family(&labels)?)?;
    }
    Ok(())
}
