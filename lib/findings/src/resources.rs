//! Disk space, memory, open files and connections that are about to run out, or have.

use codis_core::sickness::DISK_IS_FULL;
use std::collections::BTreeMap;

use super::observed::{Info, Observed, host};
use super::{Code, Symptom};
use codis_core::api::Severity::Warning;
use codis_core::api::{Limited, USAGE_FIELD, Usage};
use codis_core::buffers::MIB;

fn crashes(seen: &Observed<'_>, out: &mut Vec<Symptom>) {
    for server in seen.stats.group.models.iter().flat_map(|it| &it.servers) {
        let (addr, down) = (&server.addr, seen.stats.server_poll(&server.addr).down());
        if !down.is_some_and(|it| it.error.contains(DISK_IS_FULL)) {
            continue;
        }
        let id = Code::ReplicaDown.id(addr);
        for symptom in out.iter_mut().filter(|it| it.finding.id == id) {
            symptom.causes.push(Code::DiskFull.id(host(addr)));
        }
        let symptom = Symptom::new(Warning, Code::DiskFull, host(addr))
            .summary(format!(
                "{addr} is down, and its disk was full or nearly full."
            ))
            .effect("On a full disk a server refuses writes, and a sentinel cannot vote.")
            .advice("Free some space on that disk, and then start the server.");
        out.push(symptom);
    }
}

pub(super) fn check(seen: &Observed<'_>, out: &mut Vec<Symptom>) {
    crashes(seen, out);
    let stats = seen.stats;
    let mut all: Vec<(&str, Usage)> = Vec::new();
    all.extend(seen.facts.usage.iter().map(|it| (it.0.as_str(), it.1)));
    for server in stats.group.models.iter().flat_map(|it| &it.servers) {
        let info = stats.server_poll(&server.addr).up();
        all.extend(info.map(|it| (server.addr.as_str(), connections(it))));
    }
    for addr in &stats.sentinels.model.servers {
        let Some(info) = stats.sentinel_poll(addr).up().map(|it| Info(&it.stats)) else {
            continue;
        };
        let usage = Usage::parse_all(info.text(USAGE_FIELD)).chain([connections(info)]);
        all.extend(usage.map(|it| (addr.as_str(), it)));
    }
    for proxy in &stats.proxy.models {
        let usage = stats
            .proxy_poll(proxy)
            .up()
            .into_iter()
            .flat_map(|it| &it.usage);
        all.extend(usage.map(|it| (proxy.admin_addr.as_str(), *it)));
    }
    let low = all.into_iter().filter(|it| it.1.is_low());
    out.extend(low.filter_map(|(addr, usage)| describe(addr, usage)));
    rewrites(seen, out);
}

/// Reports each disk without room for one more copy of its servers' data. They may rewrite their
/// files or sync at the same time.
fn rewrites(seen: &Observed<'_>, out: &mut Vec<Symptom>) {
    let mut disks: BTreeMap<(&str, u64), (&str, u64, u64)> = BTreeMap::new();
    for (addr, usage) in seen
        .facts
        .usage
        .iter()
        .filter(|it| it.1.of == Limited::Disk && !it.1.is_low())
    {
        let mut groups = seen.stats.group.models.iter();
        let group = groups.find(|it| it.servers.iter().any(|it| it.addr == *addr));
        let Some(master) = group.and_then(|it| seen.stats.server_poll(&it.servers[0].addr).up())
        else {
            continue;
        };
        // Data that compresses well takes less space in a file than in memory.
        let file = master.text("aof_current_size").parse().unwrap_or(u64::MAX);
        let disk = disks
            .entry((host(addr), usage.limit))
            .or_insert((addr, usage.free(), 0));
        disk.2 = disk
            .2
            .saturating_add(master.number("used_memory_dataset").min(file));
    }
    for (addr, free, needed) in disks.into_values().filter(|it| it.1 < it.2) {
        let (free, needed) = (free / MIB, needed.div_ceil(MIB));
        out.push(
            Symptom::new(Warning, Code::DiskFull, host(addr))
                .summary(format!(
                    "The disk of {addr} has {free} MiB left, and a rewrite or a sync may \
                 need {needed} MiB."
                ))
                .effect("On a full disk a server refuses writes, and a sentinel cannot vote.")
                .advice("Free some space on that disk, or enlarge it."),
        );
    }
}

fn connections(info: Info<'_>) -> Usage {
    Usage {
        of: Limited::Connections,
        used: info.number("connected_clients") + info.number("connected_slaves"),
        limit: info.number("maxclients"),
    }
}

/// The processes of a host usually share its disk and memory, so those are one finding.
fn describe(addr: &str, usage: Usage) -> Option<Symptom> {
    let (Usage { used, limit, .. }, free) = (usage, usage.free() / MIB);
    let connections = || {
        Symptom::new(Warning, Code::ConnectionsFull, addr)
            .effect("At the limit it refuses new connections.")
    };
    Some(match usage.of {
        Limited::Disk => Symptom::new(Warning, Code::DiskFull, host(addr))
            .summary(format!("The disk of {addr} has {free} MiB left."))
            .effect("On a full disk a server refuses writes, and a sentinel cannot vote.")
            .advice("Free some space on that disk, or enlarge it."),
        Limited::Memory => Symptom::new(Warning, Code::MemoryFull, host(addr))
            .summary(format!(
                "The host or container of {addr} has {free} MiB of memory left."
            ))
            .effect("The kernel may kill it.")
            .advice("Add memory, or move a process to another host."),
        Limited::Files => connections()
            .summary(format!("{addr} has {used} open files of {limit}."))
            .advice("Close connections, or raise its limit of open files (LimitNOFILE)."),
        Limited::Connections => connections()
            .summary(format!("{addr} has {used} connections of {limit}."))
            .advice("Close connections, or raise maxclients or proxy_max_clients."),
        Limited::Other => return None,
    })
}
