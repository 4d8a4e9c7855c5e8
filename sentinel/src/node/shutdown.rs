//! Orderly shutdown: the latest state is written to disk before the process exits.

use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::timeout;

use super::Node;
use crate::state::Persisted;

/// How long shutdown waits for the final write.
const LAST_WRITE_TIMEOUT: Duration = Duration::from_secs(5);

impl Node {
    /// Writes the final state.
    pub(super) async fn finish(&mut self, persisted: &mut mpsc::Receiver<Persisted>) {
        self.machine.flush(self.now());
        self.execute_effects();
        let last = self.machine.last_persist();
        let written = async {
            while !self.waits.is_settled(last) {
                let Some(done) = persisted.recv().await else {
                    return;
                };
                self.persisted(done);
            }
        };
        if timeout(LAST_WRITE_TIMEOUT, written).await.is_err() {
            self.log
                .warning("The state could not be written in time, exiting without it");
        }
        self.log
            .warning("Sentinel is now ready to exit, bye bye...");
    }
}
