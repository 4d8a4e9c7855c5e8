//! The limits that results must meet.

use std::fmt;

use super::contender::Contender;

/// A figure of a measurement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Metric {
    /// CPU seconds of the proxy for a million requests.
    Cpu,
    /// Requests a second.
    Rate,
    /// The 99th percentile of the latency.
    P99,
    /// The median latency.
    P50,
}

/// A limit on the ratio between two contenders.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Target {
    /// The contender that is judged.
    pub contender: Contender,
    /// The figure that is compared.
    pub metric: Metric,
    /// The reference, measured in the same round.
    pub beside: Contender,
    /// The minimum ratio for a rate, and the maximum for any other metric.
    pub limit: f64,
}

impl Target {
    /// Limits the CPU cost of our proxy to `limit` times that of `beside`.
    pub const fn cpu(beside: Contender, limit: f64) -> Self {
        Self {
            contender: Contender::Ours(1),
            metric: Metric::Cpu,
            beside,
            limit,
        }
    }

    /// The limit on the extra cost of a second worker thread.
    pub(crate) const TWO_WORKERS: Self = Self {
        contender: Contender::Ours(2),
        ..Self::cpu(Contender::Ours(1), 1.10)
    };

    /// Returns true if a ratio meets the limit.
    pub(crate) fn is_met(&self, ratio: f64) -> bool {
        match self.metric {
            Metric::Rate => ratio >= self.limit,
            Metric::Cpu | Metric::P99 | Metric::P50 => ratio <= self.limit,
        }
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (metric, sign) = match self.metric {
            Metric::Cpu => ("CPU", "<="),
            Metric::Rate => ("rate", ">="),
            Metric::P99 => ("p99", "<="),
            Metric::P50 => ("p50", "<="),
        };
        let (who, beside, limit) = (self.contender.name(), self.beside.name(), self.limit);
        write!(f, "{metric} of {who} {sign} {limit:.2} of {beside}")
    }
}
