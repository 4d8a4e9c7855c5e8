//! Tries the connections that a failover would open. The result does not affect readiness.

use std::collections::BTreeMap;
use std::sync::Arc;

use codis_runtime::identity;
use codis_runtime::probes::{Prober, Target};

use super::Control;

impl Control {
    /// Runs until the task is aborted.
    pub(crate) async fn keep_probing(self: Arc<Self>) {
        loop {
            Prober::tick().await;
            let probe = |target: Target| async move { target.connect().await.map(drop) };
            self.prober.round(self.targets(), |_| false, probe).await;
        }
    }

    /// Returns the sentinels, and all servers of the routes. Those include each replica with an id.
    fn targets(&self) -> BTreeMap<String, Target> {
        let (login, mut targets) = (self.settings().server_login(), BTreeMap::new());
        for slot in self.route_state().ranges() {
            let replicas = slot
                .replica_groups
                .iter()
                .flatten()
                .chain(slot.server_ids.keys());
            for addr in replicas.chain([&slot.backend_addr, &slot.migrate_from]) {
                if !addr.is_empty() && !targets.contains_key(addr) {
                    let target = Target::server(addr, &login, identity::expected(addr));
                    targets.insert(addr.clone(), target);
                }
            }
        }
        let login = self.sentinel_login();
        for addr in self.watching().servers() {
            targets.insert(addr.clone(), Target::sentinel(addr, &login));
        }
        targets
    }
}
