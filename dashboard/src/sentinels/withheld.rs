//! Withholds a monitor that could undo a failover which only a silent proxy knows.

use std::collections::BTreeMap;
use std::time::Duration;

use codis_core::model::Group;
use codis_core::paths::monitor_name;
use codis_runtime::peer::{Fields, Peer};
use codis_topom::Cluster;
use codis_topom::confirm::{Standing, may_have_succeeded};
use futures_util::future::join_all;

use crate::context::Context;
use crate::keyspace;

/// How long a server may take to answer.
const ANSWER_MAX: Duration = Duration::from_secs(1);

/// Returns the admin address of a proxy that does not answer, if the product has had sentinels.
pub(super) fn silent_proxy(context: &Context, cluster: &Cluster) -> Option<String> {
    let mut proxies = cluster.proxies().filter(|_| cluster.fence().leases);
    let silent = proxies.find(|it| context.polls.proxy_answers(&it.token) != Some(true));
    silent.map(|it| it.admin_addr.clone())
}

/// Returns the monitors that a sentinel which has those in `seen` must not get, and why.
pub(super) async fn monitors(
    context: &Context,
    seen: &BTreeMap<String, Fields>,
    silent: &str,
) -> BTreeMap<String, String> {
    let cluster = context.state.cluster();
    let sentinels = &cluster.sentinel().servers;
    let polled = Vec::from_iter(sentinels.iter().filter_map(|it| context.polls.sentinel(it)));
    let check = async |group: &Group| {
        let name = monitor_name(&context.settings.product_name, group.id);
        let knowing = polled.iter().filter(|it| it.sentinel.contains_key(&name));
        let is_known = seen.contains_key(&name) || knowing.count() > sentinels.len() / 2;
        if is_known || !cluster.is_in_use(group.id) {
            return None;
        }
        let (id, rival) = (group.id, rival(context, group).await?);
        let why = format!(
            "group {id} is not monitored, because {rival} may have replaced its master, and proxy \
             {silent} does not answer; start that proxy, or remove it with codis-admin proxy \
             remove {silent} --force, which can lose the writes at {rival}"
        );
        Some((name, why))
    };
    let checked = join_all(cluster.groups().map(check)).await;
    checked.into_iter().flatten().collect()
}

/// Returns a server that may have replaced the master on record.
async fn rival<'a>(context: &Context, group: &'a Group) -> Option<&'a str> {
    let all = join_all(group.servers.iter().map(|it| standing(context, &it.addr))).await;
    let master = all.first()?.as_ref();
    let mut others = group.servers.iter().zip(&all).skip(1);
    let found = others.find(|it| {
        it.1.as_ref()
            .is_some_and(|it| may_have_succeeded(master, it))
    });
    found.map(|it| it.0.addr.as_str())
}

async fn standing(context: &Context, addr: &str) -> Option<Standing> {
    let login = context.settings.server_login();
    let mut peer = Peer::connect_as(addr, &login, ANSWER_MAX).await.ok()?;
    let mut info = peer.info().await.ok()?;
    let has_keys = !keyspace::read(&mut peer).await.ok()?.is_empty();
    let mut take = |name: &str| info.remove(name).unwrap_or_default();
    Some(Standing {
        serves: has_keys && take("role") == "master",
        history: take("master_replid"),
        history_before: take("master_replid2"),
    })
}
