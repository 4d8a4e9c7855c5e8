//! Looks for the proxies that were down during a recovery. They may only know the lost dashboard.

use std::sync::Arc;
use std::time::Duration;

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
    }
}
