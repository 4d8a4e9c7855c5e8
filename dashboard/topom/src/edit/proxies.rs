//! Edits that register and remove proxies.

use std::collections::{BTreeMap, BTreeSet};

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

/// The proxies that have registered during this term, and may be the successors of others.
#[derive(Debug)]
pub struct Newcomers {
    /// The tokens on record at the last check.
    known: BTreeSet<String>,
    /// Each newcomer with the proxies of its host name and port that have been silent since.
    predecessors: BTreeMap<String, BTreeSet<String>>,
}

impl Newcomers {
    /// Starts with the records at the start of a term.
    pub fn new(cluster: &Cluster) -> Self {
        Self {
            known: cluster.proxies().map(|it| it.token.clone()).collect(),
            predecessors: BTreeMap::new(),
        }
    }

    /// Returns the silent proxies whose successor answers. Two proxies that have run side by side
    /// are on different machines, even if those have one name. `answers` returns the result of a
    /// proxy's last poll, which must be newer than the previous call.
    pub fn superseded(
        &mut self,
        cluster: &Cluster,
        answers: impl Fn(&str) -> Option<bool>,
    ) -> Vec<String> {
        let mut found = BTreeSet::new();
        self.predecessors.retain(|new, olds| {
            olds.retain(|old| cluster.proxy(old).is_ok() && answers(old) != Some(true));
            let silent = olds.iter().filter(|old| answers(old) == Some(false));
            found.extend(silent.filter(|_| answers(new) == Some(true)).cloned());
            !olds.is_empty() && cluster.proxy(new).is_ok()
        });
        let port = |it: &Proxy| it.admin_addr.parse::<Addr>().ok().map(|it| it.port());
        let is_named =
            |it: &Proxy| !it.hostname.is_empty() && !it.hostname.starts_with("localhost");
        for new in cluster
            .proxies()
            .filter(|it| is_named(it) && !self.known.contains(&it.token))
        {
            let olds = cluster.proxies().filter(|old| {
                old.id < new.id && (&new.hostname, port(new)) == (&old.hostname, port(old))
            });
            let olds = olds.map(|it| it.token.clone()).collect();
            self.predecessors.insert(new.token.clone(), olds);
        }
        self.known = cluster.proxies().map(|it| it.token.clone()).collect();
        found.into_iter().collect()
    }
}

/// Records that a proxy is about to be shut down and then removed; with `force`, even if it does
/// not answer.
pub(crate) fn leave_proxy(cluster: &Cluster, token: &str, force: bool) -> Edit {
    let proxy = cluster.proxy(token)?;
    let mut leaving = cluster.leaving_proxies().clone();
    if leaving.proxies.insert(proxy.token.clone(), force) == Some(force) {
        return Ok(Vec::new());
    }
    Ok(vec![Change::PutLeavingProxies(leaving)])
}

/// Cancels the removal of a proxy.
pub(crate) fn keep_proxy(cluster: &Cluster, token: &str) -> Edit {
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

#[cfg(test)]
mod tests {
    use super::*;

    /// Registers a second proxy of one host name, and returns what each later check finds.
    fn found(first_answers: &[bool]) -> Vec<usize> {
        let mut cluster = Cluster::default();
        let proxy = |id: u32| Proxy {
            id,
            token: id.to_string(),
            admin_addr: format!("10.0.0.{id}:11080"),
            hostname: "clone".to_owned(),
            ..Proxy::default()
        };
        cluster.apply(&Change::PutProxy(proxy(1)));
        let mut newcomers = Newcomers::new(&cluster);
        cluster.apply(&Change::PutProxy(proxy(2)));
        let check = |is_up: &bool| {
            newcomers
                .superseded(&cluster, |it| Some(it == "2" || *is_up))
                .len()
        };
        first_answers.iter().map(check).collect()
    }

    #[test]
    fn a_proxy_that_has_run_beside_a_newer_one_is_never_superseded() {
        assert_eq!(found(&[true, false, false]), [0, 1, 1]);
        assert_eq!(found(&[true, true, false]), [0, 0, 0]);
    }
}
