//! The line of `status` that names what a product lacks of the standard product.

use std::time::Duration;

use codis_core::api::{MissingProtection, ProxyProtections, ProxyStats, Status};
use codis_core::defaults::ReadSettings;
use futures_util::future::join_all;
use serde::Deserialize;

use crate::output::printable;
use crate::verbose_client::VerboseClient;

/// How long a proxy may take to answer. The operator's host may not reach it at all.
const ANSWER_MAX: Duration = Duration::from_secs(1);
/// A cluster of Codis 3.2 has a cause for each of its processes.
const CAUSES_SHOWN: usize = 5;
const WAITS: &str = "\"sync\" starts by itself after this is resolved";

/// The part of a proxy's `GET /proxy` that the status of Codis 3.2 or of a standby lacks.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Proxy {
    config: Settings,
    stats: ProxyStats,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Settings {
    ha_read_lease: bool,
    proxy_read_ack: bool,
}

/// Computes the missing protections for a dashboard that does not. It asks the proxies that are up,
/// and omits those that do not answer.
pub(crate) async fn compute(client: &VerboseClient, status: &Status) -> Vec<MissingProtection> {
    let client = client.within(ANSWER_MAX);
    let up = status.proxies.iter().filter(|it| it.health.state == "up");
    let answers = join_all(up.map(|it| client.get::<Proxy>(&it.admin_addr, "/proxy"))).await;
    let protections = |Proxy { config, stats }| {
        let (lease, ack) = (Some(config.ha_read_lease), Some(config.proxy_read_ack));
        ProxyProtections {
            has_leases: !stats.sentinels.leases.is_empty(),
            reads: Some(ReadSettings { lease, ack }),
        }
    };
    let proxies: Vec<_> = answers.into_iter().flatten().map(protections).collect();
    MissingProtection::all_of(status, &proxies, false)
}

/// Returns the line, or `None` if nothing is missing.
pub(crate) fn line(missing: &[MissingProtection]) -> Option<String> {
    let part = |it: &MissingProtection| format!("{} ({})", it.summary, it.effect);
    let parts: Vec<String> = missing.iter().map(part).collect();
    let causes = Vec::from_iter(missing.iter().flat_map(|it| it.waits_for.iter().cloned()));
    (!parts.is_empty()).then(|| {
        let missing = printable(&parts.join("; "));
        format!("Less than the standard product: {missing}. See docs/guarantees.md\n")
            + &waits_for(&causes)
    })
}

/// Returns the line that names what the default write mode waits for; empty if nothing.
pub(crate) fn waits_for(causes: &[String]) -> String {
    let shown = printable(&causes[..causes.len().min(CAUSES_SHOWN)].join("; "));
    match causes.len().saturating_sub(CAUSES_SHOWN) {
        _ if causes.is_empty() => String::new(),
        0 => format!("{WAITS}: {shown}\n"),
        more => format!("{WAITS}: {shown}; and {more} more\n"),
    }
}
