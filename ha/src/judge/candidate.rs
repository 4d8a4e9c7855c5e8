//! Chooses the replica to promote, from what each reported in the dashboard's last poll.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use codis_core::api::{ServerStats, Stats};
use codis_core::link;
use codis_core::model::Group;

use crate::probe::ProbeResults;

/// A link that is up but silent for longer than this indicates a hung master: an idle master sends
/// a ping every 10 s.
const IO_SILENT_S: i64 = 15;

/// The conditions that disqualify a replica.
#[derive(Clone, Debug)]
pub(crate) struct Limits<'a> {
    /// The longest that its link may be down.
    pub link_down_max: Duration,
    /// The master's replication id, if known.
    pub lineage: Option<&'a str>,
    /// How often each server has refused promotion since its master died, for instance because the
    /// command was renamed.
    pub refusals: BTreeMap<&'a str, u32>,
}

/// Returns true if a replica reports a live link to `master`.
pub(crate) fn is_linked_to(stats: &Stats, replica: &str, master: &str) -> bool {
    let Some(polled) = answered(stats, replica) else {
        return false;
    };
    let silent = number(polled, "master_last_io_seconds_ago").unwrap_or(0);
    text(polled, "master_addr") == master
        && text(polled, "master_link_status") == "up"
        && (0..IO_SILENT_S).contains(&silent)
}

/// Returns the replica with the most data among those with the fewest refusals.
///
/// # Errors
/// Returns why each replica is unsuitable.
pub(crate) fn best(
    stats: &Stats,
    group: &Group,
    probed: &ProbeResults,
    limits: &Limits<'_>,
) -> Result<String, String> {
    let Some((master, replicas)) = group.servers.split_first() else {
        return Err("the group has no server".to_owned());
    };
    let mut refused = Vec::new();
    let mut fit = Vec::new();
    for replica in replicas {
        let addr = &replica.addr;
        match unfit(stats, addr, &master.addr, probed, limits) {
            Some(reason) => refused.push(format!("{addr} {reason}")),
            None => fit.push((addr, answered(stats, addr))),
        }
    }
    let rank = |addr: &str, polled: Option<&ServerStats>| {
        let of = |name| polled.and_then(|polled| number(polled, name));
        let offset = of("slave_repl_offset").unwrap_or(0);
        let refusals = limits.refusals.get(addr).copied().unwrap_or(0);
        let priority = Reverse(of("slave_priority").unwrap_or(100));
        (Reverse(refusals), offset, priority)
    };
    // Ties go to the first in the group's order.
    let best = fit
        .into_iter()
        .rev()
        .max_by_key(|(addr, polled)| rank(addr, *polled));
    best.map(|(addr, _)| addr.clone()).ok_or_else(|| {
        if refused.is_empty() {
            return format!("master {} is dead and has no replica", master.addr);
        }
        format!("no replica can take over: {}", refused.join("; "))
    })
}

fn unfit(
    stats: &Stats,
    addr: &str,
    master: &str,
    probed: &ProbeResults,
    limits: &Limits<'_>,
) -> Option<String> {
    let Some(polled) = answered(stats, addr) else {
        return Some("does not answer the dashboard".to_owned());
    };
    if probed.get(addr) != Some(&true) {
        return Some("does not answer codis-ha".to_owned());
    }
    let follows = text(polled, "master_addr");
    if follows != master {
        let follows = if follows.is_empty() {
            "nobody"
        } else {
            follows
        };
        return Some(format!("follows {follows}"));
    }
    if text(polled, "loading") == "1" || text(polled, "master_sync_in_progress") == "1" {
        return Some("is still loading its data".to_owned());
    }
    if number(polled, "slave_priority") == Some(0) {
        return Some("has priority 0".to_owned());
    }
    let lineage = text(polled, "master_replid");
    if let Some(known) = limits.lineage
        && !lineage.is_empty()
        && lineage != known
    {
        return Some("has a different replication history than the master".to_owned());
    }
    if text(polled, "master_link_status") == "up" {
        return None;
    }
    match link::down_for(&polled.stats) {
        Some(span) if span.as_secs() <= limits.link_down_max.as_secs() => None,
        Some(span) => Some(format!(
            "lost its master {} s ago: its data is too old",
            span.as_secs()
        )),
        None => Some("has not synced with its master since it was started".to_owned()),
    }
}

/// Returns the number of keys in all databases of a server.
pub(crate) fn keys(stats: &Stats, addr: &str) -> u64 {
    let of = |text: &str| -> Option<u64> {
        let keys = text
            .split(',')
            .find_map(|part| part.strip_prefix("keys="))?;
        keys.parse().ok()
    };
    let databases = answered(stats, addr)
        .into_iter()
        .flat_map(|polled| &polled.stats)
        .filter(|(name, _)| {
            let number = name.strip_prefix("db");
            number.is_some_and(|number| number.bytes().all(|byte| byte.is_ascii_digit()))
        });
    databases.filter_map(|(_, text)| of(text)).sum()
}

/// Returns the last poll of a server, if it answered.
fn answered<'a>(stats: &'a Stats, addr: &str) -> Option<&'a ServerStats> {
    let polled = stats.group.stats.get(addr)?;
    (polled.error.is_none() && !polled.timeout && !polled.stats.is_empty()).then_some(polled)
}

fn text<'a>(polled: &'a ServerStats, name: &str) -> &'a str {
    polled.stats.get(name).map_or("", String::as_str)
}

fn number(polled: &ServerStats, name: &str) -> Option<i64> {
    polled.stats.get(name)?.parse().ok()
}
