//! Recovers elections that only the proxies remember.
//!
//! Sentinels may lose their state after a failover that no dashboard has recorded. If they were
//! then given the master on record, the writes of its successor would be lost.

use std::time::Duration;

use codis_core::mastership::Mastership;
use codis_runtime::host;
use codis_runtime::peer::Error;
use codis_topom::{Cluster, adopt};
use tokio::time::{Instant, sleep};

use crate::context::Context;
use crate::state::Audit;

/// Longer than the first poll of a proxy takes to succeed or fail.
const FIRST_POLL_MAX: Duration = Duration::from_millis(1500);
/// How often the polls are checked meanwhile.
const CHECK_EVERY: Duration = Duration::from_millis(20);

/// Adopts each master that a proxy holds at a higher epoch than `cluster`. Returns true if there
/// was one; `cluster` is outdated then.
pub async fn adopt_newer_masters(context: &Context, cluster: &Cluster) -> Result<bool, Error> {
    let deadline = Instant::now() + FIRST_POLL_MAX;
    let is_polled = || {
        let polled = context.polls.proxies();
        cluster.proxies().all(|it| polled.contains_key(&it.token))
    };
    while !is_polled() && Instant::now() < deadline {
        sleep(CHECK_EVERY).await;
    }
    let reports = context.polls.proxies().into_values();
    let held = reports.filter_map(|report| Some(report.stats?.sentinels));
    let on_record = |addr: &str| context.polls.on_record(addr);
    let claims: Vec<Mastership> = held
        .flat_map(|held| adopt::held_by_proxy(cluster, &held, on_record))
        .collect();
    let is_outdated = !claims.is_empty();
    for claim in claims {
        let (group, epoch, master) = (claim.group, claim.epoch.0, &claim.master);
        tracing::warn!(
            group,
            epoch,
            master,
            "adopting the master that a proxy reports"
        );
        let audit = Audit::own(format!("adopt {group} {master}"));
        let adopt = move |cluster: &Cluster| adopt::adopt(cluster, &claim, &host::now_rfc3339());
        let stored = context.state.edit(audit, adopt).await;
        stored.map_err(|error| Error::Refused(format!("cannot store a master: {error}")))?;
    }
    Ok(is_outdated)
}
