//! Which locks this process has, or is about to have or to give back.
//!
//! A node of ZooKeeper names the session that made it, and nothing in the process. An answer that
//! is lost leaves a node of our session that nobody here holds: the lock was made, or not deleted,
//! and the caller got an error. To others it is the lock of a running process for as long as this
//! one runs. So each lock that is being taken, held or released is noted here; a node of our
//! session without a note is left over, and the next caller replaces it.
//!
//! What was sent before cannot arrive later and undo that: ZooKeeper carries out the requests of a
//! session in order, and none of a connection that the session has left.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The locks of one session and its successors, by path.
#[derive(Clone, Debug, Default)]
pub struct Claims(Arc<Mutex<BTreeSet<String>>>);

/// A lock that is one caller's to take, hold and release, until this is dropped.
pub struct Claim {
    claims: Claims,
    path: String,
}

impl Claims {
    /// The lock at `path`, unless somebody in this process has it.
    pub fn claim(&self, path: &str) -> Option<Claim> {
        let is_free = self.paths().insert(path.to_owned());
        is_free.then(|| Claim {
            claims: self.clone(),
            path: path.to_owned(),
        })
    }

    fn paths(&self) -> MutexGuard<'_, BTreeSet<String>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        self.claims.paths().remove(&self.path);
    }
}

impl fmt::Debug for Claim {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Claim").field(&self.path).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lock_has_one_owner_in_this_process() {
        let claims = Claims::default();
        let one = claims.claim("/a").unwrap();
        assert!(claims.clone().claim("/a").is_none());
        assert!(claims.claim("/b").is_some());
        drop(one);
        assert!(claims.claim("/a").is_some());
    }
}
