//! The progress and the result of the scan for big keys.

use std::sync::{Mutex, MutexGuard, PoisonError};

use codis_core::api::BigKeys;
use tokio::task::AbortHandle;

/// The last scan of this leader.
#[derive(Debug, Default)]
pub(crate) struct Scanner(Mutex<Scan>);

#[derive(Debug, Default)]
pub(crate) struct Scan {
    pub report: BigKeys,
    /// The groups that have not been scanned to the end yet.
    pub pending: Vec<u32>,
    pub task: Option<AbortHandle>,
}

impl Scanner {
    pub(crate) fn scan(&self) -> MutexGuard<'_, Scan> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the progress and the result.
    pub(crate) fn report(&self) -> BigKeys {
        self.scan().report.clone()
    }

    /// Ends a scan that is running. What it has found stays.
    pub(crate) fn cancel(&self) {
        let Scan {
            report,
            pending,
            task,
        } = &mut *self.scan();
        task.take().inspect(AbortHandle::abort);
        let cancelled = pending
            .drain(..)
            .map(|it| (it, "the scan was cancelled".to_owned()));
        report.incomplete.extend(cancelled);
        report.is_running = false;
    }
}
