//! Metrics of requests that wait for slots, elements or their turn, and of migrations.

use std::fmt;
use std::sync::atomic::Ordering;

use codis_runtime::metrics::put;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;

use crate::control::Control;

pub(super) fn encode(
    control: &Control,
    encoder: &mut DescriptorEncoder<'_>,
) -> Result<(), fmt::Error> {
    let metrics = &control.metrics;
    let counters: [(&str, &str, u64); 4] = [
        (
            "slot_wait_timeouts",
            "Requests that timed out waiting for a locked or migrating slot",
            metrics.sum(|c| &c.slot_timeouts),
        ),
        (
            "slot_wait_refusals",
            "Requests refused because too many wait for locked or migrating slots",
            metrics.sum(|c| &c.slot_refusals),
        ),
        (
            "migrate_moves",
            "Commands sent to migrate a key that a request for a migrating slot needs",
            metrics.sum(|c| &c.migrate_moves),
        ),
        (
            "migrate_waits",
            "Times that a request waited because its key was being migrated",
            metrics.sum(|c| &c.migrate_waits),
        ),
    ];
    for (name, help, value) in counters {
        put(encoder, name, help, &ConstCounter::new(value))?;
    }
    let gauges: [(&str, &str, u64); 6] = [
        (
            "overloaded_servers",
            "Servers at which the backlog of one client keeps delaying others",
            control.overloaded_servers() as u64,
        ),
        (
            "blocked_clients",
            "Clients that wait in a blocking command",
            control.shared.blocked.load(Ordering::Relaxed) as u64,
        ),
        (
            "backend_exclusive_connections",
            "Connections to servers for WATCH and blocking commands",
            metrics.sum(|c| &c.exclusive),
        ),
        (
            "slot_waiting",
            "Requests waiting for a locked or migrating slot",
            metrics.sum(|c| &c.slot_waiting),
        ),
        (
            "slot_waiting_bytes",
            "Memory of the requests waiting for a locked or migrating slot",
            metrics.sum(|c| &c.slot_waiting_bytes),
        ),
        (
            "slot_waiting_bytes_max",
            "Maximum memory of these requests, slot_wait_max_bytes",
            control.settings().slot_wait_max_bytes.as_usize() as u64,
        ),
    ];
    for (name, help, value) in gauges {
        let value = i64::try_from(value).unwrap_or(i64::MAX);
        put(encoder, name, help, &ConstGauge::new(value))?;
    }
    Ok(())
}
