//! Edits of the list of sentinels.

use codis_core::addr::Addr;
use codis_core::model::Sentinel;
use codis_core::records::LeavingSentinels;

use super::{Edit, change_placement};
use crate::{Change, Cluster, Refusal};

/// The most removed sentinels that the records remember.
const REMOVED_MAX: usize = 64;

/// Adds a sentinel that has answered. This cancels a pending removal.
pub fn add_sentinel(cluster: &Cluster, addr: &str) -> Edit {
    if !addr.parse::<Addr>().is_ok_and(|addr| addr.port() > 0) {
        return Err(Refusal::BadSentinelAddress);
    }
    let mut sentinel = cluster.sentinel().clone();
    if sentinel.servers.iter().any(|server| server == addr) {
        return Err(Refusal::SentinelExists(addr.to_owned()));
    }
    sentinel.servers.push(addr.to_owned());
    sentinel.out_of_sync = true;
    let mut changes = vec![Change::PutSentinel(sentinel)];
    changes.extend(without_leaving(cluster, addr));
    changes.extend(change_placement(cluster, |it| it.set_removed(addr, false)));
    Ok(changes)
}

/// Removes a sentinel from the list. Until [`sentinel_left`], the records note that it must stop
/// monitoring the product, so that the next leader can finish the removal.
pub fn remove_sentinel(cluster: &Cluster, addr: &str) -> Edit {
    let mut sentinel = cluster.sentinel().clone();
    let before = sentinel.servers.len();
    sentinel.servers.retain(|server| server != addr);
    if sentinel.servers.len() == before {
        return Err(Refusal::SentinelMissing(addr.to_owned()));
    }
    sentinel.out_of_sync = true;
    let mut leaving = cluster.leaving().clone();
    leaving.servers.retain(|server| server != addr);
    leaving.servers.push(addr.to_owned());
    Ok(vec![
        Change::PutSentinel(sentinel),
        Change::PutLeaving(leaving),
    ])
}

/// Records that a removed sentinel has stopped monitoring the product, or does not need to.
pub fn sentinel_left(cluster: &Cluster, addr: &str) -> Edit {
    Ok(without_leaving(cluster, addr).into_iter().collect())
}

/// Like [`sentinel_left`] for one that has not confirmed that. The others must ignore it.
pub(crate) fn abandon_sentinel(cluster: &Cluster, addr: &str) -> Edit {
    let mut changes = sentinel_left(cluster, addr)?;
    changes.extend(change_placement(cluster, |record| {
        let surplus = record.removed_sentinels().nth(REMOVED_MAX - 1);
        if let Some(surplus) = surplus.map(str::to_owned) {
            record.set_removed(&surplus, false);
        }
        record.set_removed(addr, true);
    }));
    Ok(changes)
}

fn without_leaving(cluster: &Cluster, addr: &str) -> Option<Change> {
    let mut servers = cluster.leaving().servers.clone();
    let before = servers.len();
    servers.retain(|server| server != addr);
    (servers.len() < before).then_some(Change::PutLeaving(LeavingSentinels { servers }))
}

/// Records whether sentinels and proxies are in sync with the records.
pub fn mark_sentinels(cluster: &Cluster, out_of_sync: bool) -> Edit {
    let held = cluster.sentinel();
    if held.out_of_sync == out_of_sync {
        return Ok(Vec::new());
    }
    Ok(vec![Change::PutSentinel(Sentinel {
        out_of_sync,
        ..held.clone()
    })])
}
