//! Relaxes `appendfsync` at replicas, and restores it where that is no longer safe.
//! [`codis_topom::servers::fsync`] decides.

use std::sync::Arc;

use codis_core::api::SentinelStats;
use codis_core::fsync::{ALWAYS, RELAXED, RESTORES_FIELD, SETTING, SKIPS_SETTING, Shown};
use codis_core::paths::monitor_name;
use codis_runtime::beat;
use codis_runtime::peer::{Error, Peer};
use codis_topom::Cluster;
use codis_topom::servers::fsync::{self as rules, Goal, Server};
use codis_topom::servers::orders::Order;
use futures_util::future::join_all;
use redis::cmd;

use super::visits::{ANSWER_MAX, CHECK_EVERY, Visits};
use crate::peers::identities::setting;
use crate::peers::orders::{self, fence};
use crate::term::context::Context;
use crate::term::polls::fsync::Fsync;

/// Runs until the term ends.
pub(crate) async fn manage(context: Arc<Context>) {
    let mut visits = Visits::new();
    loop {
        beat::next(CHECK_EVERY).await;
        let cluster = context.state.cluster();
        let due = visits.due(&cluster, |addr| {
            let info = context.polls.info(addr)?;
            let goal = goal(&context, &cluster, addr, Server::read(|it| info.field(it)));
            let stored = cluster
                .server_settings()
                .of_group(cluster.find_server(addr)?.0.id);
            let text = |name| info.field(name).map(str::to_owned);
            Some((goal, stored, ["run_id", "role", "aof_enabled"].map(text)))
        });
        if due.is_empty() {
            continue;
        }
        // No operator changes the cluster's settings meanwhile.
        let _turn = context.configuring.acquire().await;
        let outcomes = join_all(due.iter().map(|(addr, _)| visit(&context, addr))).await;
        for (server, outcome) in due.into_iter().zip(outcomes) {
            visits.note(server, "update its appendfsync", outcome.err());
        }
    }
}

fn goal(context: &Context, cluster: &Cluster, addr: &str, server: Server<'_>) -> Goal {
    let group = cluster.find_server(addr).map_or(0, |(group, _)| group.id);
    let name = monitor_name(&context.settings.product_name, group);
    let sentinels = cluster.sentinel().servers.iter();
    let answers = Vec::from_iter(sentinels.map(|it| context.polls.shared_sentinel(it)));
    let restorable = answers.iter();
    let restorable = restorable.map(|it| it.as_deref().map(|it| restorable_at(it, &name)));
    let restorable = Vec::from_iter(restorable);
    rules::goal(cluster, context.write_ack(), (addr, server), &restorable)
}

fn restorable_at<'a>(sentinel: &'a SentinelStats, monitor: &str) -> &'a str {
    let monitor = sentinel.sentinel.get(monitor);
    let ids = monitor.and_then(|it| it.master.get(RESTORES_FIELD));
    ids.map_or("", String::as_str)
}

async fn visit(context: &Context, addr: &str) -> Result<(), Error> {
    let mut peer = context.connect(addr, ANSWER_MAX).await?;
    let mut change = inspect(context, &mut peer).await?;
    if change == Some(RELAXED) {
        peer = fence::open(context, addr, Some(Order::Relax), None, ANSWER_MAX).await?;
        // Another process may answer on the new connection, and no leader closes an unmarked one.
        change = inspect(context, &mut peer).await?;
        change.take_if(|_| context.polls.notes().unfenced.contains_key(addr));
    }
    let Some(value) = change else {
        return Ok(());
    };
    orders::may_order(context)?;
    peer.call::<()>(cmd("CONFIG").arg("SET").arg(SETTING).arg(value))
        .await?;
    tracing::info!(server = addr, value, "set appendfsync");
    // The next start reads from the file whether this run has synced each write.
    let saved = peer.call::<()>(cmd("CONFIG").arg("REWRITE")).await;
    inspect(context, &mut peer).await?;
    saved
}

/// Records how a server syncs. Returns the value that it should get.
async fn inspect(context: &Context, peer: &mut Peer) -> Result<Option<&'static str>, Error> {
    let (addr, info) = (peer.addr().to_owned(), peer.info().await?);
    let field = |name: &str| info.get(name).map(String::as_str);
    if field("aof_enabled") != Some("1") {
        context.polls.set_fsync(&addr, Fsync::Weaker);
        return Ok(None);
    }
    let Some(value) = setting(peer, SETTING).await? else {
        context.polls.set_fsync(&addr, Fsync::Hidden);
        return Ok(None);
    };
    let skips = setting(peer, SKIPS_SETTING).await?;
    let goal = goal(
        context,
        &context.state.cluster(),
        &addr,
        Server::read(field),
    );
    let stored = context.state.cluster();
    let group = stored.find_server(&addr).map_or(0, |(group, _)| group.id);
    let is_chosen = stored
        .server_settings()
        .of_group(group)
        .contains_key(SETTING);
    let state = match value == ALWAYS {
        true if skips.as_deref() != Some("yes") => Fsync::Always,
        false if Shown::read(field).is_supplied && !is_chosen => Fsync::Relaxed,
        true | false => Fsync::Weaker,
    };
    context.polls.set_fsync(&addr, state);
    Ok(goal.change(&value))
}
