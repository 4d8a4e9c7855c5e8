//! Metrics of the Sentinel port.

use std::fmt;

use codis_runtime::metrics::put;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::counter::ConstCounter;

use super::gauge;
use crate::control::Control;

pub(super) fn encode(control: &Control, out: &mut DescriptorEncoder<'_>) -> fmt::Result {
    let discovery = &control.discovery;
    let clients = gauge(discovery.seats.taken() as u64);
    let help = "Connections to the Sentinel port";
    put(out, "sentinel_port_clients", help, &clients)?;
    let refused = ConstCounter::new(discovery.seats.refusals());
    let help = "Connections that the Sentinel port refused at its limit";
    put(out, "sentinel_port_refusals", help, &refused)?;
    let named = gauge(discovery.named_count() as u64);
    let help = "Proxies over which the Sentinel port spreads its clients";
    put(out, "sentinel_port_named_proxies", help, &named)
}
