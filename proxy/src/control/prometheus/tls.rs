//! Metrics of the TLS port.

use std::fmt;

use codis_runtime::metrics::put;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;

use super::{family, gauge};
use crate::control::Control;
use crate::data::stats::tls::Reason;

pub(super) fn encode(control: &Control, out: &mut DescriptorEncoder<'_>) -> fmt::Result {
    let metrics = &control.metrics;
    let completed = ConstCounter::new(metrics.sum(|c| &c.tls.completed));
    let help = "TLS handshakes that clients completed";
    put(out, "tls_handshakes", help, &completed)?;
    let in_progress = gauge(metrics.sum(|c| &c.tls.in_progress));
    let help = "TLS handshakes of clients in progress";
    put(out, "tls_handshakes_in_progress", help, &in_progress)?;
    let refused = ConstCounter::new(metrics.sum(|c| &c.tls.refused));
    let help = "Connections to the plaintext port that proxy_tls_only refused";
    put(out, "tls_only_refusals", help, &refused)?;
    let rows = Reason::ALL.into_iter().map(|(reason, label)| {
        let failed = metrics.sum(|c| &c.tls.failed[reason as usize]);
        ([("reason", label)], ConstCounter::new(failed))
    });
    let help = "Failed TLS handshakes of clients, by reason";
    family(
        out,
        "tls_handshake_failures",
        help,
        MetricType::Counter,
        rows,
    )
}
