//! The staging directory of a process: where it writes future records, and how it is fenced.
//!
//! A process may be stopped at any instruction while it holds the store, and resume long after
//! another one took it over. So each of its changes is a rename from its own directory in `temp/`,
//! or to it. A takeover moves that directory away first: every later change of the stalled process
//! fails, because the path is gone. No name of a staging directory is used twice.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::process;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use super::{Error, io_error};

/// No write takes this long, so an older staged file has been abandoned.
const STAGED_AGE_MAX: Duration = Duration::from_secs(3600);

/// The separator after the name of a staging directory that was moved away.
const MOVED: char = '~';

/// The name prefix of staged journals.
const JOURNAL: &str = "journal-";

/// The staging directory of this process, created on demand.
#[derive(Debug)]
pub(crate) struct StagingDir {
    temp: PathBuf,
    name: Mutex<Option<String>>,
    names: AtomicU64,
}

/// A staged file; it is removed unless it becomes a record.
#[derive(Debug)]
pub(crate) struct Staged {
    file: PathBuf,
    kept: bool,
}

impl Staged {
    /// Returns true if the file still exists, which it does unless this process stalled and its
    /// directory was moved away.
    pub(crate) fn is_there(&self) -> bool {
        fs::symlink_metadata(&self.file).is_ok()
    }

    pub(super) fn file(&self) -> &Path {
        &self.file
    }

    /// Its name in the staging directory.
    pub(super) fn name(&self) -> String {
        let name = self.file.file_name().unwrap_or_default();
        name.to_string_lossy().into_owned()
    }

    /// Keeps the file for the process that applies the journal.
    pub(super) fn keep(mut self) {
        self.kept = true;
    }
}

impl Drop for Staged {
    fn drop(&mut self) {
        if !self.kept {
            let _ = fs::remove_file(&self.file);
        }
    }
}

impl StagingDir {
    pub(super) fn new(temp: &Path) -> Self {
        Self {
            temp: temp.to_owned(),
            name: Mutex::new(None),
            names: AtomicU64::new(0),
        }
    }

    /// The directory of all staging directories.
    pub(crate) fn temp(&self) -> &Path {
        &self.temp
    }

    pub(super) fn dir(&self, name: &str) -> PathBuf {
        self.temp.join(name)
    }

    /// Returns a name that is unique across all stores.
    pub(crate) fn fresh_name(&self) -> String {
        let now = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default();
        let count = self.names.fetch_add(1, Ordering::Relaxed);
        let (seconds, nanos, pid) = (now.as_secs(), now.subsec_nanos(), process::id());
        format!("{seconds}.{pid}-{nanos}-{count}")
    }

    /// Returns the name of the staging directory, creating a new one if it is missing.
    pub(super) fn prepare(&self) -> Result<String, Error> {
        let mut name = self.name();
        match &*name {
            Some(name) if self.dir(name).is_dir() => Ok(name.clone()),
            _ => self.renew(&mut name),
        }
    }

    /// Like `prepare`, but returns `None` for a process that has never written.
    pub(crate) fn prepared(&self) -> Result<Option<String>, Error> {
        let had = self.name().is_some();
        had.then(|| self.prepare()).transpose()
    }

    fn renew(&self, name: &mut Option<String>) -> Result<String, Error> {
        let fresh = self.fresh_name();
        let dir = self.dir(&fresh);
        fs::create_dir(&dir).map_err(io_error("make directory", &dir))?;
        *name = Some(fresh.clone());
        Ok(fresh)
    }

    fn name(&self) -> MutexGuard<'_, Option<String>> {
        self.name.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Writes `value` to a staged file, not yet synced. For use without the store's lock.
    pub(super) fn stage(&self, value: &[u8]) -> Result<(Staged, File), Error> {
        loop {
            let staging = self.prepare()?;
            match self.stage_on(&staging, "", value) {
                // The directory has just been moved away or swept.
                Err(Error::Io { source, .. })
                    if source.kind() == ErrorKind::NotFound && !self.dir(&staging).is_dir() => {}
                staged => return staged,
            }
        }
    }

    /// Like `stage`, in the given staging directory, which must exist.
    pub(crate) fn stage_on(
        &self,
        staging: &str,
        prefix: &str,
        value: &[u8],
    ) -> Result<(Staged, File), Error> {
        let name = format!("{prefix}{}", self.fresh_name());
        let staged = Staged {
            file: self.dir(staging).join(name),
            kept: false,
        };
        let written = write(&staged.file, value).map_err(io_error("write", &staged.file))?;
        Ok((staged, written))
    }

    /// Stages a journal.
    pub(crate) fn stage_journal(
        &self,
        staging: &str,
        text: &[u8],
    ) -> Result<(Staged, File), Error> {
        self.stage_on(staging, JOURNAL, text)
    }

    /// Moves the staging directory `name` of another process away, so that only this process can
    /// use it. Returns its new name, or `None` if it does not exist, which means that its owner has
    /// no change in progress.
    pub(crate) fn take_away(&self, name: &str) -> Result<Option<String>, Error> {
        let Some(now) = self.find(name)? else {
            return Ok(None);
        };
        let moved = format!("{}{MOVED}{}", origin(name), self.fresh_name());
        let (from, to) = (self.dir(&now), self.dir(&moved));
        match fs::rename(&from, &to) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            renamed => renamed.map_err(io_error("rename", &from))?,
        }
        // A hung system call of the owner may already have resolved the directory. Deleting the
        // staged journals keeps that call from renaming one into place.
        for file in files(&to)? {
            let is_journal = file.file_name().is_some_and(|name| {
                let name = name.to_string_lossy();
                name.starts_with(JOURNAL)
            });
            if is_journal {
                remove_file(&file)?;
            }
        }
        Ok(Some(moved))
    }

    /// Creates an empty replacement for a missing staging directory, named as by
    /// [`StagingDir::take_away`].
    pub(super) fn successor(&self, name: &str) -> Result<String, Error> {
        let moved = format!("{}{MOVED}{}", origin(name), self.fresh_name());
        let dir = self.dir(&moved);
        fs::create_dir(&dir).map_err(io_error("make directory", &dir))?;
        Ok(moved)
    }

    /// Removes a staging directory that was moved away, with its files, so that a hung system call
    /// of its owner finds neither.
    pub(super) fn clear(&self, moved: &str) -> Result<(), Error> {
        let dir = self.dir(moved);
        match fs::remove_dir_all(&dir) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            removed => removed.map_err(io_error("delete", &dir)),
        }
    }

    /// Returns the current name of the staging directory, which may have been moved.
    fn find(&self, name: &str) -> Result<Option<String>, Error> {
        let origin = origin(name);
        for entry in fs::read_dir(&self.temp).map_err(io_error("list", &self.temp))? {
            let entry = entry.map_err(io_error("list", &self.temp))?;
            let found = entry.file_name().to_string_lossy().into_owned();
            if self::origin(&found) == origin {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    /// Removes the leftovers of dead writers. Errors are ignored: they must not prevent opening the
    /// store.
    pub(super) fn sweep(&self) {
        for entry in fs::read_dir(&self.temp).into_iter().flatten().flatten() {
            let path = entry.path();
            if !is_old(&path) {
                continue;
            }
            if path.is_dir() {
                let inside = files(&path).into_iter().flatten();
                inside.filter(|file| is_old(file)).for_each(|file| {
                    let _ = fs::remove_file(file);
                });
                let _ = fs::remove_dir(&path);
            } else {
                let _ = fs::remove_file(&path);
            }
        }
    }
}

impl Drop for StagingDir {
    fn drop(&mut self) {
        if let Some(name) = self.name().take() {
            let _ = fs::remove_dir(self.dir(&name));
        }
    }
}

/// The name that a staging directory had before it was moved.
fn origin(name: &str) -> &str {
    name.split(MOVED).next().unwrap_or(name)
}

fn is_old(path: &Path) -> bool {
    let modified = fs::symlink_metadata(path).and_then(|found| found.modified());
    let age = modified.ok().and_then(|at| at.elapsed().ok());
    age.is_some_and(|age| age > STAGED_AGE_MAX)
}

fn files(dir: &Path) -> Result<Vec<PathBuf>, Error> {
    let entries = fs::read_dir(dir).map_err(io_error("list", dir))?;
    let paths = entries.map(|entry| entry.map(|entry| entry.path()));
    let paths: io::Result<_> = paths.collect();
    paths.map_err(io_error("list", dir))
}

/// Removes a file that may be gone already.
pub(crate) fn remove_file(file: &Path) -> Result<(), Error> {
    match fs::remove_file(file) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed.map_err(io_error("delete", file)),
    }
}

fn write(staged: &Path, value: &[u8]) -> io::Result<File> {
    let mut file = File::create_new(staged)?;
    file.write_all(value)?;
    Ok(file)
}
