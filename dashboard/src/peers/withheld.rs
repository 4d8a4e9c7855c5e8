//! Withholds a monitor, or the removal of a sentinel, that could undo a failover which the records
//! and the remaining sentinels lack.

use std::collections::BTreeMap;
use std::time::Duration;

use codis_core::api::ProxySentinels;
use codis_core::identity::MISMATCH;
use codis_core::model::Group;
use codis_core::paths::monitor_name;
use codis_core::topology::is_parked_master;
use codis_runtime::peer::{Error, Fields, Peer};
use codis_topom::sentinels::confirm::{
    Monitors, Rival, Standing, has_succeeded, proxies_remember, rival,
};
use futures_util::future::join_all;

use crate::base::failure::Failure;
use crate::peers::keyspace;
use crate::term::context::Context;

/// How long a server may take to answer.
const ANSWER_MAX: Duration = Duration::from_secs(1);

/// Returns the last poll of each proxy; `None` for one that does not answer.
pub(crate) fn proxies(context: &Context) -> Vec<Option<ProxySentinels>> {
    let cluster = context.state.cluster();
    let all = cluster.proxies();
    all.map(|it| context.polls.proxy_masters(&it.token))
        .collect()
}

/// Returns the monitors that a sentinel which has those in `seen` must not get, and why. The
/// records must have the masters that `proxies` name.
pub(crate) async fn monitors(
    context: &Context,
    seen: &BTreeMap<String, Fields>,
    proxies: &[Option<ProxySentinels>],
) -> BTreeMap<String, String> {
    let cluster = context.state.cluster();
    let check = async |group: &Group| {
        let name = monitor_name(&context.settings.product_name, group.id);
        if seen.contains_key(&name) {
            return None;
        }
        let is_monitored = count(context, group.id).present > 0;
        let servers = doubted(context, group, proxies).await?;
        let why = explain(group, rival(&servers, is_monitored)?, &servers);
        Some((
            name,
            format!("group {} is not monitored, because {why}", group.id),
        ))
    };
    let checked = join_all(cluster.groups().map(check)).await;
    checked.into_iter().flatten().collect()
}

/// Checks that the sentinels that remain after a removal undo no failover. Returns a warning for
/// each group in which only a silent server could tell.
pub(crate) async fn check_removal(context: &Context) -> Result<Vec<String>, Failure> {
    let (cluster, proxies) = (context.state.cluster(), proxies(context));
    let check = async |group| {
        let servers = doubted(context, group, &proxies).await?;
        Some((group, rival(&servers, false)?, servers))
    };
    let mut warnings = Vec::new();
    for (group, found, servers) in join_all(cluster.groups().map(check))
        .await
        .into_iter()
        .flatten()
    {
        let id = group.id;
        match found {
            Rival::Serves(_) => {
                return Err(Failure::new(format!(
                    "nothing was changed, because in group {id} {}. Before a promotion, stop the \
                     silent sentinels and proxies, and remove those proxies",
                    explain(group, found, &servers)
                )));
            }
            Rival::Silent(place) => warnings.push(format!(
                "{} does not answer: if it was promoted in group {id}, its writes since then are \
                 not served, and it sets its files aside when it returns",
                group.servers[place].addr
            )),
        }
    }
    Ok(warnings)
}

/// Counts the monitors of a group in the last polls.
pub(crate) fn count(context: &Context, group: u32) -> Monitors {
    let name = monitor_name(&context.settings.product_name, group);
    let mut count = Monitors::default();
    for addr in &context.state.cluster().sentinel().servers {
        match context.polls.sentinel(addr) {
            Some(poll) if poll.sentinel.contains_key(&name) => count.present += 1,
            Some(_) => count.absent += 1,
            None => count.silent += 1,
        }
    }
    count
}

/// Asks the servers of a group, unless the sentinels or the proxies would know of its failovers.
async fn doubted(
    context: &Context,
    group: &Group,
    proxies: &[Option<ProxySentinels>],
) -> Option<Vec<Option<Standing>>> {
    let cluster = context.state.cluster();
    let is_known = count(context, group.id).remember() || proxies_remember(proxies, group.id);
    // Outdated records may lack the slots of a group.
    let is_unused = !cluster.is_in_use(group.id) && context.lease.is_witnessed();
    if is_known || !cluster.fence().leases || is_unused {
        return None;
    }
    Some(join_all(group.servers.iter().map(|it| standing(context, &it.addr))).await)
}

fn explain(group: &Group, rival: Rival, servers: &[Option<Standing>]) -> String {
    let (Rival::Serves(place) | Rival::Silent(place)) = rival;
    let (id, master, addr) = (group.id, &group.servers[0].addr, &group.servers[place].addr);
    let promote = format!("`codis-admin group promote {id} {addr} --force`");
    let outdated = match has_succeeded(servers[0].as_ref(), servers[place].as_ref()) {
        true => "",
        false => ", or be an outdated master",
    };
    match rival {
        Rival::Serves(_) if servers[0].is_none() => format!(
            "the master {master} does not answer, and {addr} may have replaced it{outdated}; start \
             {master}. If it is permanently lost, {promote} loses the writes that only it has"
        ),
        Rival::Serves(_) => format!(
            "{addr} may have replaced its master{outdated}; start any proxy that is down, which \
             may know. Otherwise compare the keys of both servers. To keep those of {master}, as \
             after its promotion, run `codis-admin group replicate {addr} --force`. To keep those \
             of {addr}, run {promote} and then `codis-admin group replicate {master} --force`"
        ),
        Rival::Silent(_) => format!(
            "{addr} does not answer and may have replaced its \
             master; start that server, or give up its keys with `codis-admin group remove-server \
             {id} {addr}`"
        ),
    }
}

/// Returns true if `candidate` shows that it has replaced `master`.
pub(crate) async fn is_successor(context: &Context, master: &str, candidate: &str) -> bool {
    let (old, new) = tokio::join!(standing(context, master), standing(context, candidate));
    has_succeeded(old.as_ref(), new.as_ref())
}

/// Returns `None` if the server does not answer.
pub(crate) async fn standing(context: &Context, addr: &str) -> Option<Standing> {
    let ask = async {
        let login = context.settings.server_login();
        let mut peer = Peer::connect_as(addr, &login, ANSWER_MAX).await?;
        let mut info = peer.info().await?;
        let is_parked = is_parked_master(|name| info.get(name).map(String::as_str));
        let mut take = |name: &str| info.remove(name).unwrap_or_default();
        let is_master = take("role") == "master" || is_parked;
        let is_loading = take("loading") == "1";
        Ok::<_, Error>(Standing {
            history: take("master_replid"),
            history_before: take("master_replid2"),
            serves: is_master && (is_loading || !keyspace::read(&mut peer).await?.is_empty()),
        })
    };
    match ask.await {
        Ok(standing) => Some(standing),
        // Its disk has been replaced.
        Err(error) if error.to_string().contains(MISMATCH) => Some(Standing::default()),
        Err(_) => None,
    }
}
