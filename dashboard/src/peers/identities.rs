//! Inspects the servers of each group, and executes the plans of
//! [`codis_topom::servers::identities`].

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use codis_core::identity::Shown;
use codis_core::records::GroupIdentity;
use codis_runtime::beat;
use codis_runtime::identity;
use codis_runtime::peer::{Error, Login, Peer};
use codis_topom::Cluster;
use codis_topom::servers::identities::{self, Command, Facts, Inspected, Users};
use futures_util::future::join_all;
use redis::{Cmd, Value, cmd};
use tokio::time::Instant;

use crate::base::task_per_key::Keyed;
use crate::peers::orders::may_order;
use crate::peers::servers::ANSWER_MAX;
use crate::term::context::Context;
use crate::term::state::Audit;

/// How often the records and polls are checked for a reason to inspect a group.
const CHECK_EVERY: Duration = Duration::from_millis(250);
/// How often a group is inspected while one of its servers or links is down, or a command failed.
const RETRY_EVERY: Duration = Duration::from_secs(1);
/// How often it is inspected otherwise, because passwords may have changed.
const INSPECT_EVERY: Duration = Duration::from_secs(10);

/// The result of one inspection of a group.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Inspection {
    /// All servers have answered, and there was nothing to do.
    Settled,
    /// A server has not answered. Its polls need not show that: `REPLICAOF` disconnects clients.
    Incomplete,
    /// Servers or the record have changed, so the next step may be due.
    Advanced,
}

/// Makes new connections check the ids in these records.
pub(crate) fn expect(cluster: &Cluster) {
    let ids = cluster.server_ids().map(|(addr, id)| (addr.clone(), id));
    let retired = cluster.placement().retired.iter();
    let retired = retired.filter_map(|(addr, it)| Some((addr.clone(), it.id?)));
    identity::expect(retired.chain(ids).collect());
}

/// Runs a task for each group, and releases the servers that are removed.
pub(crate) async fn manage(context: Arc<Context>) {
    let (mut views, mut groups) = (context.state.subscribe(), Keyed::default());
    let mut before = context.state.cluster();
    loop {
        let cluster = views.borrow_and_update().cluster.clone();
        groups.update(cluster.groups().map(|it| it.id), |id| {
            tokio::spawn(manage_group(context.clone(), id))
        });
        if before.identities() != cluster.identities() {
            release_removed(&context, &before, &cluster).await;
        }
        before = cluster;
        if views.changed().await.is_err() {
            return;
        }
    }
}

async fn release_removed(context: &Context, before: &Cluster, now: &Cluster) {
    for record in before.identities().groups.values() {
        // A retired server stays bound, so that its next start finds out that it was replaced.
        let is_free = |addr: &String| {
            now.find_server(addr).is_none() && !now.placement().retired.contains_key(addr)
        };
        for (addr, id) in record.servers.iter().filter(|it| is_free(it.0)) {
            let released = async {
                let (mut peer, server) = inspect(context, addr).await?;
                let is_same = server.shown.id == Some(*id);
                let commands = is_same.then(|| identities::release(&server, record));
                execute(context, &mut peer, &commands.unwrap_or_default()).await
            };
            if let Err(error) = released.await {
                tracing::warn!(
                    server = addr,
                    %error,
                    "the removed server stays bound to its group until it is added to another one"
                );
            }
        }
    }
}

async fn manage_group(context: Arc<Context>, group: u32) {
    let (mut last, mut inspected, mut period) = (None, Instant::now(), INSPECT_EVERY);
    let mut failure = None;
    loop {
        let cluster = context.state.cluster();
        let servers = cluster.group(group).into_iter().flat_map(|it| &it.servers);
        let polls: Vec<_> = servers
            .map(|it| context.polls.identity_of(&it.addr))
            .collect();
        let has_ids =
            cluster.identity(group).is_some() || polls.iter().flatten().any(|it| it.has_id);
        let is_whole = polls
            .iter()
            .all(|it| it.as_ref().is_some_and(|it| it.is_linked));
        let seen = Some((cluster.identity(group).cloned(), polls));
        if has_ids && (seen != last || inspected.elapsed() >= period) {
            let outcome = step(&context, &cluster, group).await;
            let is_settled = is_whole && outcome == Ok(Inspection::Settled);
            period = if is_settled {
                INSPECT_EVERY
            } else {
                RETRY_EVERY
            };
            last = seen.filter(|_| outcome != Ok(Inspection::Advanced));
            inspected = Instant::now();
            let error = outcome.err();
            if let Some(error) = error.as_ref().filter(|_| error != failure) {
                tracing::warn!(
                    group,
                    error,
                    "cannot bind the servers to their group; retrying"
                );
            }
            failure = error;
        } else if !has_ids {
            context.polls.set_unbound(group, None);
        }
        beat::next(CHECK_EVERY).await;
    }
}

/// Executes one plan.
async fn step(context: &Context, cluster: &Cluster, group: u32) -> Result<Inspection, String> {
    let stored = cluster.identity(group).cloned();
    let record = stored.clone().unwrap_or_default();
    let addrs = cluster.group(group).into_iter().flat_map(|it| &it.servers);
    let asked = addrs.map(async |it| Some((&it.addr, inspect(context, &it.addr).await.ok()?)));
    let answers = join_all(asked).await;
    let (count, mut peers, mut servers) = (answers.len(), BTreeMap::new(), BTreeMap::new());
    for (addr, (peer, server)) in answers.into_iter().flatten() {
        peers.insert(addr, peer);
        servers.insert(addr.clone(), server);
    }
    try_logins(&record, &mut servers).await;
    let login = context.settings.server_login();
    let facts = Facts {
        product: &context.settings.product_name,
        group,
        servers: &servers,
        masterauth: login.masterauth().unwrap_or_default(),
        random: identity::random().map_err(|error| error.to_string())?,
    };
    let plan = identities::plan(cluster, &facts);
    let mut outcome = Ok(match plan.commands.is_empty() {
        true if servers.len() == count => Inspection::Settled,
        true => Inspection::Incomplete,
        false => Inspection::Advanced,
    });
    for (addr, commands) in &plan.commands {
        if let Some(peer) = peers.get_mut(addr)
            && let Err(error) = execute(context, peer, commands).await
        {
            outcome = Err(format!("{addr}: {error}"));
        }
    }
    if let Some(record) = plan.record {
        let store = move |it: &Cluster| Ok(identities::store(it, group, stored.as_ref(), record));
        let stored = context
            .state
            .edit(Audit::own(format!("group/identify {group}")), store);
        return stored
            .await
            .map(|_| Inspection::Advanced)
            .map_err(|error| error.to_string());
    }
    let obstacle = plan.obstacle.map(|addr| (addr, record.user.clone()));
    context.polls.set_unbound(group, obstacle);
    outcome
}

/// Asks the process at `addr` who it is. Its commands must use the returned connection.
pub(crate) async fn inspect(context: &Context, addr: &str) -> Result<(Peer, Inspected), Error> {
    let login = context.settings.server_login();
    let mut peer = Peer::connect_unchecked(addr, &login, ANSWER_MAX).await?;
    let info: String = peer.call(Cmd::new().arg(&identity::COMMAND)).await?;
    let mut server = Inspected {
        shown: Shown::of_info(&info),
        ..Inspected::default()
    };
    if server.shown.id.is_none() {
        return Ok((peer, server));
    }
    server.masteruser = setting(&mut peer, "masteruser").await?;
    server.masterauth = setting(&mut peer, "masterauth").await?.unwrap_or_default();
    // A user of its own has no rights for users, and each attempt would be in the `ACL LOG`.
    let is_default = matches!(login.user.as_str(), "" | "default");
    if is_default
        && setting(&mut peer, "aclfile")
            .await?
            .is_some_and(|it| it.is_empty())
    {
        let users: Option<Vec<String>> = optional(peer.call(cmd("ACL").arg("LIST")).await)?;
        server.users = users.as_deref().map(Users::parse);
    }
    Ok((peer, server))
}

/// Tries the group's login at the servers whose users are the operator's. That happens only once
/// the operator has bound one of them, because a failed login looks like an attack.
async fn try_logins(record: &GroupIdentity, servers: &mut BTreeMap<String, Inspected>) {
    let is_member = |addr: &str, it: &Inspected| {
        it.shown.id.is_some() && it.shown.id.as_ref() == record.servers.get(addr)
    };
    let has_user = |it: &Inspected| it.masteruser.as_ref() == Some(&record.user);
    if !record.is_bound && !servers.values().any(has_user) {
        return;
    }
    let mut silent = Vec::new();
    for (addr, server) in servers
        .iter_mut()
        .filter(|(addr, it)| is_member(addr, it) && it.users.is_none())
    {
        let login = Login::new(&record.user, &server.masterauth);
        match Peer::connect_unchecked(addr, &login, ANSWER_MAX).await {
            Ok(_) => server.accepts_login = !server.masterauth.is_empty(),
            Err(Error::WrongPassword { .. } | Error::Refused(_)) => {}
            Err(Error::TimedOut { .. } | Error::Broken { .. }) => silent.push(addr.clone()),
        }
    }
    servers.retain(|addr, _| !silent.contains(addr));
}

/// Returns the value of a setting; `None` if the server lacks it, or refuses to show it.
pub(crate) async fn setting(peer: &mut Peer, name: &str) -> Result<Option<String>, Error> {
    let pair: Option<Vec<String>> = optional(peer.call(cmd("CONFIG").arg("GET").arg(name)).await)?;
    Ok(pair.and_then(|it| it.into_iter().nth(1)))
}

/// Turns a lasting refusal into `None`.
fn optional<T>(reply: Result<T, Error>) -> Result<Option<T>, Error> {
    match reply {
        Err(error) if error.is_refusal() && !error.is_state() => Ok(None),
        reply => reply.map(Some),
    }
}

pub(crate) async fn execute(
    context: &Context,
    peer: &mut Peer,
    commands: &[Command],
) -> Result<(), Error> {
    if commands.is_empty() {
        return Ok(());
    }
    let addr = peer.addr().to_owned();
    // The later words are passwords or their hashes.
    let shown: Vec<String> = commands.iter().map(|it| it[..3].join(" ")).collect();
    let work = async {
        for command in commands {
            may_order(context)?;
            peer.call::<Value>(Cmd::new().arg(command)).await?;
        }
        peer.call::<Value>(cmd("CONFIG").arg("REWRITE"))
            .await
            .map(drop)
    };
    let audit = Audit::own(format!("group/bind {addr}"));
    context
        .audit
        .ordered(&audit, &addr, shown.join("; "), work)
        .await
}
