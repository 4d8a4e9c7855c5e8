//! A master that the dashboard cannot reach, although sentinels do.
//!
//! It may be acknowledging writes. So its host is not down, and no advice may depose it.

use super::observed::{Down, Info, Observed, host};
use super::{Code, Symptom};
use codis_core::addr::Addr;
use codis_core::api::Problem;
use codis_core::api::Severity::Warning;
use codis_core::in_sync::InSyncSet;
use codis_core::model::Group;

/// A master that has answered a sentinel so recently is running.
pub(super) const REACHED_MILLIS: u64 = 3000;
/// The dashboard notices the death of a server at most so many seconds after its last answer.
pub(super) const POLLED_SECONDS: i64 = 4;

/// A sentinel that sees the master serving.
struct Sighting<'a> {
    sentinel: &'a str,
    /// The master's last reply to it, in Unix seconds.
    at: i64,
}

/// Returns the sentinels that see the master serving, if at least `needed` may do so. Those that
/// the dashboard cannot ask may be on the master's side.
fn sightings<'a>(seen: &Observed<'a>, group: &Group, needed: usize) -> Option<Vec<Sighting<'a>>> {
    let master = &group.servers.first()?.addr;
    let last = seen.stats.group.stats.get(master)?.last.as_ref();
    let run_id = last.and_then(|it| it.stats.get("run_id"));
    let sighting = |sentinel: &'a str, monitor: Info<'_>| {
        let silence: u64 = monitor.text("last-ok-ping-reply").parse().ok()?;
        let addr = Addr::new(monitor.text("ip"), monitor.text("port").parse().ok()?);
        let process = monitor.text("runid");
        let set = monitor.text("in-sync-set").parse::<InSyncSet>().ok();
        let serves = (addr.to_string() == *master || run_id.is_some_and(|it| it == process))
            && set.is_none_or(|it| it.master == process)
            && monitor.text("role-reported") == "master"
            && !monitor.text("flags").contains("down")
            && silence < REACHED_MILLIS;
        let polled = seen.stats.sentinel_poll(sentinel).up()?.unixtime;
        let at = polled.saturating_sub_unsigned(silence / 1000);
        serves.then_some(Sighting { sentinel, at })
    };
    let (monitors, all) = (
        seen.monitors(group.id),
        seen.stats.sentinels.model.servers.len(),
    );
    let found = monitors
        .iter()
        .filter_map(|(addr, monitor)| sighting(addr, Info((*monitor)?)));
    let (found, unknown) = (Vec::from_iter(found), all - monitors.len());
    (!found.is_empty() && found.len() + unknown >= needed).then_some(found)
}

const fn majority(seen: &Observed<'_>) -> usize {
    seen.stats.sentinels.model.servers.len() / 2 + 1
}

/// Returns true if a majority may see the master serving. The polls may also be just older than
/// its death.
pub(super) fn may_serve(seen: &Observed<'_>, group: &Group) -> bool {
    sightings(seen, group, majority(seen)).is_some()
}

/// Returns the sentinels that the master has answered since the dashboard lost it.
fn reached_by(seen: &Observed<'_>, group: &Group, down: Down<'_>) -> Option<String> {
    // No majority replaces a master without members, so its leases continue.
    let is_alone = (seen.in_sync_set(group.id)).is_some_and(|set| set.members.is_empty());
    let found = sightings(seen, group, if is_alone { 1 } else { majority(seen) })?;
    let is_proven = found.iter().any(|it| it.at > down.since + POLLED_SECONDS);
    is_proven.then(|| Vec::from_iter(found.iter().map(|it| it.sentinel)).join(", "))
}

/// Reports a master that only some of the sentinels reach.
pub(super) fn check(
    seen: &Observed<'_>,
    group: &Group,
    addr: &str,
    down: Down<'_>,
) -> Option<Symptom> {
    let (gid, sentinels) = (group.id, reached_by(seen, group, down)?);
    let symptom = Symptom::new(Warning, Code::MasterDown, addr)
        .group(gid)
        .summary(format!(
            "Master {addr} of group {gid} runs, but a part of the network cannot reach it."
        ))
        .effect(format!(
            "It answers the sentinels at {sentinels}. Proxies on their side may be writing to it."
        ))
        .advice("Repair the network to that master. Do not replace it: that would lose writes.")
        .down(addr, down);
    Some(symptom.problem(Problem::WRITES_FAIL, "master-down"))
}

/// Replaces the finding that the host of such a master is down by that about the master.
pub(super) fn correct_hosts(seen: &Observed<'_>, symptoms: &mut Vec<Symptom>) {
    for group in &seen.stats.group.models {
        let Some(master) = group.servers.first().map(|it| it.addr.as_str()) else {
            continue;
        };
        let down = seen.stats.server_poll(master).down();
        if down.and_then(|it| reached_by(seen, group, it)).is_none() {
            continue;
        }
        let wrong = Code::HostDown.id(host(master));
        if let Some(index) = symptoms.iter().position(|it| it.finding.id == wrong) {
            symptoms.remove(index);
            let causes = symptoms.iter_mut().flat_map(|it| &mut it.causes);
            for cause in causes.filter(|it| **it == wrong) {
                *cause = Code::MasterDown.id(master);
            }
        }
    }
}
