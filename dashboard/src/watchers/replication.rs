//! Follows syncs, and sets the buffers of the servers. [`codis_topom::servers::replication`]
//! decides.

use std::collections::BTreeMap;
use std::sync::{Arc, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use codis_core::api::{SyncProgress, Usage};
use codis_core::buffers::Report;
use codis_core::server_settings::NOTE_SETTING;
use codis_core::sickness::Sickness;
use codis_core::time::Time;
use codis_findings::Facts;
use codis_runtime::beat;
use codis_runtime::peer::{Error, Peer};
use codis_topom::servers::replication::{
    Config, FURTHER_SETTINGS, Group, Replication, SETTINGS, syncing_clients,
};
use futures_util::future::{join, join_all};
use redis::cmd;
use tokio::time::timeout;

use crate::peers::{orders, write_ack};
use crate::term::context::Context;

const CHECK_EVERY: Duration = Duration::from_millis(500);
/// How long one server may delay the others, and `server set`.
const TUNE_MAX: Duration = Duration::from_secs(1);

/// Runs until the term ends.
pub(crate) async fn manage(context: Arc<Context>) {
    // A server that hangs while it is configured must not make the machine miss a poll.
    join(follow(&context), tune_all(&context)).await;
}

/// Returns the syncs as of the last polls, by server.
pub(crate) fn progress(context: &Context) -> BTreeMap<String, SyncProgress> {
    advance(context).progress()
}

/// Returns the disk space and the memory of the servers, by address.
pub(crate) fn usage(context: &Context) -> Vec<(String, Usage)> {
    machine(context).usage()
}

/// Adds the limits at which servers close a connection of a proxy.
pub(crate) fn add_reply_limits(context: &Context, to: &mut Facts<'_>) {
    let machine = machine(context);
    to.reply_limits = machine.reply_limits();
    to.clients_limits = machine.clients_limits();
}

/// Returns what is wrong with the disk of a server.
pub(crate) fn sickness(context: &Context, addr: &str) -> Option<Sickness> {
    machine(context).sickness(addr)
}

/// Returns true if a server keeps a copy of ambiguous files.
pub(crate) fn has_ambiguous_files(context: &Context, addr: &str) -> bool {
    machine(context).has_ambiguous_files(addr)
}

/// Returns for how long each replica that answers has failed to get a copy.
pub(crate) fn failing(context: &Context) -> BTreeMap<String, Duration> {
    machine(context).failing()
}

fn machine(context: &Context) -> MutexGuard<'_, Replication> {
    context
        .replication
        .lock()
        .unwrap_or_else(PoisonError::into_inner)
}

fn now(context: &Context) -> Time {
    Time::from_origin(context.polls.pace().elapsed_at(Instant::now()))
}

/// Returns the machine after it has evaluated the last polls.
fn advance(context: &Context) -> MutexGuard<'_, Replication> {
    let (mut machine, cluster) = (machine(context), context.state.cluster());
    let mut sets = match machine.has_syncs() {
        true => write_ack::observe(context, &cluster, |seen| seen.section()).sets,
        false => BTreeMap::new(),
    };
    let groups = cluster.groups().map(|group| Group {
        id: group.id,
        servers: group.servers.iter().map(|it| it.addr.clone()).collect(),
        members: sets.remove(&group.id.to_string()).map(|it| it.members),
        stored: cluster.server_settings().of_group(group.id),
    });
    context.polls.report_to(&mut machine);
    machine.set_tracked_keys(context.polls.tracked_keys());
    machine.set_sites(&cluster);
    machine.advance(now(context), groups.collect());
    machine
}

async fn follow(context: &Context) {
    loop {
        if advance(context).is_busy() {
            context.polls.pace().handle_read();
        }
        beat::next(CHECK_EVERY).await;
    }
}

async fn tune_all(context: &Context) {
    loop {
        beat::next(CHECK_EVERY).await;
        let due = machine(context).due();
        if !due.is_empty() {
            let _turn = context.configuring.acquire().await;
            // `server set` may have stored a value meanwhile.
            drop(advance(context));
            join_all(due.iter().map(|it| tune(context, it))).await;
        }
    }
}

async fn tune(context: &Context, addr: &str) {
    match timeout(TUNE_MAX, apply(context, addr)).await {
        Ok(Ok(())) => machine(context).handle_tuned(addr),
        Ok(Err(error)) if error.is_refusal() && !error.is_state() => {
            if machine(context).handle_refusal(now(context), addr, error.to_string()) {
                tracing::warn!(server = addr, %error, "cannot size its buffers; retrying");
            }
        }
        // The next poll shows whether it is down.
        Ok(Err(_)) | Err(_) => machine(context).handle_busy(now(context), addr),
    }
}

async fn apply(context: &Context, addr: &str) -> Result<(), Error> {
    let mut peer = context.connect(addr, TUNE_MAX).await?;
    read(context, &mut peer).await?;
    let changes = machine(context).changes(addr);
    for (name, value) in &changes {
        orders::may_order(context)?;
        let () = peer
            .call(cmd("CONFIG").arg("SET").arg(name).arg(value))
            .await?;
        if *name != NOTE_SETTING {
            tracing::info!(server = addr, value, "set {name}");
        }
    }
    if !changes.is_empty() {
        read(context, &mut peer).await?;
    }
    preempt(context, &mut peer).await
}

/// Restarts the syncs of a master whose fork a transfer to another site occupies.
async fn preempt(context: &Context, peer: &mut Peer) -> Result<(), Error> {
    if !machine(context).is_obstructed(peer.addr()) {
        return Ok(());
    }
    machine(context).handle_preempted(now(context), peer.addr());
    tracing::info!(
        server = peer.addr(),
        "restarting its syncs, because an active replica waits for a transfer to another site"
    );
    let list = ["LIST", "TYPE", "replica"];
    let clients: String = peer.call(cmd("CLIENT").arg(&list)).await?;
    for id in syncing_clients(&clients) {
        orders::may_order(context)?;
        let _: u64 = peer.call(cmd("CLIENT").arg(&["KILL", "ID", id])).await?;
    }
    Ok(())
}

/// Reads all settings in one round trip, since a server may be far away.
pub(crate) async fn read(context: &Context, peer: &mut Peer) -> Result<(), Error> {
    let get = |name| {
        let mut peer = peer.clone();
        async move {
            peer.call::<Vec<String>>(cmd("CONFIG").arg("GET").arg(name))
                .await
        }
    };
    let mut config = Config::default();
    let names = SETTINGS.into_iter().chain(FURTHER_SETTINGS);
    for (name, pair) in names.clone().zip(join_all(names.map(get)).await) {
        let value = pair?.into_iter().nth(1);
        config.values.extend(value.map(|it| (name.to_owned(), it)));
    }
    if config.has_companion() {
        // Without that right, the note of the start applies.
        let clients = peer
            .call::<String>(cmd("CLIENT").arg(&["LIST", "TYPE", "normal"]))
            .await;
        config.report = match clients {
            Err(error) if error.is_refusal() && !error.is_state() => None,
            clients => Report::find(&clients?),
        };
    }
    machine(context).handle_config(now(context), peer.addr(), config);
    Ok(())
}
