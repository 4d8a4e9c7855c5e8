//! The record `ha/description`. Each request reads it from the coordinator; the status and the
//! backups use the copy of the last read or write.

use std::sync::{Arc, MutexGuard, PoisonError};

use codis_coordinator::Expected;
use codis_core::description::StoredDescription;
use codis_core::{json, paths};

use super::{Error, Store, decode};

const KIND: &str = "ha description";

/// The record as it was last read or written.
#[derive(Clone, Debug, Default)]
pub(crate) struct Cached {
    /// `None` if there is none, or it cannot be decoded.
    pub(crate) record: Option<Arc<StoredDescription>>,
    /// How often it has changed in this term.
    pub(crate) changes: u64,
}

/// The result of a read. A damaged record must not keep a dashboard from leading.
#[derive(Debug)]
pub(crate) struct Reading {
    pub(crate) record: Result<Option<StoredDescription>, Error>,
    bytes: Option<Vec<u8>>,
}

impl Cached {
    fn set(&mut self, record: Option<&StoredDescription>) {
        if self.record.as_deref() != record {
            self.record = record.cloned().map(Arc::new);
            self.changes += 1;
        }
    }
}

impl Store {
    /// Returns the copy of the description.
    pub(crate) fn description(&self) -> MutexGuard<'_, Cached> {
        (self.description.lock()).unwrap_or_else(PoisonError::into_inner)
    }

    /// Reads the description from the coordinator.
    pub(crate) async fn read_description(&self) -> Result<Reading, Error> {
        let (path, changes) = (
            paths::ha_description(&self.product),
            self.description().changes,
        );
        let bytes = self.read_bytes(&path, KIND).await?;
        let record = bytes.as_ref().map(|it| decode(&path, KIND, it)).transpose();
        let mut cached = self.description();
        // A write during the read may be newer.
        if cached.changes == changes {
            cached.set(record.as_ref().ok().and_then(Option::as_ref));
        }
        Ok(Reading { record, bytes })
    }

    /// Replaces the description. Returns false if it has changed since `read`.
    pub(crate) async fn swap_description(
        &self,
        read: &Reading,
        new: &StoredDescription,
    ) -> Result<bool, Error> {
        let (path, value) = (paths::ha_description(&self.product), json::encode(new));
        let expected = (read.bytes.as_deref()).map_or(Expected::Missing, Expected::Value);
        let guards = self.guards();
        let write = (self.coordinator).write_if(&path, expected, Some(&value), &guards);
        let outcome = write.await;
        self.note_write(outcome.as_ref().err());
        match outcome {
            Ok(()) => {
                self.description().set(Some(new));
                Ok(true)
            }
            Err(
                codis_coordinator::Error::Changed { path: other }
                | codis_coordinator::Error::Exists { path: other },
            ) if other == path => Ok(false),
            Err(cause) => Err(self.failure(format!("store: update {KIND} failed"), &cause)),
        }
    }
}
