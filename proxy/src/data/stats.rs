//! What the workers count and the control side reads: counters, latencies, hot keys, the slow log.

pub(crate) mod census;
pub mod counters;
pub(crate) mod cross_slot;
pub(crate) mod hot;
pub mod latency;
pub mod log_limit;
pub mod metrics;
pub(crate) mod overload;
pub(crate) mod own;
pub mod slow;
pub mod tls;
pub(crate) mod totals;
