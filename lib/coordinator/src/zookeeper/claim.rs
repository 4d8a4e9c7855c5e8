//! The locks that this process is acquiring, holding or releasing.
//!
//! A ZooKeeper node identifies the session that created it, but not the caller. A lost reply can
//! leave a node of our session that no caller holds: the node was created, or not deleted, and the
//! caller got an error. Other processes would see a held lock for as long as this one runs. So each
//! lock is claimed here while it is acquired, held or released. A node of our session without a
//! claim is a leftover, and the next caller replaces it.
//!
//! An earlier request cannot arrive late and undo that: ZooKeeper executes the requests of a
//! session in order, and none from a connection that the session has left.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The locks of one session and its successors, by path.
#[derive(Clone, Debug, Default)]
pub(crate) struct Claims(Arc<Mutex<BTreeSet<String>>>);

/// Reserves a lock for one caller until it is dropped.
pub(crate) struct Claim {
    claims: Claims,
    path: String,
}

impl Claims {
    /// Claims the lock at `path`, unless another caller in this process has claimed it.
    pub(super) fn claim(&self, path: &str) -> Option<Claim> {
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
