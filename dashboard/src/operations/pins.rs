//! Checks the proxies and the masters before pins change. [`codis_topom::slots::pins`] decides.

use std::time::Duration;

use codis_core::model::Proxy;
use codis_runtime::peer::{Error, Peer};
use codis_topom::Refusal;
use futures_util::future::{join, join_all};

use crate::base::failure::Failure;
use crate::peers::keyspace;
use crate::term::context::Context;

/// How long a process may take for its first response, before any slot is held.
const GREET_MAX: Duration = Duration::from_millis(700);
/// How long a master that has responded may take for a further command.
const ANSWER_MAX: Duration = Duration::from_millis(1500);
/// How the connections of a running import appear in `CLIENT LIST`.
const IMPORT_CLIENT: &str = " name=codis-import:";

/// Checks that the pins of `databases` may change. `is_held` says that clients are waiting.
pub(crate) async fn check(
    context: &Context,
    databases: &[u16],
    is_pinning: bool,
    is_held: bool,
) -> Result<(), Failure> {
    let cluster = context.state.cluster();
    let proxies = cluster.proxies().filter(|_| !is_held).map(async |proxy| {
        let is_covered = cluster.fence().leases && cluster.fence().proxies.contains(&proxy.token);
        match supports_pins(context, proxy).await {
            Ok(true) => Ok(()),
            Ok(false) => Err(Failure::new(unsupported(proxy))),
            Err(_) if is_covered => Ok(()),
            Err(_) => Err(Refusal::ProxyNotHeld(proxy.token.clone()).into()),
        }
    });
    let groups = cluster.groups().filter(|group| !group.servers.is_empty());
    let masters = groups.map(async |group| {
        let (id, addr) = (group.id, cluster.master(group.id));
        let limit = if is_held { ANSWER_MAX } else { GREET_MAX };
        let problem = match problem_of(context, (addr, limit), databases, is_pinning).await {
            Ok(None) => return Ok(()),
            Ok(Some(problem)) => problem,
            Err(error) => format!("cannot be checked ({error}): try again when it responds"),
        };
        Err(Failure::new(format!(
            "server-[{addr}] of group-[{id}] {problem}"
        )))
    });
    let (proxies, masters) = join(join_all(proxies), join_all(masters)).await;
    masters.into_iter().chain(proxies).collect()
}

/// Refuses a proxy that does not support pins, if the product has any.
pub(crate) async fn check_proxy(context: &Context, proxy: &Proxy) -> Result<(), String> {
    if !context.state.cluster().has_pins() {
        return Ok(());
    }
    let stats = context.proxies.stats_line(proxy).ask().await;
    match stats.map_err(|error| error.to_string())?.pins {
        true => Ok(()),
        false => Err(unsupported(proxy)),
    }
}

async fn supports_pins(context: &Context, proxy: &Proxy) -> Result<bool, ()> {
    let mut line = context.proxies.stats_line(proxy);
    let asked = tokio::time::timeout(GREET_MAX, line.ask()).await;
    Ok(asked.map_err(drop)?.map_err(drop)?.pins)
}

fn unsupported(proxy: &Proxy) -> String {
    let addr = &proxy.admin_addr;
    format!("proxy@{addr} does not support pinned databases: upgrade it")
}

/// Returns why a master forbids the change, as the rest of a sentence about it.
async fn problem_of(
    context: &Context,
    (addr, limit): (&str, Duration),
    databases: &[u16],
    is_pinning: bool,
) -> Result<Option<String>, Error> {
    let greeted = async {
        let mut peer = context.connect(addr, ANSWER_MAX).await?;
        Ok::<_, Error>((peer.info().await?, peer))
    };
    let late = |_| Error::TimedOut {
        addr: addr.to_owned(),
    };
    let (info, mut peer) = tokio::time::timeout(limit, greeted).await.map_err(late)??;
    let field = |name: &str| info.get(name).map_or("", String::as_str);
    if field("role") != "master" || field("loading") == "1" {
        return Ok(Some(
            "is loading or is not the master: try again when the group is healthy".to_owned(),
        ));
    }
    let counts = keyspace::read(&mut peer).await?;
    let keys_of = |db: &u16| Some((*db, *counts.get(&u32::from(*db)).filter(|it| **it > 0)?));
    if let Some((db, keys)) = databases.iter().find_map(keys_of) {
        return Ok(Some(format!(
            "has {keys} keys in database {db}: a pin changes only while its database is empty; \
             delete the keys, or use another database"
        )));
    }
    let clients: Option<String> =
        unless_refused(peer.call(redis::cmd("CLIENT").arg("LIST")).await)?;
    if clients.is_some_and(|list| list.contains(IMPORT_CLIENT)) {
        return Ok(Some(
            "is the target of an import: try again when it has ended".to_owned(),
        ));
    }
    let Some(last) = databases.iter().max().filter(|_| is_pinning) else {
        return Ok(None);
    };
    if unless_refused::<()>(peer.call(redis::cmd("SELECT").arg(last)).await)?.is_none() {
        return Ok(Some(format!(
            "has no database {last}: raise `databases` of all servers, and \
             backend_number_databases of all proxies"
        )));
    }
    Ok(is_codis_server(&mut peer).await?.then(|| {
        "is codis-server 3.2, which does not support pinned databases: replace it with Redis or \
         Valkey"
            .to_owned()
    }))
}

/// Returns true if the server has the slot commands of codis-server 3.2.
pub(crate) async fn is_codis_server(peer: &mut Peer) -> Result<bool, Error> {
    let slots = peer.call::<redis::Value>(&redis::cmd("SLOTSINFO")).await;
    Ok(unless_refused(slots)?.is_some())
}

/// Turns an error reply into `None`, unless it reports a missing right or a passing state.
fn unless_refused<T>(reply: Result<T, Error>) -> Result<Option<T>, Error> {
    match reply {
        Err(error) if error.is_refusal() && !error.is_denial() && !error.is_state() => Ok(None),
        reply => reply.map(Some),
    }
}
