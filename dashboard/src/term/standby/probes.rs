//! A standby tries the connections that it would open as the leader.

use codis_runtime::probes::{Prober, Target};
use tokio::sync::watch;

use super::Standby;
use crate::term::probes::targets;

impl Standby {
    /// Runs until the task is aborted.
    pub(crate) async fn keep_probing(&self, leads: watch::Receiver<bool>) {
        loop {
            Prober::tick().await;
            let cluster = self.cluster().filter(|_| !*leads.borrow());
            let targets = cluster.map(|cluster| targets(&self.settings, &cluster));
            let probe = |target: Target| async move { target.connect().await.map(drop) };
            self.prober
                .round(targets.unwrap_or_default(), |_| false, probe)
                .await;
        }
    }
}
