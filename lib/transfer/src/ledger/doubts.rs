//! Databases that were changed as a whole, at the source or at a target.

use std::collections::BTreeSet;

/// The databases whose copies may be wrong in any key.
#[derive(Debug, Default)]
pub(crate) struct Doubts {
    databases: BTreeSet<u32>,
    /// All databases are in doubt, until [`Self::limit_to`] names them.
    is_total: bool,
}

impl Doubts {
    /// Adds databases.
    pub(crate) fn add(&mut self, databases: impl IntoIterator<Item = u32>) {
        self.databases.extend(databases);
    }

    /// Adds all databases.
    pub(crate) const fn add_all(&mut self) {
        self.is_total = true;
    }

    /// Returns true if a database is in doubt.
    pub(crate) fn contains(&self, db: u32) -> bool {
        self.is_total || self.databases.contains(&db)
    }

    /// Returns true if a database for which `is_relevant` holds may be in doubt.
    pub(crate) fn any(&self, is_relevant: impl Fn(u32) -> bool) -> bool {
        self.is_total || self.databases.iter().copied().any(is_relevant)
    }

    /// Replaces a doubt about all databases by one about those that were written. Returns true if
    /// there was such a doubt.
    pub(crate) fn limit_to(&mut self, written: impl Iterator<Item = u32>) -> bool {
        let was_total = std::mem::take(&mut self.is_total);
        self.add(written.filter(|_| was_total));
        was_total
    }

    /// Removes and returns the named databases for which `is_relevant` holds.
    pub(crate) fn take(&mut self, is_relevant: impl Fn(u32) -> bool) -> Vec<u32> {
        let (taken, left): (Vec<u32>, _) = self.databases.iter().partition(|db| is_relevant(**db));
        self.databases = left.into_iter().collect();
        taken
    }
}
