//! The overview, the statistics and the status, with their findings.

use std::collections::BTreeMap;

use codis_core::api::{
    Blocked, GroupSection, Inventory, MissingProtection, Overview, ProxyInventory, ProxyReport,
    ProxySection, SentinelSection, SentinelStats, ServerStats, SlotRange, Stats, Status, Usage,
    ZoneRole,
};
use codis_core::model::SlotMapping;
use codis_findings::{Facts, Judge};
use codis_runtime::build;
use codis_topom::Cluster;
use codis_topom::sentinels::blocked::{self, ObservedProduct};

use crate::peers::write_ack;
use crate::term::context::Context;
use crate::term::polls::unixtime;
use crate::watchers::{migrations, placement, replication};

/// `GET /topom`.
pub(crate) fn overview(context: &Context) -> Overview {
    Overview {
        version: build::version(),
        compile: build::compile(),
        config: context.settings.shown(),
        model: context.model.clone(),
        stats: stats(context),
    }
}

/// `GET /topom/status`.
pub(crate) fn status(context: &Context) -> Status {
    let overview = overview(context);
    let stats = overview.stats.clone();
    let mut status = Status::of(overview, unixtime());
    (status.hosts, status.zones) = placement::if_lost(context, &status, &stats);
    status.backups = crate::watchers::backups::targets::status(context);
    context.health.series().set_rates(&mut status);
    status.zone_roles = ZoneRole::all_of(&stats, &context.settings.product_name);
    status.missing_protections = Some(missing_protections(context, &status));
    status.inventory = Some(inventory(context, &status));
    status
}

fn inventory(context: &Context, status: &Status) -> Inventory {
    let described = context.store.description().record.clone();
    // Without a key, the digest would allow guessing the users' passwords.
    let is_keyed = !context.settings.product_auth.is_empty();
    let proxies = status.proxies.iter().map(|proxy| {
        let details = context.polls.notes().proxies.get(&proxy.token).cloned();
        let reported = details.map(|it| ProxyInventory {
            version: it.version,
            url: it.client_ports.url,
            users_digest: it.users_digest.filter(|_| is_keyed),
        });
        (proxy.admin_addr.clone(), reported.unwrap_or_default())
    });
    Inventory {
        hosts: described.iter().flat_map(|it| it.hosts.clone()).collect(),
        access: described.map(|it| it.access.clone()),
        dashboards: placement::dashboards(context),
        coordinators: Vec::from_iter(context.polls.coordinators().into_iter().map(|it| it.addr)),
        proxies: proxies.collect(),
    }
}

/// Returns what the product lacks of the recommended configuration.
pub(crate) fn missing_protections(context: &Context, status: &Status) -> Vec<MissingProtection> {
    let cluster = context.state.cluster();
    let mut masters = cluster.groups().filter_map(|group| group.servers.first());
    let has_unsynced_master = masters.any(|it| context.polls.is_unsynced(&it.addr));
    let proxies = context.polls.proxy_protections();
    MissingProtection::all_of(status, &proxies, has_unsynced_master)
}

/// `GET /topom/stats`, from the newest snapshot and the last answers.
pub(crate) fn stats(context: &Context) -> Stats {
    with_servers(context, context.polls.servers())
}

/// Like [`stats`], with these polls of the servers.
pub(crate) fn with_servers(context: &Context, servers: BTreeMap<String, ServerStats>) -> Stats {
    // Taken first, so that the judge sees the records and the counters of proxies in order.
    let mut judge = context.health.judge();
    let (cluster, now) = (context.state.cluster(), unixtime());
    let paused = cluster.maintenance().paused.iter();
    let paused = paused.filter(|(_, pause)| now < pause.until);
    let mut proxies: Vec<_> = cluster.proxies().cloned().collect();
    proxies.sort_by_key(|proxy| proxy.id);
    let masters = context.state.shown().sentinels.masters.clone();
    let sentinels = context.polls.sentinels();
    let blocked = blocked_by(context, &servers, &sentinels);
    let (spares, replacements) = match cluster.placement().uses_spares() {
        true => placement::survey(context, &cluster, |it| (it.spares(), it.replacements())),
        false => Default::default(),
    };
    let mut stats = Stats {
        placement: cluster.placement().shown(),
        spares,
        replacements,
        closed: false,
        findings: None,
        problems: Vec::new(),
        write_ack: write_ack::observe(context, &cluster, |seen| seen.section()),
        pins: cluster.pins().clone(),
        drained: cluster.maintenance().drained.clone(),
        server_settings: cluster.server_settings().clone(),
        slots: cluster.slots().to_vec(),
        group: GroupSection {
            models: cluster.groups().cloned().collect(),
            stats: servers,
            blocked,
            syncs: replication::progress(context),
            ids: cluster
                .server_ids()
                .map(|(addr, id)| (addr.clone(), id))
                .collect(),
            paused: paused
                .map(|(gid, it)| (gid.to_string(), it.clone()))
                .collect(),
        },
        proxy: ProxySection {
            models: proxies,
            stats: proxy_reports(context),
        },
        slot_action: migrations::section(context, &cluster),
        sentinels: SentinelSection {
            model: cluster.sentinel().clone(),
            stats: sentinels,
            masters: masters
                .into_iter()
                .map(|(group, master)| (group.to_string(), master))
                .collect::<BTreeMap<_, _>>(),
        },
    };
    add_findings(context, &cluster, &mut judge, &mut stats);
    stats
}

fn add_findings(context: &Context, cluster: &Cluster, judge: &mut Judge, stats: &mut Stats) {
    // An assignment ends the doubt by removing the slot's mark.
    let mut doubted = context.copying.doubted();
    doubted.retain(|slot| cluster.slot_actions().mark(*slot).is_some());
    let objection = context.lease.objection();
    let unconfirmed = crate::peers::witnesses::unconfirmed(context, cluster);
    let (store, usage) = (context.store.health().clone(), usage(context));
    let notes = context.polls.notes().clone();
    let described = context.store.description().record.clone();
    let mut facts = Facts {
        is_quota_unknown: store.is_usage_hidden() && context.settings.coordinator_name == "etcd",
        dashboards: &placement::dashboards(context),
        rival: notes.rival.as_deref(),
        are_records_unconfirmed: context.lease.awaits_operator(),
        unlisted_proxies: &notes.unlisted_proxies,
        slow: &Vec::from_iter(notes.slow),
        store_error: store.error.as_deref(),
        store_usage: store.usage,
        usage: &usage,
        followers: &crate::watchers::backups::targets::followers(context, cluster),
        coordinators: &context.polls.coordinators(),
        objection: objection.as_ref(),
        unconfirmed: &Vec::from_iter(unconfirmed.into_keys()),
        product: &context.settings.product_name,
        now: unixtime(),
        acknowledged: Some(&cluster.maintenance().acknowledged),
        doubted_slots: doubted.len(),
        losses: &context.polls.losses(),
        emptied: super::contents::emptied(context, cluster),
        unbound: &context.polls.unbound(),
        settings: &context.polls.setting_differences(),
        certificates: &context.polls.certificates(),
        unfenced: notes.unfenced,
        listening: notes.listening,
        server_files: notes.server_files,
        removed_sentinels: notes.removed_sentinels,
        too_old: context.polls.too_old(cluster),
        rotation: described.map(|it| it.rotation.clone()).unwrap_or_default(),
        ..Facts::default()
    };
    for (token, details) in notes.proxies {
        (facts.overloads).extend(details.overloads.map(|it| (token.clone(), it)));
        (facts.users_digests).extend(details.users_digest.map(|it| (token.clone(), it)));
        facts.client_ports.insert(token, details.client_ports);
    }
    context.polls.add_failed_probes(stats, &mut facts);
    replication::add_reply_limits(context, &mut facts);
    let verdict = judge.judge(stats, &facts);
    (stats.findings, stats.problems) = (Some(verdict.findings), verdict.problems);
}

/// Returns the use of limited resources by the servers and this dashboard.
fn usage(context: &Context) -> Vec<(String, Usage)> {
    let own = codis_runtime::usage::last().into_iter();
    let own = own.map(|it| (context.model.admin_addr.clone(), it));
    own.chain(replication::usage(context)).collect()
}

/// The last poll of each proxy, with the error of one that answers but does not accept slots.
fn proxy_reports(context: &Context) -> BTreeMap<String, ProxyReport> {
    let (mut reports, shown) = (context.polls.proxies(), context.state.shown());
    for (token, report) in reports.iter_mut().filter(|(_, it)| it.stats.is_some()) {
        let state = shown.proxies.get(token);
        let failing = state.and_then(|state| state.status.failing.clone());
        report.slots_error = failing.unwrap_or_default();
    }
    reports
}

/// The groups whose master could not be replaced now, with the reasons.
fn blocked_by(
    context: &Context,
    servers: &BTreeMap<String, ServerStats>,
    sentinels: &BTreeMap<String, SentinelStats>,
) -> BTreeMap<String, Vec<Blocked>> {
    blocked::judge(&ObservedProduct {
        product: &context.settings.product_name,
        cluster: &context.state.cluster(),
        servers,
        sentinels,
        aliases: &context.polls.aliases(),
        lacks: &context.polls.lacks(),
        told: &context.state.shown().sentinels.blocked,
        has_supervisor: context.polls.has_supervisor(),
    })
}

/// `GET /topom/slots/ranges`: neighbours with the same group and action are one.
pub(crate) fn ranges(slots: &[SlotMapping]) -> Vec<SlotRange> {
    SlotRange::of(slots)
}
