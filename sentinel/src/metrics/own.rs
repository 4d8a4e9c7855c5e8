//! The metrics that only this sentinel has.

use std::fmt;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;

use super::families::{Families, Labels};
use super::{MasterMetrics, SentinelMetrics};

/// Encodes the metrics whose names start with `codis_sentinel_`.
#[derive(Debug)]
pub(crate) struct Own(pub SentinelMetrics);

const PREFIX: &str = "codis_sentinel_";

/// A per-master metric: name, help text and value.
type Row = (&'static str, &'static str, fn(&MasterMetrics) -> f64);

const MASTER: [Row; 6] = [
    ("master_s_down", "The master is S_DOWN", |m| truth(m.s_down)),
    ("master_o_down", "The master is O_DOWN", |m| truth(m.o_down)),
    (
        "master_failover_in_progress",
        "A failover is in progress",
        |m| truth(m.failing_over),
    ),
    (
        "master_failover_blocked",
        "A failover could not succeed now",
        |m| truth(m.blocked),
    ),
    ("master_config_epoch", "Config epoch of the master", |m| {
        m.config_epoch as f64
    }),
    (
        "master_fence_epoch",
        "Highest epoch at which this sentinel voted for this master's failover",
        |m| m.fence_epoch as f64,
    ),
];

/// Counters, and the event that each counts.
const COUNTED: [(&str, &str, &str); 8] = [
    (
        "votes_given",
        "Votes cast, including those for this sentinel",
        "+vote-for-leader",
    ),
    ("failovers_started", "Elections started", "+try-failover"),
    ("elections_won", "Elections won", "+elected-leader"),
    (
        "elections_lost",
        "Elections lost",
        "-failover-abort-not-elected",
    ),
    (
        "promotions",
        "Replicas promoted as leader",
        "+promoted-slave",
    ),
    (
        "master_switches",
        "Changes of the address of a master",
        "+switch-master",
    ),
    (
        "script_errors",
        "Scripts abandoned after an error",
        "-script-error",
    ),
    (
        "script_timeouts",
        "Scripts killed for running too long",
        "-script-timeout",
    ),
];

fn truth(is: bool) -> f64 {
    f64::from(u8::from(is))
}

impl Collector for Own {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let Self(metrics) = self;
        let mut out = Families::new(encoder);
        for (name, help, value) in [
            (
                "current_epoch",
                "Highest epoch seen",
                metrics.current_epoch as f64,
            ),
            ("connected_clients", "Clients", metrics.clients as f64),
            (
                "subscribers",
                "Clients with a subscription",
                metrics.subscribers as f64,
            ),
            (
                "unread_event_bytes",
                "Bytes of events that subscribers have not read",
                metrics.unread_bytes as f64,
            ),
            (
                "disk_refuses",
                "The state cannot be written",
                truth(metrics.disk_refuses),
            ),
        ] {
            out.gauge(&format!("{PREFIX}{name}"), help, value)?;
        }
        for (name, help, value) in [
            ("commands", "Requests", metrics.commands),
            ("connections", "Connections accepted", metrics.connections),
            (
                "connections_rejected",
                "Connections rejected because of the client limit",
                metrics.rejected,
            ),
            (
                "subscribers_cut_off",
                "Subscribers closed for reading too slowly",
                metrics.cut_off,
            ),
            (
                "persist_failures",
                "Failed writes of the state",
                metrics.persist_failures,
            ),
            ("tilts", "How often TILT was entered", metrics.tilts),
        ] {
            out.counter(&format!("{PREFIX}{name}"), help, value)?;
        }
        for (name, help, event) in COUNTED {
            let count = metrics.events.get(event).copied().unwrap_or_default();
            out.counter(&format!("{PREFIX}{name}"), help, count)?;
        }
        let events = metrics.events.iter();
        out.counters(
            &format!("{PREFIX}events"),
            "Events published, by name",
            events.map(|(name, count)| (vec![("event", (*name).to_owned())], *count)),
        )?;
        for (name, help, value) in MASTER {
            let rows = metrics.masters.iter().map(|m| (labels(m), value(m)));
            out.gauges(&format!("{PREFIX}{name}"), help, rows)?;
        }
        last_failovers(&mut out, &metrics.masters)
    }
}

fn last_failovers(out: &mut Families<'_>, masters: &[MasterMetrics]) -> fmt::Result {
    let last = || {
        let moved = |m| Some((m, MasterMetrics::last_failover(m)?));
        masters.iter().filter_map(moved)
    };
    out.gauges(
        &format!("{PREFIX}last_failover_timestamp_seconds"),
        "Start time of the last failover that changed the master",
        last().map(|(master, failover)| (labels(master), failover.start.as_secs_f64())),
    )?;
    out.gauges(
        &format!("{PREFIX}last_failover_stage_seconds"),
        "Time from the old master's last valid reply to each stage of that failover",
        last().flat_map(|(master, failover)| {
            failover.stages.iter().map(|(stage, after)| {
                let mut labels = labels(master);
                labels.push(("stage", stage.clone()));
                (labels, after.as_secs_f64())
            })
        }),
    )
}

fn labels(master: &MasterMetrics) -> Labels {
    vec![("master_name", master.name.clone())]
}

impl MasterMetrics {
    fn last_failover(&self) -> Option<&super::LastFailover> {
        self.last_failover.as_ref()
    }
}
