//! Processes that answer, although their disk fails or they are slow.

use std::collections::BTreeSet;

use super::observed::{Observed, host};
use super::{Code, Symptom, sites};
use codis_core::api::Severity::Warning;
use codis_core::escape::shell_word;
use codis_core::model::Group;
use codis_core::sickness::{AMBIGUOUS_FIELD, Sickness};

/// What the sickness of a process explains.
const CONSEQUENCES: [Code; 4] = [
    Code::ReplicaSyncing,
    Code::ReplicaStrays,
    Code::ReplicaBehind,
    Code::MasterDownThere,
];

pub(super) fn check(seen: &Observed<'_>, out: &mut Vec<Symptom>) {
    let own = sick_dashboard(seen);
    out.extend(own.map(|(addr, found)| {
        describe(addr, found)
            .effect("The dashboard and the other processes of its host are slow.")
            .advice("Drain its host, and then stop and repair that.")
            .admin(format!("host drain {}", shell_word(host(addr))))
    }));
    let sickness = |addr: &str| {
        let probed = seen
            .facts
            .slow
            .iter()
            .filter(|it| it.0 == addr)
            .map(|it| it.1);
        let all = probed.chain(seen.stats.sickness(addr));
        all.filter(|it| own.is_none_or(|own| own.1 != *it))
            .min_by_key(|it| (!it.disables(), *it))
    };
    for (addr, poll) in seen.processes() {
        let Some(found) = sickness(addr).filter(|_| poll.down().is_none_or(|it| it.is_timeout()))
        else {
            continue;
        };
        let symptom = describe(addr, found);
        if found == Sickness::DiskFull {
            out.push(symptom);
            continue;
        }
        for other in out
            .iter_mut()
            .filter(|it| it.finding.object == addr && CONSEQUENCES.contains(&it.code))
        {
            other.causes.push(symptom.finding.id.clone());
        }
        let mut groups = seen.stats.group.models.iter();
        let sentinels = &seen.stats.sentinels.model.servers;
        let is_sentinel = sentinels.iter().any(|it| it == addr);
        let mut symptom = match groups.find(|it| it.servers.iter().any(|it| it.addr == addr)) {
            Some(_) if found == Sickness::LosesPackets && sites::is_standby(seen, addr) => symptom
                .effect("Its standby zone falls behind.")
                .advice(sites::LINK_ADVICE),
            Some(group) => {
                let successor = successor(seen, group, |it| sickness(it).is_none());
                let master = &group.servers[0].addr;
                let may_leave = seen.stats.server_poll(master).up().is_some()
                    && sickness(master).is_none()
                    && has_extra_copy(seen, group, addr);
                of_server(symptom, (group, successor), (addr, may_leave), found)
            }
            None if is_sentinel => symptom
                .effect(match found.disables() {
                    true => "It cannot vote, so a failover needs the other sentinels.",
                    false => "A failover that needs its vote takes longer.",
                })
                .advice("Repair its host, or replace it with a sentinel on another host."),
            None => symptom
                .effect("Its clients are slow.")
                .advice("Drain its host, and then stop and repair that.")
                .admin(format!("host drain {}", shell_word(host(addr)))),
        };
        if found == Sickness::NoInodes {
            symptom.replace_advice("Delete files on that disk. `df -i` shows its free inodes.");
        }
        out.push(symptom);
    }
}

pub(super) fn ambiguous_files(seen: &Observed<'_>, out: &mut Vec<Symptom>) {
    for group in &seen.stats.group.models {
        for addr in group.servers.iter().map(|it| it.addr.as_str()) {
            let info = seen.stats.server_poll(addr).up();
            if info.is_none_or(|it| it.number(AMBIGUOUS_FIELD) == 0) {
                continue;
            }
            let symptom = Symptom::new(Warning, Code::TornTransaction, addr)
                .group(group.id)
                .summary(format!(
                    "The files of {addr} had a torn transaction with an ambiguous end."
                ))
                .effect("A part of that transaction may be applied.")
                .advice("Check its keys, and then delete set-aside/ambiguous-* beside the data.");
            out.push(symptom);
        }
    }
}

/// Returns the leading dashboard if it sees one sickness at most other hosts, and so is the cause.
fn sick_dashboard<'a>(seen: &Observed<'a>) -> Option<(&'a str, Sickness)> {
    let own = seen.facts.dashboards.first()?;
    let count = |addrs: &mut dyn Iterator<Item = &'a str>| {
        BTreeSet::from_iter(addrs.map(host).filter(|it| *it != host(own))).len()
    };
    let half = count(&mut seen.processes().map(|it| it.0)) / 2;
    let is_common = |sickness: &Sickness| {
        let sick = seen.facts.slow.iter().filter(|it| it.1 == *sickness);
        count(&mut sick.map(|it| it.0.as_str())) > half.max(1)
    };
    let found = [Sickness::LosesPackets, Sickness::Stalls]
        .into_iter()
        .find(is_common)?;
    Some((own, found))
}

fn describe(addr: &str, sickness: Sickness) -> Symptom {
    let symptom = match sickness.disables() {
        _ if sickness == Sickness::DiskFull => Symptom::new(Warning, Code::DiskFull, host(addr))
            .effect("On a full disk a server refuses writes, and a sentinel cannot vote.")
            .advice("Free some space on that disk, or enlarge it."),
        true => Symptom::new(Warning, Code::DiskFails, addr).caused_by(Code::DiskFull, host(addr)),
        false => Symptom::new(Warning, Code::ProcessSlow, addr),
    };
    symptom
        .caused_by(Code::HostDown, host(addr))
        .summary(match sickness {
            Sickness::DiskFails => format!("The disk of {addr} refuses writes."),
            Sickness::NoInodes => format!("The disk of {addr} has no free inode."),
            Sickness::DiskHangs => format!("The disk of {addr} does not answer."),
            Sickness::DiskFull => format!("The disk of {addr} has only its reserve left."),
            Sickness::DiskSlow => format!("{addr} is slow, because it waits for its disk."),
            Sickness::LosesPackets => format!("{addr} is slow, because its network loses packets."),
            Sickness::Stalls => format!(
                "{addr} is slow: it pauses often, and is not busy. Check its disk, swap, \
                 network and CPU limit."
            ),
        })
}

/// Returns a healthy replica whose promotion loses nothing.
fn successor<'a>(
    seen: &Observed<'_>,
    group: &'a Group,
    is_healthy: impl Fn(&str) -> bool,
) -> Option<&'a str> {
    let is_copy = |addr: &&String| {
        let info = seen.stats.server_poll(addr).up();
        info.is_some_and(|it| {
            it.text("master_link_status") == "up" && it.text("slave_priority") != "0"
        }) && seen
            .in_sync_set(group.id)
            .is_none_or(|it| it.members.contains(addr))
    };
    let replicas = group.servers.iter().skip(1).map(|it| &it.addr);
    replicas
        .filter(is_copy)
        .map(String::as_str)
        .find(|it| is_healthy(it))
}

/// Returns true if the group's writes have enough replicas without this one.
fn has_extra_copy(seen: &Observed<'_>, group: &Group, addr: &str) -> bool {
    match seen.in_sync_set(group.id) {
        Some(set) => {
            set.members.len() > usize::from(set.min) || set.members.iter().all(|it| it != addr)
        }
        None => group.servers.len() - 1 > usize::from(seen.stats.write_ack.mode.replicas()),
    }
}

fn of_server(
    symptom: Symptom,
    (group, successor): (&Group, Option<&str>),
    (addr, may_leave): (&str, bool),
    sickness: Sickness,
) -> Symptom {
    let gid = group.id;
    let symptom = symptom.group(gid).effect(match sickness.disables() {
        true => format!("Group {gid} has one copy fewer on disk."),
        false => format!("Requests for group {gid} may wait for it."),
    });
    match (group.servers[0].addr == addr, successor) {
        (true, Some(successor)) => symptom
            .advice(
                "Promote a replica, which loses nothing. Then remove this server from its group.",
            )
            .admin(format!("group promote {gid} {}", shell_word(successor))),
        (true, None) => symptom.advice(
            "Keep it running until a healthy replica is in sync, and then promote that one.",
        ),
        (false, _) if !may_leave => symptom.advice(
            "Its group needs it. Keep it until a healthy master and a healthy replica are in sync.",
        ),
        (false, _) => symptom
            .advice("Remove it from its group, which then has one copy fewer. Add another replica.")
            .admin(format!("group remove-server {gid} {}", shell_word(addr))),
    }
}
