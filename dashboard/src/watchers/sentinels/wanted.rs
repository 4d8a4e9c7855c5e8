//! The monitors that the sentinels should have, with the addresses that they understand.

use std::collections::{BTreeMap, BTreeSet};

use codis_core::addr::Addr;
use codis_core::epoch::Epoch;
use codis_core::identity::{Binding, Roster};
use codis_core::model::Group;
use codis_core::paths;
use codis_runtime::peer::Error;
use codis_topom::Cluster;
use codis_topom::sentinels::watchlist::{ROSTER, Wanted};
use codis_topom::servers::settings as server_settings;
use futures_util::future::join_all;

use crate::peers::addresses::{address_for, is_loopback};
use crate::term::context::Context;

/// Returns true unless a sentinel is known to refuse the names of a roster.
pub(crate) fn accept_names(context: &Context) -> bool {
    !context.polls.has_sentinel_without(ROSTER)
}

/// Returns the groups as each sentinel should monitor them.
pub(crate) async fn wanted(context: &Context, cluster: &Cluster) -> Result<Vec<Wanted>, Error> {
    let groups = cluster.groups().filter(|group| !group.servers.is_empty());
    let all = join_all(groups.map(|group| of_group(context, cluster, group))).await;
    all.into_iter().collect()
}

async fn of_group(context: &Context, cluster: &Cluster, group: &Group) -> Result<Wanted, Error> {
    let refused = |error: &dyn std::fmt::Display| Error::Refused(error.to_string());
    let (sentinels, identity) = (&cluster.sentinel().servers, cluster.identity(group.id));
    let master: Addr = cluster
        .master(group.id)
        .parse()
        .map_err(|it| refused(&it))?;
    let (mut roster, mut replicas, mut ip) = (Roster::default(), BTreeSet::new(), String::new());
    for server in &group.servers {
        let Ok(addr) = server.addr.parse::<Addr>() else {
            continue;
        };
        let id = identity
            .and_then(|it| it.servers.get(&server.addr))
            .copied();
        let resolved = address_for(&addr, sentinels).await;
        let keeps_name = id.is_some() && accept_names(context) && !is_loopback(&addr).await;
        // A replica whose name does not resolve must not keep its master unmonitored. It is
        // listed by name, because it may have the last copy.
        let listed = match &resolved {
            Ok(ip) if !keeps_name => Addr::new(ip.as_str(), addr.port()),
            _ => addr.clone(),
        };
        if addr != master {
            replicas.insert(listed.to_string());
        } else if resolved.is_ok() || !keeps_name {
            ip = resolved.as_ref().map_err(|it| refused(it))?.clone();
        }
        // A roster makes sentinels use its names.
        if keeps_name || resolved.is_ok() {
            roster.servers.insert(listed, id);
        }
    }
    let bound = identity.filter(|it| it.is_bound);
    roster.binding = bound.and_then(|it| Binding::parse(&it.user));
    let pause = cluster.maintenance().paused.get(&group.id);
    Ok(Wanted {
        replicas,
        retired: retired(cluster, group.id).await,
        roster: if roster.is_empty() {
            Roster::default()
        } else {
            roster
        },
        name: paths::monitor_name(&context.settings.product_name, group.id),
        ip,
        port: master.port(),
        also: BTreeSet::new(),
        epoch: cluster.epoch(group.id),
        table: context.state.view().layout.revision,
        paused_until: pause.map_or(0, |pause| pause.until),
        fsync_always: None,
    })
}

/// Returns the retired servers of a group, by each address that a sentinel may have for them.
async fn retired(cluster: &Cluster, group: u32) -> BTreeMap<String, Epoch> {
    let mut found = BTreeMap::new();
    let all = cluster.placement().retired.iter();
    for (addr, retired) in all.filter(|it| it.1.group == group) {
        found.insert(addr.clone(), retired.epoch);
        // The sentinels know a server with an id by its name, which may no longer resolve.
        if let Ok(addr) = addr.parse::<Addr>()
            && (retired.id.is_none() || addr.host() == "localhost")
            && let Ok(ip) = address_for(&addr, &cluster.sentinel().servers).await
        {
            found.insert(Addr::new(ip, addr.port()).to_string(), retired.epoch);
        }
    }
    found
}

/// Returns the removed sentinels in numbers, separated by commas. It omits those whose address a
/// sentinel on record has now.
pub(super) async fn removed_sentinels(cluster: &Cluster) -> String {
    let sentinels = &cluster.sentinel().servers;
    let resolve = async |addr: &str| {
        let addr: Addr = addr.parse().ok()?;
        let ip = address_for(&addr, sentinels).await.ok()?;
        Some(Addr::new(ip, addr.port()).to_string())
    };
    let removed = join_all(cluster.placement().removed_sentinels().map(resolve)).await;
    let mut removed = BTreeSet::from_iter(removed.into_iter().flatten());
    if !removed.is_empty() {
        let listed = join_all(sentinels.iter().map(|addr| resolve(addr))).await;
        removed.retain(|addr| !listed.iter().flatten().any(|it| it == addr));
    }
    Vec::from_iter(removed).join(",")
}

/// Adds what polls have shown: whether servers sync each write, and the other addresses by which
/// the sentinels may know the masters.
pub(crate) fn add_polled(context: &Context, cluster: &Cluster, wanted: &mut [Wanted]) {
    let masters = cluster.groups().filter(|group| !group.servers.is_empty());
    let sentinels = &cluster.sentinel().servers;
    for (one, group) in wanted.iter_mut().zip(masters) {
        let stored = cluster.server_settings().of_group(group.id);
        one.fsync_always = match server_settings::asks_for_fsync(&stored) {
            true => context.polls.syncs_each_write(group.id),
            false => Some(false),
        };
        let master = cluster.master(group.id);
        if !one.ip.is_empty() {
            let own = Addr::new(one.ip.as_str(), one.port).to_string();
            context.polls.learn_resolved(&own, master);
        }
        let also = context.polls.other_addrs(master);
        let is_named = master
            .parse()
            .is_ok_and(|it: Addr| one.roster.names().any(|name| name == it.host()));
        if is_named {
            // Each sentinel replaces the address by the name when the master has shown its id.
            one.also = also;
        } else if !also.is_empty() {
            let shown = sentinels
                .iter()
                .filter_map(|it| context.polls.watched(it, &one.name));
            let shown: Vec<String> = shown.collect();
            one.choose(also, shown, sentinels.len());
        }
        if cluster.ids_of(group.id).any(|(addr, _)| addr == master)
            && master.parse::<std::net::SocketAddr>().is_err()
        {
            one.also.insert(master.to_owned());
        }
    }
}
