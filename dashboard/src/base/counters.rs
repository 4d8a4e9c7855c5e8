//! The dashboard's counters. `docs/reference/metrics.md` describes each one.

mod leadership;

use axum::http::{Method, StatusCode};
use codis_runtime::metrics::Metrics;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};

pub(crate) use leadership::{Forwarded, Forwards, Refusals, RefusedBy};

/// The labels of an HTTP request. Their values are a fixed set, so callers cannot create arbitrary
/// series.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Request {
    method: &'static str,
    status: u16,
}

/// The label of a failed store operation.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Operation {
    operation: &'static str,
}

/// A histogram of change durations, with buckets that double from 1 ms to 32 s.
#[derive(Clone, Debug)]
pub(crate) struct Durations(Histogram);

impl Default for Durations {
    fn default() -> Self {
        Self(Histogram::new(exponential_buckets(0.001, 2.0, 16)))
    }
}

impl Durations {
    /// Records one duration.
    pub(crate) fn observe(&self, seconds: f64) {
        self.0.observe(seconds);
    }
}

/// The counters of the dashboard. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Counters {
    /// Changes stored.
    pub edits: Counter,
    /// Changes that the store refused.
    pub edits_failed: Counter,
    /// Masters adopted from sentinels.
    pub adoptions: Counter,
    /// Slot updates that proxies accepted.
    pub fills: Counter,
    /// Slot updates that proxies did not accept.
    pub fills_failed: Counter,
    /// Manual promotions that succeeded.
    pub promotions: Counter,
    /// Manual promotions that failed.
    pub promotions_failed: Counter,
    /// Slots whose migration finished.
    pub slots_moved: Counter,
    /// Migrate commands sent.
    pub migrate_commands: Counter,
    /// Migrate commands that failed.
    pub migrate_commands_failed: Counter,
    /// The duration of changes, from the decision to the store's response.
    pub edit_seconds: Durations,
    /// Calls forwarded to the leader.
    pub forwards: Forwards,
    /// Operations refused because this dashboard is no longer the leader.
    pub refusals: Refusals,
    requests: Family<Request, Counter>,
    store_errors: Family<Operation, Counter>,
}

impl Counters {
    /// Creates the counters and registers them with `metrics`.
    pub(crate) fn register(metrics: &Metrics) -> Self {
        let counters = Self::default();
        metrics.counters(counters.unlabeled());
        metrics.register(|registry| {
            let durations = counters.edit_seconds.0.clone();
            let help = "Time to store a change of the records";
            registry.register("edit_duration_seconds", help, durations);
            let help = "HTTP requests by method and status";
            registry.register("http_requests", help, counters.requests.clone());
            let help = "Failed reads and writes of records";
            registry.register("store_errors", help, counters.store_errors.clone());
            counters.forwards.register(registry);
            counters.refusals.register(registry);
        });
        for operation in ["load", "write"] {
            // A family exports only series that exist, so create them to export zeros.
            let _ = counters
                .store_errors
                .get_or_create(&Operation { operation });
        }
        counters
    }

    /// Returns the counters without labels, each with its name and help text.
    fn unlabeled(&self) -> [(&'static str, &'static str, &Counter); 10] {
        [
            ("edits", "Changes of records that were stored", &self.edits),
            (
                "edits_failed",
                "Changes of records that the store refused",
                &self.edits_failed,
            ),
            (
                "adoptions",
                "Masters adopted from sentinels",
                &self.adoptions,
            ),
            ("fills", "Slot updates that proxies accepted", &self.fills),
            (
                "fills_failed",
                "Slot updates that proxies did not accept",
                &self.fills_failed,
            ),
            (
                "promotions",
                "Manual promotions that succeeded",
                &self.promotions,
            ),
            (
                "promotions_failed",
                "Manual promotions that failed",
                &self.promotions_failed,
            ),
            (
                "slots_moved",
                "Slots whose migration finished",
                &self.slots_moved,
            ),
            (
                "migrate_commands",
                "Migrate commands sent",
                &self.migrate_commands,
            ),
            (
                "migrate_commands_failed",
                "Migrate commands that failed",
                &self.migrate_commands_failed,
            ),
        ]
    }

    /// Counts a request that was answered.
    pub(crate) fn answered(&self, method: &Method, status: StatusCode) {
        let method = match *method {
            Method::GET => "GET",
            Method::HEAD => "HEAD",
            Method::PUT => "PUT",
            _ => "other",
        };
        // An outer layer answers a wrong method like an unknown route.
        let status = match status {
            StatusCode::METHOD_NOT_ALLOWED => StatusCode::NOT_FOUND.as_u16(),
            status => status.as_u16(),
        };
        let labels = Request { method, status };
        self.requests.get_or_create(&labels).inc();
    }

    /// Counts a failed read of the records.
    pub(crate) fn load_failed(&self) {
        let operation = "load";
        self.store_errors
            .get_or_create(&Operation { operation })
            .inc();
    }

    /// Counts a failed commit.
    pub(crate) fn write_failed(&self) {
        let operation = "write";
        self.store_errors
            .get_or_create(&Operation { operation })
            .inc();
    }
}
