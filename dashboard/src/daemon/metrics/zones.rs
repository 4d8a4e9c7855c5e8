//! The metrics of standby zones.

use codis_core::api::ZoneRole;
use codis_runtime::metrics::put;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric as _};
use prometheus_client::metrics::MetricType;

use super::{Encoded, gauge};

pub(crate) fn encode(out: &mut DescriptorEncoder<'_>, zones: &[ZoneRole]) -> Encoded {
    let known = (zones.iter()).filter_map(|row| Some((row.zone.as_str(), row.behind_seconds?)));
    let help = "How far behind a standby zone is; only zones for which that is known";
    let name = "standby_behind_seconds";
    let mut family = out.encode_descriptor(name, help, None, MetricType::Gauge)?;
    for (zone, seconds) in known.clone() {
        gauge(seconds).encode(family.encode_family(&[("zone", zone)])?)?;
    }
    let highest = known.map(|(_, seconds)| seconds).max().unwrap_or(0);
    let help = "The highest of these times; 0 if there is none";
    put(out, "standby_behind_seconds_max", help, &gauge(highest))?;
    let unknown: usize = zones.iter().map(|row| row.unknown_groups.len()).sum();
    let help = "Groups for which that time is unknown, summed over the standby zones";
    put(out, "standby_groups_unknown", help, &gauge(unknown as u64))
}
