//! Decides what happens to the copies after a database was flushed or swapped.
//!
//! Such a database is usually small afterwards. So its keys are listed at the source and at the
//! targets, and all of them are read again, which deletes those that the source lacks.

use bytes::Bytes;
use codis_core::slot::SlotId;

use super::{Held, Machine};
use crate::request::Failure;

/// Why the keys of a database are read again.
pub(crate) const FLUSHED: &str = "a database was flushed or swapped";

impl<T> Machine<T> {
    /// Returns true if a database is in doubt; during a completion, one of the held slots.
    pub(crate) fn has_doubts(&self, held: Held<'_>) -> bool {
        self.ledger.doubts.any(|db| concerns(held, db))
    }

    /// Takes the databases in doubt that followed slots can have keys in. No read may be in flight,
    /// and [`Self::handle_listed`] must be called for each before the next one is sent. `written`
    /// are the databases that were written at any target.
    pub(crate) fn take_doubts(
        &mut self,
        held: Held<'_>,
        written: impl Iterator<Item = u32>,
    ) -> Vec<u32> {
        if self.ledger.doubts.limit_to(written) {
            // It may have keys of databases that were not written yet.
            self.abandon_snapshot(FLUSHED);
        }
        let followed = self.ledger.routes.followed();
        let mut databases = self.ledger.doubts.take(|db| concerns(held, db));
        databases.retain(|db| followed.has_database(*db));
        databases
    }

    /// Marks the keys that the source or a target has in a database as stale. `None` means that
    /// they are too many: the copies of the slots that can have keys there end.
    pub(crate) fn handle_listed(&mut self, db: u32, keys: Option<Vec<Bytes>>) {
        let Some(keys) = keys else {
            let slots: Vec<SlotId> = self.ledger.routes.followed().in_database(db).collect();
            let why = format!("database {db} was flushed or swapped; restarting");
            return self.fail(&slots, &Failure::Lost(why));
        };
        if self
            .pass
            .as_ref()
            .is_some_and(|it| it.slots.has_database(db))
        {
            self.abandon_snapshot(FLUSHED);
        }
        self.ledger.distrust(db);
        for key in keys {
            self.ledger.mark_stale(db, &key);
        }
    }
}

fn concerns(held: Held<'_>, db: u32) -> bool {
    held.is_none_or(|slots| slots.has_database(db))
}
