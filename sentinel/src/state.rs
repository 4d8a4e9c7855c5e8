//! Durable state. The file is replaced atomically, so a crash leaves either the old or the new one.
//!
//! The event loop submits snapshots without waiting. A task writes the newest one on a blocking
//! thread, and reports which snapshot is on disk. A superseded snapshot is skipped, because the
//! newer one contains it.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use codis_runtime::config::Text;
use codis_runtime::file;
use codis_sentinel_proto::ids::PersistId;
use tokio::sync::{mpsc, watch};

use crate::conf::merge::merge;
use crate::conf::rewrite::{Form, Line};

pub(crate) mod lock;
pub(crate) mod seal;

use lock::{Lock, Refused};

/// The name of the state file in a state directory.
pub(crate) const STATE_FILE: &str = "sentinel-state.conf";

/// The locked file that holds the state.
#[derive(Clone, Debug)]
#[allow(missing_docs, reason = "the names are self-explanatory")]
pub(crate) struct Store {
    pub path: PathBuf,
    /// Whether it is the operator's config file or a separate state file.
    pub form: Form,
    /// Locks that exclude other sentinels. There are two while the file is being replaced.
    locks: Arc<Mutex<Vec<Lock>>>,
}

impl Store {
    /// Opens the operator's file, which is rewritten.
    ///
    /// # Errors
    ///
    /// Fails if the file does not exist or is in use.
    pub(crate) fn of_operator(path: &Path) -> Result<Self, Refused> {
        Self::new(path.to_owned(), Form::Operator, path)
    }

    /// Returns the path of a further file: `name` in a state directory, and otherwise that of the
    /// operator's file with another `extension` added.
    pub(crate) fn beside(&self, name: &str, extension: &str) -> PathBuf {
        match self.form {
            Form::State => self.path.with_file_name(name),
            Form::Operator => self.path.with_added_extension(extension),
        }
    }

    /// Opens a state directory, creating it if needed.
    ///
    /// # Errors
    ///
    /// Fails if the directory cannot be created or is in use.
    pub(crate) fn in_dir(dir: &Path) -> Result<Self, Refused> {
        fs::create_dir_all(dir)?;
        let store = Self::new(dir.join(STATE_FILE), Form::State, dir)?;
        for path in [store.path.clone(), seal::previous_path(&store.path)] {
            make_private(&path)?;
        }
        Ok(store)
    }

    fn new(path: PathBuf, form: Form, locked: &Path) -> Result<Self, Refused> {
        let locks = Arc::new(Mutex::new(vec![Lock::take(locked)?]));
        Ok(Self { path, form, locks })
    }

    /// Writes the lines to the file. They are on disk when this returns.
    pub(crate) fn write(&self, lines: &[Line]) -> io::Result<()> {
        match self.form {
            Form::State => {
                let text = seal::seal(&merge("", lines, Form::State));
                file::replace(&self.path, text.as_bytes(), file::PRIVATE, |_| {
                    keep_previous(&self.path)
                })
            }
            Form::Operator => {
                let text = merge(&present(&self.path)?, lines, Form::Operator);
                let locks = || self.locks.lock().unwrap_or_else(PoisonError::into_inner);
                let written = file::replace(&self.path, text.as_bytes(), file::PRIVATE, |new| {
                    copy_mode(&self.path, new.as_file())?;
                    locks().push(Lock::of_new(new.path())?);
                    Ok(())
                });
                lock::keep_present(&mut locks(), &self.path);
                written
            }
        }
    }

    /// Checks that the file is writable, and makes it durable. The previous run may have ended
    /// between a rename and its sync, and this run relies on what it has read.
    pub(crate) fn check(&self) -> io::Result<()> {
        File::open(file::folder_of(&self.path))?.sync_all()?;
        match self.form {
            Form::Operator => OpenOptions::new().append(true).open(&self.path).map(drop),
            Form::State => {
                let probe = self.path.with_extension("probe");
                fs::write(&probe, "")?;
                fs::remove_file(probe)
            }
        }
    }
}

/// Reads the operator's file; returns an empty string if it was deleted.
fn present(path: &Path) -> io::Result<String> {
    match fs::read(path) {
        Ok(bytes) => Ok(Text::decode(&bytes).lossy()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(String::new()),
        Err(error) => Err(error),
    }
}

/// Hard-links an intact state file as the previous version, before it is replaced.
fn keep_previous(path: &Path) -> io::Result<()> {
    let is_whole = present(path).is_ok_and(|text| seal::open(&text).is_some());
    if !is_whole {
        return Ok(());
    }
    let previous = seal::previous_path(path);
    let link = previous.with_extension("link");
    // Remove the link that a crash may have left.
    let _ = fs::remove_file(&link);
    fs::hard_link(path, &link)?;
    fs::rename(link, previous)
}

/// Replaces a file atomically and durably, and keeps its mode.
///
/// # Errors
///
/// Returns any I/O error. The file is never left partly written.
pub(crate) fn replace(path: &Path, content: &[u8]) -> io::Result<()> {
    file::replace(path, content, file::PRIVATE, |new| {
        copy_mode(path, new.as_file())
    })
}

/// Sets the permissions of `new` to those of the file at `path`, if that exists.
fn copy_mode(path: &Path, new: &File) -> io::Result<()> {
    let permissions = mode_of(path).map(|mode| fs::Permissions::from_mode(mode & 0o7777));
    permissions.map_or(Ok(()), |it| new.set_permissions(it))
}

/// Returns a file's permissions, if it exists.
fn mode_of(path: &Path) -> Option<u32> {
    fs::metadata(path).ok().map(|m| m.permissions().mode())
}

/// Restricts a file to its owner. A file that is already private is not touched, because its disk
/// may be read-only.
fn make_private(path: &Path) -> io::Result<()> {
    if mode_of(path).is_none_or(|mode| mode & 0o077 == 0) {
        return Ok(());
    }
    fs::set_permissions(path, fs::Permissions::from_mode(file::PRIVATE))
}

/// The result of a write.
#[derive(Debug)]
#[allow(missing_docs, reason = "the names are self-explanatory")]
pub(crate) struct Persisted {
    pub id: PersistId,
    /// The error, if the snapshot is not on disk.
    pub result: io::Result<()>,
}

/// Submits snapshots to the writer task.
#[derive(Debug)]
pub(crate) struct Writer {
    newest: watch::Sender<Option<(PersistId, Arc<[Line]>)>>,
}

impl Writer {
    /// Spawns the writer task. Its results arrive on the receiver.
    pub(crate) fn start(store: Store) -> (Self, mpsc::Receiver<Persisted>) {
        let (newest, jobs) = watch::channel(None);
        // One result at a time: the task waits until the loop receives it.
        let (results, receiver) = mpsc::channel(1);
        tokio::spawn(write_newest(store, jobs, results));
        (Self { newest }, receiver)
    }

    /// Submits a snapshot, replacing one that is still waiting.
    pub(crate) fn write(&self, id: PersistId, lines: Vec<Line>) {
        self.newest.send_replace(Some((id, lines.into())));
    }
}

async fn write_newest(
    store: Store,
    mut jobs: watch::Receiver<Option<(PersistId, Arc<[Line]>)>>,
    results: mpsc::Sender<Persisted>,
) {
    while jobs.changed().await.is_ok() {
        let Some((id, lines)) = jobs.borrow_and_update().clone() else {
            continue;
        };
        let store = store.clone();
        let written = tokio::task::spawn_blocking(move || store.write(&lines)).await;
        let result = written.unwrap_or_else(|error| Err(io::Error::other(error)));
        if results.send(Persisted { id, result }).await.is_err() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_replaced_whole_and_keeps_its_permissions() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("s.conf");
        fs::write(&path, "port 1\n").unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).unwrap();
        replace(&path, b"port 2\n").unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), "port 2\n");
        let mode = fs::metadata(&path).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
    }

    /// Existing files that are world-readable are made private too.
    #[test]
    fn the_state_is_for_its_owner_alone() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(STATE_FILE);
        let previous = seal::previous_path(&path);
        for path in [&path, &previous] {
            fs::write(path, seal::seal("old\n")).unwrap();
            fs::set_permissions(path, fs::Permissions::from_mode(0o644)).unwrap();
        }
        let modes = || [&path, &previous].map(|path| mode_of(path).unwrap() & 0o777);
        let store = Store::in_dir(dir.path()).unwrap();
        assert_eq!(modes(), [0o600; 2]);
        store.write(&[]).unwrap();
        assert_eq!(modes(), [0o600; 2]);
    }

    #[test]
    fn a_failure_leaves_the_old_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("missing").join("s.conf");
        assert!(replace(&path, b"x").is_err());
        assert!(!path.exists());
    }
}
