//! Maintains the [stamp](codis_core::stamp) of the records.
//!
//! No edit raises the version itself. It is derived from each commit, and stored as part of it.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use codis_core::json;
use codis_core::records::Maintenance;
use codis_core::stamp::{ProductId, ProductRecord, Stamp};

use crate::records::holders::Holders;
use crate::{Change, Cluster};

/// Returns the record that must be stored with `cluster`. A product without an id gets `new_id`.
pub(crate) fn follow(cluster: &Cluster, new_id: ProductId) -> Option<Change> {
    let ProductRecord { stamp, digest: old } = cluster.product();
    // A product without servers may still be the target of a restore.
    if stamp.version == 0 && cluster.groups().all(|it| it.servers.is_empty()) {
        return None;
    }
    let digest = digest(cluster);
    let stamp = Stamp {
        id: stamp.id.or(Some(new_id)),
        version: stamp.version.saturating_add(1),
    };
    (digest != old).then_some(Change::PutProduct(ProductRecord { stamp, digest }))
}

/// Returns the change that keeps the list of sentinels if one leaves unconfirmed records.
///
/// Later leaders need that list, because the remaining sentinels are a majority again.
pub(crate) fn follow_doubts(before: &Cluster, after: &Cluster, is_waiting: bool) -> Option<Change> {
    let is_removed = |it| !after.sentinel().servers.contains(it);
    let drops_witness =
        is_waiting && after.stamp().version > 0 && before.sentinel().servers.iter().any(is_removed);
    (drops_witness && after.maintenance().witnesses.is_empty())
        .then(|| put_witnesses(after, before.sentinel().servers.clone()))
}

/// Returns the change that ends the wait for witnesses.
pub(crate) fn end_wait(cluster: &Cluster) -> Option<Change> {
    (!cluster.maintenance().witnesses.is_empty()).then(|| put_witnesses(cluster, Vec::new()))
}

/// Returns true if more than half of the `sentinels` count as witnesses, each at most once.
pub(crate) fn is_majority(sentinels: &[String], counts: impl Fn(&str) -> bool) -> bool {
    BTreeSet::from_iter(sentinels.iter().filter(|addr| counts(addr))).len() > sentinels.len() / 2
}

fn put_witnesses(cluster: &Cluster, witnesses: Vec<String>) -> Change {
    Change::PutMaintenance(Maintenance {
        witnesses,
        ..cluster.maintenance().clone()
    })
}

/// Hashes what older records would damage. Masters are left out, because epochs order them. Another
/// build may hash differently, which only raises the version once.
fn digest(cluster: &Cluster) -> u32 {
    let mut hasher = DefaultHasher::new();
    for slot in cluster.slots() {
        let Holders { owner, source } = Holders::recorded(slot);
        (owner.unwrap_or(0), source.unwrap_or(0)).hash(&mut hasher);
    }
    for group in cluster.groups().filter(|it| !it.servers.is_empty()) {
        let mut servers = Vec::from_iter(group.servers.iter().map(|it| &it.addr));
        servers.sort_unstable();
        (group.id, servers).hash(&mut hasher);
    }
    for (addr, id) in cluster.server_ids() {
        (addr, id.0).hash(&mut hasher);
    }
    cluster.sentinel().servers.hash(&mut hasher);
    let mode = cluster.fence().write_ack;
    json::encode(&(cluster.pins(), mode, cluster.server_settings())).hash(&mut hasher);
    hasher.finish() as u32
}
