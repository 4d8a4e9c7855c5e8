//! Atomic writes of any number of records.
//!
//! A coordinator changes only a few dozen records in one commit. A larger batch is first stored as
//! a single record, and counts as committed from then on. It is then applied in several fenced
//! commits, the last of which deletes that record. Applying it twice is harmless, because it lists
//! the final value of each record.

use std::collections::HashSet;

use codis_coordinator::{COMMIT_WRITES_MAX, Expected, Guard, VALUE_BYTES_MAX, Write};
use codis_core::json;
use serde::{Deserialize, Serialize};

/// An ordered list of writes, at most one per record.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Batch {
    writes: Vec<Planned>,
}

/// The new value of a record; `None` deletes it.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Planned {
    path: String,
    value: Option<String>,
}

impl Batch {
    /// Builds a batch from the last change of each path. Earlier changes are not encoded.
    pub(super) fn of<T>(
        changes: impl DoubleEndedIterator<Item = (String, T)>,
        encode: impl Fn(T) -> Option<Vec<u8>>,
    ) -> Self {
        let mut seen = HashSet::new();
        let last = changes.rev().filter(|(path, _)| seen.insert(path.clone()));
        let planned = last.map(|(path, change)| Planned {
            path,
            // Records are JSON, so the conversion loses nothing.
            value: encode(change).map(|value| String::from_utf8_lossy(&value).into_owned()),
        });
        let mut writes: Vec<Planned> = planned.collect();
        writes.reverse();
        Self { writes }
    }

    /// Returns true if there is nothing to write.
    pub(super) const fn is_empty(&self) -> bool {
        self.writes.is_empty()
    }

    /// Returns the number of records that the batch writes.
    pub(super) const fn len(&self) -> usize {
        self.writes.len()
    }

    /// Decodes a stored batch.
    pub(super) fn decode(text: &[u8]) -> Result<Self, serde_json::Error> {
        serde_json::from_slice(text)
    }

    /// Makes all writes or none, if a record still has the value in `condition`. A batch
    /// that exceeds one commit is first stored at `edit`.
    pub(super) async fn store(
        &self,
        coordinator: &codis_coordinator::Shared,
        edit: &str,
        guards: &[Guard<'_>],
        condition: Option<Guard<'_>>,
    ) -> Result<(), codis_coordinator::Error> {
        let mut writes: Vec<Write<'_>> = self.writes.iter().map(Planned::write).collect();
        if commits(&writes).len() == 1 {
            let mut guards = guards.to_vec();
            if let Some(held) = condition {
                match writes.iter_mut().find(|it| it.path == held.path) {
                    Some(write) => write.expected = Expected::Value(held.value),
                    None => guards.push(held),
                }
            }
            return coordinator.commit(&writes, &guards).await;
        }
        let text = json::encode(self);
        let whole = Write {
            path: edit,
            expected: Expected::Missing,
            value: Some(&text),
        };
        let first = Vec::from_iter(guards.iter().copied().chain(condition));
        coordinator.commit(&[whole], &first).await?;
        self.carry_out(coordinator, edit, guards).await
    }

    /// Applies a batch that is stored at `edit`, and deletes that record.
    pub(crate) async fn carry_out(
        &self,
        coordinator: &codis_coordinator::Shared,
        edit: &str,
        guards: &[Guard<'_>],
    ) -> Result<(), codis_coordinator::Error> {
        let done = Write {
            path: edit,
            expected: Expected::Anything,
            value: None,
        };
        let writes = self.writes.iter().map(Planned::write).chain([done]);
        let writes: Vec<Write<'_>> = writes.collect();
        for commit in commits(&writes) {
            coordinator.commit(commit, guards).await?;
        }
        Ok(())
    }
}

impl Planned {
    fn write(&self) -> Write<'_> {
        Write {
            path: &self.path,
            expected: Expected::Anything,
            value: self.value.as_ref().map(String::as_bytes),
        }
    }
}

/// Splits the writes into as few commits as the limits of all coordinators allow.
fn commits<'a, 'b>(writes: &'a [Write<'b>]) -> Vec<&'a [Write<'b>]> {
    let (mut commits, mut start, mut bytes) = (Vec::new(), 0, 0);
    for (at, write) in writes.iter().enumerate() {
        let len = write.value.map_or(0, <[u8]>::len);
        if at - start == COMMIT_WRITES_MAX || (at > start && bytes + len > VALUE_BYTES_MAX) {
            commits.push(&writes[start..at]);
            (start, bytes) = (at, 0);
        }
        bytes += len;
    }
    commits.push(&writes[start..]);
    commits
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use codis_coordinator::Memory;

    use super::*;

    const EDIT: &str = "/codis3/demo/ha/edit";
    const LEADER: &str = "/codis3/demo/ha/leader";

    fn batch(count: usize, value: &str) -> Batch {
        let changes = (0..count).map(|id| (format!("/codis3/demo/slots/{id}"), value));
        Batch::of(changes, |value| Some(value.into()))
    }

    #[test]
    fn a_commit_is_within_the_limits_of_number_and_size() {
        let sizes = |batch: &Batch| {
            let writes: Vec<_> = batch.writes.iter().map(Planned::write).collect();
            commits(&writes)
                .iter()
                .map(|commit| commit.len())
                .collect::<Vec<_>>()
        };
        assert_eq!(sizes(&batch(32, "x")), [32]);
        assert_eq!(sizes(&batch(70, "x")), [32, 32, 6]);
        assert_eq!(
            sizes(&batch(5, &"x".repeat(VALUE_BYTES_MAX / 2))),
            [2, 2, 1]
        );
    }

    #[test]
    fn the_last_write_of_a_record_counts() {
        let changes = [("/0", Some("first")), ("/1", Some("old")), ("/0", None)];
        let changes = changes.map(|(path, value)| (path.to_owned(), value));
        let batch = Batch::of(changes.into_iter(), |value| value.map(Vec::from));
        let written: Vec<_> = batch.writes.iter().map(|w| w.value.as_deref()).collect();
        assert_eq!(written, [Some("old"), None]);
    }

    #[tokio::test]
    async fn a_large_batch_is_done_and_leaves_nothing_behind() {
        let store: codis_coordinator::Shared = Arc::new(Memory::new());
        store.create(LEADER, b"mine").await.unwrap();
        let guard = Guard {
            path: LEADER,
            value: b"mine",
        };
        batch(100, "x")
            .store(&store, EDIT, &[guard], None)
            .await
            .unwrap();
        assert_eq!(store.list("/codis3/demo/slots").await.unwrap().len(), 100);
        assert_eq!(store.read(EDIT).await.unwrap(), None);
    }

    /// The writer stopped after storing the batch and applying a part of it. Applying the stored
    /// batch again completes it.
    #[tokio::test]
    async fn a_large_batch_that_was_cut_is_finished_from_its_record() {
        let store: codis_coordinator::Shared = Arc::new(Memory::new());
        let cut = batch(100, "x");
        store.create(EDIT, &json::encode(&cut)).await.unwrap();
        store.create("/codis3/demo/slots/3", b"x").await.unwrap();
        let found = store.read(EDIT).await.unwrap().unwrap();
        let found = Batch::decode(&found).unwrap();
        assert_eq!(found, cut);
        found.carry_out(&store, EDIT, &[]).await.unwrap();
        assert_eq!(store.list("/codis3/demo/slots").await.unwrap().len(), 100);
        assert_eq!(store.read(EDIT).await.unwrap(), None);
    }

    #[tokio::test]
    async fn nothing_is_written_under_an_old_term() {
        let store: codis_coordinator::Shared = Arc::new(Memory::new());
        store.create(LEADER, b"other").await.unwrap();
        let guard = Guard {
            path: LEADER,
            value: b"mine",
        };
        for count in [1, 100] {
            let refused = batch(count, "x").store(&store, EDIT, &[guard], None).await;
            assert!(matches!(
                refused,
                Err(codis_coordinator::Error::Changed { path }) if path == LEADER
            ));
        }
        assert_eq!(store.list("/codis3/demo/slots").await.unwrap().len(), 0);
        assert_eq!(store.read(EDIT).await.unwrap(), None);
    }
}
