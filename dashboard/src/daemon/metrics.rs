//! Exports the cluster's state as metrics, read from the newest snapshot at each scrape. A standby
//! exports only `codis_dashboard_leader` 0, so that a sum over all dashboards counts nothing twice.

mod members;
mod syncs;
mod zones;

use std::collections::BTreeMap;
use std::fmt;

use codis_core::api::{MissingProtection, Overview, Stats, Status, ZoneRole};
use codis_core::model::ActionState;
use codis_runtime::metrics::{Metrics, put};
use codis_topom::Cluster;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric as _};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::gauge::ConstGauge;

use crate::api::App;
use crate::term::context::Context;
use crate::term::polls::{Silence, unixtime};
use crate::watchers::stats;

/// The states of a slot, in the order of a migration.
const SLOT_STATES: [&str; 7] = [
    "offline",
    "open",
    "pending",
    "preparing",
    "prepared",
    "migrating",
    "finished",
];
/// The states of sync actions.
const SYNC_STATES: [&str; 4] = ["pending", "syncing", "synced", "synced_failed"];

/// Collects the metrics of a dashboard's cluster.
#[derive(Debug)]
struct ClusterMetrics {
    app: App,
}

/// Registers a collector that exports the state of the cluster that `app` leads.
pub(crate) fn watch(metrics: &Metrics, app: App) {
    let collector = Box::new(ClusterMetrics { app });
    metrics.register(|registry| registry.register_collector(collector));
}

type Encoded = Result<(), fmt::Error>;

impl Collector for ClusterMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Encoded {
        let out = &mut encoder;
        let context = self.app.leading();
        let leader = u64::from(context.is_some());
        put(
            out,
            "leader",
            "1 if this dashboard is the leader",
            &gauge(leader),
        )?;
        let Some(context) = context else {
            return Ok(());
        };
        put(
            out,
            "term",
            "Term of the leader",
            &gauge(context.lease.term().0),
        )?;
        let left = ConstGauge::new(context.lease.left().as_secs_f64());
        put(
            out,
            "lease_left_seconds",
            "Time until the lease of the leader expires",
            &left,
        )?;
        let cluster = context.state.cluster();
        let stats = stats::with_servers(&context, context.polls.figures());
        protections(out, &context, stats.clone())?;
        let roles = ZoneRole::all_of(&stats, &context.settings.product_name);
        zones::encode(out, &roles)?;
        let (servers, blocked) = (stats.group.stats, stats.group.blocked);
        members::findings(out, &stats.findings.unwrap_or_default())?;
        syncs::encode(out, &cluster, &stats.group.syncs)?;
        members::spares(out, &stats.spares)?;
        members::problems(out, &stats.problems)?;
        members::sets(out, &stats.write_ack)?;
        members::losses(out, &cluster, &context.polls.losses())?;
        unlabeled(out, &context, &cluster, blocked.len())?;
        let help = "Slots by state of their migration";
        by_state(out, "slots", help, &SLOT_STATES, slots(&cluster))?;
        let help = "Sync actions by state";
        by_state(out, "sync_actions", help, &SYNC_STATES, syncs(&cluster))?;
        peers(out, &context, &cluster)?;
        stalls(out, &context, &cluster)?;
        epochs(out, &cluster)?;
        members::blocked(out, &blocked)?;
        members::drained(out, &cluster)?;
        members::proxies(out, &context, &cluster)?;
        members::servers(out, &cluster, &servers)
    }
}

fn protections(out: &mut DescriptorEncoder<'_>, context: &Context, stats: Stats) -> Encoded {
    let overview = Overview {
        stats,
        ..Overview::default()
    };
    let missing = stats::missing_protections(context, &Status::of(overview, unixtime()));
    let help = "1 if the cluster lacks this part of the recommended configuration";
    let mut family = out.encode_descriptor("protection_missing", help, None, MetricType::Gauge)?;
    for name in MissingProtection::PROTECTIONS {
        let is_missing = missing.iter().any(|it| it.protection == name);
        gauge(is_missing.into()).encode(family.encode_family(&[("protection", name)])?)?;
    }
    Ok(())
}

/// Encodes the gauges without labels.
fn unlabeled(
    out: &mut DescriptorEncoder<'_>,
    context: &Context,
    cluster: &Cluster,
    blocked: usize,
) -> Encoded {
    let revision = context.state.view().revision;
    let shown = context.state.shown();
    let statuses = || shown.proxies.values().map(|proxy| &proxy.status);
    let behind = statuses().filter(|it| it.acked < revision).count();
    let failing = statuses().filter(|it| it.failing.is_some()).count();
    let of_groups = |is: fn(&codis_core::model::Group) -> bool| {
        cluster.groups().filter(|group| is(group)).count()
    };
    let rows = [
        (
            "revision",
            "Changes of the records since this dashboard became the leader",
            usize::try_from(revision).unwrap_or(usize::MAX),
        ),
        ("groups", "Groups", cluster.groups().count()),
        (
            "groups_empty",
            "Groups without a server",
            of_groups(|group| group.servers.is_empty()),
        ),
        (
            "groups_out_of_sync",
            "Groups whose newest state some proxies have not confirmed",
            of_groups(|group| group.out_of_sync),
        ),
        (
            "groups_promoting",
            "Groups with a promotion in progress",
            of_groups(|group| group.promoting.state != ActionState::Nothing),
        ),
        (
            "groups_in_conflict",
            "Groups whose sentinels report another master without a higher epoch",
            shown.sentinels.conflicts.len(),
        ),
        (
            "groups_blocked",
            "Groups whose master could not be replaced if it failed now",
            blocked,
        ),
        (
            "sentinels_out_of_sync",
            "1 if some sentinels do not have the newest groups",
            usize::from(cluster.sentinel().out_of_sync),
        ),
        (
            "proxies_behind",
            "Proxies that do not have the newest slots yet",
            behind,
        ),
        (
            "proxies_failing",
            "Proxies that did not accept the last slot update",
            failing,
        ),
    ];
    for (name, help, value) in rows {
        put(out, name, help, &gauge(value as u64))?;
    }
    Ok(())
}

fn slots(cluster: &Cluster) -> BTreeMap<&'static str, u64> {
    let mut counts = BTreeMap::new();
    for slot in cluster.slots() {
        let state = match slot.action.state {
            ActionState::Nothing if slot.group_id == 0 => "offline",
            state => slot_state(state),
        };
        *counts.entry(state).or_default() += 1;
    }
    counts
}

const fn slot_state(state: ActionState) -> &'static str {
    match state {
        ActionState::Pending => "pending",
        ActionState::Preparing => "preparing",
        ActionState::Prepared => "prepared",
        ActionState::Migrating => "migrating",
        ActionState::Finished => "finished",
        // The last three states do not apply to slots.
        ActionState::Nothing
        | ActionState::Syncing
        | ActionState::Synced
        | ActionState::SyncedFailed => "open",
    }
}

fn syncs(cluster: &Cluster) -> BTreeMap<&'static str, u64> {
    let mut counts = BTreeMap::new();
    for server in cluster.groups().flat_map(|group| &group.servers) {
        let state = match server.action.state {
            ActionState::Pending => "pending",
            ActionState::Syncing => "syncing",
            ActionState::Synced => "synced",
            ActionState::SyncedFailed => "synced_failed",
            // The other states do not apply to servers.
            ActionState::Nothing
            | ActionState::Preparing
            | ActionState::Prepared
            | ActionState::Migrating
            | ActionState::Finished => continue,
        };
        *counts.entry(state).or_default() += 1;
    }
    counts
}

/// Encodes the numbers of servers, proxies and sentinels, and how many of them do not answer.
fn peers(out: &mut DescriptorEncoder<'_>, context: &Context, cluster: &Cluster) -> Encoded {
    let servers: usize = cluster.groups().map(|group| group.servers.len()).sum();
    let kinds = [
        ("server", servers),
        ("proxy", cluster.proxies().count()),
        ("sentinel", cluster.sentinel().servers.len()),
    ];
    let mut all = out.encode_descriptor("peers", "Peers by kind", None, MetricType::Gauge)?;
    for (kind, count) in kinds {
        gauge(count as u64).encode(all.encode_family(&[("kind", kind)])?)?;
    }
    let silence = context.polls.silence();
    let help = "Peers that do not answer, by kind";
    let mut stale = out.encode_descriptor("peers_stale", help, None, MetricType::Gauge)?;
    for Silence {
        kind, stale: count, ..
    } in silence
    {
        gauge(count as u64).encode(stale.encode_family(&[("kind", kind)])?)?;
    }
    let help = "Longest time since the last answer of a peer, by kind";
    let name = "peer_age_seconds_max";
    let mut ages = out.encode_descriptor(name, help, None, MetricType::Gauge)?;
    for Silence { kind, oldest, .. } in silence {
        let age = ConstGauge::new(oldest.unwrap_or_default().as_secs_f64());
        age.encode(ages.encode_family(&[("kind", kind)])?)?;
    }
    Ok(())
}

/// Encodes the stall count of each proxy that reports one.
fn stalls(out: &mut DescriptorEncoder<'_>, context: &Context, cluster: &Cluster) -> Encoded {
    let help = "Stalls of the workers of a proxy since it started";
    let mut family = out.encode_descriptor("proxy_stalls", help, None, MetricType::Gauge)?;
    for (token, stalls) in context.polls.stalls() {
        let Ok(proxy) = cluster.proxy(&token) else {
            continue;
        };
        let labels = [("proxy", proxy.admin_addr.as_str())];
        gauge(stalls).encode(family.encode_family(&labels)?)?;
    }
    Ok(())
}

fn epochs(out: &mut DescriptorEncoder<'_>, cluster: &Cluster) -> Encoded {
    let help = "Epoch of a group's master; only groups that have one";
    let mut family = out.encode_descriptor("group_epoch", help, None, MetricType::Gauge)?;
    for group in cluster.groups() {
        let epoch = cluster.epoch(group.id).0;
        if epoch > 0 {
            gauge(epoch).encode(family.encode_family(&[("group", group.id)])?)?;
        }
    }
    Ok(())
}

fn by_state(
    out: &mut DescriptorEncoder<'_>,
    name: &str,
    help: &str,
    states: &[&'static str],
    counts: BTreeMap<&'static str, u64>,
) -> Encoded {
    let mut family = out.encode_descriptor(name, help, None, MetricType::Gauge)?;
    for state in states {
        let count = counts.get(state).copied().unwrap_or_default();
        gauge(count).encode(family.encode_family(&[("state", *state)])?)?;
    }
    Ok(())
}

fn gauge(value: u64) -> ConstGauge<i64> {
    ConstGauge::new(i64::try_from(value).unwrap_or(i64::MAX))
}
