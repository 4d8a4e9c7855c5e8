//! Forwarded commands that are right only if the target executes them before a key expires.
//!
//! A target that stalls may let a key expire whose TTL the source has extended in time.

use codis_core::time::Time;

use super::Key;

/// The keys of such commands since one target last answered all.
#[derive(Debug, Default)]
pub(super) struct Unconfirmed {
    deadline: Option<Time>,
    keys: Vec<Key>,
}

impl Unconfirmed {
    /// Adds a command that must be executed before `deadline`, if it has one.
    pub(super) fn add(&mut self, deadline: Option<Time>, keys: impl ExactSizeIterator<Item = Key>) {
        // A command with several keys may pass a wrong value on.
        if deadline.is_some() || (self.deadline.is_some() && keys.len() > 1) {
            self.deadline = self.deadline.into_iter().chain(deadline).min();
            self.keys.extend(keys);
        }
    }

    /// The keys that may be wrong if the target has only just executed the commands.
    pub(crate) fn into_late(self, now: Time) -> Vec<Key> {
        match self.deadline {
            Some(deadline) if deadline <= now => self.keys,
            Some(_) | None => Vec::new(),
        }
    }
}
