//! One sentinel: `INFO`, and the masters and replicas of this product.

use std::collections::BTreeMap;
use std::sync::Arc;

use codis_core::api::SENTINEL_ID;
use codis_core::api::{MasterFields, SentinelMonitored, SentinelStats};
use codis_core::voters::UNREACHED_FIELD;
use codis_topom::dashboard::Witness;
use codis_topom::sentinels::watchlist::{self, stamps};
use futures_util::future::try_join;

use super::ANSWER_MAX;
use crate::term::context::Context;
use crate::term::polls::aged::Failure;
use crate::watchers::sentinels::id_of;
use codis_runtime::peer::{Error, Peer, diagnose};
use codis_runtime::sentinels;

/// Polls the sentinel until the task is aborted.
pub(crate) async fn poll(context: Arc<Context>, addr: String) {
    let turn = context.polls.pace().turn();
    let mut connection = None;
    loop {
        let asked = tokio::time::timeout(ANSWER_MAX, ask(&context, &addr, &mut connection)).await;
        let asked = asked.unwrap_or(Err(Error::TimedOut { addr: addr.clone() }));
        let outcome = diagnose(asked).await.map_err(Failure::from);
        let own = context.state.cluster().stamp().id;
        let shown = outcome
            .as_ref()
            .ok()
            .map(|stats| stamps::of_monitors(stats.sentinel.values().map(|it| &it.master), own));
        context.polls.handle_sentinel(&addr, outcome);
        if let Some(shown) = shown {
            crate::peers::witnesses::testify(&context, Witness::Sentinel(addr.clone()), shown)
                .await;
        }
        context.polls.pace().next(turn).await;
    }
}

async fn ask(
    context: &Context,
    addr: &str,
    connection: &mut Option<(Peer, Option<String>)>,
) -> Result<SentinelStats, Error> {
    let (mut peer, id) = match connection.take() {
        Some(known) => known,
        None => {
            let login = context.settings.sentinel_login();
            let mut peer = sentinels::connect(addr, &login, ANSWER_MAX).await?;
            let id = id_of(&mut peer).await?;
            (peer, id)
        }
    };
    let mut beside = peer.clone();
    let groups = async {
        let sentinel = monitored(&mut peer, &context.settings.product_name).await?;
        let down = down_peers(&mut peer, &sentinel).await?;
        Ok((sentinel, down))
    };
    // All round trips of a poll must fit into its time limit, also for a distant sentinel.
    let (mut stats, (sentinel, down)) = try_join(beside.info(), groups).await?;
    stats.extend(id.clone().map(|id| (SENTINEL_ID.to_owned(), id)));
    let unreached = context.polls.running_sentinels(addr, &down);
    if !unreached.is_empty() {
        stats.insert(UNREACHED_FIELD.to_owned(), unreached.join(","));
    }
    *connection = Some((peer, id));
    Ok(SentinelStats {
        stats,
        sentinel,
        ..SentinelStats::default()
    })
}

/// Returns the other sentinels that a sentinel reports as down. One group suffices, because all
/// groups share the connections between two sentinels.
async fn down_peers(
    peer: &mut Peer,
    monitored: &BTreeMap<String, SentinelMonitored>,
) -> Result<Vec<MasterFields>, Error> {
    let known = monitored.iter().filter_map(|(name, monitor)| {
        let count = monitor.master.get("num-other-sentinels")?;
        Some((count.parse::<u32>().ok()?, name))
    });
    let Some((1.., name)) = known.max() else {
        return Ok(Vec::new());
    };
    let mut command = redis::cmd("SENTINEL");
    let mut peers: Vec<MasterFields> = match peer.call(command.arg("SENTINELS").arg(name)).await {
        // The group has just been removed, or the dashboard's user lacks this right.
        Err(error) if error.is_refusal() => Vec::new(),
        peers => peers?,
    };
    peers.retain(|fields| fields.get("flags").is_some_and(|it| it.contains("s_down")));
    Ok(peers)
}

/// What a sentinel monitors of a product, by name.
pub(crate) async fn monitored(
    peer: &mut Peer,
    product: &str,
) -> Result<BTreeMap<String, SentinelMonitored>, Error> {
    let masters = watchlist::of_product(product, peer.masters().await?);
    let slaves = peer.slaves_of_each(masters.keys()).await?;
    let monitor = |((name, master), slaves)| (name, SentinelMonitored { master, slaves });
    Ok(masters.into_iter().zip(slaves).map(monitor).collect())
}
