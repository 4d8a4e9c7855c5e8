//! Decides how to react to the dashboard's statistics. Pure: statistics, probe results and time go
//! in; an action, or the reasons against one, come out.
//!
//! A master is declared dead only when independent checks agree: the dashboard failed to poll it
//! [`SAMPLES_MIN`] times in a row, it does not answer codis-ha, and no replica reports a live link
//! to it. Each poll counts once however often it is read, so stale statistics prove nothing. When
//! most groups appear dead at once, the observer's network is the likely cause, and nothing is
//! done.
//!
//! The candidate is the replica with the most data among those that both the dashboard and codis-ha
//! reach.

mod candidate;
mod history;
mod line;

#[cfg(test)]
mod tests;

pub(crate) use line::Line;

use std::collections::BTreeSet;
use std::time::Duration;

use codis_core::api::{Stats, did_not_lead};
use codis_core::model::{ActionState, Group};
use codis_core::time::Time;

use crate::probe::ProbeResults;
use history::History;

/// Consecutive polls that a master must miss to be considered dead.
pub(crate) const SAMPLES_MIN: u32 = 3;

/// A request to the dashboard.
#[allow(missing_docs, reason = "the names are self-explanatory")]
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Act {
    /// Makes a replica the master of its group.
    Promote { group: u32, candidate: String },
    /// Makes a server replicate its group's master.
    Reattach { server: String },
}

/// The result of one health check.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Judgement {
    /// The action to take, if any.
    pub act: Option<Act>,
    /// Why apparent problems are left alone, each with advice.
    pub why_not: Vec<String>,
}

/// Decides on actions, using the history of earlier checks.
#[derive(Clone, Debug)]
pub(crate) struct Judge {
    interval: Duration,
    history: History,
}

impl Judge {
    /// Creates a judge for statistics that are read once per `interval`.
    pub(crate) fn new(interval: Duration) -> Self {
        Self {
            interval,
            history: History::default(),
        }
    }

    /// Records new statistics. Returns a status line for each proxy and server.
    pub(crate) fn handle_stats(&mut self, now: Time, stats: &Stats) -> Vec<Line> {
        self.history.handle_stats(now, stats);
        line::lines(stats)
    }

    /// Records that the dashboard did not answer, which resets the counts of consecutive polls.
    pub(crate) fn handle_silence(&mut self) {
        self.history.forget_samples();
    }

    /// Records that an action was requested. Repeats of the same action back off.
    pub(crate) fn handle_acted(&mut self, now: Time, act: &Act) {
        self.history.handle_acted(now, act);
    }

    /// Records that an action failed. If the candidate refused it, another candidate is tried next;
    /// any other failure is no reason to skip the one with the most data.
    pub(crate) fn handle_failed(&mut self, act: &Act, why: &str) {
        match act {
            Act::Promote { candidate, .. } if why.contains(&did_not_lead(candidate)) => {
                self.history.handle_refused(candidate);
            }
            Act::Promote { .. } | Act::Reattach { .. } => {}
        }
    }

    /// Returns the servers that codis-ha must probe itself before it decides.
    pub(crate) fn suspects(&self, stats: &Stats) -> BTreeSet<String> {
        let dead = stats.group.models.iter().filter(|g| self.is_dead(g));
        dead.flat_map(|group| group.servers.iter().map(|server| server.addr.clone()))
            .collect()
    }

    /// Decides on the latest statistics. `probed` has the probe results of the [`Self::suspects`].
    pub(crate) fn decide(&self, now: Time, stats: &Stats, probed: &ProbeResults) -> Judgement {
        let mut why_not = Vec::new();
        let groups = &stats.group.models;
        let dead: Vec<&Group> = groups.iter().filter(|group| self.is_dead(group)).collect();
        let strays = self.strays(stats);
        if dead.is_empty() && strays.is_empty() {
            return Judgement::default();
        }
        if !stats.sentinels.model.servers.is_empty() {
            why_not.push("the cluster has sentinels: they fail over, codis-ha does nothing".into());
            return Judgement { act: None, why_not };
        }
        let act = self
            .promotion(now, stats, &dead, probed, &mut why_not)
            .or_else(|| self.reattachment(now, stats, strays, &mut why_not));
        Judgement { act, why_not }
    }

    /// Returns true if the dashboard has failed to reach the master for long enough.
    fn is_dead(&self, group: &Group) -> bool {
        let missed = |addr: &str| self.history.missed(addr) >= SAMPLES_MIN;
        group
            .servers
            .first()
            .is_some_and(|master| missed(&master.addr))
    }

    fn promotion(
        &self,
        now: Time,
        stats: &Stats,
        dead: &[&Group],
        probed: &ProbeResults,
        why_not: &mut Vec<String>,
    ) -> Option<Act> {
        let inhabited = |group: &&Group| !group.servers.is_empty();
        let all = stats.group.models.iter().filter(inhabited).count();
        if dead.len() > 1 && dead.len() * 2 > all {
            why_not.push(format!(
                "{} of {all} masters stopped answering at once, probably a network fault at the \
                 dashboard: check it, or promote manually",
                dead.len()
            ));
            return None;
        }
        for group in dead {
            match self.successor(now, stats, group, probed) {
                Ok(candidate) => {
                    let group = group.id;
                    return Some(Act::Promote { group, candidate });
                }
                Err(reason) => why_not.push(format!("group-{}: {reason}", group.id)),
            }
        }
        None
    }

    /// Returns the replica to promote in place of an unreachable master, or why there is none.
    fn successor(
        &self,
        now: Time,
        stats: &Stats,
        group: &Group,
        probed: &ProbeResults,
    ) -> Result<String, String> {
        let master = group.servers.first().ok_or("the group has no server")?;
        if group.promoting.state != ActionState::Nothing {
            return Err("a promotion is in progress".to_owned());
        }
        if probed.get(&master.addr) != Some(&false) {
            return Err(format!(
                "master {} answers codis-ha but not the dashboard: check the network between them",
                master.addr
            ));
        }
        for replica in &group.servers[1..] {
            if candidate::is_linked_to(stats, &replica.addr, &master.addr) {
                return Err(format!(
                    "replica {} is still connected to master {}, so the master is alive: check the \
                     network to it",
                    replica.addr, master.addr
                ));
            }
        }
        let act = |candidate: &String| Act::Promote {
            group: group.id,
            candidate: candidate.clone(),
        };
        let known = self.history.lineage(&master.addr);
        let limits = candidate::Limits {
            link_down_max: self.history.silent_for(now, &master.addr) + 10 * self.interval,
            lineage: known,
            refusals: self.history.refusals(group),
        };
        let candidate = candidate::best(stats, group, probed, &limits)?;
        match self.history.wait(now, &act(&candidate), self.interval) {
            None => Ok(candidate),
            Some(left) => Err(format!(
                "a promotion of {candidate} failed recently: retrying in {} s",
                left.as_secs() + 1
            )),
        }
    }

    /// Returns the live servers that do not replicate their group's master.
    fn strays(&self, stats: &Stats) -> Vec<(u32, String)> {
        let mut strays = Vec::new();
        for group in &stats.group.models {
            let servers = group.servers.iter().skip(1);
            let stray = |addr: &&str| self.history.astray(addr) >= SAMPLES_MIN;
            let addrs = servers.map(|server| server.addr.as_str()).filter(stray);
            strays.extend(addrs.map(|addr| (group.id, addr.to_owned())));
        }
        strays
    }

    fn reattachment(
        &self,
        now: Time,
        stats: &Stats,
        strays: Vec<(u32, String)>,
        why_not: &mut Vec<String>,
    ) -> Option<Act> {
        for (id, server) in strays {
            let act = Act::Reattach {
                server: server.clone(),
            };
            let group = stats.group.models.iter().find(|group| group.id == id)?;
            let objection = self.objection(stats, group, &server).or_else(|| {
                let left = self.history.wait(now, &act, self.interval)?;
                let seconds = left.as_secs() + 1;
                Some(format!(
                    "its last sync action is recent: retrying in {seconds} s"
                ))
            });
            match objection {
                None => return Some(act),
                Some(reason) => {
                    why_not.push(format!(
                        "group-{id}: {server} does not follow its master: {reason}"
                    ));
                }
            }
        }
        None
    }

    /// Returns a reason not to overwrite a server's data with its master's, if there is one.
    fn objection(&self, stats: &Stats, group: &Group, addr: &str) -> Option<String> {
        let server = group.servers.iter().find(|server| server.addr == addr)?;
        if group.promoting.state != ActionState::Nothing {
            return Some("a promotion is in progress".to_owned());
        }
        if matches!(
            server.action.state,
            ActionState::Pending | ActionState::Syncing
        ) {
            return Some("a sync action is in progress".to_owned());
        }
        if !group
            .servers
            .first()
            .is_some_and(|m| line::leads(stats, &m.addr))
        {
            return Some("its master does not answer as a master".to_owned());
        }
        let empty = |addr: &str| candidate::keys(stats, addr) == 0;
        if empty(addr) {
            return None;
        }
        if group.servers.first().is_some_and(|m| empty(&m.addr)) {
            return Some(
                "it has data and its master is empty: check which one is right".to_owned(),
            );
        }
        if !self.history.was_in(group.id, addr) {
            return Some(format!(
                "it has data from outside this group, which a sync would delete: run codis-admin \
                 group replicate {addr} if that is intended"
            ));
        }
        None
    }
}
