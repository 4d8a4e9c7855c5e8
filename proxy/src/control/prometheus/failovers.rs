//! How the proxy learns of new masters, and how long requests wait for one, for `/metrics`.

use std::fmt;
use std::time::Duration;

use codis_runtime::metrics::put;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::gauge::ConstGauge;

use super::gauge;
use crate::control::Control;

pub(super) fn encode(
    control: &Control,
    encoder: &mut DescriptorEncoder<'_>,
) -> Result<(), fmt::Error> {
    let (on_record, followed) = {
        let watching = control.watching();
        (watching.servers().len(), watching.seen().followed())
    };
    let gauges = [
        (
            "ready",
            "1 if /ready answers 200",
            usize::from(control.readiness().is_ok()),
        ),
        (
            "drained",
            "1 if the host of this proxy is drained",
            usize::from(control.membership.borrow().is_drained),
        ),
        (
            "write_problems",
            "Reasons why writes through this proxy fail",
            control.problems().len(),
        ),
        ("sentinels", "Sentinels of the product", on_record),
        (
            "sentinels_followed",
            "Sentinels that the proxy follows",
            followed,
        ),
        (
            "held_bytes",
            "Requests waiting for an unreachable server",
            control.metrics.sum(|c| &c.held_bytes) as usize,
        ),
        (
            "held_bytes_max",
            "Value of ha_hold_bytes, 0: no limit",
            control.settings().ha_hold_bytes.as_usize(),
        ),
    ];
    for (name, help, value) in gauges {
        put(encoder, name, help, &gauge(value as u64))?;
    }
    let ports = control.shared.started();
    let oldest = ports.map(|port| port.counters.held_micros.get()).max();
    let oldest = Duration::from_micros(oldest.unwrap_or(0)).as_secs_f64();
    let help = "Age of the oldest waiting request";
    put(
        encoder,
        "held_oldest_seconds",
        help,
        &ConstGauge::new(oldest),
    )?;
    let help = "Maximum wait of a request while its master is being replaced";
    let hold = ConstGauge::new(control.shared.hold.duration().as_secs_f64());
    put(encoder, "hold_seconds", help, &hold)
}
