//! Polls the spares and the retired servers.

use std::sync::Arc;
use std::time::Duration;

use codis_core::api::{Limited, Usage};
use codis_core::buffers::Report;
use codis_core::identity::Binding;
use codis_runtime::peer::{self, Error, Peer};
use codis_topom::placement::spares::{Room, Server};
use redis::cmd;
use tokio::time::{sleep, timeout};

use super::ANSWER_MAX;
use crate::peers::identities::setting;
use crate::peers::spare_marks;
use crate::term::context::Context;
use crate::term::polls::aged::Failure;
use crate::term::polls::spares::read;

const POLL_EVERY: Duration = Duration::from_secs(1);

/// Polls a server until the task is aborted.
pub(crate) async fn poll(context: Arc<Context>, addr: String) {
    let mut connection = None;
    loop {
        poll_on(&context, &addr, &mut connection).await;
        sleep(POLL_EVERY).await;
    }
}

/// Polls it now.
pub(crate) async fn once(context: &Context, addr: &str) {
    poll_on(context, addr, &mut None).await;
}

async fn poll_on(context: &Context, addr: &str, connection: &mut Option<Peer>) {
    let outcome = match timeout(ANSWER_MAX * 2, ask(context, addr, connection)).await {
        Ok(asked) => peer::diagnose(asked).await.map_err(Failure::from),
        Err(_) => Err(Failure::TimedOut),
    };
    context.polls.handle_idle(addr, outcome);
}

async fn ask(context: &Context, addr: &str, open: &mut Option<Peer>) -> Result<Server, Error> {
    // A change of role closes all connections, so a lost one says nothing about the server.
    if let Some(mut peer) = open.take()
        && let Ok(server) = inspect(context, &mut peer).await
    {
        *open = Some(peer);
        return Ok(server);
    }
    // Another program may have got the address of a server that was lost long ago.
    let login = context.settings.server_login();
    let (mut peer, _) = peer::first_login(addr, &login, ANSWER_MAX).await?;
    let server = inspect(context, &mut peer).await?;
    *open = Some(peer);
    Ok(server)
}

async fn inspect(context: &Context, peer: &mut Peer) -> Result<Server, Error> {
    let server = read(&context.polls, &peer.full_info().await?);
    if server.is_loading {
        return Ok(server);
    }
    let priority = setting(peer, "slave-priority").await?;
    let clients = peer
        .call::<String>(cmd("CLIENT").arg(&["LIST", "TYPE", "normal"]))
        .await;
    let report = clients.ok().and_then(|it| Report::find(&it));
    let disk = report.and_then(|it| it.disk.zip(it.disk_size));
    let disk = disk.map(|(free, size)| Usage::with_free(Limited::Disk, free, size));
    let is_listed = context
        .state
        .cluster()
        .placement()
        .spares
        .contains(peer.addr());
    if is_listed
        && server.is_blank()
        && let Err(error) = spare_marks::claim(context, peer).await
    {
        tracing::debug!(server = peer.addr(), %error, "cannot mark it as a spare; retrying");
    }
    let room = Room {
        sickness: report.and_then(|it| it.sickness),
        is_foreign: spare_marks::foreign(context, peer).await?.is_some(),
        is_barred: priority.is_some_and(|it| it == "0"),
        memory: report.map(|it| it.memory.available),
        is_disk_low: disk.is_some_and(Usage::is_low),
    };
    let user = setting(peer, "masteruser").await?;
    let binding = user.and_then(|it| Binding::parse(&it));
    Ok(Server {
        binding,
        room,
        ..server
    })
}
