//! The public paths of this library. They do not follow the layers, so that modules can move.
//!
//! The deprecated tasks only wait for the end of the term, since the machine runs their work.

pub use crate::base::{config, failure, store, task_per_key as keyed, timer};
pub use crate::daemon::{calls, cli, metrics, owner};
pub use crate::operations::rebalance;
pub use crate::peers::{keyspace, names, orders, servers, slot_copies as copies};
pub use crate::term::{audit, claims, context, lease, lock, polls, proxies, standby, state};
pub use crate::watchers::{health, migrations as mover, pollers, resync, stats};

/// Groups: adding a server, and sending a group's slots again.
pub mod groups {
    use std::sync::Arc;

    use super::context::Context;
    pub use crate::operations::groups::*;

    /// Waits for the end of the term, during which the machine reattaches servers.
    #[deprecated(note = "the machine runs this job")]
    pub async fn reattach(context: Arc<Context>) {
        context.lease.over().await;
    }
}

/// Promotions by hand.
pub mod promote {
    use std::sync::Arc;

    use super::context::Context;
    pub use crate::operations::promote::*;

    /// Waits for the end of the term, during which the machine restores replica priorities.
    #[deprecated(note = "the machine runs this job")]
    pub async fn give_back_all(context: Arc<Context>) {
        context.lease.over().await;
    }
}

/// The sentinels: their reports about masters, and the configuration of their monitors.
pub mod sentinels {
    use std::sync::Arc;

    use super::context::Context;
    pub use crate::peers::addresses::{address_for, resolve_ip};
    pub use crate::watchers::sentinels::*;

    /// Waits for the end of the term, during which the machine keeps the sentinels in sync.
    #[deprecated(note = "the machine runs this job")]
    pub async fn keep_in_sync(context: Arc<Context>) {
        context.lease.over().await;
    }

    /// Waits for the end of the term, during which the machine resets outdated sentinels.
    #[deprecated(note = "the machine runs this job")]
    pub async fn forget_who_left(context: Arc<Context>) {
        context.lease.over().await;
    }
}
