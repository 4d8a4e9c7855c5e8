//! Locks that end with the process that holds them.
//!
//! In Codis 3.2 a lock is a record that outlives a crash. Here the record only describes the
//! holder: the lock itself is an flock or a session, which a dead process loses. A record without
//! such a lock is *stale*: either its holder crashed, or it is a dashboard of Codis 3.2, which
//! takes no such lock. Only the caller can distinguish the two, by contacting the address in the
//! record.

use std::fmt;
use std::time::Instant;

use super::Error;
use super::hold::{Hold, OwnedRecord};

/// What to do with a stale record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Takeover {
    /// Return [`LockError::Stale`].
    Refuse,
    /// Replace it.
    Allow,
}

/// Why the lock was not acquired.
#[allow(missing_docs, reason = "the names are self-explanatory")]
#[derive(Debug, thiserror::Error)]
pub enum LockError {
    /// A running process holds the lock. Waiting may help; a takeover is not possible.
    #[error("{path} is locked by a running process: {}", shown(.record.as_deref()))]
    Held {
        path: String,
        /// The holder's record, if it has stored one yet.
        record: Option<Vec<u8>>,
    },
    /// A record exists, but no process of Codis HA holds the lock.
    #[error("{path} has a lock record, but no process holds the lock: {}", shown(Some(.record)))]
    Stale {
        path: String,
        /// The record of the last holder.
        record: Vec<u8>,
    },
    /// The store failed.
    #[error(transparent)]
    Store(#[from] Error),
}

/// A lock that is held until it is released or dropped.
///
/// In both cases the record is deleted, unless another process has overwritten it. A drop cannot
/// wait, so a network store deletes the record shortly afterwards.
pub struct Lock(Hold);

impl Lock {
    pub(super) fn new(path: &str, held: impl OwnedRecord + 'static) -> Self {
        Self(Hold::new(path, held))
    }

    /// Returns the path of the lock.
    pub fn path(&self) -> &str {
        self.0.path()
    }

    /// Returns the time until which no other process can hold the lock: the lease, counted from
    /// when the last successful renewal was *sent*. Work that requires exclusivity must finish
    /// before this time, or use a guard. For a lost lock the time is in the past.
    ///
    /// A process that was stopped for too long sees that here first, before any error.
    pub fn valid_until(&self) -> Instant {
        self.0.valid_until()
    }

    /// Waits until the lock is lost, and returns the reason: another process deleted or changed the
    /// record, or the lease expired because the store was unreachable or this process was stalled.
    pub async fn lost(&self) -> String {
        self.0.lost().await
    }

    /// Deletes the record and releases the lock.
    ///
    /// # Errors
    /// The record could not be deleted. The lock is released anyway, and a stale record remains; a
    /// store with sessions deletes it when the session ends.
    pub async fn release(self) -> Result<(), Error> {
        self.0.release().await
    }
}

impl fmt::Debug for Lock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Lock").field("path", &self.path()).finish()
    }
}

/// Formats a record as one line of an error message.
fn shown(record: Option<&[u8]>) -> String {
    const SHOWN_MAX: usize = 400;
    let Some(record) = record else {
        return "it has not stored its record yet".to_owned();
    };
    let text = String::from_utf8_lossy(record);
    let line = text.split_whitespace().collect::<Vec<_>>().join(" ");
    line.chars().take(SHOWN_MAX).collect()
}
