//! Keeps moves to a target stopped after a copy failed there in a way that a retry would repeat.
//!
//! Each retry at a full target would evict more of its keys, until the copy fits. So a stop lasts
//! until the operator changes the target's `maxmemory`, or cancels all moves to its group.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use codis_core::model::ActionState;
use codis_runtime::peer::Peer;
use codis_transfer::{Obstacle, STOPPED};

use super::guard::POLL;
use super::lock;
use crate::context::Context;

/// How long a target may take to report its `maxmemory`.
const ANSWER_MAX: Duration = Duration::from_secs(1);

/// The targets to which no slot is copied, each with the reason.
#[derive(Debug, Default)]
pub struct Stops(Mutex<BTreeMap<String, String>>);

impl Stops {
    /// Returns why no slot is copied to a target, if it is stopped.
    pub fn reason(&self, target: &str) -> Option<String> {
        lock(&self.0).get(target).cloned()
    }

    /// Stops the copies to a target until the operator acts.
    pub fn add(self: &Arc<Self>, context: &Arc<Context>, target: &str, obstacle: &Obstacle) {
        let reason = describe(obstacle);
        if lock(&self.0).insert(target.to_owned(), reason).is_some() {
            return;
        }
        let (stops, of, target) = (self.clone(), context.clone(), target.to_owned());
        context.lease.spawn(async move {
            let mut first = None;
            while is_target(&of, &target) {
                if let Some(limit) = memory_limit(&of, &target).await
                    && *first.get_or_insert_with(|| limit.clone()) != limit
                {
                    break;
                }
                tokio::time::sleep(POLL).await;
            }
            lock(&stops.0).remove(&target);
        });
    }
}

/// Returns the error of a slot that cannot move, with the ways to continue.
pub fn describe(obstacle: &Obstacle) -> String {
    let advice = match obstacle {
        Obstacle::Evicted(_) | Obstacle::NoRoom { evicts: true, .. } => {
            "if it is a cache, set migration_allow_eviction in the dashboard's settings. "
        }
        _ => "",
    };
    format!(
        "{STOPPED}: {obstacle}; {advice}`codis-admin --slot-action --cancel-range --beg=0 \
         --end=1023` cancels all moves, and they can then be queued again"
    )
}

/// Returns true if a slot is queued for the group of this master.
fn is_target(context: &Context, master: &str) -> bool {
    let cluster = context.state.cluster();
    let mut actions = cluster.slots().iter().map(|slot| &slot.action);
    actions.any(|it| it.state != ActionState::Nothing && cluster.master(it.target_id) == master)
}

async fn memory_limit(context: &Context, server: &str) -> Option<String> {
    let auth = &context.settings.product_auth;
    let mut peer = Peer::connect(server, auth, ANSWER_MAX).await.ok()?;
    peer.info().await.ok()?.get("maxmemory").cloned()
}
