//! The dashboard's side of the order fence. [`codis_topom::servers::orders`] decides.
//!
//! A [`Peer`] never reconnects, and closes its connection when it is dropped. So an order on the
//! connection from [`open`] runs before the next leader reads the server's state, or never.

use std::time::Duration;

use codis_core::epoch::Epoch;
use codis_core::orders::{MARK, Promise, Refusal};
use codis_core::paths::monitor_name;
use codis_runtime::peer::{Connection, Error, Fields, Peer, is_state};
use codis_runtime::sentinels;
use codis_topom::servers::orders::{
    Clearance, Objection, Order, Reply, Report, clear, guarded_group,
};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use redis::cmd;

use crate::peers::servers::{self, ANSWER_MAX};
use crate::term::context::Context;

/// Why an attempt to change a role has failed.
#[derive(Debug)]
pub(crate) enum Setback {
    /// An election may be the cause, so a new attempt may succeed.
    Passing(Error),
    /// The server is unreachable, or has refused.
    Lasting(Error),
}

impl From<Error> for Setback {
    fn from(error: Error) -> Self {
        match error {
            // Each leader closes marked connections, even if it only changes the set.
            Error::Broken { .. } => Self::Passing(error),
            _ => Self::Lasting(error),
        }
    }
}

impl From<Objection> for Setback {
    fn from(why: Objection) -> Self {
        let text = format!("{why}. Repeat the command when the group accepts writes again");
        Self::Passing(Error::Refused(text))
    }
}

impl From<Setback> for Error {
    fn from(setback: Setback) -> Self {
        let (Setback::Passing(error) | Setback::Lasting(error)) = setback;
        error
    }
}

/// Returns the only connection on which `order` may be sent to `server`. `master` is the server
/// that it would replicate. `order` is `None` if it contradicts the records.
pub(crate) async fn open(
    context: &Context,
    server: &str,
    order: Option<Order>,
    master: Option<&str>,
    limit: Duration,
) -> Result<Peer, Setback> {
    let guarded = || guarded_group(&context.state.cluster(), server);
    let group = guarded();
    let mut peer = context
        .connect(server, limit)
        .await
        .map_err(Setback::Lasting)?;
    // Always marked, because the group may get its first set while the order is in flight.
    let marked = mark(context, &mut peer).await;
    let Some(group) = guarded().or(group) else {
        return match marked {
            _ if order == Some(Order::Relax) => Err(Objection::NoMajority.into()),
            Err(error) if !error.is_refusal() => Err(error.into()),
            _ => Ok(peer),
        };
    };
    marked?;
    let order = order.ok_or(Objection::Outdated)?;
    let clearance = clearance(context, group, server).await?;
    let of_master = match master.filter(|_| clearance.needs_master(order)) {
        Some(master) => servers::info(context, master).await.ok(),
        None => None,
    };
    let of_server = peer.info().await?;
    clearance.check(order, report(&of_server), of_master.as_ref().map(report))?;
    Ok(peer)
}

fn report(info: &Fields) -> Report<'_> {
    Report::read(|name| info.get(name).map(String::as_str))
}

/// Names the connection. A server that has no such command counts as marked.
async fn mark(context: &Context, peer: &mut Peer) -> Result<(), Error> {
    let name = format!("codis-dashboard{MARK}");
    let marked = peer.call(cmd("CLIENT").arg("SETNAME").arg(name)).await;
    let refusal = match &marked {
        Err(Error::Refused(why)) => Refusal::of(why),
        _ => None,
    };
    if marked.is_ok() || refusal.is_some() {
        note_refusal(context, peer.addr(), refusal);
    }
    match refusal {
        Some(Refusal::Missing) => Ok(()),
        Some(Refusal::Denied) | None => marked,
    }
}

/// Asks all sentinels, and returns as soon as a majority agrees.
async fn clearance(context: &Context, group: u32, server: &str) -> Result<Clearance, Objection> {
    let (cluster, name) = (
        context.state.cluster(),
        monitor_name(&context.settings.product_name, group),
    );
    let sentinels = cluster.sentinel().servers.iter();
    let mut pending =
        FuturesUnordered::from_iter(sentinels.map(|it| ask(context, it, &name, server)));
    let mut replies = Vec::new();
    while let Some(reply) = pending.next().await {
        replies.extend(reply);
        if let Some(clearance) = clear(&cluster, group, &replies) {
            return Ok(clearance);
        }
    }
    Err(Objection::NoMajority)
}

/// Returns `None` if the sentinel does not answer, or its answer is malformed.
async fn ask(context: &Context, sentinel: &str, name: &str, server: &str) -> Option<Reply> {
    let mut peer = connect(context, sentinel).await?;
    let promise = promise(context, &mut peer, name).await?;
    let mut monitors = peer.masters().await.ok()?.into_iter();
    let Some(monitor) = monitors.find(|it| it.get("name").is_some_and(|it| it == name)) else {
        return Some(Reply::UNMONITORED);
    };
    let epoch = Epoch(monitor.get("config-epoch")?.parse().ok()?);
    let set = monitor
        .get("in-sync-set")
        .map(|it| it.parse())
        .transpose()
        .ok()?;
    Some(Reply::new(
        promise,
        epoch,
        set,
        context.polls.is_about(&monitor, server),
    ))
}

async fn connect(context: &Context, sentinel: &str) -> Option<Peer> {
    let login = context.settings.sentinel_login();
    sentinels::connect(sentinel, &login, ANSWER_MAX).await.ok()
}

async fn promise(context: &Context, peer: &mut Peer, name: &str) -> Option<Promise> {
    let (promise, refusal) = match peer.call(cmd("SENTINEL").arg("PROMISE").arg(name)).await {
        Ok(epoch) => (Promise::Epoch(Epoch(epoch)), None),
        Err(Error::Refused(why)) => (Promise::Unknown, Refusal::of(&why)),
        Err(_) => return None,
    };
    note_refusal(context, peer.addr(), refusal);
    Some(promise)
}

fn note_refusal(context: &Context, addr: &str, refusal: Option<Refusal>) {
    let unfenced = &mut context.polls.notes().unfenced;
    match refusal {
        Some(refusal) => unfenced.insert(addr.to_owned(), refusal),
        None => unfenced.remove(addr),
    };
}

/// Tries the command of the fence on a new connection, so that the status shows a missing right
/// before an order needs it.
pub(crate) async fn try_rights(context: &Context, connection: &mut Connection, is_sentinel: bool) {
    let name = format!("codis-dashboard{MARK}");
    let command = match is_sentinel {
        // No monitor has this name, so the question starts no election.
        true => ["SENTINEL", "PROMISE", ""],
        false => ["CLIENT", "SETNAME", &name],
    };
    let refusal = match connection.call(&command).await {
        Ok(_) => None,
        Err(Error::Refused(why)) if !is_state(&why) => Refusal::of(&why),
        Err(_) => return,
    };
    note_refusal(context, connection.addr(), refusal);
}
