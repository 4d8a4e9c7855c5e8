//! Determines whether enough sentinels could agree on a failover, or a codis-ha would perform it.

use std::collections::BTreeMap;
use std::net::IpAddr;

use codis_core::addr::Addr;
use codis_core::api::votes_needed;
use codis_core::api::{Blocked, MasterFields, SentinelStats};
use codis_core::model::Group;
use jiff::Timestamp;

use super::{ObservedProduct, blocked};

pub(super) fn judge(seen: &ObservedProduct<'_>, group: &Group) -> Vec<Blocked> {
    let sentinels = &seen.cluster.sentinel().servers;
    if sentinels.is_empty() && seen.has_supervisor {
        return Vec::new();
    }
    if sentinels.is_empty() {
        return vec![blocked(
            "no-sentinels",
            "",
            "the product has no sentinels, and no codis-ha with promotion enabled polls this \
             dashboard (codis-ha of Codis 3.2 is not recognised): if a master fails, its group is \
             down until you promote a replica (codis-admin group promote GROUP REPLICA); add \
             three sentinels (codis-admin sentinel add SENTINEL), or run codis-ha",
        )];
    }
    // A sentinel that was not polled yet may complete the majority.
    if !sentinels
        .iter()
        .all(|addr| seen.sentinels.contains_key(addr))
    {
        return Vec::new();
    }
    let name = seen.monitor(group);
    let answering = |addr: &&String| seen.sentinels.get(*addr).is_some_and(answers);
    let (alive, dead): (Vec<&String>, Vec<&String>) = sentinels.iter().partition(answering);
    let watching: BTreeMap<&str, &MasterFields> = alive
        .iter()
        .filter_map(|addr| {
            let monitored = seen.sentinels.get(*addr)?.sentinel.get(&name)?;
            Some((addr.as_str(), &monitored.master))
        })
        .collect();
    let needed = votes_needed(sentinels.len(), watching.values().copied());
    if alive.len() < needed {
        return vec![too_few(needed, &alive, &dead)];
    }
    if watching.len() < needed {
        let idle = alive
            .iter()
            .filter(|addr| !watching.contains_key(addr.as_str()));
        let text = |addr: &str| {
            format!(
                "sentinel-[{addr}] does not monitor the group, and {needed} sentinels must: run \
                 codis-admin sentinel resync"
            )
        };
        return idle
            .map(|addr| blocked("not-monitored", addr, text(addr)))
            .collect();
    }
    mismatch(seen, group, &watching, needed)
}

fn answers(stats: &SentinelStats) -> bool {
    stats.error.is_none() && !stats.timeout && !stats.stats.is_empty()
}

fn too_few(needed: usize, alive: &[&String], dead: &[&String]) -> Blocked {
    let names: Vec<&str> = dead.iter().map(|addr| addr.as_str()).collect();
    let next = if dead.is_empty() {
        "add sentinels (codis-admin sentinel add SENTINEL), or lower sentinel_quorum in \
         dashboard.toml"
            .to_owned()
    } else {
        format!(
            "start those that do not answer ({}), or remove those that are gone (codis-admin \
             sentinel remove SENTINEL --force)",
            names.join(", ")
        )
    };
    let text = format!(
        "{needed} sentinels must agree to replace a master, but only {} answer: {next}",
        alive.len()
    );
    blocked("too-few-sentinels", "", text)
}

/// Reports sentinels that monitor different addresses, because they can only agree about the same
/// one. A host name is assumed to match any IP address.
fn mismatch(
    seen: &ObservedProduct<'_>,
    group: &Group,
    watching: &BTreeMap<&str, &MasterFields>,
    needed: usize,
) -> Vec<Blocked> {
    let master = seen.cluster.master(group.id);
    let shown = watching.iter().filter_map(|(sentinel, fields)| {
        let addr = Addr::new(
            fields.get("ip")?.as_str(),
            fields.get("port")?.parse().ok()?,
        );
        Some((*sentinel, addr))
    });
    let shown: Vec<(&str, Addr)> = shown.collect();
    let is_number = |addr: &Addr| addr.host().parse::<IpAddr>().is_ok();
    let mut counts: BTreeMap<&Addr, usize> = BTreeMap::new();
    for (_, addr) in shown.iter().filter(|(_, addr)| is_number(addr)) {
        *counts.entry(addr).or_default() += 1;
    }
    let named = shown.iter().filter(|(_, addr)| !is_number(addr)).count();
    let common = counts.iter().max_by_key(|(_, count)| **count);
    let next = "codis-admin sentinel resync";
    match common {
        Some((common, count)) if count + named < needed => {
            let others = shown
                .iter()
                .filter(|(_, addr)| is_number(addr) && addr != *common);
            let text = |sentinel: &str, addr: &Addr| {
                format!(
                    "sentinel-[{sentinel}] monitors the master at {addr}, others at {common}, so \
                     they can't agree that it is down: run {next}"
                )
            };
            others
                .map(|(sentinel, addr)| blocked("address-mismatch", sentinel, text(sentinel, addr)))
                .collect()
        }
        // They monitor another server of the group: either they or the records are outdated.
        Some((common, _))
            if is_another(seen, group, &common.to_string()) && are_newer(seen, group, watching) =>
        {
            let text = format!(
                "the sentinels monitor {common} as the master, but the records name \
                 server-[{master}]: run {next}"
            );
            vec![blocked("address-mismatch", "", text)]
        }
        Some(_) | None => Vec::new(),
    }
}

/// Returns true if all sentinels were polled after the last change of the master. Earlier polls
/// name the old master.
fn are_newer(
    seen: &ObservedProduct<'_>,
    group: &Group,
    watching: &BTreeMap<&str, &MasterFields>,
) -> bool {
    let topology = seen.cluster.topology(group.id);
    let changed = topology.and_then(|topology| topology.adopted_at.parse::<Timestamp>().ok());
    let Some(changed) = changed.map(Timestamp::as_second) else {
        return true;
    };
    let polled = |sentinel: &&str| seen.sentinels.get(*sentinel).map(|stats| stats.unixtime);
    watching
        .keys()
        .filter_map(polled)
        .all(|polled| polled > changed + 1)
}

/// Returns true if `addr` is an address of one of the group's replicas.
fn is_another(seen: &ObservedProduct<'_>, group: &Group, addr: &str) -> bool {
    let server = seen.on_record(addr);
    let mut replicas = group.servers.iter().skip(1);
    replicas.any(|replica| replica.addr == server)
}
