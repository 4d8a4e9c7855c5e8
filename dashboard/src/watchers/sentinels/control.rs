//! Adds and removes sentinels, and resyncs all of them at an operator's request.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use codis_core::api::SENTINEL_ID;
use codis_core::model::Proxy;
use codis_core::time::Time;
use codis_topom::dashboard::{PUSH_MAX, Task, View};
use codis_topom::sentinels::watchlist;
use codis_topom::{Cluster, edit};
use futures_util::future::join_all;

use super::ensure::{self, SentinelSync};
use crate::base::failure::{Failure, Kind};
use crate::peers::orders::{self, may_order};
use crate::term::context::Context;
use crate::term::state::Audit;
use codis_runtime::peer::{self, Error};
use codis_runtime::sentinels;

/// A sentinel that does not say who it is within this time hangs; what it is asked for may take
/// longer.
const GREET_MAX: Duration = Duration::from_millis(700);
/// How long those that are to take an order are asked whether they are there.
const QUIET_MAX: Duration = Duration::from_millis(300);

/// Adds a sentinel that answers.
pub(crate) async fn add(context: &Context, audit: Audit, addr: String) -> Result<(), Failure> {
    edit::add_sentinel(&context.state.cluster(), &addr)?;
    let mut command = redis::cmd("SENTINEL");
    command.arg("FLUSHCONFIG");
    let login = context.settings.sentinel_login();
    let limit = context.settings.sentinel_client_timeout.duration();
    // Every sentinel receives the password of the servers.
    let (mut met, info) = match peer::first_login(&addr, &login, limit).await {
        Err(error @ Error::WrongPassword { .. }) => {
            return Err(Kind::Unfit.failure(format!(
                "sentinel-[{addr}] can't be added: it refuses the password of the sentinels \
                 ({error}): set its requirepass to sentinel_auth_pass of dashboard.toml, or leave \
                 both empty"
            )));
        }
        met => met?,
    };
    let mode = info.get("redis_mode").or_else(|| info.get("server_mode"));
    if mode.is_some_and(|mode| mode != "sentinel") {
        return Err(Kind::Unfit.failure(format!(
            "sentinel-[{addr}] can't be added: it is a server, not a sentinel; add it to a group \
             (group/add, codis-admin group add-server)"
        )));
    }
    let release = codis_core::release::Release::of_sentinel(&info);
    crate::peers::write_ack::check_sentinel(context, &addr, release).map_err(Failure::new)?;
    let checked = check_identity(context, &mut met, &info).await?;
    checked
        .map_err(|why| Kind::Unfit.failure(format!("sentinel-[{addr}] can't be added: {why}")))?;
    check_no_majority_is_silent(context, &addr).await?;
    let peer = (addr.as_str(), &login);
    orders::send::<redis::Value>(context, &audit, peer, limit, &command).await?;
    context
        .state
        .edit(audit, move |cluster| edit::add_sentinel(cluster, &addr))
        .await?;
    Ok(())
}

/// Checks that a sentinel belongs to no other records, and is no clone of one on record.
async fn check_identity(
    context: &Context,
    peer: &mut peer::Peer,
    info: &peer::Fields,
) -> Result<Result<(), String>, Error> {
    let id = super::id_of(peer).await?;
    for other in &context.state.cluster().sentinel().servers {
        let known = context.polls.sentinel(other).unwrap_or_default().stats;
        let has_id = id.is_some() && known.get(SENTINEL_ID) == id.as_ref();
        if has_id && known.get("run_id") != info.get("run_id") {
            return Ok(Err(format!(
                "it has the id of sentinel-[{other}], and so no vote of its own; stop it, delete \
                 its state and any `sentinel myid` line, and start it"
            )));
        }
    }
    let seen = watchlist::of_product(&context.settings.product_name, peer.masters().await?);
    Ok(crate::peers::witnesses::check_sentinel(
        context,
        peer.addr(),
        &seen,
    ))
}

/// A majority that is cut off would not learn of new sentinels, and would continue to grant leases
/// after those have elected another master.
async fn check_no_majority_is_silent(context: &Context, addr: &str) -> Result<(), Failure> {
    let cluster = context.state.cluster();
    let servers = &cluster.sentinel().servers;
    let mut unpolled = servers.clone();
    unpolled.retain(|sentinel| context.polls.sentinel(sentinel).is_none());
    if !cluster.fence().leases || unpolled.len() <= servers.len() / 2 {
        return Ok(());
    }
    let silent = Vec::from_iter(quiet(context, &unpolled).await);
    if silent.len() <= servers.len() / 2 {
        return Ok(());
    }
    Err(Failure::new(format!(
        "sentinel-[{addr}] can't be added: a majority of the sentinels does not answer ({}) and \
         may still grant leases. Start them; or make sure that they have stopped, and remove them \
         first (codis-admin sentinel remove {} --force)",
        silent.join(", "),
        silent[0]
    )))
}

/// Removes a sentinel and its monitors. With `force`, also one that cannot be reached.
pub(crate) async fn remove(
    context: &Context,
    audit: Audit,
    sentinel: String,
    force: bool,
) -> Result<(), Failure> {
    let task = Task::RemoveSentinel { sentinel, force };
    context.state.run(audit, task).await
}

/// Those of the sentinels that do not answer at once. All are asked side by side.
pub(crate) async fn quiet(context: &Context, sentinels: &[String]) -> BTreeSet<String> {
    let asked = sentinels.iter().map(async |addr| {
        let answers = greet(context, addr, QUIET_MAX).await.is_ok();
        (!answers).then(|| addr.clone())
    });
    join_all(asked).await.into_iter().flatten().collect()
}

/// Asks a sentinel for a sign of life.
async fn greet(context: &Context, addr: &str, limit: Duration) -> Result<(), Error> {
    let greeted = async {
        let mut peer = sentinels::connect(addr, &context.settings.sentinel_login(), limit).await?;
        peer.call::<redis::Value>(&redis::cmd("PING")).await
    };
    let late = |_| Error::TimedOut {
        addr: addr.to_owned(),
    };
    let greeted = tokio::time::timeout(limit, greeted).await;
    greeted.map_err(late)?.map(drop)
}

/// Configures the monitors of one sentinel, if it is still on record.
async fn order(
    context: &Context,
    audit: &Audit,
    addr: &str,
    cluster: &Cluster,
) -> Result<(), Error> {
    greet(context, addr, GREET_MAX).await?;
    may_order(context)?;
    let mut sync = SentinelSync::new(addr);
    let told = (cluster, true);
    sync.ensure(context, audit, Time::ZERO, told).await?;
    if context
        .state
        .cluster()
        .sentinel()
        .servers
        .iter()
        .any(|server| server == addr)
    {
        return Ok(());
    }
    // It was removed meanwhile.
    ensure::forget(context, audit, addr).await
}

/// Sends the monitors to every sentinel, and the list of sentinels to every proxy. A peer that
/// hangs is named in the error and updated when it answers. A proxy that cannot serve is not waited
/// for.
pub(crate) async fn resync_all(context: &Arc<Context>, audit: Audit) -> Result<(), Failure> {
    context.state.settle_conflicts().await?;
    let flagged = context
        .state
        .edit(audit.clone(), |cluster| edit::mark_sentinels(cluster, true));
    let view = flagged.await?;
    let cluster = view.cluster.clone();
    let servers = cluster.sentinel().servers.clone();
    let sentinels = servers.iter();
    let told = first_error(sentinels.map(|addr| resync_sentinel(context, &audit, addr, &cluster)));
    let pushed = resync_proxies(context, &audit, &view);
    let (told, pushed) = tokio::join!(told, pushed);
    told?;
    pushed.map_err(|late| late.or_kind(Kind::ProxiesBehind))?;
    let synced = move |cluster: &Cluster| {
        // A list that changed meanwhile is not in sync yet.
        if cluster.sentinel().servers != servers {
            return Ok(Vec::new());
        }
        edit::mark_sentinels(cluster, false)
    };
    context.state.edit(audit, synced).await?;
    Ok(())
}

async fn resync_sentinel(
    context: &Context,
    audit: &Audit,
    addr: &str,
    cluster: &Cluster,
) -> Result<(), String> {
    let limit = context.settings.sentinel_client_timeout.duration();
    match tokio::time::timeout(limit, order(context, audit, addr, cluster)).await {
        Ok(outcome) => outcome.map_err(|error| format!("sentinel-[{addr}]: {error}")),
        Err(_) => Err(format!("sentinel-[{addr}]: no answer in time")),
    }
}

/// With leases, a proxy gets the list only after the slots of confirmed records, as in the machine.
async fn resync_proxies(context: &Context, audit: &Audit, view: &View) -> Result<(), Failure> {
    if view.cluster.fence().leases && !context.lease.is_witnessed() {
        return Ok(());
    }
    let proxies = view.cluster.proxies();
    first_error(proxies.map(|proxy| resync_proxy(context, audit, proxy, view))).await
}

async fn resync_proxy(
    context: &Context,
    audit: &Audit,
    proxy: &Proxy,
    view: &View,
) -> Result<(), String> {
    let told = async {
        if view.cluster.fence().leases {
            context
                .state
                .until_filled(&proxy.token, view.revision)
                .await;
        }
        let sentinels = view.cluster.sentinel();
        context.proxies.sentinels(audit, proxy, sentinels).await
    };
    let cause = match tokio::time::timeout(PUSH_MAX, told).await {
        Ok(Ok(())) => return Ok(()),
        Ok(Err(cause)) => cause.to_string(),
        Err(_) => "no answer in time".to_owned(),
    };
    let token = &proxy.token;
    tracing::debug!(
        proxy = token,
        cause,
        "the proxy did not accept the list of sentinels"
    );
    let shown = context.state.shown();
    let known = shown.proxies.get(token);
    if known.is_none_or(|known| known.peer.blocks()) {
        return Err(format!("proxy-[{token}] sentinel failed"));
    }
    Ok(())
}

/// Waits for all calls, so that one failure does not cancel the others.
async fn first_error(
    calls: impl Iterator<Item = impl Future<Output = Result<(), String>>>,
) -> Result<(), Failure> {
    let outcomes = join_all(calls).await;
    let all: Result<(), String> = outcomes.into_iter().collect();
    all.map_err(Failure::new)
}
