//! The lock of the store, and the changes that it allows.

use std::fs;
use std::io::ErrorKind;
use std::ops::Deref;
use std::path::Path;

use super::super::error::{DIRECTORY_NOT_EMPTY, PARENT_IS_RECORD, kind};
use super::oslock::OsLock;
use super::staging::{Staged, remove_file};
use super::tree::{Tree, is_missing};
use super::{Error, io_error, sync_dir};

/// Permits reads and writes until it is dropped, or until this process stalls and another one takes
/// the store over. After a takeover every change fails with [`Error::Taken`].
#[derive(Debug)]
pub(crate) struct StoreGuard<'t> {
    tree: &'t Tree,
    /// Named in the note; a process that only reads has none.
    staging: Option<String>,
    /// Dropped first, because Codis 3.2 may be waiting for it.
    data: OsLock,
    _queue: Option<OsLock>,
}

impl Deref for StoreGuard<'_> {
    type Target = Tree;

    fn deref(&self) -> &Tree {
        self.tree
    }
}

impl<'t> StoreGuard<'t> {
    pub(super) fn new(
        tree: &'t Tree,
        staging: Option<String>,
        data: OsLock,
        queue: Option<OsLock>,
    ) -> StoreGuard<'t> {
        StoreGuard {
            tree,
            staging,
            data,
            _queue: queue,
        }
    }

    /// Checks that the store has not been taken over, so that earlier reads are consistent.
    pub(super) fn check(&self) -> Result<(), Error> {
        let file = &self.tree.lock_file;
        match self.data.is_at(file).map_err(io_error("look up", file))? {
            true => Ok(()),
            false => Err(self.taken()),
        }
    }

    /// The error of a change after the staging directory was moved away.
    pub(super) fn taken(&self) -> Error {
        Error::Taken {
            store: self.tree.root().to_owned(),
        }
    }

    /// The staging directory of this process.
    pub(crate) fn own_staging(&self) -> Result<&str, Error> {
        self.staging.as_deref().ok_or_else(|| self.taken())
    }

    /// Writes and syncs `value` in the staging directory.
    pub(super) fn stage(&self, value: &[u8]) -> Result<Staged, Error> {
        let (staged, file) =
            self.taken_or(self.tree.staging.stage_on(self.own_staging()?, "", value))?;
        self.tree.sync_staged(&[file])?;
        Ok(staged)
    }

    /// Writes and syncs a journal in the staging directory.
    pub(crate) fn stage_journal(&self, text: &[u8]) -> Result<Staged, Error> {
        let staged = self.tree.staging.stage_journal(self.own_staging()?, text);
        let (staged, file) = self.taken_or(staged)?;
        self.tree.sync_staged(&[file])?;
        Ok(staged)
    }

    fn taken_or<T>(&self, outcome: Result<T, Error>) -> Result<T, Error> {
        match outcome {
            Err(Error::Io { source, .. })
                if source.kind() == ErrorKind::NotFound
                    && !self.has_staging(self.own_staging()?) =>
            {
                Err(self.taken())
            }
            outcome => outcome,
        }
    }

    fn has_staging(&self, staging: &str) -> bool {
        self.tree.staging.dir(staging).is_dir()
    }

    /// Renames from or to `staging`. Returns false if there was nothing to rename.
    pub(super) fn shift(&self, staging: &str, from: &Path, to: &Path) -> Result<bool, Error> {
        match fs::rename(from, to) {
            Ok(()) => Ok(true),
            Err(error) if is_missing(&error) => match self.has_staging(staging) {
                true => Ok(false),
                false => Err(self.taken()),
            },
            Err(error) => Err(io_error("rename", to)(error)),
        }
    }

    /// Replaces `target`, a file of the store, with the staged file.
    pub(super) fn put(&self, staged: Staged, target: &Path) -> Result<(), Error> {
        match self.shift(self.own_staging()?, staged.file(), target)? {
            true => {
                staged.keep();
                Ok(())
            }
            // Either the target's parent is missing, or the staging directory was moved away before
            // the store was locked.
            false => Err(match staged.is_there() {
                true => io_error("rename", target)(ErrorKind::NotFound.into()),
                false => self.taken(),
            }),
        }
    }

    /// Replaces the record atomically: a reader without a lock sees the old value or the new one.
    pub(super) fn place(&self, staged: Staged, path: &str) -> Result<(), Error> {
        self.put(staged, &self.tree.file(path))?;
        sync_dir(&self.tree.parent(path))
    }

    /// Removes a record, or a directory that is empty.
    pub(super) fn remove(&self, path: &str) -> Result<(), Error> {
        match self.remove_unsynced(self.own_staging()?, path)? {
            true => sync_dir(&self.tree.parent(path)),
            false => Ok(()),
        }
    }

    /// Removes a record by moving it to `staging`; the caller syncs. Returns true if it existed.
    pub(crate) fn remove_unsynced(&self, staging: &str, path: &str) -> Result<bool, Error> {
        let target = self.tree.file(path);
        match fs::symlink_metadata(&target) {
            // An empty directory holds no record, so its removal needs no fence.
            Ok(found) if found.is_dir() => match fs::remove_dir(&target) {
                Ok(()) => Ok(true),
                Err(error) if is_missing(&error) => Ok(false),
                Err(error) if error.kind() == ErrorKind::DirectoryNotEmpty => {
                    Err(kind("delete", path, DIRECTORY_NOT_EMPTY))
                }
                Err(error) => Err(io_error("delete", &target)(error)),
            },
            Ok(_) => self.discard(staging, &target),
            Err(error) if is_missing(&error) => Ok(false),
            Err(error) => Err(io_error("look up", &target)(error)),
        }
    }

    /// Removes a file of the store by moving it to `staging` first.
    pub(super) fn discard(&self, staging: &str, target: &Path) -> Result<bool, Error> {
        let dir = self.tree.staging.dir(staging);
        let waste = dir.join(format!("waste-{}", self.tree.staging.fresh_name()));
        let moved = self.shift(staging, target, &waste)?;
        if moved {
            remove_file(&waste)?;
        }
        Ok(moved)
    }

    /// Creates the missing directories above a record, and syncs the parent of each.
    pub(crate) fn make_parents(&self, operation: &'static str, path: &str) -> Result<(), Error> {
        let data = self.tree.data();
        let parent = self.tree.parent(path);
        let in_store = parent.ancestors().take_while(|dir| *dir != data);
        let missing: Vec<&Path> = in_store.take_while(|dir| !dir.is_dir()).collect();
        for dir in missing.into_iter().rev() {
            match fs::create_dir(dir) {
                Ok(()) => sync_dir(dir.parent().unwrap_or(data))?,
                Err(error)
                    if matches!(
                        error.kind(),
                        ErrorKind::AlreadyExists | ErrorKind::NotADirectory
                    ) =>
                {
                    return Err(kind(operation, path, PARENT_IS_RECORD));
                }
                Err(error) => return Err(io_error("make directory", dir)(error)),
            }
        }
        Ok(())
    }
}
