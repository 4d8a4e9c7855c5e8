//! Watches for a published master that should sync each write, and does not.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use codis_cluster::query;
use codis_core::addr::Addr;

const PERIOD: Duration = Duration::from_millis(50);

#[derive(Default)]
struct State {
    /// The servers for which `codis-server-start` has supplied `appendfsync always`.
    syncing: BTreeSet<String>,
    gaps: BTreeSet<String>,
}

/// Its task ends with the test's runtime.
pub(super) struct Watch(Arc<Mutex<State>>);

impl Watch {
    pub(super) fn start(sentinels: [Addr; 3]) -> Self {
        let state = Arc::<Mutex<State>>::default();
        tokio::spawn(watch(sentinels, state.clone()));
        Self(state)
    }

    pub(super) fn set_syncing(&self, server: &str, should_sync: bool) {
        let syncing = &mut self.0.lock().unwrap().syncing;
        match should_sync {
            true => syncing.insert(server.to_owned()),
            false => syncing.remove(server),
        };
    }

    pub(super) fn gaps(&self) -> Vec<String> {
        Vec::from_iter(self.0.lock().unwrap().gaps.clone())
    }
}

async fn watch(sentinels: [Addr; 3], state: Arc<Mutex<State>>) {
    let should_sync = |server: &Addr| state.lock().unwrap().syncing.contains(&server.to_string());
    for sentinel in sentinels.iter().cycle() {
        for record in query::topology(sentinel).await.unwrap_or_default() {
            let (master, epoch) = (&record.master, record.epoch);
            if should_sync(master) && syncs(master).await == Some(false) && should_sync(master) {
                let gap = format!("{master} does not sync as the master of epoch {epoch}");
                state.lock().unwrap().gaps.insert(gap);
            }
        }
        tokio::time::sleep(PERIOD).await;
    }
}

/// Returns whether a master has `appendfsync always`; `None` for a replica, or without an answer.
pub(super) async fn syncs(server: &Addr) -> Option<bool> {
    let reply = query::ask(server, &["CONFIG", "GET", "appendfsync"]).await;
    let (_, value): (String, String) = redis::from_redis_value(reply.ok()?).ok()?;
    let info = query::info(server, "replication").await.ok()?;
    (info.get("role")? == "master").then_some(value == "always")
}
