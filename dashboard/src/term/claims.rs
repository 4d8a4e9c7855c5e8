//! Ensures that only one task of this process at a time changes the master of a group.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};

use codis_topom::Refusal;

/// The groups that are claimed. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Claims(Arc<Mutex<BTreeSet<u32>>>);

/// The claim on one group. Dropping it releases the group.
#[derive(Debug)]
pub(crate) struct Claim {
    claims: Claims,
    group: u32,
}

impl Claims {
    /// Grants the caller the exclusive right to promote in `group`.
    ///
    /// # Errors
    /// Another task has claimed the group.
    pub(crate) fn claim(&self, group: u32) -> Result<Claim, Refusal> {
        let mut claimed = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if claimed.insert(group) {
            let claims = self.clone();
            Ok(Claim { claims, group })
        } else {
            Err(Refusal::GroupPromoting(group))
        }
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        let claimed = &self.claims.0;
        let mut claimed = claimed.lock().unwrap_or_else(PoisonError::into_inner);
        claimed.remove(&self.group);
    }
}
