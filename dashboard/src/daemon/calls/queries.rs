//! Answers the queries of jobs about the whole product.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::api::SentinelStats;
use codis_core::paths::monitor_name;
use codis_topom::Cluster;
use codis_topom::dashboard::{GroupReport, Query, Readiness, Reading};
use codis_topom::sentinels::adopt;
use codis_topom::sentinels::forget::following;
use futures_util::future::join_all;

use crate::operations::maintenance;
use crate::peers::addresses::resolve_ip;
use crate::peers::servers;
use crate::term::context::Context;
use crate::term::polls::unixtime;
use crate::watchers::sentinels;

/// How long a proxy may take to report its leases.
const LEASES_MAX: Duration = Duration::from_millis(300);

pub(crate) async fn answer(context: &Context, query: Query) -> Reading {
    let (cluster, polls) = (context.state.cluster(), &context.polls);
    match query {
        Query::RunIds => {
            let servers = cluster.groups().flat_map(|group| &group.servers);
            let known = servers.filter_map(|it| Some((it.addr.clone(), polls.run_id(&it.addr)?)));
            Reading::RunIds(known.collect())
        }
        Query::Groups(groups) => {
            let sentinels = cluster.sentinel().servers.iter();
            let sentinels = sentinels.map(|addr| (addr.clone(), polls.shared_sentinel(addr)));
            let (sentinels, mut reports) = (sentinels.collect(), BTreeMap::new());
            for id in groups {
                let report = group(context, &cluster, id, &sentinels).await;
                reports.extend(report.map(|report| (id, report)));
            }
            Reading::Groups(reports)
        }
        // Only acknowledgements depend on the findings, which are costly in a large product.
        Query::Findings if cluster.maintenance().acknowledged.is_empty() => {
            Reading::Findings(Vec::new(), unixtime())
        }
        Query::Findings => Reading::Findings(maintenance::findings(context), unixtime()),
        Query::Claims => {
            let polled = polls.proxies();
            let is_unpolled = cluster.proxies().any(|it| !polled.contains_key(&it.token));
            let held = polled.values().filter_map(|it| it.stats.as_ref());
            let on_record = |addr: &str| polls.on_record(addr);
            let claims =
                held.flat_map(|it| adopt::held_by_proxy(&cluster, &it.sentinels, on_record));
            Reading::Claims {
                claims: claims.collect(),
                is_complete: !is_unpolled,
            }
        }
        Query::Polls => {
            let polls = crate::watchers::placement::polls(context, &cluster);
            let mut servers = cluster.groups().flat_map(|it| &it.servers);
            if servers.any(|it| polls.server(&it.addr).is_none()) {
                context.polls.pace().handle_read();
            }
            Reading::Polls(polls.into())
        }
        Query::Readiness(group) => {
            let (master, quiet, leases) = tokio::join!(
                servers::info(context, cluster.master(group)),
                sentinels::quiet(context, &cluster.sentinel().servers),
                leases(context, &cluster, group)
            );
            Reading::Readiness(Readiness {
                master_answers: master.is_ok(),
                quiet,
                leases,
            })
        }
    }
}

/// Collects the polls of one group.
async fn group(
    context: &Context,
    cluster: &Cluster,
    id: u32,
    polled: &BTreeMap<String, Option<Arc<SentinelStats>>>,
) -> Option<GroupReport> {
    let members = &cluster.group(id).ok()?.servers;
    let mut report = GroupReport {
        following: following(&context.polls.fields_with(&members.first()?.addr, "slave")?),
        ..GroupReport::default()
    };
    for server in members {
        let addr: Addr = server.addr.parse().ok()?;
        // A name that does not resolve may be any of the listed replicas.
        let ip = resolve_ip(&addr).await.ok()?;
        // Sentinels list a server with an id by its name, also while the master does not list it.
        report.servers.insert(addr.clone());
        let addr = Addr::new(ip.as_str(), addr.port());
        if context.polls.run_id(&server.addr).is_none() {
            report.unidentified.push(addr.clone());
        }
        let others = context.polls.other_addrs(&server.addr);
        let others = others.iter().filter_map(|addr| addr.parse().ok());
        report.servers.extend(others.chain([addr]));
    }
    let name = monitor_name(&context.settings.product_name, id);
    for (addr, stats) in polled {
        let monitor = stats
            .as_ref()
            .and_then(|it| it.sentinel.get(&name).cloned());
        report.shown.insert(addr.clone(), monitor);
    }
    Some(report)
}

/// Returns, for each proxy that answers, whether it holds a lease for the group.
async fn leases(context: &Context, cluster: &Cluster, group: u32) -> Vec<bool> {
    let group = group.to_string();
    let asked = cluster.proxies().map(async |proxy| {
        let mut line = context.proxies.stats_line(proxy);
        let stats = tokio::time::timeout(LEASES_MAX, line.ask()).await;
        let leases = stats.ok()?.ok()?.sentinels.leases;
        Some(leases.get(&group).is_some_and(|lease| lease == "held"))
    });
    join_all(asked).await.into_iter().flatten().collect()
}
