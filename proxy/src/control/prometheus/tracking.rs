//! Metrics of client-side caching.

use std::fmt;

use codis_runtime::metrics::put;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::gauge::ConstGauge;

use crate::control::Control;

pub(super) fn encode(control: &Control, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
    let gauges = [
        (
            "tracking_clients",
            "Clients with CLIENT TRACKING on",
            control.metrics.sum(|c| &c.tracking_clients),
        ),
        (
            "tracking_bytes",
            "Estimated memory of the keys that clients have cached",
            control.metrics.sum(|c| &c.tracking_bytes),
        ),
    ];
    for (name, help, value) in gauges {
        let value = i64::try_from(value).unwrap_or(i64::MAX);
        put(encoder, name, help, &ConstGauge::new(value))?;
    }
    Ok(())
}
