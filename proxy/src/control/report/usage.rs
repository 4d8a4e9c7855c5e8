//! The metrics for InfluxDB and statsd, under their names in Codis 3.2.

use codis_core::api::ProxyStats;

/// A metric.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Metric {
    /// A whole number.
    Whole(u64),
    /// A fraction.
    Fraction(f64),
    /// An integer that InfluxDB gets as text, as from Codis 3.2: a field cannot change its type.
    Text(u64),
}

/// Returns all metrics, in the order of Codis 3.2, from statistics that include the runtime part.
pub(crate) fn metrics(stats: &ProxyStats) -> [(&'static str, Metric); 14] {
    use Metric::{Fraction, Text, Whole};
    let runtime = stats.runtime.clone().unwrap_or_default();
    [
        ("ops_total", Whole(stats.ops.total)),
        ("ops_fails", Whole(stats.ops.fails)),
        ("ops_redis_errors", Whole(stats.ops.redis.errors)),
        ("ops_qps", Whole(stats.ops.qps)),
        ("sessions_total", Whole(stats.sessions.total)),
        ("sessions_alive", Whole(stats.sessions.alive)),
        ("rusage_mem", Whole(stats.rusage.mem)),
        ("rusage_cpu", Fraction(stats.rusage.cpu)),
        ("runtime_gc_num", Whole(runtime.gc.num)),
        ("runtime_gc_total_pausems", Text(runtime.gc.total_pausems)),
        ("runtime_num_procs", Whole(runtime.num_procs)),
        ("runtime_num_goroutines", Whole(runtime.num_goroutines)),
        ("runtime_num_cgo_call", Whole(runtime.num_cgo_call)),
        ("runtime_num_mem_offheap", Whole(runtime.mem_offheap)),
    ]
}
