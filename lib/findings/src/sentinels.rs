//! The sentinels: whether enough of them answer, and whether they monitor the masters on record.

use super::causes::TLS_ADVICE;
use super::observed::{Down, Info, Observed};
use super::symptom::group_name;
use super::{Code, Symptom};
use codis_core::addr::Addr;
use codis_core::api::Blocked;
use codis_core::api::Severity::{Critical, Warning};
use codis_core::api::{SENTINEL_ID, votes_needed};
use codis_core::escape::shell_word;
use codis_core::model::Group;
use codis_core::paths::{monitor_name, monitored_group};

const LOGIN_ADVICE: &str =
    "A sentinel refuses the login. Make its password equal to sentinel_auth_pass.";
const REJOIN_ADVICE: &str = "A sentinel without earlier state votes after 10 s, once the others \
                             have answered it. Stop none of them, and start those that are down.";
const ISOLATED_ADVICE: &str = "Give all sentinels the same password, and their user the rights of \
                               a sentinel. Check the firewalls and certificates between them.";
const NOT_REPLACED: &str = "A master that dies is not replaced.";

/// What the sentinels can do together.
#[derive(Debug)]
pub(super) struct Quorum<'a> {
    pub all: usize,
    /// Those that answer, or have not been polled yet.
    pub answering: usize,
    needed: usize,
    pub first_silent: Option<&'a str>,
}

impl<'a> Quorum<'a> {
    pub(crate) fn of(seen: &Observed<'a>) -> Self {
        let (stats, product) = (seen.stats, seen.facts.product);
        let all = &stats.sentinels.model.servers;
        let silent = || {
            all.iter()
                .filter(|it| stats.sentinel_poll(it).down().is_some())
        };
        let monitors = all.iter().filter_map(|it| stats.sentinel_poll(it).up());
        let monitors = monitors.flat_map(|it| &it.sentinel);
        let own = monitors.filter(|(name, _)| monitored_group(product, name).is_some());
        Self {
            all: all.len(),
            answering: all.len() - silent().count(),
            needed: votes_needed(all.len(), own.map(|it| &it.1.master)),
            first_silent: silent().next().map(String::as_str),
        }
    }

    pub(crate) const fn is_lost(&self) -> bool {
        self.all > 0 && self.answering < self.needed
    }

    /// Returns true if too few answer to grant leases.
    pub(crate) const fn lacks_majority(&self) -> bool {
        self.all > 0 && self.answering <= self.all / 2
    }
}

/// Reports each sentinel process that has the id of an earlier one.
fn clones(seen: &Observed<'_>, out: &mut Vec<Symptom>) {
    let mut known = std::collections::BTreeMap::new();
    for addr in &seen.stats.sentinels.model.servers {
        let Some(info) = seen.stats.sentinel_poll(addr).up().map(|it| &it.stats) else {
            continue;
        };
        let Some(id) = info.get(SENTINEL_ID) else {
            continue;
        };
        let (first, run_id) = *known.entry(id).or_insert((addr, info.get("run_id")));
        if run_id != info.get("run_id") {
            out.push(
                Symptom::new(Warning, Code::SentinelClone, addr)
                    .summary(format!("Sentinel {addr} has the id of sentinel {first}."))
                    .effect("The two have one vote, so a failover may lack its majority.")
                    .advice(
                        "Stop it, delete its state and any `sentinel myid` line, and start it.",
                    ),
            );
        }
    }
}

/// Reports each sentinel that abstains because it is new or has lost its state.
fn rejoining(seen: &Observed<'_>) -> Vec<Symptom> {
    let sentinels = seen.stats.sentinels.model.servers.iter();
    let symptom = |addr: &String| {
        Symptom::new(Warning, Code::SentinelRejoining, addr)
            .summary(format!("Sentinel {addr} does not vote yet."))
            .effect("If another sentinel stops now, a master that dies may not be replaced.")
            .advice(REJOIN_ADVICE)
            .caused_by(Code::NoQuorum, "")
    };
    let abstaining = sentinels.filter(|it| seen.stats.is_rejoining(it));
    abstaining.map(symptom).collect()
}

/// Reports each sentinel that answers the dashboard, but cannot vote with the others.
fn isolated(seen: &Observed<'_>) -> Vec<Symptom> {
    let symptom = |addr: &str| {
        Symptom::new(Warning, Code::ConnectionFails, addr)
            .summary(format!("Sentinel {addr} cannot vote with the others."))
            .effect("If another sentinel stops now, a master that dies may not be replaced.")
            .advice(ISOLATED_ADVICE)
            .caused_by(Code::NoQuorum, "")
    };
    Vec::from_iter(seen.stats.isolated_sentinels().into_iter().map(symptom))
}

/// Reports the sentinels that run after their forced removal. Several can be a majority.
fn removed(seen: &Observed<'_>, out: &mut Vec<Symptom>) {
    let running = &seen.facts.removed_sentinels;
    let severity = if running.len() > 1 { Critical } else { Warning };
    out.extend(running.iter().map(|addr| {
        Symptom::new(severity, Code::SentinelRemoved, addr)
            .summary(format!("Sentinel {addr} was removed, but still runs."))
            .effect("A removed proxy can get leases from it, and accept writes that are then lost.")
            .advice("Stop it, and any proxy that was removed by force.")
    }));
}

pub(super) fn check(seen: &Observed<'_>, out: &mut Vec<Symptom>) {
    let quorum = Quorum::of(seen);
    clones(seen, out);
    removed(seen, out);
    let sentinels = seen.stats.sentinels.model.servers.iter();
    let voters = quorum
        .answering
        .saturating_sub(sentinels.filter(|it| seen.stats.is_disabled(it)).count());
    let Quorum { all, needed, .. } = quorum;
    let (rejoining, isolated) = (rejoining(seen), isolated(seen));
    out.extend(match voters < needed && quorum.answering >= needed {
        true => Some(
            Symptom::new(Critical, Code::NoQuorum, "")
                .summary(format!(
                    "{voters} of {all} sentinels can vote, and a failover needs {needed}."
                ))
                .effect(NOT_REPLACED)
                .advice(if voters + rejoining.len() >= needed {
                    REJOIN_ADVICE
                } else if !isolated.is_empty() {
                    ISOLATED_ADVICE
                } else {
                    "Repair the disks of the others, and start those that are down."
                }),
        ),
        false => number(seen, &quorum),
    });
    out.extend(rejoining.into_iter().chain(isolated));
    for addr in &seen.stats.sentinels.model.servers {
        out.extend(seen.stats.sentinel_poll(addr).down().map(|down| {
            Symptom::new(Warning, Code::SentinelDown, addr)
                .summary(format!("Sentinel {addr} does not answer."))
                .effect(match voters.checked_sub(quorum.needed) {
                    None => NOT_REPLACED,
                    Some(0) => {
                        "The others can still replace a master, but not if another one dies."
                    }
                    Some(_) => "The others can still replace a master.",
                })
                .advice(if down.is_login() {
                    LOGIN_ADVICE
                } else {
                    "Start it."
                })
                .redis_cli(addr, "PING")
                .down(addr, down)
                .caused_by(Code::NoQuorum, "")
        }));
    }
    for group in &seen.stats.group.models {
        monitors(seen, group, out);
    }
    if seen.stats.sentinels.model.out_of_sync && quorum.all > 0 {
        let symptom = differs().summary("Not all sentinels have confirmed the groups.");
        out.push(symptom.caused_by(Code::SentinelDown, quorum.first_silent.unwrap_or_default()));
    }
}

fn number(seen: &Observed<'_>, quorum: &Quorum<'_>) -> Option<Symptom> {
    let Quorum {
        all,
        answering,
        needed,
        ..
    } = *quorum;
    let add = |symptom: Symptom| {
        symptom
            .advice("Add sentinels: at least three, each on its own host.")
            .admin("sentinel add HOST:26379")
    };
    if all == 0 {
        // The reason is missing while a codis-ha supervises the product, and in Codis 3.2, which
        // cannot tell whether one does.
        let mut reasons = seen.stats.group.blocked.values().flatten();
        let is_unsupervised = reasons.any(|it| it.reason == "no-sentinels");
        let symptom = Symptom::new(Warning, Code::NoSentinels, "")
            .summary("There are no sentinels.")
            .effect(NOT_REPLACED);
        return (is_unsupervised && seen.owners().next().is_some()).then(|| add(symptom));
    }
    if !quorum.is_lost() {
        let symptom = Symptom::new(Warning, Code::NoSpareSentinel, "")
            .summary(format!(
                "A failover needs {needed} of {all} sentinels, so none may fail."
            ))
            .effect("If one dies, a master that dies afterwards is not replaced.");
        return (needed == all).then(|| add(symptom).needs_new_poll());
    }
    let proxies = seen.stats.proxy.stats.values().flat_map(|it| &it.stats);
    let mut leases = proxies.flat_map(|it| it.sentinels.leases.values());
    let symptom = Symptom::new(Critical, Code::NoQuorum, "")
        .summary(format!(
            "{answering} of {all} sentinels answer, and a failover needs {needed}."
        ))
        .effect(
            match quorum.lacks_majority() && leases.any(|it| it != "off") {
                true => "Writes wait and then fail, and a master that dies is not replaced.",
                false => NOT_REPLACED,
            },
        );
    let poll = |addr| seen.stats.sentinel_poll(addr).down();
    Some(match quorum.first_silent {
        Some(addr) if poll(addr).is_some_and(Down::is_tls) => {
            symptom.advice(TLS_ADVICE).caused_by(Code::TlsFails, "")
        }
        Some(addr) if poll(addr).is_some_and(Down::is_login) => symptom.advice(LOGIN_ADVICE),
        Some(addr) => symptom
            .advice("Start the others. Remove one only if it is permanently gone.")
            .redis_cli(addr, "PING")
            .last_resort(format!("sentinel remove {} --force", shell_word(addr))),
        None => add(symptom).needs_new_poll(),
    })
}

fn differs() -> Symptom {
    Symptom::new(Warning, Code::SentinelDiffers, "")
        .effect("A failover may not happen, or may promote the wrong server.")
        .advice("Send the groups to the sentinels again.")
        .admin("sentinel resync")
        .needs_new_poll()
}

fn monitors(seen: &Observed<'_>, group: &Group, out: &mut Vec<Symptom>) {
    let Some(master) = group.servers.first() else {
        return;
    };
    let (gid, master) = (group.id, master.addr.as_str());
    let info = seen.stats.server_poll(master).up();
    for (addr, monitor) in seen.monitors(gid) {
        let Some(monitor) = monitor.map(Info) else {
            let summary = format!("Sentinel {addr} does not monitor group {gid}.");
            out.push(differs().group(gid).summary(summary));
            continue;
        };
        // While the master is down, the sentinels may be replacing it.
        let Some(info) = info else { continue };
        let port = monitor.text("port").parse().unwrap_or(0);
        let other = Addr::new(monitor.text("ip"), port).to_string();
        if other != master && monitor.text("runid") != info.text("run_id") {
            out.push(
                differs()
                    .group(gid)
                    .summary(format!(
                        "Sentinel {addr} monitors {other} as master of group {gid}."
                    ))
                    .caused_by(Code::MasterElsewhere, &group_name(gid)),
            );
        } else if monitor.text("flags").contains("down") {
            let name = shell_word(&monitor_name(seen.facts.product, gid));
            out.push(
                Symptom::new(Warning, Code::MasterDownThere, addr)
                    .group(gid)
                    .summary(format!("Sentinel {addr} reports master {master} as down."))
                    .effect("The dashboard reaches that master. A needless failover may follow.")
                    .advice("Check the network from the sentinel to the master.")
                    .redis_cli(addr, &format!("SENTINEL MASTER {name}"))
                    .caused_by(Code::MasterFollows, master)
                    .needs_new_poll(),
            );
        }
    }
    let mut reasons = seen.blocked(gid).iter();
    if let Some(blocked) = reasons.find(|it| it.reason == Blocked::BROKEN_INVARIANT) {
        out.push(broken_invariant(gid, blocked));
    }
    let mismatches = seen.blocked(gid).iter();
    for blocked in mismatches.filter(|it| it.reason == "address-mismatch") {
        let summary = format!("The sentinels disagree about the master of group {gid}.");
        let symptom = differs().group(gid).summary(summary).detail(&blocked.text);
        out.push(symptom.caused_by(Code::MasterElsewhere, &group_name(gid)));
    }
}

fn broken_invariant(gid: u32, blocked: &Blocked) -> Symptom {
    Symptom::of_group(Warning, Code::BrokenInvariant, gid)
        .summary(format!(
            "A sentinel has refused an unsafe step for group {gid}."
        ))
        .effect("That is a defect of the sentinel. Its next failover may fail.")
        .advice("Keep its log and its state file for a bug report, then restart it.")
        .detail(&blocked.text)
}
