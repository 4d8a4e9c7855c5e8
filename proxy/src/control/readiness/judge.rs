//! Decides whether a balancer should send clients to this proxy. No clock, no I/O.
//!
//! A proxy is not ready if another proxy could do better. A master that is down for all proxies is
//! reported, but does not count. The sentinels distinguish the two cases: a master is unreachable
//! only from here if it answered them between two failed checks of this proxy.

use std::collections::BTreeMap;
use std::time::Duration;

use codis_core::api::Problem;
use codis_core::api::{Limited, Usage};
use codis_core::time::Time;

use crate::data::backend::lease::NO_SET;

/// How long a lease may be missing: all proxies lose it briefly at each change of master.
const LEASE_GRACE: Duration = Duration::from_millis(1500);
/// A shorter pause ends before an operator could act.
const PAUSE_GRACE: Duration = Duration::from_secs(5);
/// How long the answer of a sentinel counts.
const ANSWER_AGE_MAX: Duration = Duration::from_secs(3);

/// The reason of a proxy that refuses new clients.
pub(crate) const FULL: &str = "proxy-full";

/// The requests that a balancer sends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Traffic {
    /// Reads and writes.
    All,
    /// Reads only.
    Reads,
}

/// The state of a master according to the sentinels.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum View {
    /// It last answered at this time.
    Up(Time),
    /// It is down, or is being replaced.
    Down,
}

/// The result of the latest checks of a master.
#[derive(Debug)]
struct Failure {
    address: String,
    /// The end of the first failed check.
    since: Time,
    checks: u32,
    why: String,
    /// The master answered the sentinels between two failed checks.
    is_local: bool,
    /// It began in a partition, after which TCP can take seconds to retransmit.
    was_cut_off: bool,
}

/// One reason why writes fail.
#[derive(Debug)]
pub(crate) struct Finding {
    /// What is reported.
    pub problem: Problem,
    /// The kinds of traffic that should go to another proxy.
    pub refuses: &'static [Traffic],
}

/// What a proxy has observed of its masters, leases and sentinels.
#[derive(Debug, Default)]
pub(crate) struct Judge {
    sentinels: usize,
    answers: BTreeMap<String, (Time, BTreeMap<u32, View>)>,
    failures: BTreeMap<u32, Failure>,
    /// Since when each group has had no lease although its master was not known to be down.
    unleased: BTreeMap<u32, Time>,
    lacks_lease: bool,
    has_had_lease: bool,
}

impl Judge {
    /// Starts over with this number of sentinels.
    pub(crate) fn follow(&mut self, sentinels: usize) {
        self.sentinels = sentinels;
        self.answers.clear();
    }

    /// Returns true if the product has sentinels.
    pub(crate) const fn has_sentinels(&self) -> bool {
        self.sentinels > 0
    }

    /// Returns true while a decision depends on current answers of the sentinels.
    pub(crate) fn needs_answers(&self) -> bool {
        self.lacks_lease || !self.failures.is_empty()
    }

    /// Records what one sentinel reports about each group.
    pub(crate) fn handle_answer(&mut self, now: Time, sentinel: &str, views: BTreeMap<u32, View>) {
        self.answers.insert(sentinel.to_owned(), (now, views));
    }

    /// Returns the view of most sentinels that answer. `Down` needs answers from a majority: a
    /// minority may be cut off together with this proxy.
    pub(crate) fn view(&self, now: Time, group: u32) -> Option<View> {
        let fresh = self.answers.values();
        let fresh = fresh.filter(|(at, _)| now.since(*at) <= ANSWER_AGE_MAX);
        let (mut ups, mut downs) = (Vec::new(), 0);
        for view in fresh.filter_map(|(_, views)| views.get(&group)) {
            match view {
                View::Up(at) => ups.push(*at),
                View::Down => downs += 1,
            }
        }
        // In a tie, the sentinels that see it as down share the broken link of this proxy.
        if ups.len() >= downs.max(1) {
            return ups.into_iter().max().map(View::Up);
        }
        (ups.len() + downs > self.sentinels / 2).then_some(View::Down)
    }

    /// Records a check of a master. `before` is [`Self::view`] at the start of the check.
    pub(crate) fn handle_check(
        &mut self,
        now: Time,
        (group, address): (u32, &str),
        before: Option<View>,
        result: Result<(), String>,
    ) {
        let earlier = self.failures.remove(&group);
        let Err(why) = result else {
            return;
        };
        let earlier = earlier.filter(|failure| failure.address == address);
        let was_cut_off = earlier.as_ref().is_some_and(|it| it.was_cut_off);
        let (since, checks) = earlier.map_or((now, 0), |it| (it.since, it.checks));
        let failure = Failure {
            address: address.to_owned(),
            since,
            checks: checks.saturating_add(1),
            why,
            is_local: matches!(before, Some(View::Up(at)) if at > since),
            was_cut_off,
        };
        self.failures.insert(group, failure);
    }

    /// Returns why writes fail, given the master and the lease word of each group with slots.
    pub(crate) fn judge(
        &mut self,
        now: Time,
        masters: &BTreeMap<u32, String>,
        leases: &BTreeMap<String, String>,
        reads_need_lease: bool,
    ) -> Vec<Finding> {
        self.failures
            .retain(|group, failure| masters.get(group) == Some(&failure.address));
        self.has_had_lease |= leases.values().any(|word| word == "held");
        self.lacks_lease = leases.values().any(|word| word == "lost");
        let reaches_none = self.failures.len() == masters.len();
        let mut earlier = std::mem::take(&mut self.unleased);
        let mut findings = Vec::new();
        for &group in masters.keys() {
            let lease = leases.get(&group.to_string()).map_or("off", String::as_str);
            let view = self.view(now, group);
            if lease == "stale" {
                let text = "the slot table of the proxy is too old: it must reach a dashboard";
                findings.push(finding("old-table", group, text.to_owned(), BOTH));
            } else if lease == "lost" && view != Some(View::Down) {
                let since = earlier.remove(&group).unwrap_or(now);
                self.unleased.insert(group, since);
                if !self.has_had_lease || now.since(since) >= LEASE_GRACE {
                    findings.push(self.no_lease(now, group, reads_need_lease));
                }
            }
            let is_cut_off = self.has_sentinels() && (reaches_none || lease == "lost");
            if let Some(failure) = self.failures.get_mut(&group).filter(|it| it.checks > 1) {
                failure.was_cut_off |= is_cut_off && view.is_none();
                failure.was_cut_off &= view != Some(View::Down);
                findings.push(unreachable(group, failure, view));
            }
        }
        findings
    }

    fn no_lease(&self, now: Time, group: u32, stops_reads: bool) -> Finding {
        let answers = self.answers.values();
        let answering = answers.filter(|(at, _)| now.since(*at) <= ANSWER_AGE_MAX);
        let (answering, all) = (answering.count(), self.sentinels);
        let text = if answering > all / 2 {
            "no lease: the sentinels answer but grant none; their logs have the reason".to_owned()
        } else {
            format!(
                "no lease: the proxy reaches {answering} of {all} sentinels and needs a majority; \
                 start them, repair the network, or check sentinel_auth_pass"
            )
        };
        let refuses = if stops_reads { BOTH } else { &[Traffic::All] };
        finding("no-lease", group, text, refuses)
    }
}

const BOTH: &[Traffic] = &[Traffic::All, Traffic::Reads];

fn unreachable(group: u32, failure: &Failure, view: Option<View>) -> Finding {
    let Failure { address, why, .. } = failure;
    let (refuses, detail) = match view {
        Some(View::Up(_)) if failure.is_local || failure.was_cut_off => {
            (BOTH, "; the sentinels see it as up")
        }
        Some(View::Down) => (&[][..], "; the sentinels see it as down"),
        None if failure.was_cut_off => (BOTH, "; no majority of the sentinels answers"),
        Some(View::Up(_)) | None => (&[][..], ""),
    };
    let text = format!("no connection to master {address} ({why}){detail}");
    finding("master-unreachable", group, text, refuses)
}

/// Returns a finding if the proxy refuses new clients.
pub(crate) fn full(clients: usize, max: usize) -> Option<Finding> {
    let text =
        || format!("new clients are refused: raise proxy_max_clients ({max}), or add a proxy");
    (clients >= max).then(|| finding(FULL, 0, text(), BOTH))
}

/// Returns a finding if the proxy refuses new clients for lack of descriptors.
pub(crate) fn out_of_files(usage: Usage) -> Option<Finding> {
    let text = "new clients are refused: raise the limit of open files, or add a proxy";
    let is_out = usage.of == Limited::Files && usage.free() == 0;
    is_out.then(|| finding(FULL, 0, text.to_owned(), BOTH))
}

/// Returns the finding for a `CLIENT PAUSE` that has this much time left.
pub(crate) fn paused(left: Duration) -> Option<Finding> {
    let text =
        "a client has sent CLIENT PAUSE: wait for its end, or send CLIENT UNPAUSE to a proxy";
    (left > PAUSE_GRACE).then(|| finding("paused", 0, text.to_owned(), &[]))
}

/// Returns the finding for a group whose reads cannot be confirmed.
pub(crate) fn no_set(group: u32) -> Finding {
    finding("read-ack", group, format!("reads fail: {NO_SET}"), BOTH)
}

/// Creates a finding that says that writes fail.
pub(crate) fn finding(
    reason: &str,
    group: u32,
    text: String,
    refuses: &'static [Traffic],
) -> Finding {
    let problem = Problem::new(Problem::WRITES_FAIL, reason, group, text);
    Finding { problem, refuses }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(millis: u64) -> Time {
        Time::from_millis(millis)
    }

    /// Three sentinels, and a lease at time zero.
    fn judge() -> Judge {
        let mut judge = Judge::default();
        judge.follow(3);
        assert!(refused(&mut judge, 0, "held").is_empty());
        judge
    }

    fn answer(judge: &mut Judge, now: u64, views: &[View]) {
        for (index, view) in views.iter().enumerate() {
            judge.handle_answer(at(now), &index.to_string(), [(1, *view)].into());
        }
    }

    fn fail(judge: &mut Judge, now: u64) {
        let before = judge.view(at(now), 1);
        judge.handle_check(at(now), (1, "a:1"), before, Err("timeout".to_owned()));
    }

    fn refused(judge: &mut Judge, now: u64, lease: &str) -> Vec<Traffic> {
        let masters = [(1, "a:1".to_owned()), (2, "b:1".to_owned())].into();
        let leases = [("1".to_owned(), lease.to_owned())].into();
        let findings = judge.judge(at(now), &masters, &leases, false);
        findings.iter().flat_map(|it| it.refuses).copied().collect()
    }

    #[test]
    fn a_master_that_dies_for_all_refuses_nothing() {
        let mut judge = judge();
        for now in [1000, 2000, 3000] {
            answer(&mut judge, now, &[View::Up(at(900)); 3]);
            fail(&mut judge, now);
            assert!(refused(&mut judge, now, "held").is_empty());
        }
        for now in [6000, 9000] {
            answer(&mut judge, now, &[View::Down; 3]);
            fail(&mut judge, now);
            assert!(refused(&mut judge, now, "lost").is_empty());
        }
        answer(&mut judge, 9500, &[View::Up(at(9400)); 3]);
        assert!(refused(&mut judge, 9500, "lost").is_empty(), "it returned");
    }

    #[test]
    fn a_master_that_answers_only_the_sentinels_refuses_all_traffic() {
        let mut judge = judge();
        fail(&mut judge, 1000);
        let up = View::Up(at(1400));
        answer(&mut judge, 1500, &[View::Down, up, up]);
        assert!(refused(&mut judge, 1500, "held").is_empty());
        fail(&mut judge, 2000);
        assert_eq!(refused(&mut judge, 2000, "held"), BOTH);
    }

    #[test]
    fn a_host_that_is_cut_off_from_that_of_the_master_refuses_all_traffic() {
        let mut judge = judge();
        fail(&mut judge, 1000);
        answer(&mut judge, 7000, &[View::Down, View::Up(at(6900))]);
        fail(&mut judge, 7500);
        assert_eq!(refused(&mut judge, 7500, "held"), BOTH);
    }

    #[test]
    fn after_a_partition_it_is_ready_only_when_its_link_works_again() {
        let mut judge = judge();
        fail(&mut judge, 1000);
        fail(&mut judge, 2000);
        assert_eq!(refused(&mut judge, 2000, "lost"), BOTH);
        fail(&mut judge, 3000);
        assert_eq!(refused(&mut judge, 3100, "held"), BOTH);
        answer(&mut judge, 3200, &[View::Up(at(3150)); 3]);
        assert_eq!(refused(&mut judge, 3200, "held"), BOTH);
        judge.handle_check(at(4000), (1, "a:1"), None, Ok(()));
        assert!(refused(&mut judge, 4000, "held").is_empty());
    }

    #[test]
    fn a_lease_may_lapse_briefly_and_a_minority_excuses_nothing() {
        let mut judge = judge();
        assert!(refused(&mut judge, 1000, "lost").is_empty());
        answer(&mut judge, 2000, &[View::Down]);
        assert_eq!(refused(&mut judge, 2500, "lost"), [Traffic::All]);
        assert!(refused(&mut judge, 2600, "held").is_empty());
        assert_eq!(refused(&mut judge, 2700, "stale"), BOTH);
        let mut restarted = Judge::default();
        assert_eq!(refused(&mut restarted, 0, "lost"), [Traffic::All]);
    }
}
