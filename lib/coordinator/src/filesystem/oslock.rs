//! `flock(2)`, a lock that a dead process cannot keep.
//!
//! The lock belongs to the open file, which the kernel closes however the process dies. If a locked
//! file is replaced, its lock no longer excludes other processes.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

/// How often a process in the kernel's queue checks whether to keep waiting.
const LOOK_PERIOD: Duration = Duration::from_millis(50);

/// A locked file. It contains the holder's note while it is held, and is empty afterwards.
#[derive(Debug)]
pub(crate) struct OsLock {
    file: File,
}

impl OsLock {
    /// Locks `file`, or returns `None` if it is already locked.
    pub(crate) fn try_acquire(file: &Path) -> io::Result<Option<Self>> {
        let file = open(file)?;
        match file.try_lock() {
            Ok(()) => Ok(Some(Self { file })),
            Err(TryLockError::WouldBlock) => Ok(None),
            Err(TryLockError::Error(error)) => Err(error),
        }
    }

    /// Returns true if `file` is locked.
    pub(super) fn is_held(file: &Path) -> io::Result<bool> {
        match open(file)?.try_lock_shared() {
            Ok(()) => Ok(false),
            Err(TryLockError::WouldBlock) => Ok(true),
            Err(TryLockError::Error(error)) => Err(error),
        }
    }

    /// Waits in the kernel's queue, calling `waits` periodically. Returns `None` as soon as `waits`
    /// returns false.
    pub(super) fn queue(file: &Path, mut waits: impl FnMut() -> bool) -> io::Result<Option<Self>> {
        if let Some(held) = Self::try_acquire(file)? {
            return Ok(Some(held));
        }
        // `flock` has no timeout, so it is called on a thread that can be abandoned.
        let (tell, told) = mpsc::sync_channel(1);
        let file = open(file)?;
        thread::Builder::new()
            .name("store-queue".to_owned())
            .spawn(move || tell.send(lock(&file).map(|()| Self { file })))?;
        loop {
            match told.recv_timeout(LOOK_PERIOD) {
                Ok(held) => return held.map(Some),
                Err(RecvTimeoutError::Timeout) if waits() => {}
                Err(RecvTimeoutError::Timeout) => return Ok(None),
                Err(RecvTimeoutError::Disconnected) => {
                    return Err(io::Error::other("the waiting thread panicked"));
                }
            }
        }
    }

    /// Replaces the note that names the holder. A failed write leaves the file empty.
    pub(crate) fn sign(&self, note: &[u8]) -> io::Result<()> {
        self.file.set_len(0)?;
        self.file.write_all_at(note, 0).inspect_err(|_| {
            let _ = self.file.set_len(0);
        })
    }

    /// Whether the locked file is the one at `path`.
    pub(crate) fn is_at(&self, path: &Path) -> io::Result<bool> {
        let own = self.file.metadata()?;
        match fs::metadata(path) {
            Ok(there) => Ok((own.dev(), own.ino()) == (there.dev(), there.ino())),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
            Err(error) => Err(error),
        }
    }
}

impl Drop for OsLock {
    fn drop(&mut self) {
        let _ = self.file.set_len(0);
    }
}

fn lock(file: &File) -> io::Result<()> {
    loop {
        match file.lock() {
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            outcome => return outcome,
        }
    }
}

fn open(file: &Path) -> io::Result<File> {
    OpenOptions::new()
        .create(true)
        .truncate(false)
        .read(true)
        .write(true)
        .open(file)
}
