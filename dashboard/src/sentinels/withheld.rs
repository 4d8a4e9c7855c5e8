//! Withholds a monitor, or the removal of a sentinel, that could undo a failover which the records
//! and the remaining sentinels lack.

use std::collections::BTreeMap;
use std::time::Duration;

use codis_core::api::ProxySentinels;
use codis_core::identity::MISMATCH;
use codis_core::model::Group;
use codis_core::paths::monitor_name;
use codis_runtime::peer::{Error, Fields, Peer};
use codis_topom::confirm::{Monitors, Rival, Standing, proxies_remember, rival};
use futures_util::future::join_all;

use crate::context::Context;
use crate::failure::Failure;
use crate::keyspace;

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
pub(super) async fn monitors(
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
        let found = rival(&doubted(context, group, proxies).await?, is_monitored)?;
        let why = explain(group, found);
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
        Some((
            group,
            rival(&doubted(context, group, &proxies).await?, false)?,
        ))
    };
    let mut warnings = Vec::new();
    for (group, found) in join_all(cluster.groups().map(check))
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
                    explain(group, found)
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
    if is_known || !cluster.fence().leases || !cluster.is_in_use(group.id) {
        return None;
    }
    Some(join_all(group.servers.iter().map(|it| standing(context, &it.addr))).await)
}

fn explain(group: &Group, rival: Rival) -> String {
    let (Rival::Serves(place) | Rival::Silent(place)) = rival;
    let (id, addr) = (group.id, &group.servers[place].addr);
    match rival {
        Rival::Serves(_) => format!(
            "{addr} may have replaced its master; start the \
             proxies that are down, which may know. Otherwise compare the keys of both servers: \
             `codis-admin group promote {id} {addr} --force` keeps those of {addr}, and \
             `codis-admin group replicate {addr} --force` discards them"
        ),
        Rival::Silent(_) => format!(
            "{addr} does not answer and may have replaced its \
             master; start that server, or give up its keys with `codis-admin group remove-server \
             {id} {addr}`"
        ),
    }
}

/// Returns `None` if the server does not answer.
async fn standing(context: &Context, addr: &str) -> Option<Standing> {
    let ask = async {
        let login = context.settings.server_login();
        let mut peer = Peer::connect_as(addr, &login, ANSWER_MAX).await?;
        let mut info = peer.info().await?;
        let mut take = |name: &str| info.remove(name).unwrap_or_default();
        let is_master = take("role") == "master";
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
