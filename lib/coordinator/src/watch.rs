//! Change notifications.

use std::fmt;

use tokio::sync::watch;
use tokio::task::JoinHandle;

/// Signals that something at a path changed; the caller must read the new state.
///
/// It never misses a change, but may signal spuriously. It always does after a lost connection,
/// because changes may have been missed.
pub struct Watch {
    changes: watch::Receiver<u64>,
    task: Option<JoinHandle<()>>,
}

impl Watch {
    /// Listens to a counter of changes.
    pub(super) fn on(changes: watch::Receiver<u64>) -> Self {
        Self {
            changes,
            task: None,
        }
    }

    /// Runs a task that reports changes through [`Notifier`].
    pub(super) fn spawn<F>(run: impl FnOnce(Notifier) -> F) -> Self
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let (sender, changes) = watch::channel(0);
        let task = Some(tokio::spawn(run(Notifier(sender))));
        Self { changes, task }
    }

    /// Waits for the first change since the watch was created or this was last called.
    pub async fn changed(&mut self) {
        if self.changes.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        if let Some(task) = &self.task {
            task.abort();
        }
    }
}

impl fmt::Debug for Watch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Watch").finish_non_exhaustive()
    }
}

/// The sending side of a [`Watch`].
pub(super) struct Notifier(watch::Sender<u64>);

impl Notifier {
    /// Signals that something may have changed.
    pub(crate) fn notify(&self) {
        self.0
            .send_modify(|changes| *changes = changes.wrapping_add(1));
    }
}
