//! Looks for processes that run outside the records: the proxies that were down during a recovery,
//! and the sentinels that were removed by force.

use std::sync::Arc;
use std::time::Duration;

use codis_runtime::sentinels;
use codis_topom::sentinels::watchlist;
use futures_util::future::join_all;

use crate::peers::servers::ANSWER_MAX;
use crate::term::context::Context;

const CHECK_EVERY: Duration = Duration::from_secs(2);

/// Runs until the term ends.
pub(crate) async fn watch(context: Arc<Context>) {
    loop {
        tokio::time::sleep(CHECK_EVERY).await;
        let (cluster, mut unlisted) = (context.state.cluster(), Vec::new());
        for addr in &cluster.maintenance().missed_proxies {
            if cluster.proxies().all(|it| it.admin_addr != *addr)
                && let Ok(proxy) = context.proxies.meet(addr).await
                && proxy.product_name == context.settings.product_name
            {
                unlisted.push(addr.clone());
            }
        }
        context.polls.notes().unlisted_proxies = unlisted;
        let ask = async |addr: &str| monitors(&context, addr).await.then(|| addr.to_owned());
        let running = join_all(cluster.placement().removed_sentinels().map(ask)).await;
        context.polls.notes().removed_sentinels = running.into_iter().flatten().collect();
    }
}

/// Returns true if the sentinel at `addr` answers, and monitors a group of this product.
async fn monitors(context: &Context, addr: &str) -> bool {
    let (login, product) = (
        context.settings.sentinel_login(),
        &context.settings.product_name,
    );
    let Ok(mut peer) = sentinels::connect(addr, &login, ANSWER_MAX).await else {
        return false;
    };
    let masters = peer.masters().await;
    masters.is_ok_and(|all| !watchlist::of_product(product, all).is_empty())
}
