//! Deletes the receipt of a group when no migration needs it, so that clients do not find it among
//! their libraries of functions.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use codis_core::model::ActionState;
use codis_topom::Cluster;

use crate::term::context::Context;

/// The pause before a deletion is repeated.
const RETRY: Duration = Duration::from_secs(1);
/// Enough to outlast a failover.
const ATTEMPTS: u32 = 30;

/// Follows the records until the term ends.
pub(crate) async fn delete_unused(context: Arc<Context>) {
    let mut views = context.state.subscribe();
    let mut before = receivers(&context.state.cluster());
    while views.changed().await.is_ok() {
        let now = receivers(&context.state.cluster());
        for group in before.difference(&now) {
            context.lease.spawn(delete(context.clone(), *group));
        }
        before = now;
    }
}

async fn delete(context: Arc<Context>, group: u32) {
    let login = context.settings.server_login();
    for attempt in 1..=ATTEMPTS {
        let cluster = context.state.cluster();
        let master = cluster.master(group);
        if master.is_empty() || receivers(&cluster).contains(&group) {
            return;
        }
        match codis_transfer::delete_receipt(master, &login).await {
            Ok(()) => return,
            Err(error) if attempt == ATTEMPTS => {
                tracing::info!(%error, group, "the receipt of a copy stays until the next one");
            }
            Err(_) => tokio::time::sleep(RETRY).await,
        }
    }
}

/// Returns the groups that are receiving slots, or have slots whose old keys are not deleted yet.
fn receivers(cluster: &Cluster) -> BTreeSet<u32> {
    let slots = cluster.slots().iter();
    let migrating = slots.filter(|it| it.action.state != ActionState::Nothing);
    let flipped = cluster.slot_actions().flips.iter().flat_map(|it| &it.slots);
    let owners = flipped.filter_map(|id| Some(cluster.slot(*id).ok()?.group_id));
    migrating
        .map(|it| it.action.target_id)
        .chain(owners)
        .collect()
}
