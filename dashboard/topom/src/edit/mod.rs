//! An operator's edits. Each is validated against the cluster and returned as a list of record
//! changes.
//!
//! The checks run in the same order as in Codis 3.2, so that the same mistake produces the same
//! error.

mod actions;
mod description;
mod groups;
mod lent;
mod maintenance;
mod placement;
mod proxies;
mod sentinels;
mod servers;
mod slots;
mod syncs;

pub use actions::{
    cancel_action, cancel_range, create_action, create_range, create_some, queue_all,
    remove_action, set_accepted, set_disabled, set_interval,
};
pub use description::replace_description;
pub(crate) use groups::mark_out_of_sync;
pub use groups::{create_group, group_id, mark_synced, remove_group};
pub use lent::{Lent, lent};
pub(crate) use lent::{give_back, lend};
pub(crate) use maintenance::expire_maintenance;
pub use maintenance::{
    acknowledge, drain_host, follow_backup, note_backup, note_restore, pause_failover,
};
pub use placement::{add_spare, remove_spare, set_zone};
pub use proxies::{Newcomers, create_proxy, online_proxy, remove_proxy};
pub(crate) use proxies::{keep_proxy, leave_proxy};
pub use sentinels::{add_sentinel, mark_sentinels, remove_sentinel, sentinel_left};
pub use servers::{
    add_server, check_add_server, remove_server, replica_groups, replica_groups_all,
};
pub use slots::{assign_doubted_slots, assign_slots, discard_keys, offline_slots};
pub use syncs::{create_sync, remove_sync};

pub(crate) use actions::without_cancel;
pub(crate) use lent::all_lent;
pub(crate) use placement::{change_placement, tidy_placement};
pub(crate) use sentinels::abandon_sentinel;
pub(crate) use servers::place;
pub(crate) use syncs::{server, with_action};

use codis_core::model::{ActionState, Group};

use crate::{Change, Cluster, Edit, Refusal};

/// Returns the group, unless a promotion is in progress in it.
fn group_unless_promoting(cluster: &Cluster, id: u32) -> Result<&Group, Refusal> {
    let group = cluster.group(id)?;
    if group.promoting.state == ActionState::Nothing {
        Ok(group)
    } else {
        Err(Refusal::GroupPromoting(id))
    }
}

/// Marks the sentinels, if there are any, as out of sync, because the set of servers to monitor has
/// changed.
fn sentinels_out_of_sync(cluster: &Cluster) -> Option<Change> {
    cluster.has_sentinels().then(|| {
        let mut sentinel = cluster.sentinel().clone();
        sentinel.out_of_sync = true;
        Change::PutSentinel(sentinel)
    })
}
