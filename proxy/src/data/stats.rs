//! What the workers count and the control side reads: counters, latencies and the slow log.

pub mod counters;
pub mod latency;
pub mod metrics;
pub mod seldom;
pub mod slow;
pub mod tls;
