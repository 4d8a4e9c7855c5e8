//! The proxy's Prometheus metrics. Counters are never reset.

mod failovers;
mod pubsub;
mod sentinel_port;
mod slots;
mod stalls;
mod tls;
mod tracking;
mod users;
mod write_acks;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use codis_runtime::metrics::put;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric, NoLabelSet};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;

use super::Control;
use super::metrics::{Backends, Metrics};
use crate::data::stats::counters::{Counter, Counters, ERROR_CODES, command_name};
use crate::data::stats::latency::{self, CLASSES, Sums};
use crate::route::{Hold, Route, Table};

/// Reads all counters at each scrape.
#[derive(Debug)]
pub(crate) struct ProxyCollector(pub Arc<Control>);

impl Collector for ProxyCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        let out = &mut encoder;
        let metrics = &self.0.metrics;
        counters(out, metrics)?;
        gauges(out, &self.0)?;
        errors(out, metrics)?;
        commands(out, metrics)?;
        durations(out, metrics)?;
        slots_by_state(out, &self.0)?;
        slots::encode(&self.0, out)?;
        stalls::encode(&self.0, out)?;
        failovers::encode(&self.0, out)?;
        write_acks::encode(&self.0, out)?;
        pubsub::encode(&self.0, out)?;
        sentinel_port::encode(&self.0, out)?;
        tls::encode(&self.0, out)?;
        tracking::encode(&self.0, out)?;
        users::encode(&self.0, out)?;
        backends(out, metrics)?;
        epochs(out, &self.0)?;
        leases(out, &self.0)
    }
}

type Encoded = Result<(), fmt::Error>;

type Row = (&'static str, &'static str, fn(&Counters) -> &Counter);

const COUNTERS: [Row; 17] = [
    ("requests", "Requests decoded", |c| &c.total),
    (
        "fails",
        "Requests and sessions that failed in the proxy",
        |c| &c.fails,
    ),
    ("error_replies", "Error replies sent to clients", |c| {
        &c.errors
    }),
    ("sessions", "Sessions accepted", |c| &c.sessions),
    (
        "retries",
        "Requests sent again after a lost connection or master",
        |c| &c.retries,
    ),
    (
        "writes_unknown",
        "Writes that failed with an unknown outcome",
        |c| &c.unknown,
    ),
    (
        "writes_resent",
        "Writes sent again because the new master lacked them",
        |c| &c.resent,
    ),
    (
        "writes_recovered",
        "Writes answered with the reply of a former master",
        |c| &c.recovered,
    ),
    (
        "writes_abandoned",
        "Delayed writes dropped because their client had left",
        |c| &c.abandoned,
    ),
    (
        "cross_slot_requests",
        "Requests with keys in several slots, served because one server has all of them",
        |c| &c.crossing,
    ),
    (
        "cross_group_requests",
        "Requests that collect keys from several groups",
        |c| &c.cross_group,
    ),
    (
        "cross_group_retries",
        "Attempts of such requests that ended because a key or a route changed",
        |c| &c.cross_group_retries,
    ),
    (
        "write_ack_confirmed",
        "Writes that replicas confirmed",
        |c| &c.ack_writes,
    ),
    (
        "write_ack_failures",
        "Writes that too few replicas confirmed in time, answered with NOREPLICAS",
        |c| &c.ack_failures,
    ),
    ("write_ack_rounds", "WAIT commands sent", |c| &c.ack_rounds),
    ("session_read_bytes", "Bytes read from clients", |c| {
        &c.bytes_in
    }),
    ("session_written_bytes", "Bytes written to clients", |c| {
        &c.bytes_out
    }),
];

fn counters(out: &mut DescriptorEncoder<'_>, metrics: &Metrics) -> Encoded {
    for (name, help, of) in COUNTERS {
        put(out, name, help, &ConstCounter::new(metrics.sum(of)))?;
    }
    let slow = metrics.slow_total();
    put(
        out,
        "slow_requests",
        "Requests added to the slow log",
        &ConstCounter::new(slow),
    )
}

fn gauges(out: &mut DescriptorEncoder<'_>, control: &Control) -> Encoded {
    let metrics = &control.metrics;
    let table = control.shared.table.load();
    let offline = |route: &&Route| route.master.is_none();
    let buffered = control.shared.buffered.load(Ordering::Relaxed);
    let rows: [(&str, &str, u64); 12] = [
        ("sessions_alive", "Sessions open", metrics.alive()),
        (
            "sessions_buffered_bytes",
            "Unfinished requests and unread replies, in sessions with 64 KiB or more of them",
            buffered as u64,
        ),
        (
            "sessions_buffered_bytes_max",
            "Value of session_max_buffered, 0: no limit",
            control.settings().session_max_buffered.as_usize() as u64,
        ),
        (
            "sessions_alive_max",
            "Maximum number of open sessions, proxy_max_clients",
            control.settings().proxy_max_clients as u64,
        ),
        (
            "requests_held",
            "Requests waiting for a route",
            metrics.sum(|c| &c.waiting),
        ),
        (
            "requests_per_second",
            "Requests decoded in the last second",
            metrics.qps(),
        ),
        (
            "backend_links",
            "Connections to backends that are up",
            metrics.sum(|c| &c.links),
        ),
        (
            "online",
            "1 if the proxy serves clients",
            u64::from(control.is_online()),
        ),
        (
            "slots_offline",
            "Slots without a backend",
            table.routes.iter().filter(offline).count() as u64,
        ),
        ("route_version", "Version of the route table", table.version),
        (
            "workers",
            "Worker threads",
            control.shared.started().count() as u64,
        ),
        ("tasks", "Tasks of all workers", metrics.tasks()),
    ];
    for (name, help, value) in rows {
        put(out, name, help, &gauge(value))?;
    }
    let cores = ConstGauge::new(metrics.cores());
    put(out, "cpu_cores", "Cores in use in the last second", &cores)
}

fn errors(out: &mut DescriptorEncoder<'_>, metrics: &Metrics) -> Encoded {
    let codes = ERROR_CODES.iter().copied().chain(["other"]);
    let rows = codes.enumerate().map(|(index, code)| {
        let value = metrics.sum(|c| &c.codes[index]);
        ([("code", code)], ConstCounter::new(value))
    });
    family(
        out,
        "error_replies_by_code",
        "Error replies sent to clients, by the first word of their text",
        MetricType::Counter,
        rows,
    )
}

fn commands(out: &mut DescriptorEncoder<'_>, metrics: &Metrics) -> Encoded {
    let used: Vec<(&str, [u64; 4])> = metrics
        .commands()
        .into_iter()
        .enumerate()
        .filter(|(_, sums)| sums[0] > 0)
        .map(|(index, sums)| (command_name(index), sums))
        .collect();
    let rows = |member: usize| {
        used.iter().map(move |(name, sums)| {
            let name = if name.is_empty() { "invalid" } else { name };
            ([("command", name)], ConstCounter::new(sums[member]))
        })
    };
    let kind = MetricType::Counter;
    family(out, "command_calls", "Requests answered", kind, rows(0))?;
    let seconds = used.iter().map(|(name, sums)| {
        let name = if name.is_empty() { "invalid" } else { name };
        let seconds = sums[1] as f64 / 1e6;
        ([("command", name)], ConstCounter::new(seconds))
    });
    let help = "Total seconds from decoding to reply";
    family(out, "command_seconds", help, kind, seconds)?;
    let help = "Requests that failed in the proxy";
    family(out, "command_fails", help, kind, rows(2))?;
    family(out, "command_errors", "Error replies", kind, rows(3))
}

fn durations(out: &mut DescriptorEncoder<'_>, metrics: &Metrics) -> Encoded {
    let mut family = out.encode_descriptor(
        "request_duration_seconds",
        "Time from decoding to reply, by class of command",
        None,
        MetricType::Histogram,
    )?;
    let seconds = metrics.seconds_by_class();
    for (class, name) in CLASSES {
        let counts: Sums = metrics.latency(class);
        let bounds = (0..counts.len()).map(latency::bound);
        let buckets: Vec<(f64, u64)> = bounds.zip(counts).collect();
        let total = counts.iter().sum();
        let labels = [("class", name)];
        let mut one = family.encode_family(&labels)?;
        let sum = seconds[class.index()];
        one.encode_histogram::<NoLabelSet>(sum, total, &buckets, None)?;
    }
    Ok(())
}

fn slots_by_state(out: &mut DescriptorEncoder<'_>, control: &Control) -> Encoded {
    let rows = slot_states(&control.shared.table.load())
        .into_iter()
        .map(|(state, count)| ([("state", state)], gauge(count)));
    let help = "Slots by state";
    family(out, "slots", help, MetricType::Gauge, rows)
}

/// Returns the number of slots in each state.
pub(crate) fn slot_states(table: &Table) -> BTreeMap<&'static str, u64> {
    let states = ["offline", "locked", "held", "migrating", "open"];
    let mut counts = BTreeMap::from(states.map(|state| (state, 0)));
    for route in &table.routes {
        *counts.entry(slot_state(route)).or_default() += 1;
    }
    counts
}

/// Returns the state of a slot, which determines how new requests are handled.
fn slot_state(route: &Route) -> &'static str {
    if route.master.is_none() {
        "offline"
    } else if route.wire.locked {
        "locked"
    } else if matches!(route.hold, Hold::Held | Hold::Cut) {
        "held"
    } else if route.wire.migrate_from.is_empty() {
        "open"
    } else {
        "migrating"
    }
}

fn backends(out: &mut DescriptorEncoder<'_>, metrics: &Metrics) -> Encoded {
    let backends: Backends = metrics.backends();
    type Row = (&'static str, &'static str, MetricType, usize);
    let rows: [Row; 6] = [
        (
            "backend_connections",
            "Connections to the backend, up or not",
            MetricType::Gauge,
            0,
        ),
        (
            "backend_connections_up",
            "Connections to the backend that are up",
            MetricType::Gauge,
            1,
        ),
        (
            "backend_queued_requests",
            "Requests in the queue, not sent yet",
            MetricType::Gauge,
            2,
        ),
        (
            "backend_in_flight_requests",
            "Requests sent and not answered yet",
            MetricType::Gauge,
            3,
        ),
        (
            "backend_replies",
            "Replies received",
            MetricType::Counter,
            4,
        ),
        ("backend_losses", "Connections lost", MetricType::Counter, 5),
    ];
    for (name, help, kind, member) in rows {
        let sums = backends.iter().map(|(address, sums)| {
            let labels = [("backend", address.as_ref())];
            (labels, sums[member])
        });
        if kind.as_str() == "counter" {
            let rows = sums.map(|(labels, value)| (labels, ConstCounter::new(value)));
            family(out, name, help, kind, rows)?;
        } else {
            let rows = sums.map(|(labels, value)| (labels, gauge(value)));
            family(out, name, help, kind, rows)?;
        }
    }
    Ok(())
}

fn epochs(out: &mut DescriptorEncoder<'_>, control: &Control) -> Encoded {
    let epochs = control.sentinels().epochs;
    let rows = epochs
        .iter()
        .map(|(group, epoch)| ([("group", group.as_str())], gauge(epoch.0)));
    let help = "Config epoch of the master that the proxy uses for the group";
    family(out, "group_epoch", help, MetricType::Gauge, rows)
}

fn leases(out: &mut DescriptorEncoder<'_>, control: &Control) -> Encoded {
    let words = control.leases.words();
    let needed = words.iter().filter(|(_, word)| *word != "off");
    let rows = needed.map(|(group, word)| {
        let holds = u64::from(word == "held");
        ([("group", group.as_str())], gauge(holds))
    });
    let help = "1 if the proxy holds a write lease for the group; only for groups that use leases";
    family(out, "group_lease", help, MetricType::Gauge, rows)
}

fn gauge(value: u64) -> ConstGauge<i64> {
    ConstGauge::new(i64::try_from(value).unwrap_or(i64::MAX))
}

/// Encodes one metric for each value of a label.
fn family<'a, M: EncodeMetric>(
    out: &mut DescriptorEncoder<'_>,
    name: &str,
    help: &str,
    kind: MetricType,
    rows: impl Iterator<Item = ([(&'a str, &'a str); 1], M)>,
) -> Encoded {
    let mut family = out.encode_descriptor(name, help, None, kind)?;
    for (labels, metric) in rows {
        metric.encode(family.encode_family(&labels)?)?;
    }
    Ok(())
}
