//! Orders to Redis servers and sentinels. Each is given within the lease and recorded with its
//! outcome.

pub(crate) mod fence;

use std::time::Duration;

use codis_core::addr::Addr;
use codis_runtime::identity;
use codis_runtime::peer::{Error, Login, Peer};
use codis_runtime::sentinels;
use codis_topom::servers::orders::{Order, guarded_group};
use redis::{Cmd, FromRedisValue};
use tokio::time::Instant;

use self::fence::Setback;
use crate::peers::addresses::{address_for, has_several_ips, is_loopback};
pub(crate) use crate::peers::servers::may_order;
use crate::term::context::Context;
use crate::term::state::Audit;

/// What follows one of these words in a command is a secret.
const SECRETS: [&str; 2] = ["auth-pass", "masterauth"];
/// The time between two attempts to change a role.
const RETRY: Duration = Duration::from_millis(100);
/// A failover may have overtaken an order that has taken longer.
const LATE_AFTER: Duration = Duration::from_secs(1);

/// Makes `server` a replica of `master`, or a master if that is `None`. In a group with an in-sync
/// set, the order passes the order fence.
///
/// # Errors
/// The order is not safe, or the server did not take it within `limit`.
pub(crate) async fn follow(
    context: &Context,
    audit: &Audit,
    server: &str,
    master: Option<&str>,
    limit: Duration,
) -> Result<(), Error> {
    change_role(context, audit, server, master, limit, false).await
}

/// Like [`follow`] for a sync action, which an operator may have forced. If a failover overtakes
/// the action, it applies to the new master.
pub(crate) async fn sync(
    context: &Context,
    audit: &Audit,
    server: &str,
    master: Option<&str>,
    limit: Duration,
) -> Result<(), Error> {
    let is_forced = context.polls.notes().forced_syncs.remove(server);
    let began = Instant::now();
    let outcome = change_role(context, audit, server, master, limit, is_forced).await;
    if outcome.is_ok()
        && began.elapsed() > LATE_AFTER
        && let Some(group) = guarded_group(&context.state.cluster(), server)
        && let Some(master) = master
    {
        // This process may have been paused, and then has yet to hear of a new master.
        let mut views = context.state.subscribe();
        let has_changed = views.wait_for(|view| view.cluster.master(group) != master);
        drop(tokio::time::timeout(LATE_AFTER, has_changed).await);
    }
    let cluster = context.state.cluster();
    let is_overtaken = master.is_some() && guarded_group(&cluster, server).is_some();
    let current = cluster
        .find_server(server)
        .map(|(group, _)| cluster.master(group.id));
    match current.filter(|it| is_overtaken && Some(*it) != master) {
        Some(promoted) if promoted == server => Ok(()),
        // An order that has run leaves the server behind the former master, where no sentinel
        // discovers it.
        Some(promoted) => {
            let repeated = follow(context, audit, server, Some(promoted), limit).await;
            outcome.or(repeated)
        }
        None => outcome,
    }
}

async fn change_role(
    context: &Context,
    audit: &Audit,
    server: &str,
    master: Option<&str>,
    limit: Duration,
    is_forced: bool,
) -> Result<(), Error> {
    let resolved = for_replicas(context, server, master).await;
    let target = resolved.as_deref().or(master);
    let words = match target.map(|master| (master, master.parse::<Addr>())) {
        None => "SLAVEOF NO ONE".to_owned(),
        Some((_, Ok(addr))) => format!("SLAVEOF {} {}", addr.host(), addr.port()),
        Some((text, Err(_))) => format!("SLAVEOF {text}"),
    };
    let order = || Order::of(&context.state.cluster(), server, master);
    let attempt = || async {
        let peer = match is_forced {
            true => context.connect(server, limit).await?,
            false => fence::open(context, server, order(), master, limit).await?,
        };
        Ok::<_, Setback>(send_role(context, peer, target).await?)
    };
    let work = async {
        let mut failed_at = None;
        loop {
            let outcome = attempt().await;
            let may_repeat = matches!(outcome, Err(Setback::Passing(_)))
                && !is_forced
                && guarded_group(&context.state.cluster(), server)
                    .and(order())
                    .is_some()
                && failed_at.get_or_insert_with(Instant::now).elapsed() < limit / 2;
            if !may_repeat {
                return outcome.map_err(Error::from);
            }
            tokio::time::sleep(RETRY).await;
        }
    };
    context
        .audit
        .ordered(audit, server, words, Box::pin(work))
        .await
}

/// Sends a change of role, and closes the connection.
async fn send_role(context: &Context, mut peer: Peer, master: Option<&str>) -> Result<(), Error> {
    let login = context.settings.server_login();
    // A bound server needs a `masterauth`, even if the product has no password.
    let is_identified = identity::expected(peer.addr()).is_some();
    let masterauth = login
        .masterauth()
        .filter(|it| !(it.is_empty() && is_identified));
    may_order(context)?;
    match peer.follow(master, masterauth).await {
        Err(Error::Refused(why)) if is_discarded(&why) => {
            let server = peer.addr();
            tracing::info!(server, why, "changing the role without a transaction");
            follow_singly(&mut peer, master, masterauth).await
        }
        outcome => outcome,
    }
}

/// Returns the IP address of a master that the sentinels know by name. They repoint its replicas
/// when it moves, and a replica would block while it resolves the name.
///
/// Sentinels know a loopback name only by its address, also those that are added later.
///
/// A replica also gets the address of a name that has several, because it would dial only one.
async fn for_replicas(context: &Context, server: &str, master: Option<&str>) -> Option<String> {
    let cluster = context.state.cluster();
    let has_id = identity::expected(master?).is_some();
    let (master, server): (Addr, Addr) = (master?.parse().ok()?, server.parse().ok()?);
    let is_local = is_loopback(&master).await;
    let is_followed = has_id && (cluster.has_sentinels() || is_local && is_loopback(&server).await);
    if !is_followed && (is_local || !has_several_ips(&master).await) {
        return None;
    }
    let ip = address_for(&master, &cluster.sentinel().servers)
        .await
        .ok()?;
    Some(Addr::new(ip, master.port()).to_string())
}

/// Sends the parts of a change of role one by one. Only `SLAVEOF` must succeed.
async fn follow_singly(
    peer: &mut Peer,
    master: Option<&str>,
    masterauth: Option<&str>,
) -> Result<(), Error> {
    if let Some(password) = masterauth {
        let words = ["CONFIG", "SET", "masterauth", password];
        try_part(peer, &words, "the server keeps its old masterauth").await;
    }
    let () = match peer.call(&slaveof("SLAVEOF", master)?).await {
        Err(Error::Refused(why)) if is_discarded(&why) => {
            peer.call(&slaveof("REPLICAOF", master)?).await?
        }
        outcome => outcome?,
    };
    try_part(peer, &["CONFIG", "REWRITE"], "the new role is not saved").await;
    let kill = ["CLIENT", "KILL", "TYPE", "normal"];
    try_part(peer, &kill, "the server's clients stay connected").await;
    Ok(())
}

/// Sends an optional part of a change of role, and logs `effect` if it fails.
async fn try_part(peer: &mut Peer, words: &[&str], effect: &str) {
    if let Err(error) = peer.call::<redis::Value>(Cmd::new().arg(words)).await {
        // The reply to an unknown command quotes its arguments, which may include the password.
        let error = error.to_string();
        let error = error.split(", with args").next().unwrap_or_default();
        tracing::warn!(server = peer.addr(), error, "{effect}");
    }
}

/// Returns true if a transaction did not run because the server refused a part of it. The command
/// may be renamed or forbidden, and a master above `maxmemory` refuses to queue any command.
fn is_discarded(why: &str) -> bool {
    why.contains("EXECABORT") || why.to_lowercase().contains("unknown command")
}

/// Builds `SLAVEOF` or `REPLICAOF`, depending on `name`.
fn slaveof(name: &str, master: Option<&str>) -> Result<Cmd, Error> {
    let mut command = redis::cmd(name);
    match master.map(str::parse::<Addr>) {
        None => command.arg("NO").arg("ONE"),
        Some(Ok(addr)) => command.arg(addr.host()).arg(addr.port()),
        Some(Err(error)) => return Err(Error::Refused(error.to_string())),
    };
    Ok(command)
}

/// Sends one command to the sentinel at `to`.
///
/// # Errors
/// It did not take it, or not within `limit`.
pub(crate) async fn send<T: FromRedisValue>(
    context: &Context,
    audit: &Audit,
    (to, login): (&str, &Login),
    limit: Duration,
    command: &Cmd,
) -> Result<T, Error> {
    let work = async {
        let mut peer = sentinels::connect(to, login, limit).await?;
        may_order(context)?;
        peer.call(command).await
    };
    context.audit.ordered(audit, to, words(command), work).await
}

/// Sends one command over an open connection.
///
/// # Errors
/// The peer did not take it.
pub(crate) async fn give<T: FromRedisValue>(
    context: &Context,
    audit: &Audit,
    peer: &mut Peer,
    command: &Cmd,
) -> Result<T, Error> {
    let to = peer.addr().to_owned();
    let work = async {
        may_order(context)?;
        peer.call(command).await
    };
    context
        .audit
        .ordered(audit, &to, words(command), work)
        .await
}

/// A command as people read it.
fn words(command: &Cmd) -> String {
    let mut words: Vec<String> = Vec::new();
    for argument in command.args_iter() {
        let word = match argument {
            redis::Arg::Simple(bytes) => String::from_utf8_lossy(bytes).into_owned(),
            _ => "?".to_owned(),
        };
        let hides = words
            .last()
            .is_some_and(|last| SECRETS.contains(&last.as_str()));
        words.push(match word.as_str() {
            "" => "\"\"".to_owned(),
            _ if hides => "***".to_owned(),
            _ => word,
        });
    }
    words.join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_show_no_secret() {
        let mut command = redis::cmd("SENTINEL");
        command.arg("SET").arg("p-1").arg("auth-pass").arg("hush");
        command.arg("quorum").arg(2);
        assert_eq!(words(&command), "SENTINEL SET p-1 auth-pass *** quorum 2");
        let mut none = redis::cmd("SENTINEL");
        none.arg("SET").arg("p-1").arg("auth-pass").arg("");
        assert_eq!(words(&none), "SENTINEL SET p-1 auth-pass \"\"");
    }
}
