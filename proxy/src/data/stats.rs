//! What the workers count and the control side reads: counters, latencies, hot keys, the slow log.

pub(crate) mod census;
pub(crate) mod counters;
pub(crate) mod cross_slot;
pub(crate) mod hot;
pub(crate) mod latency;
pub(crate) mod log_limit;
pub(crate) mod metrics;
pub(crate) mod overload;
pub(crate) mod own;
pub(crate) mod slow;
pub(crate) mod tls;
pub(crate) mod totals;
