//! The metrics of the syncs in progress.

use std::collections::BTreeMap;

use codis_core::api::SyncProgress;
use codis_topom::Cluster;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric as _};
use prometheus_client::metrics::MetricType;

use super::{Encoded, gauge};

/// The value of a metric, and the label that it has besides those of its server.
type Value = Option<(u64, Option<(&'static str, &'static str)>)>;

/// A metric: name, help text and value.
type Row = (&'static str, &'static str, fn(&SyncProgress) -> Value);

const GAUGES: [Row; 4] = [
    ("server_sync", "1 for the phase of a sync", |it| {
        Some((1, Some(("phase", it.phase.as_str()))))
    }),
    ("server_sync_attempts", "Attempts of that sync", |it| {
        Some((it.attempts.into(), None))
    }),
    (
        "server_sync_left_seconds",
        "Its estimated time left",
        |it| Some((it.seconds_left?, None)),
    ),
    ("server_sync_missing_bytes", "What it lacks to end", |it| {
        let shortage = it.shortage?;
        Some((
            shortage.missing,
            Some(("resource", shortage.resource.as_str())),
        ))
    }),
];

pub(crate) fn encode(
    out: &mut DescriptorEncoder<'_>,
    cluster: &Cluster,
    syncs: &BTreeMap<String, SyncProgress>,
) -> Encoded {
    for (name, help, value) in GAUGES {
        let mut family = out.encode_descriptor(name, help, None, MetricType::Gauge)?;
        for (addr, sync) in syncs {
            let Some(((group, _), (value, label))) = cluster.find_server(addr).zip(value(sync))
            else {
                continue;
            };
            let group = group.id.to_string();
            let labels = [("group", group.as_str()), ("server", addr)].into_iter();
            let labels: Vec<_> = labels.chain(label).collect();
            gauge(value).encode(family.encode_family(&labels)?)?;
        }
    }
    Ok(())
}
