//! Edits that register and remove proxies.

use codis_core::addr::Addr;
use codis_core::model::Proxy;

use super::Edit;
use crate::{Change, Cluster, Refusal};

/// Registers a proxy under the next id; a known token is refused.
pub fn create_proxy(cluster: &Cluster, proxy: Proxy) -> Edit {
    if cluster.proxy(&proxy.token).is_ok() {
        return Err(Refusal::ProxyExists(proxy.token));
    }
    online_proxy(cluster, proxy)
}

/// Registers a proxy, or refreshes the record of a known one, which keeps its id. This cancels a
/// pending removal. It replaces any other proxy on record at its admin address, which no call
/// could reach any more.
pub fn online_proxy(cluster: &Cluster, proxy: Proxy) -> Edit {
    let known = cluster.proxy(&proxy.token).ok();
    let next = || cluster.proxies().map(|p| p.id).max().unwrap_or(0) + 1;
    let id = known.map_or_else(next, |p| p.id);
    let proxy = Proxy { id, ..proxy };
    let stays = without_leaving(cluster, &proxy.token);
    let is_replaced = |it: &&Proxy| {
        it.token != proxy.token && !it.admin_addr.is_empty() && it.admin_addr == proxy.admin_addr
    };
    let replaced = cluster.proxies().filter(is_replaced);
    let replaced: Vec<_> = replaced
        .map(|it| Change::DeleteProxy(it.token.clone()))
        .collect();
    let put = (known != Some(&proxy)).then_some(Change::PutProxy(proxy));
    Ok(put.into_iter().chain(stays).chain(replaced).collect())
}

/// Returns the silent proxies that have a successor: a later one that answers, with the same host
/// name and port. `answers` returns the result of a proxy's last poll.
pub fn superseded_proxies(
    cluster: &Cluster,
    answers: impl Fn(&str) -> Option<bool>,
) -> Vec<String> {
    let port = |it: &Proxy| it.admin_addr.parse::<Addr>().ok().map(|it| it.port());
    let succeeds = |new: &Proxy, old: &Proxy| {
        let is_unique = !old.hostname.is_empty() && !old.hostname.starts_with("localhost");
        is_unique
            && new.id > old.id
            && (&new.hostname, port(new)) == (&old.hostname, port(old))
            && answers(&new.token) == Some(true)
    };
    let silent = cluster
        .proxies()
        .filter(|it| answers(&it.token) == Some(false));
    let superseded = silent.filter(|old| cluster.proxies().any(|new| succeeds(new, old)));
    superseded.map(|it| it.token.clone()).collect()
}

/// Records that a proxy is about to be shut down and then removed; with `force`, even if it does
/// not answer.
pub fn leave_proxy(cluster: &Cluster, token: &str, force: bool) -> Edit {
    let proxy = cluster.proxy(token)?;
    let mut leaving = cluster.leaving_proxies().clone();
    if leaving.proxies.insert(proxy.token.clone(), force) == Some(force) {
        return Ok(Vec::new());
    }
    Ok(vec![Change::PutLeavingProxies(leaving)])
}

/// Cancels the removal of a proxy.
pub fn keep_proxy(cluster: &Cluster, token: &str) -> Edit {
    Ok(without_leaving(cluster, token).into_iter().collect())
}

/// Deletes a proxy's record.
pub fn remove_proxy(cluster: &Cluster, token: &str) -> Edit {
    let proxy = cluster.proxy(token)?;
    let gone = Change::DeleteProxy(proxy.token.clone());
    let left = without_leaving(cluster, token);
    Ok(std::iter::once(gone).chain(left).collect())
}

fn without_leaving(cluster: &Cluster, token: &str) -> Option<Change> {
    let mut leaving = cluster.leaving_proxies().clone();
    leaving.proxies.remove(token)?;
    Some(Change::PutLeavingProxies(leaving))
}
