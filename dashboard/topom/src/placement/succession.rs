//! Decides when a leader in a standby zone yields to a dashboard in an active zone
//! (`docs/design/0054-a-standby-does-no-harm.md`).

use std::time::Duration;

use codis_core::time::Time;

use crate::Cluster;

/// How long a dashboard must have reached its peers before it offers to lead.
pub const PROVEN_AFTER: Duration = Duration::from_secs(60);
/// How long one check counts. Checks are 5 s apart, and may take as long.
const CHECK_LASTS: Duration = Duration::from_secs(15);
/// A dashboard yields at most once in this time.
const YIELD_EVERY: Duration = Duration::from_secs(600);

/// Returns true if the dashboard at `other` is better placed to lead than the one at `leader`.
pub fn is_better_placed(cluster: &Cluster, other: &str, leader: &str) -> bool {
    cluster.site_at(leader).is_some() && cluster.site_at(other).is_none()
}

/// What a dashboard that does not lead has found out about its ability to lead.
#[derive(Debug, Default)]
pub struct Fitness {
    /// The first and the last check of a series without a failure.
    passed: Option<(Time, Time)>,
}

impl Fitness {
    /// Records a check. `reaches` says which peers it has reached.
    pub fn handle_check(&mut self, now: Time, cluster: &Cluster, reaches: impl Fn(&str) -> bool) {
        let sentinels = &cluster.sentinel().servers;
        let reached = sentinels.iter().filter(|it| reaches(it)).count();
        let has_passed = masters(cluster).all(&reaches) && reached > sentinels.len() / 2;
        let since = self.passed_since(now).unwrap_or(now);
        self.passed = has_passed.then_some((since, now));
    }

    /// Starts over, because the coordinator has not answered or another dashboard leads.
    pub const fn reset(&mut self) {
        self.passed = None;
    }

    /// Returns true if the dashboard may offer to lead. Only tests shorten [`PROVEN_AFTER`].
    pub fn is_proven(&self, now: Time, after: Duration) -> bool {
        let since = self.passed_since(now);
        since.is_some_and(|since| now.since(since) >= after)
    }

    fn passed_since(&self, now: Time) -> Option<Time> {
        let (since, last) = self.passed?;
        (now.since(last) <= CHECK_LASTS).then_some(since)
    }
}

/// Iterates over the addresses of the masters.
pub fn masters(cluster: &Cluster) -> impl Iterator<Item = &str> {
    let first_servers = cluster.groups().filter_map(|group| group.servers.first());
    first_servers.map(|server| server.addr.as_str())
}

/// Returns true if the records allow the leader at `own` to yield to the dashboard at `other`.
pub(crate) fn may_yield(
    (now, yielded_at): (Time, Option<Time>),
    cluster: &Cluster,
    (own, other): (&str, &str),
) -> bool {
    is_better_placed(cluster, other, own)
        && yielded_at.is_none_or(|at| now.since(at) >= YIELD_EVERY)
        // The clients of a held slot would wait for the next leader.
        && cluster.held_slots().next().is_none()
        && !cluster.is_all_held()
        && cluster.groups().all(|group| !cluster.is_promoting(group.id))
        // A switch or a takeover is in progress, and the roles may be reversed again.
        && masters(cluster).all(|master| cluster.site_at(master).is_none())
}
