//! Finds the keys that an assignment of slots would hide.

use std::collections::BTreeMap;
use std::time::Duration;

use codis_core::model::SlotMapping;
use codis_core::slot::SlotId;
use codis_topom::Cluster;
use codis_transfer::Slots;
use futures_util::future::join_all;

use crate::peers::keyspace;
use crate::term::context::Context;

/// How long a server may take for a step through its keys.
const SCAN_MAX: Duration = Duration::from_secs(3);

/// Describes each group that would lose slots in which it has keys.
pub(crate) async fn hidden_keys(
    context: &Context,
    cluster: &Cluster,
    wanted: &[SlotMapping],
) -> Vec<String> {
    // For a copy in doubt, the operator chooses between two groups that both may have keys.
    let doubted = context.copying.doubted();
    let mut leaving = BTreeMap::<u32, Vec<SlotId>>::new();
    for new in wanted.iter().filter(|it| !doubted.contains(&it.id)) {
        let owner = cluster.slot(new.id).map_or(0, |it| it.group_id);
        if owner != new.group_id {
            leaving
                .entry(owner)
                .or_default()
                .extend(SlotId::new(new.id));
        }
    }
    let searches = leaving.into_iter().map(async |(group, slots)| {
        search(context, cluster, group, &Slots::new(cluster.pins(), slots)).await
    });
    join_all(searches).await.into_iter().flatten().collect()
}

/// Asks the master, or else each replica. A group of which no server answers is lost.
async fn search(context: &Context, cluster: &Cluster, group: u32, slots: &Slots) -> Option<String> {
    for (place, server) in cluster.group(group).ok()?.servers.iter().enumerate() {
        let addr = &server.addr;
        let found = async {
            let mut peer = context.connect(addr, SCAN_MAX).await?;
            keyspace::has_keys(&mut peer, slots).await
        };
        match found.await {
            Ok(true) => {
                return Some(format!(
                    "group {group} has keys of these slots, which clients would no longer see \
                     (codis-admin slots move migrates them)"
                ));
            }
            Ok(false) if place == 0 => return None,
            Ok(false) => {}
            // It is loading, parked or busy.
            Err(error) if error.is_refusal() || context.polls.server(addr).is_some() => {
                return Some(format!(
                    "group {group} may have keys of these slots ({error})"
                ));
            }
            Err(_) => {}
        }
    }
    None
}
