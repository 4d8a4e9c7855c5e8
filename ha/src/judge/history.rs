//! The history of earlier checks: consecutive missed polls, group memberships, and requested
//! actions.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use codis_core::api::Stats;
use codis_core::model::{Group, GroupServer};
use codis_core::time::Time;

use super::line::{Mark, mark};
use super::{Act, SAMPLES_MIN};

/// The longest delay before an action is repeated.
const PAUSE_MAX: Duration = Duration::from_secs(300);

/// The history of one server.
#[derive(Clone, Debug, Default)]
struct Row {
    /// When the last counted poll was made, on the dashboard's clock.
    unixtime: i64,
    /// Consecutive failed polls.
    missed: u32,
    /// Consecutive polls that found it running but not replicating its group's master.
    astray: u32,
    /// The time of the first of the failed polls, on our clock.
    silent_since: Option<Time>,
    /// Its replication id at its last successful poll.
    lineage: Option<String>,
    /// The groups in which it has been seen as master or replica.
    groups: BTreeSet<u32>,
    /// How often it has refused promotion since it last replicated a live master.
    refusals: u32,
}

/// How often an action was requested, and when last.
#[derive(Clone, Copy, Debug)]
struct Ordered {
    times: u32,
    at: Time,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct History {
    rows: BTreeMap<String, Row>,
    /// By the action, as text.
    ordered: BTreeMap<String, Ordered>,
}

impl History {
    pub(crate) fn handle_stats(&mut self, now: Time, stats: &Stats) {
        let mut seen = BTreeSet::new();
        for group in &stats.group.models {
            let master = group.servers.first().map(|server| server.addr.as_str());
            for (index, server) in group.servers.iter().enumerate() {
                seen.insert(server.addr.clone());
                let row = self.rows.entry(server.addr.clone()).or_default();
                let expected = if index == 0 { None } else { master };
                row.handle_poll(now, group.id, stats, &server.addr, expected);
            }
        }
        self.rows.retain(|addr, _| seen.contains(addr));
    }

    /// Resets the counts of consecutive polls after a gap in the statistics.
    pub(crate) fn forget_samples(&mut self) {
        for row in self.rows.values_mut() {
            (row.missed, row.astray, row.silent_since) = (0, 0, None);
        }
    }

    pub(crate) fn handle_acted(&mut self, now: Time, act: &Act) {
        let ordered = self
            .ordered
            .entry(key(act))
            .or_insert(Ordered { times: 0, at: now });
        ordered.times += 1;
        ordered.at = now;
    }

    /// Records that a server refused its promotion.
    pub(crate) fn handle_refused(&mut self, candidate: &str) {
        if let Some(row) = self.rows.get_mut(candidate) {
            row.refusals = row.refusals.saturating_add(1);
        }
    }

    /// Returns how often each server of a group has refused promotion.
    pub(crate) fn refusals(&self, group: &Group) -> BTreeMap<&str, u32> {
        let of = |server: &GroupServer| {
            let (addr, row) = self.rows.get_key_value(&server.addr)?;
            Some((addr.as_str(), row.refusals))
        };
        group.servers.iter().filter_map(of).collect()
    }

    /// Returns the remaining backoff of an action that was requested before.
    pub(super) fn wait(&self, now: Time, act: &Act, interval: Duration) -> Option<Duration> {
        let ordered = self.ordered.get(&key(act))?;
        let doubled = interval * SAMPLES_MIN * (1 << ordered.times.min(6));
        let due = ordered.at + doubled.min(PAUSE_MAX);
        (due > now).then(|| due.since(now))
    }

    pub(crate) fn missed(&self, addr: &str) -> u32 {
        self.rows.get(addr).map_or(0, |row| row.missed)
    }

    pub(crate) fn astray(&self, addr: &str) -> u32 {
        self.rows.get(addr).map_or(0, |row| row.astray)
    }

    pub(crate) fn silent_for(&self, now: Time, addr: &str) -> Duration {
        let since = self.rows.get(addr).and_then(|row| row.silent_since);
        since.map_or(Duration::ZERO, |since| now.since(since))
    }

    pub(crate) fn lineage(&self, addr: &str) -> Option<&str> {
        self.rows.get(addr)?.lineage.as_deref()
    }

    pub(crate) fn was_in(&self, group: u32, addr: &str) -> bool {
        self.rows
            .get(addr)
            .is_some_and(|row| row.groups.contains(&group))
    }
}

impl Row {
    fn handle_poll(
        &mut self,
        now: Time,
        group: u32,
        stats: &Stats,
        addr: &str,
        expected: Option<&str>,
    ) {
        let Some(polled) = stats.group.stats.get(addr) else {
            // The dashboard has not polled the server yet, so counting restarts with its first
            // poll.
            (self.missed, self.astray, self.silent_since) = (0, 0, None);
            return;
        };
        if polled.unixtime == self.unixtime {
            return;
        }
        self.unixtime = polled.unixtime;
        let mark = mark(Some(polled), expected);
        match mark {
            Mark::Error | Mark::Timeout => {
                self.missed = self.missed.saturating_add(1);
                self.astray = 0;
                self.silent_since.get_or_insert(now);
                return;
            }
            Mark::Fine | Mark::Astray | Mark::Unknown => {
                (self.missed, self.silent_since) = (0, None);
            }
        }
        self.lineage = polled.stats.get("master_replid").cloned();
        let follows = polled.stats.get("master_addr").map(String::as_str);
        if mark == Mark::Fine {
            self.refusals = 0;
        }
        if follows == expected {
            // A link that is temporarily down is no reason to repeat the command.
            self.astray = 0;
            self.groups.insert(group);
        } else {
            self.astray = self.astray.saturating_add(1);
        }
    }
}

fn key(act: &Act) -> String {
    match act {
        Act::Promote { group, candidate } => format!("promote group-{group} {candidate}"),
        Act::Reattach { server } => format!("reattach {server}"),
    }
}
