//! Recent failovers that lost writes, from the records of the sentinels.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use codis_core::failovers::Failover;
use codis_core::paths::monitored_group;
use codis_findings::{LOSS_SHOWN_FOR, LostWrites};
use codis_runtime::beat;

use crate::term::context::Context;
use crate::watchers::sentinels::failovers;

/// How often the records are read.
const EVERY: Duration = Duration::from_secs(3);

/// Reads the records until the task is aborted.
pub(crate) async fn poll(context: Arc<Context>) {
    let mut recent: Vec<Failover> = Vec::new();
    loop {
        beat::next(EVERY).await;
        // A loss stays on display while the sentinel that recorded it does not answer.
        let lossy = failovers(&context).await.into_iter();
        for failover in lossy.filter(|it| it.loss.is_some()) {
            recent.retain(|it| (&it.name, it.epoch) != (&failover.name, failover.epoch));
            recent.push(failover);
        }
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        recent.retain(|it| {
            let promoted = it.start_unix_ms.saturating_add(it.took_ms.unwrap_or(0));
            now.saturating_sub(Duration::from_millis(promoted)) < LOSS_SHOWN_FOR
        });
        let lost = |failover: &Failover| {
            let loss = failover.loss.as_ref()?;
            Some(LostWrites {
                group: monitored_group(&context.settings.product_name, &failover.name)?,
                from: failover.from.to_string(),
                size: loss.to_string(),
                bytes: loss.bytes.unwrap_or(0),
                at: i64::try_from(failover.start_unix_ms / 1000).ok()?,
            })
        };
        let losses = recent.iter().filter_map(lost).collect();
        context.polls.set_losses(losses);
    }
}
