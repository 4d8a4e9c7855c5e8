//! Runs one task per key, such as per server, proxy or sentinel.

use std::collections::BTreeMap;

use tokio::task::{AbortHandle, JoinHandle};

/// Tasks by key. A task is aborted when its key is removed or this value is dropped.
#[derive(Debug)]
pub(crate) struct Keyed<K: Ord> {
    tasks: BTreeMap<K, AbortHandle>,
}

impl<K: Ord> Default for Keyed<K> {
    fn default() -> Self {
        Self {
            tasks: BTreeMap::new(),
        }
    }
}

impl<K: Ord + Clone> Keyed<K> {
    /// Starts a task for each wanted key that has no running one, and aborts those of other keys.
    pub(crate) fn update(
        &mut self,
        wanted: impl IntoIterator<Item = K>,
        mut start: impl FnMut(K) -> JoinHandle<()>,
    ) {
        let mut old = std::mem::take(&mut self.tasks);
        for key in wanted {
            if self.tasks.contains_key(&key) {
                continue;
            }
            let running = old.remove(&key).filter(|task| !task.is_finished());
            let task = running.unwrap_or_else(|| start(key.clone()).abort_handle());
            self.tasks.insert(key, task);
        }
        old.into_values().for_each(|task| task.abort());
    }
}

impl<K: Ord> Drop for Keyed<K> {
    fn drop(&mut self) {
        self.tasks.values().for_each(AbortHandle::abort);
    }
}
