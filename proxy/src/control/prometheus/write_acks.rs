//! Writes that wait for replicas, for `/metrics`.

use std::fmt;

use codis_runtime::metrics::put;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::counter::ConstCounter;

use super::gauge;
use crate::control::Control;

pub(super) fn encode(control: &Control, out: &mut DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
    let metrics = &control.metrics;
    let needed = u64::from(control.shared.write_ack());
    let help = "Replicas that must have a write, proxy_write_ack";
    put(out, "write_ack_replicas", help, &gauge(needed))?;
    let waiting = metrics.sum(|c| &c.ack_waiting);
    let help = "Writes that the master has answered and that are waiting for replicas";
    put(out, "write_ack_waiting", help, &gauge(waiting))?;
    let help = "Total time that writes waited for replicas";
    let waited = ConstCounter::new(metrics.sum(|c| &c.ack_micros) as f64 / 1e6);
    put(out, "write_ack_seconds", help, &waited)
}
