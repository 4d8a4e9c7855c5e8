//! Adds spares, and empties retired servers. [`codis_topom::placement::spares`] decides.

use std::time::Duration;

use codis_core::api::Code;
use codis_core::identity::{Binding, ServerId};
use codis_core::placement::Retired;
use codis_core::records::GroupIdentity;
use codis_runtime::peer::{Error, Peer};
use codis_topom::edit;
use codis_topom::groups::admission::{Finding, Weight};
use redis::{Value, cmd};
use tokio::time::{Instant, sleep};

use crate::base::failure::{Failure, Kind};
use crate::operations::groups;
use crate::peers::identities::{self, setting};
use crate::peers::{orders, spare_marks};
use crate::term::context::Context;
use crate::term::polls::spares::read;
use crate::term::state::Audit;
use crate::watchers::placement::{polls, survey};
use crate::watchers::pollers;

/// How long a server may take for each command.
const ORDER_MAX: Duration = Duration::from_secs(2);
/// The setting by which a master refuses all writes without a replica.
const MIN_REPLICAS: &str = "min-slaves-to-write";

/// Adds an empty server to the pool, and returns warnings. `force` first empties a retired one.
pub(crate) async fn add(
    context: &Context,
    audit: Audit,
    addr: &str,
    force: bool,
) -> Result<Vec<String>, Failure> {
    let cluster = context.state.cluster();
    edit::add_spare(&cluster, addr)?;
    let text = |why: &str| format!("server-[{addr}] can't be added: {why}");
    let refuse = |why: &str| Kind::Unfit.failure(text(why));
    let (probe, id) = groups::probe(context, 0, addr).await?;
    // The role and the keys are checked below.
    let is_fatal = |it: &&Finding| match it {
        Finding::ReplicaOf { .. } => false,
        Finding::Owned { .. } => !force,
        _ => it.weight() > Weight::Warn,
    };
    if let Some(finding) = probe.findings.iter().find(is_fatal) {
        return Err(groups::kind_of_refusal(&probe.findings).failure(text(&finding.text(0))));
    }
    let mut peer = connect(context, addr).await?;
    let server = read(&context.polls, &peer.full_info().await?);
    let polls = polls(context, &cluster);
    let is_same = |it: &&String| {
        polls
            .server(it)
            .is_some_and(|it| it.run_id == server.run_id)
    };
    let mut others = cluster.placement().idle().filter(|it| *it != addr);
    if let Some(other) = others.find(is_same) {
        return Err(refuse(&format!("it is listed as {other} already")));
    }
    let retired = cluster.placement().retired.get(addr);
    match retired.filter(|it| it.id == id) {
        _ if server.is_blank() => release(context, addr, id).await?,
        None => return Err(refuse(NOT_BLANK)),
        Some(retired) => {
            check_emptying(context, addr, retired).map_err(|why| Failure::new(text(&why)))?;
            if !force {
                let group = retired.group;
                let why = format!("it has its copy of group-[{group}]; --force deletes those keys");
                return Err(refuse(&why));
            }
            empty(context, &audit, addr).await?;
        }
    }
    spare_marks::release(context, addr, force).await?;
    pollers::spares::once(context, addr).await;
    let name = addr.to_owned();
    let view = context
        .state
        .edit(audit, move |it| edit::add_spare(it, &name))
        .await?;
    // This claims it.
    pollers::spares::once(context, addr).await;
    let spares = survey(context, &view.cluster, |it| it.spares()).into_iter();
    let unfit = spares.filter(|it| it.addr == addr && !it.detail.is_empty());
    let warn = |it: codis_core::api::SpareStatus| format!("spare {addr} is unfit: {}", it.detail);
    Ok(unfit.map(warn).collect())
}

const NOT_BLANK: &str = "it has keys, a master or replicas. If nothing needs it, run REPLICAOF NO \
                         ONE and FLUSHALL there";

fn check_emptying(context: &Context, addr: &str, retired: &Retired) -> Result<(), String> {
    let (cluster, group) = (context.state.cluster(), retired.group);
    let checked = survey(context, &cluster, |it| it.check_emptying(addr, retired));
    checked.map_err(|why| {
        format!(
            "it may have the last copy of group-[{group}], because {why}; try again when \
             codis-admin status shows that group as well"
        )
    })
}

async fn connect(context: &Context, addr: &str) -> Result<Peer, Error> {
    Peer::connect_unchecked(addr, &context.settings.server_login(), ORDER_MAX).await
}

/// Makes a retired server an empty master that is bound to no group.
pub(crate) async fn empty(context: &Context, audit: &Audit, addr: &str) -> Result<(), Error> {
    let mut peer = context.connect(addr, ORDER_MAX).await?;
    let server = read(&context.polls, &peer.full_info().await?);
    let obstacle = if server.has_replicas {
        Some("it has replicas; detach them first".to_owned())
    } else if server.has_keys {
        let barred = why_no_flush(&mut peer).await?;
        why_needed(context, addr).await.or(barred)
    } else {
        None
    };
    if let Some(why) = obstacle {
        let text = format!("server-[{addr}] keeps its keys: {why}");
        return Err(Error::Refused(text));
    }
    orders::follow(context, audit, addr, None, ORDER_MAX).await?;
    if server.has_keys {
        flush(context, audit, &mut context.connect(addr, ORDER_MAX).await?).await?;
    }
    release(context, addr, server.id).await
}

/// Returns why the former group of a retired server may need its copy now.
async fn why_needed(context: &Context, addr: &str) -> Option<String> {
    let cluster = context.state.cluster();
    let group = cluster.placement().retired.get(addr)?.group;
    let findings = crate::watchers::stats::stats(context)
        .findings
        .unwrap_or_default();
    let mut open = findings.iter().filter(|it| it.acknowledged.is_none());
    if open.any(|it| it.code == Code::DataLost.as_str() && it.groups.contains(&group)) {
        return Some(format!(
            "group-[{group}] has lost data, which it may have; save what you need, and \
             acknowledge that finding first"
        ));
    }
    // The master may have died since the polls.
    let master = cluster.is_in_use(group).then(|| cluster.master(group))?;
    let polled = polls(context, &cluster)
        .server(master)
        .map(|it| it.run_id.clone());
    let asked = async { context.connect(master, ORDER_MAX).await?.full_info().await };
    let answer = asked.await.map(|it| read(&context.polls, &it));
    let is_serving = answer.is_ok_and(|it| it.follows.is_none() && Some(it.run_id) == polled);
    (!is_serving).then(|| {
        format!("the master of group-[{group}] is not serving, so this copy may be the last")
    })
}

/// Asks whether the dashboard may send `FLUSHALL`, with an argument that no server accepts.
async fn why_no_flush(peer: &mut Peer) -> Result<Option<String>, Error> {
    let is_barred = |why: &str| why.contains("NOPERM") || why.contains("unknown command");
    match peer.call::<Value>(cmd("FLUSHALL").arg("NOTHING")).await {
        Err(Error::Refused(why)) if is_barred(&why) => Ok(Some(format!(
            "the dashboard may not send FLUSHALL; allow that, or run codis-admin spare remove {}, \
             then REPLICAOF NO ONE and FLUSHALL there, and add it again",
            peer.addr()
        ))),
        Ok(_) | Err(Error::Refused(_)) => Ok(None),
        Err(error) => Err(error),
    }
}

async fn flush(context: &Context, audit: &Audit, peer: &mut Peer) -> Result<(), Error> {
    let replicas = setting(peer, MIN_REPLICAS).await?;
    if replicas.is_some_and(|it| it != "0") {
        crate::peers::servers::configure(context, audit, peer.addr(), (MIN_REPLICAS, 0)).await?;
    }
    let mut flush = cmd("FLUSHALL");
    flush.arg("ASYNC");
    if setting(peer, "appendonly").await?.as_deref() != Some("yes") {
        return orders::give::<Value>(context, audit, peer, &flush)
            .await
            .map(drop);
    }
    // Files that were set aside are links to the open append-only file, so it gets no FLUSHALL.
    let switch = |state| {
        cmd("CONFIG")
            .arg("SET")
            .arg("appendonly")
            .arg(state)
            .clone()
    };
    orders::give::<Value>(context, audit, peer, &switch("no")).await?;
    let flushed = orders::give::<Value>(context, audit, peer, &flush).await;
    peer.call::<Value>(&switch("yes")).await?;
    flushed?;
    until_saved(peer).await
}

/// Waits until a restart would no longer load the old keys.
async fn until_saved(peer: &mut Peer) -> Result<(), Error> {
    let deadline = Instant::now() + ORDER_MAX;
    while Instant::now() < deadline {
        let info = peer.full_info().await?;
        let fields = ["aof_rewrite_in_progress", "aof_rewrite_scheduled"];
        if fields.iter().all(|it| info.field(it) == Some("0")) {
            return Ok(());
        }
        sleep(Duration::from_millis(20)).await;
    }
    let addr = peer.addr();
    let text = format!("server-[{addr}] is empty, but has not saved that yet: try again");
    Err(Error::Refused(text))
}

/// Removes the binding that a server has from a former group.
async fn release(context: &Context, addr: &str, id: Option<ServerId>) -> Result<(), Error> {
    let (mut peer, server) = identities::inspect(context, addr).await?;
    let user = server.masteruser.clone().filter(|_| server.shown.id == id);
    let Some((binding, user)) = user.and_then(|it| Some((Binding::parse(&it)?, it))) else {
        return Ok(());
    };
    let former = context.state.cluster().identity(binding.group).cloned();
    let record = GroupIdentity {
        user,
        ..former.unwrap_or_default()
    };
    let commands = codis_topom::servers::identities::release(&server, &record);
    identities::execute(context, &mut peer, &commands).await
}
