//! Applications that bypass the proxies, cannot find one, or need a pinned database.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::observed::{Info, Observed};
use super::{Code, Symptom};
use codis_core::api::{ClientPorts, Severity, WRITERS_FIELD};
use codis_core::model::{Group, Proxy};

/// Fewer refused requests may be an operator's attempts.
const WARNING_MIN: u64 = 10;
const NAMED_MAX: usize = 5;
/// The number of databases that servers have by default.
const DATABASES_MIN: u16 = 16;

pub(super) fn check(seen: &Observed<'_>, out: &mut Vec<Symptom>) {
    out.extend(cross_slot(seen));
    let proxies = seen.stats.proxy.models.iter();
    out.extend(proxies.filter_map(|it| full_sentinel_port(seen, it)));
    // A proxy of Codis 3.2 does not name its connections, so it looks like an application.
    let is_named = |it: &Proxy| {
        seen.stats
            .proxy_poll(it)
            .up()
            .is_some_and(|it| it.traffic.is_some())
    };
    let proxies = &seen.stats.proxy.models;
    if !proxies.is_empty() && proxies.iter().all(is_named) {
        out.extend(
            seen.stats
                .group
                .models
                .iter()
                .filter_map(|it| direct_writes(seen, it)),
        );
    }
}

fn direct_writes(seen: &Observed<'_>, group: &Group) -> Option<Symptom> {
    let addr = &group.servers.first()?.addr;
    let clients = seen.stats.server_poll(addr).up()?.text(WRITERS_FIELD);
    (!clients.is_empty()).then(|| {
        Symptom::new(Severity::Warning, Code::DirectWrites, addr)
            .group(group.id)
            .summary(format!(
                "Clients write directly to master {addr}: {clients}."
            ))
            .effect("The proxies miss such keys, and a migration or a failover can lose them.")
            .advice(
                "Connect them to a proxy as to a single Redis, without Sentinel mode. To keep \
                 that mode, set proxy_sentinel_addr, and use those ports as their sentinels.",
            )
            .redis_cli(addr, "CLIENT LIST")
    })
}

/// Returns how clients reach a proxy, if it answers.
fn ports<'a>(seen: &Observed<'a>, proxy: &Proxy) -> Option<&'a ClientPorts> {
    seen.stats.proxy_poll(proxy).up()?;
    seen.facts.client_ports.get(&proxy.token)
}

fn full_sentinel_port(seen: &Observed<'_>, proxy: &Proxy) -> Option<Symptom> {
    let (addr, count) = (&proxy.admin_addr, ports(seen, proxy)?.sentinel_refusals);
    (count > 0).then(|| {
        Symptom::new(Severity::Warning, Code::ConnectionsFull, addr)
            .summary(format!(
                "The Sentinel port of proxy {addr} has recently refused {count} connections."
            ))
            .effect("New applications in Sentinel mode may find no master.")
            .advice(
                "Close its subscribed connections, or raise proxy_max_clients and the limit of \
                 open files (LimitNOFILE).",
            )
    })
}

fn cross_slot(seen: &Observed<'_>) -> Option<Symptom> {
    let proxies = seen.stats.proxy.models.iter();
    let polls = proxies.filter_map(|it| seen.stats.proxy_poll(it).up());
    let mut counts = BTreeMap::<_, u64>::new();
    for errors in polls.flat_map(|it| &it.cross_slot) {
        *counts.entry((&errors.command, &errors.client)).or_default() += errors.count;
    }
    let count: u64 = counts.values().sum();
    let severity = match count {
        0 => return None,
        1..WARNING_MIN => Severity::Info,
        _ => Severity::Warning,
    };
    let mut kinds = Vec::from_iter(counts);
    kinds.sort_by_key(|it| Reverse(it.1));
    kinds.truncate(NAMED_MAX);
    let clients = kinds
        .iter()
        .map(|((command, client), _)| format!("{command} ({client})"));
    let clients = Vec::from_iter(clients).join(", ");
    let symptom = Symptom::new(severity, Code::CrossSlot, "")
        .summary(format!(
            "{count} requests have recently got CROSSSLOT: {clients}."
        ))
        .effect("They need their keys on one group, so they have not run.");
    Some(advise_database(seen, symptom))
}

/// Names an empty pinned database, or else an empty one that can be pinned.
fn advise_database(seen: &Observed<'_>, symptom: Symptom) -> Symptom {
    let stats = seen.stats;
    let groups = stats.group.models.iter();
    let masters = groups.filter_map(|it| it.servers.first());
    let reports = masters.map(|it| stats.server_poll(&it.addr).up());
    // A master that does not answer may have keys in any database.
    let Some(reports) = reports.collect::<Option<Vec<Info<'_>>>>() else {
        return symptom
            .advice("Configure the application to use an empty pinned database.")
            .admin("db list");
    };
    let is_empty = |db: &u16| {
        !reports
            .iter()
            .any(|it| it.0.contains_key(&format!("db{db}")))
    };
    let url = stats
        .proxy
        .models
        .iter()
        .find_map(|it| ports(seen, it)?.url.as_ref());
    match (stats.pins.iter().map(|(db, _)| db).find(is_empty), url) {
        (Some(db), Some(url)) => symptom.advice(format!(
            "Configure the application to use {url}/{db} instead, an empty pinned database."
        )),
        (Some(db), None) => symptom.advice(format!(
            "Configure the application to use database {db}, which is pinned and empty."
        )),
        (None, _) => match (1..DATABASES_MIN).find(is_empty) {
            Some(db) => symptom
                .advice(format!(
                    "Pin database {db}, which is empty, and configure the application to use it."
                ))
                .admin(format!("db pin {db}")),
            None => symptom
                .advice("Configure the application to use a pinned database. None is empty.")
                .admin("db list"),
        },
    }
}

/// Returns the summary of a finding without the addresses and names of clients, if it has any.
pub fn without_clients(code: &str, summary: &str) -> Option<String> {
    let (before, after) = if code == Code::GroupOverloaded.as_str() {
        (" Client ", " has the most waiting work")
    } else if code == Code::DirectWrites.as_str() || code == Code::CrossSlot.as_str() {
        (": ", ".")
    } else {
        return None;
    };
    let (start, rest) = summary.split_once(before)?;
    let (_, end) = rest.rsplit_once(after)?;
    Some(format!("{start}{before}***{after}{end}"))
}

#[cfg(test)]
mod tests {
    #[test]
    fn each_summary_with_clients_can_lose_them() {
        for (code, before, after) in [
            (
                "direct-writes",
                "Clients write directly to master [::1]:1: ",
                ".",
            ),
            (
                "cross-slot",
                "2 requests have recently got CROSSSLOT: ",
                ".",
            ),
            (
                "group-overloaded",
                "Group 1 is overloaded. Client ",
                " has the most waiting work: GET.",
            ),
        ] {
            let summary = format!("{before}10.0.0.7:5 (a: b.){after}");
            assert_eq!(
                super::without_clients(code, &summary),
                Some(format!("{before}***{after}"))
            );
        }
    }
}
