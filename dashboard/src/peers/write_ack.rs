//! Brings the acknowledgement mode of the product into force. [`codis_topom::sentinels::write_ack`]
//! decides.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use codis_core::api::SentinelStats;
use codis_core::model::Proxy;
use codis_core::release::Release;
use codis_core::write_ack::WriteAck;
use codis_runtime::beat;
use codis_topom::dashboard::EditError;
use codis_topom::sentinels::write_ack::{Observed, awaits_default, unsupported};
use codis_topom::{Change, Cluster, Refusal};
use futures_util::future::join_all;

use crate::base::failure::{Failure, Kind};
use crate::term::context::Context;
use crate::term::state::{self, Audit};

/// The pause between two checks of the polls.
const CHECK_EVERY: Duration = Duration::from_millis(500);
/// Failovers change the view in bursts, and each check copies the statistics of all groups.
const COALESCE: Duration = Duration::from_millis(50);

/// Calls `ask` with the last polls.
pub(crate) fn observe<T>(
    context: &Context,
    cluster: &Cluster,
    ask: impl FnOnce(Observed<'_>) -> T,
) -> T {
    observe_with(context, cluster, &context.polls.sentinels(), ask)
}

fn observe_with<T>(
    context: &Context,
    cluster: &Cluster,
    sentinels: &BTreeMap<String, SentinelStats>,
    ask: impl FnOnce(Observed<'_>) -> T,
) -> T {
    let settings = &context.settings;
    let file = context.file_mode(cluster);
    let servers = match awaits_default(cluster, file) {
        true => context.polls.server_kinds(cluster),
        false => BTreeMap::new(),
    };
    ask(Observed {
        product: &settings.product_name,
        file,
        has_leases: !settings.ha_lease.duration().is_zero(),
        cluster,
        sentinels,
        proxies: &context.polls.proxies(),
        servers: &servers,
        aliases: &context.polls.aliases(),
        too_old: &context.polls.too_old(cluster),
    })
}

/// Stores the mode with the product; `None` returns to `dashboard.toml`.
pub(crate) async fn store(
    context: Arc<Context>,
    audit: Audit,
    mode: Option<WriteAck>,
) -> Result<(), Failure> {
    let shared = context.clone();
    let decide = move |cluster: &Cluster| observe(&shared, cluster, |seen| seen.store(mode));
    let is_unfit = observe(&context, &context.state.cluster(), |seen| {
        seen.excludes_sets()
    });
    match context.state.edit(audit, decide).await {
        Err(state::Error::Edit(EditError::Refused(
            refusal @ Refusal::WriteAck(WriteAck::Sync, _),
        ))) if is_unfit => Err(Kind::Unfit.failure(refusal.to_string())),
        stored => Ok(stored.map(drop)?),
    }
}

/// Turns the sets on and off, and sends the mode to proxies that report another one.
pub(crate) async fn manage(context: Arc<Context>) {
    let mut views = context.state.subscribe();
    let mut failing = BTreeSet::new();
    loop {
        let cluster = views.borrow_and_update().cluster.clone();
        // The sentinels' statistics are large, and matter only while the mode changes.
        let mut sentinels = BTreeMap::new();
        if observe_with(&context, &cluster, &sentinels, |seen| seen.is_changing()) {
            sentinels = context.polls.sentinels();
        }
        let (fence, outdated) = observe_with(&context, &cluster, &sentinels, |seen| {
            let outdated = seen.outdated_proxies().into_iter().cloned();
            (seen.fence(), outdated.collect::<Vec<_>>())
        });
        // Without the sets, no leader would restore `appendfsync` at a relaxed replica.
        let is_early =
            cluster.fence().sync && !fence.sync && context.polls.may_have_relaxed_server(&cluster);
        if fence != *cluster.fence() && !is_early {
            switch_sets(&context).await;
        }
        let mode = context.write_ack();
        let sent = join_all(
            outdated
                .iter()
                .map(|it| context.proxies.write_ack(it, mode)),
        )
        .await;
        let known = std::mem::take(&mut failing);
        for (proxy, outcome) in outdated.into_iter().zip(sent) {
            let Err(error) = outcome else { continue };
            if !known.contains(&proxy.token) {
                let proxy = &proxy.admin_addr;
                tracing::warn!(proxy, %error, "proxy does not accept proxy_write_ack; retrying");
            }
            failing.insert(proxy.token);
        }
        tokio::select! {
            () = beat::next(CHECK_EVERY) => {}
            changed = views.changed() => match changed {
                Ok(()) => tokio::time::sleep(COALESCE).await,
                Err(_) => return,
            }
        }
    }
}

async fn switch_sets(context: &Arc<Context>) {
    let shared = context.clone();
    // Decided again, because a proxy or a sentinel may have been added meanwhile.
    let decide = move |cluster: &Cluster| {
        let fence = observe(&shared, cluster, |seen| seen.fence());
        Ok(vec![Change::PutFence(fence)])
    };
    match context.state.edit(Audit::own("write-ack"), decide).await {
        Ok(view) => tracing::info!(on = view.cluster.fence().sync, "in-sync sets"),
        Err(error) => tracing::warn!(%error, "cannot store the mode; retrying"),
    }
}

/// Returns why a sentinel of this kind cannot keep the sets of the product, if it has sets.
pub(crate) fn check_sentinel(
    context: &Context,
    addr: &str,
    release: Release,
) -> Result<(), String> {
    match context.state.cluster().fence().sync && release != Release::Current {
        true => Err(refusal("sentinel", addr)),
        false => Ok(()),
    }
}

/// Refuses a proxy that would acknowledge writes without the sets of the product.
pub(crate) async fn check_proxy(context: &Context, proxy: &Proxy) -> Result<(), String> {
    if !context.state.cluster().fence().sync {
        return Ok(());
    }
    let stats = context.proxies.stats_line(proxy).ask().await;
    match Release::of_proxy(&stats.map_err(|error| error.to_string())?) {
        Release::Current => Ok(()),
        Release::TooOld | Release::Foreign => Err(refusal("proxy", &proxy.admin_addr)),
    }
}

fn refusal(kind: &str, addr: &str) -> String {
    let why = unsupported(kind, addr);
    format!("proxy_write_ack is \"sync\", and {why}, or change the mode (codis-admin write-ack 0)")
}
