//! Maintains the [stamp](codis_core::stamp) of the records.
//!
//! No edit raises the version itself. It is derived from each commit, and stored as part of it.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use codis_core::json;
use codis_core::records::Maintenance;
use codis_core::stamp::{ProductId, ProductRecord, Stamp};

use crate::{Change, Cluster, arrivals};

/// Returns the record that must be stored with `cluster`. A product without an id gets `new_id`.
pub fn follow(cluster: &Cluster, new_id: ProductId) -> Option<Change> {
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

/// Returns the change that keeps the marks of doubt current after a commit.
///
/// Later leaders need them. The sentinels that remain after a removal are a majority again, and
/// those that have lost their state will repeat the version that this leader sends them.
pub(crate) fn follow_doubts(before: &Cluster, after: &Cluster, is_waiting: bool) -> Option<Change> {
    let is_removed = |it| !after.sentinel().servers.contains(it);
    let drops_witness =
        is_waiting && after.stamp().version > 0 && before.sentinel().servers.iter().any(is_removed);
    mark(
        after,
        false,
        after.maintenance().has_dropped_witness || drops_witness,
    )
}

/// Returns the change that ends the wait for witnesses. With `is_doubted`, the keys which await a
/// sweep stay unproven until the last of them is gone.
pub(crate) fn end_wait(cluster: &Cluster, is_doubted: bool) -> Option<Change> {
    mark(cluster, is_doubted, false)
}

fn mark(cluster: &Cluster, is_doubted: bool, has_dropped_witness: bool) -> Option<Change> {
    let old = cluster.maintenance();
    let has_unproven_copies =
        (old.has_unproven_copies || is_doubted) && !cluster.slot_actions().copies.is_empty();
    let differs = has_unproven_copies != old.has_unproven_copies
        || has_dropped_witness != old.has_dropped_witness;
    differs.then(|| {
        Change::PutMaintenance(Maintenance {
            has_unproven_copies,
            has_dropped_witness,
            ..old.clone()
        })
    })
}

/// Hashes what older records would damage. Masters are left out, because epochs order them. Another
/// build may hash differently, which only raises the version once.
fn digest(cluster: &Cluster) -> u32 {
    let mut hasher = DefaultHasher::new();
    for slot in cluster.slots() {
        arrivals::holders(slot).hash(&mut hasher);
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
