//! Withholds a monitor that could undo a failover which the records and the sentinels lack.

use std::collections::BTreeMap;
use std::time::Duration;

use codis_core::api::ProxySentinels;
use codis_core::identity::MISMATCH;
use codis_core::model::Group;
use codis_core::paths::monitor_name;
use codis_runtime::peer::{Error, Fields, Peer};
use codis_topom::confirm::{Rival, Standing, proxies_remember, rival};
use futures_util::future::join_all;

use crate::context::Context;
use crate::keyspace;

/// How long a server may take to answer.
const ANSWER_MAX: Duration = Duration::from_secs(1);

/// Returns the last poll of each proxy; `None` for one that does not answer.
pub(super) fn proxies(context: &Context) -> Vec<Option<ProxySentinels>> {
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
    let sentinels = &cluster.sentinel().servers;
    let polled = Vec::from_iter(sentinels.iter().filter_map(|it| context.polls.sentinel(it)));
    let check = async |group: &Group| {
        let name = monitor_name(&context.settings.product_name, group.id);
        let knowing = polled.iter().filter(|it| it.sentinel.contains_key(&name));
        let knowing = knowing.count();
        let is_known = seen.contains_key(&name)
            || knowing > sentinels.len() / 2
            || proxies_remember(proxies, group.id);
        if is_known || !cluster.fence().leases || !cluster.is_in_use(group.id) {
            return None;
        }
        let servers = join_all(group.servers.iter().map(|it| standing(context, &it.addr))).await;
        Some((name, explain(group, rival(&servers, knowing > 0)?)))
    };
    let checked = join_all(cluster.groups().map(check)).await;
    checked.into_iter().flatten().collect()
}

fn explain(group: &Group, rival: Rival) -> String {
    let (Rival::Serves(place) | Rival::Silent(place)) = rival;
    let (id, addr) = (group.id, &group.servers[place].addr);
    match rival {
        Rival::Serves(_) => format!(
            "group {id} is not monitored, because {addr} may have replaced its master; start the \
             proxies that are down, which may know. Otherwise compare the keys of both servers: \
             `codis-admin group promote {id} {addr} --force` keeps those of {addr}, and \
             `codis-admin group replicate {addr} --force` discards them"
        ),
        Rival::Silent(_) => format!(
            "group {id} is not monitored, because {addr} does not answer and may have replaced its \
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
