//! Records that a store grants to one process and revokes when that process dies.

use std::fmt;
use std::sync::Arc;
use std::time::Instant;

use async_trait::async_trait;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::Error;

/// The store-specific part of a lock or an ephemeral record.
#[async_trait]
pub(super) trait OwnedRecord: Send + Sync {
    /// Deletes the record if this process still owns it, then releases it.
    async fn release(self: Box<Self>) -> Result<(), Error>;

    /// Like `release`, for a destructor: does not block for long and reports no error.
    fn abandon(self: Box<Self>);

    /// Waits until the store has revoked the record, and returns the reason.
    async fn lost(&self) -> String;

    /// Returns the time until which no other process can own the record.
    fn valid_until(&self) -> Instant;
}

/// Owns a record until it is released or dropped.
pub(super) struct Hold {
    path: String,
    held: Option<Box<dyn OwnedRecord>>,
}

impl Hold {
    pub(crate) fn new(path: &str, held: impl OwnedRecord + 'static) -> Self {
        Self {
            path: path.to_owned(),
            held: Some(Box::new(held)),
        }
    }

    pub(crate) fn path(&self) -> &str {
        &self.path
    }

    pub(crate) async fn lost(&self) -> String {
        match &self.held {
            Some(held) => held.lost().await,
            None => std::future::pending().await,
        }
    }

    pub(crate) fn valid_until(&self) -> Instant {
        match &self.held {
            Some(held) => held.valid_until(),
            None => Instant::now(),
        }
    }

    pub(crate) async fn release(mut self) -> Result<(), Error> {
        match self.held.take() {
            Some(held) => held.release().await,
            None => Ok(()),
        }
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        if let Some(held) = self.held.take() {
            held.abandon();
        }
    }
}

/// A record that lives as long as this value.
///
/// On removal or drop the record is deleted if this value still owns it; a value that another
/// process has written meanwhile is kept.
pub struct Ephemeral(Hold);

impl Ephemeral {
    pub(super) fn new(path: &str, held: impl OwnedRecord + 'static) -> Self {
        Self(Hold::new(path, held))
    }

    /// Returns the path of the record.
    pub fn path(&self) -> &str {
        self.0.path()
    }

    /// Waits until the record is lost, and returns the reason: it was deleted or changed, or the
    /// session expired because the store was unreachable for too long.
    pub async fn lost(&self) -> String {
        self.0.lost().await
    }

    /// Deletes the record.
    ///
    /// # Errors
    /// The store is unreachable. The record is then deleted when its session expires.
    pub async fn remove(self) -> Result<(), Error> {
        self.0.release().await
    }
}

impl fmt::Debug for Ephemeral {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Ephemeral")
            .field("path", &self.path())
            .finish()
    }
}

/// A task that renews and monitors a record, and ends when this is dropped.
pub(super) struct Renewer {
    lost: watch::Receiver<Option<String>>,
    until: watch::Receiver<Instant>,
    task: JoinHandle<()>,
}

/// Through this the task of a [`Renewer`] publishes until when the record is owned.
pub(super) struct Validity(watch::Sender<Instant>);

impl Validity {
    /// Records that no other process can own the record before `until`.
    pub(crate) fn extend(&self, until: Instant) {
        self.0.send_replace(until);
    }
}

impl Renewer {
    /// Starts a task that returns the reason why the record was lost. Initially the record is owned
    /// until `until`.
    pub(crate) fn spawn<F>(until: Instant, keep: impl FnOnce(Arc<Validity>) -> F) -> Self
    where
        F: Future<Output = String> + Send + 'static,
    {
        let (tell, lost) = watch::channel(None);
        let (validity, until) = watch::channel(until);
        let validity = Arc::new(Validity(validity));
        let keep = keep(validity.clone());
        let task = tokio::spawn(async move {
            let reason = keep.await;
            validity.extend(Instant::now());
            let _ = tell.send(Some(reason));
        });
        Self { lost, until, task }
    }

    /// Waits for the end of the task.
    pub(crate) async fn lost(&self) -> String {
        let mut lost = self.lost.clone();
        match lost.wait_for(Option::is_some).await {
            Ok(reason) => reason.clone().unwrap_or_default(),
            Err(_) => "the task that renews it has ended".to_owned(),
        }
    }

    /// Returns the time until which no other process can own the record.
    pub(crate) fn valid_until(&self) -> Instant {
        *self.until.borrow()
    }
}

impl Drop for Renewer {
    fn drop(&mut self) {
        self.task.abort();
    }
}
