//! The records of each group, and whether its master could be replaced.

use super::observed::{Observed, host};
use super::symptom::group_name;
use super::{Code, LOSS_SHOWN_FOR, Symptom, copies, masters, replicas, sites};
use codis_core::api::Blocked;
use codis_core::api::Info;
use codis_core::api::Problem;
use codis_core::api::Severity::{self, Critical, Warning};
use codis_core::escape::shell_word;
use codis_core::identity::{CRASHED, INFO_FIELD};
use codis_core::model::{ActionState, Group};

/// Reasons in `blocked` that other checks report.
const REPORTED_ELSEWHERE: [&str; 6] = [
    Blocked::BROKEN_INVARIANT,
    "no-replica",
    "no-sentinels",
    "too-few-sentinels",
    "not-monitored",
    "address-mismatch",
];

pub(super) fn check(seen: &Observed<'_>, out: &mut Vec<Symptom>) {
    for group in &seen.stats.group.models {
        let has_slots = seen.slots_of(group.id) > 0;
        let mut found = Vec::new();
        record(seen, group, &mut found);
        found.extend(paused(seen, group.id));
        masters::check(seen, group, &mut found);
        replicas::check(seen, group, &mut found);
        super::identities::check(seen, group, &mut found);
        if has_slots {
            copies::check(seen, group, &mut found);
            no_failover(seen, group, &mut found);
            found.extend(writes_in_doubt(seen, group));
            found.extend(super::restarts::opened_in_doubt(seen, group));
            out.extend(found);
        } else {
            out.extend(found.into_iter().map(Symptom::without_clients));
        }
    }
    losses(seen, out);
    copies::check_mode(seen, out);
}

fn record(seen: &Observed<'_>, group: &Group, out: &mut Vec<Symptom>) {
    let (gid, slots) = (group.id, seen.slots_of(group.id));
    if group.servers.is_empty() && slots > 0 {
        out.push(
            Symptom::of_group(Critical, Code::GroupEmpty, gid)
                .summary(format!("Group {gid} has slots but no server."))
                .effect(format!("Requests for {slots} of 1024 slots wait or fail."))
                .advice("Add a server.")
                .admin(format!("group add-server {gid} HOST:PORT"))
                .problem(Problem::WRITES_FAIL, "no-server"),
        );
    }
    let unfinished = || Symptom::of_group(Warning, Code::GroupOutOfSync, gid).needs_new_poll();
    let promoted = group.servers.get(group.promoting.index);
    if let Some(server) = promoted.filter(|_| group.promoting.state != ActionState::Nothing) {
        out.push(
            unfinished()
                .summary(format!("A promotion in group {gid} has not finished."))
                .effect(format!("Requests for {slots} of 1024 slots wait or fail."))
                .advice("Repeat the promotion.")
                .admin(format!("group promote {gid} {}", shell_word(&server.addr))),
        );
    } else if group.out_of_sync {
        let symptom = unfinished()
            .summary(format!(
                "Not all proxies have confirmed the servers of group {gid}."
            ))
            .effect("A proxy may use the previous servers.")
            .advice("Send the slots to the proxies again.")
            .admin(format!("group resync {gid}"));
        let proxies = seen.stats.proxy.models.iter();
        out.push(proxies.fold(symptom, |symptom, proxy| {
            symptom.caused_by(Code::ProxyDown, &proxy.admin_addr)
        }));
    }
    let elected = seen.stats.sentinels.masters.get(&gid.to_string());
    let is_foreign = |addr: &&String| group.servers.iter().all(|it| it.addr != **addr);
    if let Some(addr) = elected
        .filter(is_foreign)
        .filter(|_| !group.servers.is_empty())
    {
        out.push(
            Symptom::of_group(Critical, Code::MasterElsewhere, gid)
                .summary(format!(
                    "The sentinels have promoted {addr}, which is not in group {gid}."
                ))
                .effect("Writes fail, because the dashboard does not adopt that master.")
                .advice("Add the server to the group.")
                .admin(format!("group add-server {gid} {}", shell_word(addr)))
                .needs_new_poll(),
        );
    }
}

fn paused(seen: &Observed<'_>, gid: u32) -> Option<Symptom> {
    let pause = seen.stats.group.paused.get(&gid.to_string())?;
    let seconds = (pause.until - seen.facts.now).max(1).unsigned_abs();
    let (by, minutes) = (&pause.by, seconds.div_ceil(60));
    let symptom = Symptom::of_group(Warning, Code::FailoverPaused, gid)
        .summary(format!(
            "Automatic failover of group {gid} is paused by {by} for another {minutes} min."
        ))
        .effect("If the master dies, it is not replaced.")
        .advice("Resume failover when the maintenance is over.")
        .admin(format!("group resume {gid}"));
    Some(symptom.detail(&pause.note).began(pause.at))
}

/// Reports the reasons for which a master that answers could not be replaced.
fn no_failover(seen: &Observed<'_>, group: &Group, out: &mut Vec<Symptom>) {
    let gid = group.id;
    let master = group.servers.first();
    let info = master.and_then(|it| seen.stats.server_poll(&it.addr).up());
    if info.is_none_or(Info::is_replica) {
        return;
    }
    let reasons = seen.blocked(gid).iter();
    for blocked in reasons.filter(|it| !REPORTED_ELSEWHERE.contains(&it.reason.as_str())) {
        let symptom = Symptom::of_group(Warning, Code::NoFailover, gid)
            .summary(format!(
                "No replica could replace the master of group {gid}."
            ))
            .effect("If the master dies, it is not replaced.")
            .advice("Remove the cause that the detail names.")
            .detail(&blocked.text)
            .needs_new_poll();
        let symptom = replicas::caused_by(symptom, &blocked.server);
        let symptom = symptom.caused_by(Code::DiskFull, host(&blocked.server));
        out.push(symptom.caused_by(Code::SingleCopy, &group_name(gid)));
    }
}

/// Reports a master that serves what its own files had after a crash. No process can tell whether
/// they lack the last writes.
fn writes_in_doubt(seen: &Observed<'_>, group: &Group) -> Option<Symptom> {
    let (gid, addr) = (group.id, &group.servers.first()?.addr);
    let info = seen.stats.server_poll(addr).up()?;
    let uptime = info.number("uptime_in_seconds");
    let is_in_doubt = info.text(INFO_FIELD).contains(&format!("/{CRASHED}/../"))
        && info.text("role") == "master"
        && info.number("total_net_repl_input_bytes") == 0
        && uptime < LOSS_SHOWN_FOR.as_secs();
    let symptom = || {
        Symptom::of_group(Severity::Info, Code::WritesInDoubt, gid)
            .summary(format!(
                "The master of group {gid} has restarted from its own files after a crash."
            ))
            .effect("Writes that had not reached its disk are gone, if there were any.")
            .advice(
                "Check the last keys before the crash; a replica's set-aside may have \
                 them. appendfsync always prevents this loss.",
            )
            .began(seen.facts.now.saturating_sub_unsigned(uptime))
            .caused_by(Code::DataLost, &group_name(gid))
    };
    is_in_doubt.then(symptom)
}

/// Reports a group that had keys, and whose servers have all started without their files.
fn emptied(seen: &Observed<'_>, gid: u32) -> Option<Symptom> {
    let at = *seen.facts.emptied.get(&gid)?;
    let is_recent = seen
        .facts
        .now
        .saturating_sub_unsigned(LOSS_SHOWN_FOR.as_secs())
        < at;
    is_recent.then(|| {
        Symptom::of_group(Critical, Code::DataLost, gid)
            .summary(format!(
                "Group {gid} had keys, and its master has started without data files."
            ))
            .effect("All keys that the group had before are gone.")
            .advice("Check that the disks of its servers are mounted, or restore a backup.")
            .problem(Problem::DATA_LOST, "restart")
            .began(at)
    })
}

fn losses(seen: &Observed<'_>, out: &mut Vec<Symptom>) {
    let lost = |gid, at| {
        Symptom::of_group(Critical, Code::DataLost, gid)
            .effect("Writes that clients saw acknowledged are gone.")
            .began(at)
    };
    for loss in seen.facts.losses {
        let (gid, from, size) = (loss.group, &loss.from, &loss.size);
        let mut symptom = lost(gid, loss.at);
        if sites::may_lack_slots(seen, from) {
            symptom = symptom.effect(
                "The last writes may be gone. So may all keys of slots that migrated without the \
                 standby: see the plan of the takeover.",
            );
        } else if size.starts_with("possibly") {
            symptom = symptom.effect("Writes that clients saw acknowledged may be gone.");
        }
        out.push(
            symptom
                .summary(format!(
                    "In group {gid}, the failover from {from} lost {size}."
                ))
                .advice("Read the timeline. The old master may still have the writes in set-aside.")
                .admin(format!("failovers {gid}"))
                .problem(Problem::DATA_LOST, "failover"),
        );
    }
    for gid in seen.owners() {
        out.extend(emptied(seen, gid));
        let monitors = seen.monitors(gid).into_iter().filter_map(|it| it.1);
        let losses = monitors.filter_map(|it| {
            Some((
                Info(it).number("restart-loss-time") / 1000,
                it.get("restart-loss")?,
            ))
        });
        let recent = losses.min().filter(|it| it.0 < LOSS_SHOWN_FOR.as_secs());
        out.extend(recent.map(|(age, size)| {
            let summary = match size.as_str() {
                codis_core::orders::REPLACED => {
                    format!("The master of group {gid} has copied the data of another server.")
                }
                _ => format!("The master of group {gid} lost data in a restart: {size}."),
            };
            lost(gid, seen.facts.now.saturating_sub_unsigned(age))
                .summary(summary)
                .effect("Writes that clients saw acknowledged may be gone.")
                .advice(match seen.stats.placement.standby_zones().next() {
                    Some(_) => {
                        "Check its latest keys. Its standby replicas may have them in set-aside."
                    }
                    None => "Check its latest keys. If too much is missing, restore a backup.",
                })
                .problem(Problem::DATA_LOST, "restart")
        }));
        out.extend(two_masters(seen, gid).map(|(age, master)| {
            lost(gid, seen.facts.now.saturating_sub_unsigned(age))
                .summary(format!(
                    "Group {gid} had two masters at once. One of them was {master}."
                ))
                .effect("Writes that clients saw acknowledged may be gone.")
                .advice("A sentinel has lost votes. The demoted server has its files in set-aside.")
                .problem(Problem::DATA_LOST, "failover")
        }));
    }
}

/// Returns the age in seconds of the last report of two masters, and one of them.
fn two_masters<'a>(seen: &Observed<'a>, gid: u32) -> Option<(u64, &'a str)> {
    let monitors = seen.monitors(gid).into_iter().filter_map(|it| it.1);
    let of_sentinels = monitors.filter_map(|it| {
        let age = Info(it).number("overruled-master-time") / 1000;
        Some((age, it.get("overruled-master")?.as_str()))
    });
    let proxies = seen.stats.proxy.stats.values();
    let overlaps = proxies.flat_map(|it| it.stats.iter().flat_map(|it| &it.overlaps));
    let of_proxies = overlaps.filter(|it| it.group == gid);
    let all = of_sentinels.chain(of_proxies.map(|it| (it.age, it.from.as_str())));
    all.min().filter(|it| it.0 < LOSS_SHOWN_FOR.as_secs())
}
