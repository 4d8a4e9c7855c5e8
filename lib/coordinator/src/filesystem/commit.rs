//! Atomic changes of records, even if the process or the machine crashes midway.
//!
//! Values are written and synced in the staging directory of the process before the store is
//! locked, so that other processes wait only for renames. A change of one record is one rename. For
//! several records, the renames are first recorded in `{root}/journal`. Once that file is in place
//! the commit is durable: the next process that locks the store moves away the staging directory
//! that the journal names, and applies the remaining steps from it. Codis 3.2 ignores the journal:
//! if it writes one of the same records between a crash and the recovery, its value is overwritten.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::super::error::changed;
use super::staging::Staged;
use super::store_guard::StoreGuard;
use super::tree::Tree;
use super::{Error, Expected, Guard, Write, io_error, sync_dir};

/// A commit whose values are staged.
pub(crate) struct Commit {
    operation: &'static str,
    writes: Vec<Owned>,
    guards: Vec<(String, Vec<u8>)>,
}

struct Owned {
    path: String,
    expected: Before,
    /// The staged file with the new value; `None` deletes the record.
    staged: Option<Staged>,
}

/// [`Expected`], owned.
enum Before {
    Anything,
    Missing,
    Value(Vec<u8>),
}

/// One step of a commit whose conditions hold.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Step {
    /// Replaces the record with the staged file of this name.
    Put {
        path: String,
        staged: String,
    },
    Delete {
        path: String,
    },
}

/// The contents of `{root}/journal`.
#[derive(Debug, Serialize, Deserialize)]
struct Journal {
    /// The directory of the staged files, unless it has been moved away since.
    #[serde(rename = "desk")]
    staging: String,
    steps: Vec<Step>,
}

/// A commit whose values are not staged yet.
pub(crate) struct Request {
    operation: &'static str,
    writes: Vec<(String, Before, Option<Vec<u8>>)>,
    guards: Vec<(String, Vec<u8>)>,
}

impl Request {
    pub(super) fn of(operation: &'static str, writes: &[Write<'_>], guards: &[Guard<'_>]) -> Self {
        let owned = |write: &Write<'_>| {
            let before = match write.expected {
                Expected::Anything => Before::Anything,
                Expected::Missing => Before::Missing,
                Expected::Value(value) => Before::Value(value.to_vec()),
            };
            let value = write.value.map(<[u8]>::to_vec);
            (write.path.to_owned(), before, value)
        };
        let guard = |guard: &Guard<'_>| (guard.path.to_owned(), guard.value.to_vec());
        Self {
            operation,
            writes: writes.iter().map(owned).collect(),
            guards: guards.iter().map(guard).collect(),
        }
    }

    /// Writes and syncs the values, without holding the store's lock.
    pub(super) fn stage(self, tree: &Tree) -> Result<Commit, Error> {
        // Deletions need the staging directory too.
        tree.staging.prepare()?;
        let mut writes = Vec::with_capacity(self.writes.len());
        let mut files = Vec::with_capacity(self.writes.len());
        for (path, expected, value) in self.writes {
            let (staged, file) = match value {
                Some(value) => {
                    let (staged, file) = tree.staging.stage(&value)?;
                    (Some(staged), Some(file))
                }
                None => (None, None),
            };
            files.extend(file);
            writes.push(Owned {
                path,
                expected,
                staged,
            });
        }
        tree.sync_staged(&files)?;
        Ok(Commit {
            operation: self.operation,
            writes,
            guards: self.guards,
        })
    }
}

impl Commit {
    /// Checks all conditions, then applies all changes.
    pub(super) fn run(self, locked: &StoreGuard<'_>) -> Result<(), Error> {
        point("store.directory.entered");
        self.check(locked)?;
        let parents = self.writes.iter().filter(|write| write.staged.is_some());
        for write in parents {
            locked.make_parents(self.operation, &write.path)?;
        }
        point("store.directory.staged");
        match <[Owned; 1]>::try_from(self.writes) {
            Ok([write]) => match write.staged {
                Some(staged) => locked.place(staged, &write.path),
                None => locked.remove(&write.path),
            },
            Err(several) => run_journal(locked, several),
        }
    }

    fn check(&self, locked: &StoreGuard<'_>) -> Result<(), Error> {
        for (path, wanted) in &self.guards {
            if locked.read(path)?.as_ref() != Some(wanted) {
                return Err(changed(path));
            }
        }
        for Owned {
            path,
            expected,
            staged,
        } in &self.writes
        {
            match expected {
                Before::Missing if locked.exists(path)? => {
                    let path = path.clone();
                    return Err(Error::Exists { path });
                }
                Before::Value(wanted) if locked.read(path)?.as_ref() != Some(wanted) => {
                    return Err(changed(path));
                }
                _ => {}
            }
            match staged {
                Some(staged) => {
                    locked.check_put(self.operation, path)?;
                    if !staged.is_there() {
                        return Err(locked.taken());
                    }
                }
                None => locked.check_remove(self.operation, path)?,
            }
        }
        Ok(())
    }
}

fn run_journal(locked: &StoreGuard<'_>, writes: Vec<Owned>) -> Result<(), Error> {
    if writes.is_empty() {
        return Ok(());
    }
    let mut steps = Vec::with_capacity(writes.len());
    let mut kept = Vec::new();
    for Owned { path, staged, .. } in writes {
        steps.push(match staged {
            Some(staged) => {
                let name = staged.name();
                kept.push(staged);
                Step::Put { path, staged: name }
            }
            None => Step::Delete { path },
        });
    }
    let staging = locked.own_staging()?.to_owned();
    let journal = Journal { staging, steps };
    write_down(locked, &journal)?;
    // The commit is now decided: this process or the next one to lock the store applies it.
    kept.into_iter().for_each(Staged::keep);
    point("store.directory.journal");
    sync_dir(locked.root())?;
    match carry_out(locked, &journal.staging, &journal.steps) {
        // Another process has taken the store over, and applies the journal.
        Err(Error::Taken { .. }) => Ok(()),
        outcome => outcome,
    }
}

fn journal_file(tree: &Tree) -> PathBuf {
    tree.root().join("journal")
}

fn write_down(locked: &StoreGuard<'_>, journal: &Journal) -> Result<(), Error> {
    let file = journal_file(locked);
    let text = serde_json::to_vec_pretty(journal)
        .map_err(std::io::Error::other)
        .map_err(io_error("write", &file))?;
    locked.put(locked.stage_journal(&text)?, &file)
}

/// Applies the steps with the files in `staging`. Some steps may already have been applied.
fn carry_out(locked: &StoreGuard<'_>, staging: &str, steps: &[Step]) -> Result<(), Error> {
    let dir = locked.staging.dir(staging);
    let mut touched = BTreeSet::new();
    for step in steps {
        let path = match step {
            Step::Put { path, staged } => {
                locked.make_parents("commit", path)?;
                // A missing file has already been renamed into place.
                locked.shift(staging, &dir.join(staged), &locked.file(path))?;
                path
            }
            Step::Delete { path } => {
                locked.remove_unsynced(staging, path)?;
                path
            }
        };
        touched.insert(locked.parent(path));
        point("store.directory.step");
    }
    for dir in touched.iter().filter(|dir| dir.is_dir()) {
        sync_dir(dir)?;
    }
    point("store.directory.synced");
    locked.discard(staging, &journal_file(locked))?;
    sync_dir(locked.root())
}

/// Finishes the commit of a process that died or stalled in the middle.
pub(crate) fn roll_forward(locked: &StoreGuard<'_>) -> Result<(), Error> {
    let Some(journal) = read_journal(locked)? else {
        return Ok(());
    };
    let moved = match locked.staging.take_away(&journal.staging)? {
        Some(moved) => moved,
        // The directory was empty and has been swept, so only deletions remain.
        None => locked.staging.successor(&journal.staging)?,
    };
    carry_out(locked, &moved, &journal.steps)?;
    locked.staging.clear(&moved)?;
    let records = journal.steps.len();
    tracing::warn!(
        records,
        "finished the commit of a process that died or stalled"
    );
    Ok(())
}

/// Returns true if the journal refers to this staging directory.
pub(crate) fn is_named(tree: &Tree, staging: &str) -> Result<bool, Error> {
    Ok(read_journal(tree)?.is_some_and(|journal| journal.staging == staging))
}

fn read_journal(tree: &Tree) -> Result<Option<Journal>, Error> {
    let file = journal_file(tree);
    let text = match fs::read(&file) {
        Ok(text) => text,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(io_error("read", &file)(error)),
    };
    parse(&file, &text).map(Some)
}

fn parse(file: &Path, text: &[u8]) -> Result<Journal, Error> {
    serde_json::from_slice(text)
        .map_err(std::io::Error::other)
        .map_err(io_error("understand", file))
}

/// A fault point for tests; see [`fault`](codis_runtime::fault).
#[cfg(debug_assertions)]
fn point(name: &str) {
    codis_runtime::fault::point(name);
}

#[cfg(not(debug_assertions))]
const fn point(_: &str) {}

#[cfg(test)]
mod tests;
