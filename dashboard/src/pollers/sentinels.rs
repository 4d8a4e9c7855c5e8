//! One sentinel: `INFO`, and the masters and replicas of this product.

use std::collections::BTreeMap;
use std::sync::Arc;

use codis_core::api::{SentinelMonitored, SentinelStats};
use codis_core::paths;

use super::ANSWER_MAX;
use crate::context::Context;
use crate::polls::aged::Failure;
use codis_runtime::peer::{Error, Peer, diagnose};
use codis_runtime::sentinels;

/// Polls the sentinel until the task is aborted.
pub async fn poll(context: Arc<Context>, addr: String) {
    let turn = context.polls.pace().turn();
    let mut connection = None;
    loop {
        let asked = tokio::time::timeout(ANSWER_MAX, ask(&context, &addr, &mut connection)).await;
        let asked = asked.unwrap_or(Err(Error::TimedOut { addr: addr.clone() }));
        let outcome = diagnose(asked).await.map_err(Failure::from);
        context.polls.handle_sentinel(&addr, outcome);
        context.polls.pace().next(turn).await;
    }
}

async fn ask(
    context: &Context,
    addr: &str,
    connection: &mut Option<Peer>,
) -> Result<SentinelStats, Error> {
    let mut peer = match connection.take() {
        Some(peer) => peer,
        None => sentinels::connect(addr, &context.settings.sentinel_login(), ANSWER_MAX).await?,
    };
    let stats = peer.info().await?;
    let sentinel = monitored(&mut peer, &context.settings.product_name).await?;
    *connection = Some(peer);
    Ok(SentinelStats {
        stats,
        sentinel,
        ..SentinelStats::default()
    })
}

/// What a sentinel monitors of a product, by name.
pub async fn monitored(
    peer: &mut Peer,
    product: &str,
) -> Result<BTreeMap<String, SentinelMonitored>, Error> {
    let mut monitored = BTreeMap::new();
    for master in peer.masters().await? {
        let Some(name) = master.get("name").cloned() else {
            continue;
        };
        if paths::monitored_group(product, &name).is_some() {
            let slaves = peer.slaves(&name).await?;
            monitored.insert(name, SentinelMonitored { master, slaves });
        }
    }
    Ok(monitored)
}
