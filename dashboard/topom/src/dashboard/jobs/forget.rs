//! Makes the sentinels forget replicas that left their group, and sentinels that left the product.
//!
//! [`crate::sentinels::forget`] chooses the sentinel to reset; this job decides when. A replica
//! that still replicates the master cannot be forgotten, and is handled by [`super::unlisted`]. A
//! sentinel that counts too many peers again after its reset may have received a late hello, which
//! a cut-off server has kept. After a second reset, the cause is a foreign sentinel that monitors
//! the same master, so there is no third one.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use codis_core::model::{ActionState, Group};
use codis_core::time::Time;

use super::super::commands::GroupReport;
use super::unlisted::{Seen, UnlistedReplicas};
use super::{Audit, Job, Query, Reading, Results, Scope, SentinelCall, Step, sentinel_call};
use crate::Cluster;
use crate::edit::{self, Lent};
use crate::sentinels::forget::{Finding, ObservedGroup};

const CHECK_EVERY: Duration = Duration::from_secs(2);
/// How long a replica must have been gone, and how long a sentinel that was reset has to rediscover
/// its peers before the next one is reset.
const SETTLE: Duration = Duration::from_secs(10);
/// The same for a sentinel that left. Its last hello arrives within two seconds.
const SETTLE_PEERS: Duration = Duration::from_secs(4);
/// How often a sentinel is reset for one wrong count.
const RECOUNTS_MAX: u8 = 2;

#[derive(Default)]
enum State {
    /// Between two groups.
    #[default]
    Idle,
    Asleep,
    /// All groups are read, to find those that need attention.
    Surveying,
    /// One group is read again, because the groups before it may have taken seconds.
    Reading(u32),
    /// The unlisted replicas of a group are handled; these are their addresses.
    Shielding(u32, Finding, Vec<String>),
    /// A sentinel is reset for its count. Only a reset that succeeds is counted.
    Recounting((u32, String, Vec<String>)),
}

#[derive(Default)]
pub(super) struct Forget {
    state: State,
    queue: VecDeque<u32>,
    /// Since when the sentinels list a replica that is gone, by group.
    outdated: BTreeMap<u32, Time>,
    /// Since when a sentinel counts too many peers, by group.
    miscounted: BTreeMap<u32, Time>,
    /// The number of resets for a wrong count, by group, sentinel, and list of sentinels.
    recounted: BTreeMap<(u32, String, Vec<String>), u8>,
    unlisted: UnlistedReplicas,
}

impl Forget {
    fn begin(&mut self, cx: &Scope<'_>) -> Option<Step> {
        let cluster = cx.cluster;
        if !cluster.has_sentinels() {
            self.outdated.clear();
            self.miscounted.clear();
        }
        self.recounted
            .retain(|(_, _, servers), _| *servers == cluster.sentinel().servers);
        let (monitored, others): (Vec<_>, Vec<_>) = cluster
            .groups()
            .filter(|group| is_quiet(group))
            .partition(|group| is_monitored(cluster, group));
        let others = others.into_iter().map(|group| group.id);
        self.queue
            .extend(others.filter(|id| has_lent(cluster, *id)));
        if monitored.is_empty() {
            return None;
        }
        self.state = State::Surveying;
        let ids = monitored.iter().map(|group| group.id);
        Some(Step::query(Query::Groups(ids.collect())))
    }

    fn survey(&mut self, cx: &Scope<'_>, results: Results) {
        for (group, report) in reports(results) {
            let found = judge(&report);
            let is_recounted = self.recount(cx.cluster, group, &found).is_none();
            let is_clean = found.reset.is_none() && found.still_follow.is_empty() && is_recounted;
            if is_clean && !has_lent(cx.cluster, group) {
                self.outdated.remove(&group);
                self.miscounted.remove(&group);
            } else {
                self.queue.push_back(group);
            }
        }
    }

    fn next_group(&mut self, cx: &Scope<'_>) -> Step {
        while let Some(id) = self.queue.pop_front() {
            let Some(group) = cx.cluster.group(id).ok().filter(|group| is_quiet(group)) else {
                continue;
            };
            if !is_monitored(cx.cluster, group) {
                return self.shield(cx, id, GroupReport::default());
            }
            self.state = State::Reading(id);
            return Step::query(Query::Groups(vec![id]));
        }
        self.state = State::Asleep;
        Step::Sleep(cx.now.next_beat(CHECK_EVERY))
    }

    fn shield(&mut self, cx: &Scope<'_>, group: u32, report: GroupReport) -> Step {
        let mut found = judge(&report);
        let seen = Seen {
            servers: report.servers,
            unlisted: std::mem::take(&mut found.still_follow),
        };
        let (addrs, jobs) = self.unlisted.jobs(cx, group, &seen).into_iter().unzip();
        self.state = State::Shielding(group, found, addrs);
        Step::Run(jobs)
    }

    /// Returns the reset that would correct a count of sentinels, unless it was already done.
    fn recount(
        &self,
        cluster: &Cluster,
        group: u32,
        found: &Finding,
    ) -> Option<(u32, String, Vec<String>)> {
        // A sentinel that is still joining or leaving would be rediscovered.
        let is_settled = cluster.leaving().servers.is_empty() && !cluster.sentinel().out_of_sync;
        let sentinel = found.miscounts.clone().filter(|_| is_settled)?;
        let recount = (group, sentinel, cluster.sentinel().servers.clone());
        (self.recounted.get(&recount) < Some(&RECOUNTS_MAX)).then_some(recount)
    }

    fn reset(&mut self, cx: &Scope<'_>, group: u32, found: &Finding) -> Option<Step> {
        // The audit log has the outcome, and the next check sees a reset that failed.
        let reset = |sentinel: &str, what: &str| {
            let audit = Audit::own(format!("sentinels/forget-{what} {group}"));
            Step::call(sentinel_call(&audit, sentinel, SentinelCall::Reset(group)))
        };
        let outdated = (group, found.reset.as_deref());
        if let Some(sentinel) = due(&mut self.outdated, outdated, cx.now, SETTLE) {
            return Some(reset(sentinel, "replica"));
        }
        let recount = (group, self.recount(cx.cluster, group, found));
        let recount = due(&mut self.miscounted, recount, cx.now, SETTLE_PEERS)?;
        let step = reset(&recount.1, "sentinel");
        self.state = State::Recounting(recount);
        Some(step)
    }
}

impl Job for Forget {
    fn resume(&mut self, cx: &Scope<'_>, results: Results) -> Step {
        let step = match std::mem::take(&mut self.state) {
            State::Idle => None,
            State::Asleep => self.begin(cx),
            State::Surveying => {
                self.survey(cx, results);
                None
            }
            State::Reading(group) => {
                let report = reports(results).remove(&group);
                report.map(|report| self.shield(cx, group, report))
            }
            State::Shielding(group, found, addrs) => {
                for (addr, outcome) in addrs.into_iter().zip(results.outcomes()) {
                    self.unlisted.handle(cx.now, group, addr, outcome);
                }
                self.reset(cx, group, &found)
            }
            State::Recounting(recount) => {
                *self.recounted.entry(recount).or_default() += u8::from(results.outcome().is_ok());
                None
            }
        };
        step.unwrap_or_else(|| self.next_group(cx))
    }
}

/// Returns the finding of a group once it has lasted for `settle`, and restarts its timer.
fn due<T>(
    since: &mut BTreeMap<u32, Time>,
    (group, found): (u32, Option<T>),
    now: Time,
    settle: Duration,
) -> Option<T> {
    if found.is_none() {
        since.remove(&group);
    } else if *since.entry(group).or_insert(now) + settle <= now {
        since.insert(group, now);
        return found;
    }
    None
}

fn judge(report: &GroupReport) -> Finding {
    let observed = ObservedGroup {
        servers: &report.servers,
        following: &report.following,
        shown: &report.shown,
    };
    let mut found = observed.judge();
    // A server without a known run id may be any of the listed replicas.
    if report.unidentified.iter().any(|addr| !observed.lists(addr)) {
        found.reset = None;
    }
    found
}

fn reports(results: Results) -> BTreeMap<u32, GroupReport> {
    let Ok(Reading::Groups(reports)) = results.reading() else {
        return BTreeMap::new();
    };
    reports
}

fn is_quiet(group: &Group) -> bool {
    group.promoting.state == ActionState::Nothing
}

fn is_monitored(cluster: &Cluster, group: &Group) -> bool {
    cluster.has_sentinels() && !group.servers.is_empty()
}

fn has_lent(cluster: &Cluster, group: u32) -> bool {
    !edit::lent(cluster, group, Lent::Unlisted).is_empty()
}
