//! Deprecated tasks. The machine runs their work as jobs in every term, so each only waits for the
//! end of the term.

use std::sync::Arc;

use crate::context::Context;

/// Waits for the end of the term, during which the machine reattaches servers.
#[deprecated(note = "the machine runs this job")]
pub async fn reattach(context: Arc<Context>) {
    context.lease.over().await;
}

/// Waits for the end of the term, during which the machine restores replica priorities.
#[deprecated(note = "the machine runs this job")]
pub async fn give_back_all(context: Arc<Context>) {
    context.lease.over().await;
}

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
