//! Counters about leadership: calls that a standby forwards, and operations refused to a dashboard
//! that is no longer the leader.

use std::time::Duration;

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;

/// The outcome of a call that a standby forwarded to the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Forwarded {
    /// The leader responded, with success or an error.
    Answered,
    /// The leader did not respond in time, and the standby answered from its own records.
    OwnRecords,
    /// The leader was unreachable, so the call had no effect.
    NotSent,
    /// The leader did not respond: a change may or may not have been made.
    Unknown,
}

impl Forwarded {
    const ALL: [Self; 4] = [
        Self::Answered,
        Self::OwnRecords,
        Self::NotSent,
        Self::Unknown,
    ];

    const fn name(self) -> &'static str {
        match self {
            Self::Answered => "answered",
            Self::OwnRecords => "own_records",
            Self::NotSent => "not_sent",
            Self::Unknown => "unknown",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ByOutcome {
    outcome: &'static str,
}

/// The durations of forwarded calls, by outcome. Clones share them.
#[derive(Clone, Debug)]
pub(crate) struct Forwards(Family<ByOutcome, Histogram, fn() -> Histogram>);

impl Default for Forwards {
    fn default() -> Self {
        // 1 ms to 131 s, because a promotion can take long.
        let buckets = || Histogram::new(exponential_buckets(0.001, 2.0, 18));
        let family = Family::new_with_constructor(buckets as fn() -> Histogram);
        for outcome in Forwarded::ALL {
            // A family exports only series that exist, so create them to export zeros.
            let outcome = outcome.name();
            drop(family.get_or_create(&ByOutcome { outcome }));
        }
        Self(family)
    }
}

impl Forwards {
    pub(super) fn register(&self, registry: &mut Registry) {
        let help = "Time of calls forwarded to the leader, by outcome";
        registry.register("forwarded_duration_seconds", help, self.0.clone());
    }

    /// Records a forwarded call.
    pub(crate) fn count(&self, outcome: Forwarded, took: Duration) {
        let outcome = outcome.name();
        let family = self.0.get_or_create(&ByOutcome { outcome });
        family.observe(took.as_secs_f64());
    }
}

/// What refused an order or a change of a dashboard that is no longer the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RefusedBy {
    /// This process, because its lease had ended.
    Lease,
    /// The store, because the leader record names another dashboard.
    Store,
    /// A proxy that has seen a higher term.
    Proxy,
}

impl RefusedBy {
    const ALL: [Self; 3] = [Self::Lease, Self::Store, Self::Proxy];

    const fn name(self) -> &'static str {
        match self {
            Self::Lease => "lease",
            Self::Store => "store",
            Self::Proxy => "proxy",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct By {
    by: &'static str,
}

/// Counts the operations refused to a former leader. Clones share the counts.
#[derive(Clone, Debug)]
pub(crate) struct Refusals(Family<By, Counter>);

impl Default for Refusals {
    fn default() -> Self {
        let family = Family::default();
        for by in RefusedBy::ALL {
            let by = by.name();
            drop(family.get_or_create(&By { by }));
        }
        Self(family)
    }
}

impl Refusals {
    pub(super) fn register(&self, registry: &mut Registry) {
        let help = "Commands and changes refused because this dashboard is no longer the leader";
        registry.register("stale_leader_refusals", help, self.0.clone());
    }

    /// Counts one refusal.
    pub(crate) fn count(&self, by: RefusedBy) {
        let by = by.name();
        self.0.get_or_create(&By { by }).inc();
    }

    /// Returns the number of refusals by `by`.
    #[cfg(test)]
    pub(crate) fn get(&self, by: RefusedBy) -> u64 {
        let by = by.name();
        self.0.get_or_create(&By { by }).get()
    }
}
