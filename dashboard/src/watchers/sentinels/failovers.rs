//! The last failovers of the product, as its sentinels recorded them.

use std::time::Duration;

use codis_core::failovers::{self, Failover};
use codis_core::history::Record;
use codis_core::paths::monitored_group;
use codis_runtime::peer::Error;
use codis_runtime::sentinels::connect;
use futures_util::future::join_all;
use tokio::time::timeout;

use crate::term::context::Context;

/// How long a sentinel may take to answer, the connection included: one that hangs must not hold up
/// the records of the others.
const ANSWER_MAX: Duration = Duration::from_millis(600);

/// Reads them from all sentinels at once. One that does not answer, and a stock sentinel, which has
/// no such records, are left out.
pub(crate) async fn failovers(context: &Context) -> Vec<Failover> {
    let sentinels = context.state.cluster().sentinel().servers.clone();
    let read = sentinels.into_iter().map(async |addr| {
        let records = timeout(ANSWER_MAX, history(context, &addr)).await.ok()?;
        let records = records.inspect_err(|error| tracing::debug!(%error, "no failover history"));
        Some((addr, records.ok()?))
    });
    let product = &context.settings.product_name;
    let mut sentinels: Vec<(String, Vec<Record>)> =
        join_all(read).await.into_iter().flatten().collect();
    for (_, records) in &mut sentinels {
        records.retain(|record| monitored_group(product, &record.name).is_some());
    }
    failovers::join(&sentinels)
}

async fn history(context: &Context, addr: &str) -> Result<Vec<Record>, Error> {
    let login = context.settings.sentinel_login();
    connect(addr, &login, ANSWER_MAX).await?.history().await
}
