//! Sends each proxy the other proxies, and whether its host is drained.

use std::sync::Arc;
use std::time::Duration;

use codis_core::addr::host_of;
use codis_core::api::Membership;
use codis_core::model::Proxy;
use codis_runtime::beat;
use codis_topom::Cluster;
use futures_util::future::join_all;

use crate::term::context::Context;

const CHECK_EVERY: Duration = Duration::from_secs(1);

pub(crate) fn of(cluster: &Cluster, proxy: &Proxy) -> Membership {
    let others = cluster.proxies().filter(|it| it.token != proxy.token);
    let drained = &cluster.maintenance().drained;
    Membership {
        peers: others
            .map(|it| (it.token.clone(), it.admin_addr.clone()))
            .collect(),
        is_drained: drained.contains_key(host_of(&proxy.admin_addr)),
    }
}

/// Like [`of`]. A proxy in a standby zone is drained too, while an active one is ready.
fn current(context: &Context, cluster: &Cluster, proxy: &Proxy) -> Membership {
    let is_standby = |proxy: &Proxy| cluster.site_at(&proxy.admin_addr).is_some();
    let serves = |other: &Proxy| !is_standby(other) && context.polls.is_proxy_ready(&other.token);
    let mut membership = of(cluster, proxy);
    membership.is_drained |= is_standby(proxy) && cluster.proxies().any(serves);
    membership
}

/// Sends a proxy its membership. An old one refuses it, which must not hold up anything else.
pub(crate) async fn send(context: &Context, proxy: &Proxy) {
    let membership = current(context, &context.state.cluster(), proxy);
    if let Err(error) = context.proxies.membership(proxy, &membership).await {
        tracing::debug!(proxy = proxy.admin_addr, %error, "the proxy did not accept its peers");
    }
}

/// Updates the proxies that report another membership, until the term ends.
pub(crate) async fn manage(context: Arc<Context>) {
    let mut views = context.state.subscribe();
    loop {
        let cluster = views.borrow_and_update().cluster.clone();
        let is_outdated = |proxy: &&Proxy| {
            let reported = context.polls.membership(&proxy.token);
            reported.is_some_and(|it| it != current(&context, &cluster, proxy).digest())
        };
        let outdated: Vec<_> = cluster.proxies().filter(is_outdated).collect();
        join_all(outdated.into_iter().map(|it| send(&context, it))).await;
        // Migrations change the records all the time.
        let concerns = |view: &crate::term::state::View| {
            view.cluster.maintenance().drained != cluster.maintenance().drained
                || view.cluster.placement().zones != cluster.placement().zones
                || !view.cluster.proxies().eq(cluster.proxies())
        };
        let due = beat::after(tokio::time::Instant::now(), CHECK_EVERY);
        if let Ok(Err(_)) = tokio::time::timeout_at(due, views.wait_for(concerns)).await {
            return;
        }
    }
}
