//! Pauses writes for the cut of a backup (`docs/design/0035-backups.md`).

use std::time::Duration;

use codis_core::api::CutPause;
use futures_util::future::join_all;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use super::{Control, Error};
use crate::data::shared::Port;

const PAUSE_MAX: Duration = Duration::from_secs(1);

impl Control {
    /// Begins or ends the pause. Returns true if it has lasted, and no earlier request is left.
    pub(super) async fn pause_for_cut(&self, order: CutPause) -> Result<bool, Error> {
        // The link is gone for a process that has exited.
        let runs = |pid: &i32| std::fs::read_link(format!("/proc/{pid}/exe")).is_ok();
        let (id, millis) = match order {
            CutPause::End(id) if self.shared.pause.end_cut(Some(id)) => return Ok(true),
            _ if self.predecessor.get().is_some_and(runs) => return Err(Error::Predecessor),
            CutPause::End(_) => return Ok(false),
            CutPause::Begin { id, millis } => (id, millis),
        };
        let end = Instant::now() + Duration::from_millis(millis).min(PAUSE_MAX);
        self.shared.pause.begin_cut(id, end);
        let drain = async |port: &Port| {
            let (answer, answered) = oneshot::channel();
            // A worker that has ended has no clients.
            let _ = port.drains.sender.send(answer).await;
            let _ = answered.await;
        };
        let ports: Vec<_> = self.shared.started().map(drain).collect();
        Ok(timeout_at(end, join_all(ports)).await.is_ok())
    }
}
