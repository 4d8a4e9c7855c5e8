//! The paths and contents of a store's files. Every function blocks. A caller that has not locked
//! the store may see part of a commit.

use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use super::super::error::{DIRECTORY, DIRECTORY_NOT_EMPTY, PARENT_IS_RECORD, RECORD, kind};
use super::oslock::OsLock;
use super::staging::StagingDir;
use super::{Error, commit, io_error, note, path};

/// The directory of the records, below the root.
const DATA: &str = "data";

/// The maximum number of files that are synced in parallel.
const SYNCS_MAX: usize = 8;

/// The directories of one store.
#[derive(Debug)]
pub(crate) struct Tree {
    root: PathBuf,
    data: PathBuf,
    locks: PathBuf,
    /// `data.lck`: locked by the process that uses the store.
    pub lock_file: PathBuf,
    /// `queue.lck`: locked by the process of Codis HA that is next in line.
    pub queue_file: PathBuf,
    /// `takeover.lck`: locked by the process that takes the store over from a stalled one.
    pub takeover_file: PathBuf,
    pub staging: StagingDir,
    /// How long the locks of a hung process remain valid.
    pub lease: Duration,
}

/// Detects a change of a record without reading it, because each value is a new file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Fingerprint {
    inode: u64,
    modified: (i64, i64),
    len: u64,
}

/// The state of a path, for detecting changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Look {
    Missing,
    Record(Fingerprint),
    Directory(Vec<String>),
}

impl Tree {
    /// Returns true if the store in `root` has anything at or below `path`. It creates nothing.
    pub(super) fn has(root: &Path, path: &str) -> bool {
        root.join(DATA).join(path.trim_start_matches('/')).exists()
    }

    /// Creates the directories, without locking the store.
    pub(super) fn open(root: &Path, lease: Duration) -> Result<Self, Error> {
        let temp = root.join("temp");
        let tree = Self {
            root: root.to_owned(),
            data: root.join(DATA),
            locks: root.join("locks"),
            lock_file: root.join("data.lck"),
            queue_file: root.join("queue.lck"),
            takeover_file: root.join("takeover.lck"),
            staging: StagingDir::new(&temp),
            lease,
        };
        for dir in [&tree.data, &temp, &tree.locks] {
            fs::create_dir_all(dir).map_err(io_error("make directory", dir))?;
        }
        if let Some(locked) = tree.try_enter()? {
            commit::roll_forward(&locked)?;
            tree.staging.sweep();
        }
        Ok(tree)
    }

    /// The directory of the store.
    pub(crate) fn root(&self) -> &Path {
        &self.root
    }

    /// The directory of the records.
    pub(super) fn data(&self) -> &Path {
        &self.data
    }

    /// Returns the lock file of a path.
    pub(crate) fn lock_of(&self, path: &str) -> PathBuf {
        self.locks.join(format!("{}.lock", path::flat_name(path)))
    }

    /// Returns the error for a store that stayed locked for `waited`.
    pub(super) fn busy(&self, waited: Duration) -> Error {
        let file = match OsLock::is_held(&self.takeover_file) {
            Ok(true) => &self.takeover_file,
            _ => &self.lock_file,
        };
        Error::Busy {
            file: file.clone(),
            waited,
            holder: note::shown(&fs::read(file).unwrap_or_default()),
        }
    }

    /// Returns the state of `path`. Needs no lock, and so may see part of a commit.
    pub(crate) fn look(&self, path: &str) -> io::Result<Look> {
        let file = self.file(path);
        match fs::symlink_metadata(&file) {
            Ok(found) if found.is_dir() => {
                let mut names = Vec::new();
                for entry in fs::read_dir(&file)? {
                    names.push(entry?.file_name().to_string_lossy().into_owned());
                }
                names.sort();
                Ok(Look::Directory(names))
            }
            Ok(found) => Ok(Look::Record(Fingerprint {
                inode: found.ino(),
                modified: (found.mtime(), found.mtime_nsec()),
                len: found.len(),
            })),
            Err(error) if is_missing(&error) => Ok(Look::Missing),
            Err(error) => Err(error),
        }
    }

    /// The file of a record.
    pub(super) fn file(&self, path: &str) -> PathBuf {
        self.data.join(path.trim_start_matches('/'))
    }

    pub(super) fn exists(&self, path: &str) -> Result<bool, Error> {
        let file = self.file(path);
        match fs::symlink_metadata(&file) {
            Ok(_) => Ok(true),
            Err(error) if is_missing(&error) => Ok(false),
            Err(error) => Err(io_error("look up", &file)(error)),
        }
    }

    pub(super) fn read(&self, path: &str) -> Result<Option<Vec<u8>>, Error> {
        let file = self.file(path);
        match fs::read(&file) {
            Ok(value) => Ok(Some(value)),
            Err(error) if is_missing(&error) => Ok(None),
            Err(error) if error.kind() == ErrorKind::IsADirectory => {
                Err(kind("read", path, DIRECTORY))
            }
            Err(error) => Err(io_error("read", &file)(error)),
        }
    }

    pub(super) fn list(&self, path: &str) -> Result<Vec<String>, Error> {
        let dir = self.file(path);
        let entries = match fs::read_dir(&dir) {
            Ok(entries) => entries,
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
            Err(error) if error.kind() == ErrorKind::NotADirectory => {
                // If an ancestor is a file, the directory is missing.
                return match self.exists(path)? {
                    true => Err(kind("list", path, RECORD)),
                    false => Ok(Vec::new()),
                };
            }
            Err(error) => return Err(io_error("list", &dir)(error)),
        };
        let mut children = Vec::new();
        for entry in entries {
            let name = entry.map_err(io_error("list", &dir))?.file_name();
            if let Some(name) = name.to_str() {
                children.push(format!("{path}/{name}"));
            }
        }
        children.sort();
        Ok(children)
    }

    /// Returns the records in a directory; none if it is missing.
    pub(super) fn read_dir(&self, path: &str) -> Result<Vec<(String, Vec<u8>)>, Error> {
        let mut records = Vec::new();
        for child in self.list(path)? {
            match self.read(&child) {
                Ok(Some(value)) => records.push((child, value)),
                // A directory holds no record of its own.
                Ok(None) | Err(Error::Kind { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(records)
    }

    /// Syncs staged files in parallel, because file systems merge concurrent syncs: on ext4, 32
    /// files take a tenth of the sequential time.
    pub(crate) fn sync_staged(&self, files: &[fs::File]) -> Result<(), Error> {
        let sync = |files: &[fs::File]| files.iter().try_for_each(fs::File::sync_all);
        let each = files.len().div_ceil(SYNCS_MAX).max(1);
        let mut parts = files.chunks(each);
        let own = parts.next().unwrap_or_default();
        let synced = thread::scope(|scope| {
            let others: Vec<_> = parts
                .map(|part| {
                    let thread = thread::Builder::new().spawn_scoped(scope, move || sync(part));
                    thread.map_err(|_| part)
                })
                .collect();
            let mut synced = sync(own);
            for other in others {
                synced = synced.and(match other {
                    Ok(thread) => thread.join().unwrap_or_else(|_| Err(broken())),
                    // No thread could be started, so sync on this one.
                    Err(part) => sync(part),
                });
            }
            synced
        });
        synced.map_err(io_error("sync", self.staging.temp()))
    }

    /// The directory that a record is in.
    pub(super) fn parent(&self, path: &str) -> PathBuf {
        let file = self.file(path);
        file.parent().unwrap_or(&self.data).to_owned()
    }

    /// Checks that `path` is not a directory and that none of its ancestors is a record.
    pub(crate) fn check_put(&self, operation: &'static str, path: &str) -> Result<(), Error> {
        match fs::metadata(self.file(path)) {
            Ok(found) if found.is_dir() => Err(kind(operation, path, DIRECTORY)),
            Err(error) if error.kind() == ErrorKind::NotADirectory => {
                Err(kind(operation, path, PARENT_IS_RECORD))
            }
            Ok(_) | Err(_) => Ok(()),
        }
    }

    /// Checks that `path` is not a non-empty directory.
    pub(crate) fn check_remove(&self, operation: &'static str, path: &str) -> Result<(), Error> {
        let below = fs::read_dir(self.file(path)).map(|mut below| below.next().is_some());
        match below {
            Ok(true) => Err(kind(operation, path, DIRECTORY_NOT_EMPTY)),
            _ => Ok(()),
        }
    }
}

fn broken() -> io::Error {
    io::Error::other("the syncing thread panicked")
}

/// Returns true if the path does not exist, including when an ancestor is a file.
pub(crate) fn is_missing(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory)
}
