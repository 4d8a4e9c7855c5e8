//! A lock that keeps two sentinels from sharing a state file or directory.
//!
//! The lock is on the file or directory itself, so it leaves no trace for another program that
//! takes over the file. It is advisory: a stock sentinel ignores it. A replacement file is locked
//! before it is renamed, so the path always refers to a locked file. The system releases the lock
//! when the process exits.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use rustix::fs::{FlockOperation, flock};
use rustix::io::Errno;

/// How long startup waits for a previous process that is exiting.
const PATIENCE: Duration = Duration::from_secs(1);

/// The retry interval during that wait.
const POLL: Duration = Duration::from_millis(20);

/// Why the lock could not be acquired.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Refused {
    /// Another process holds it; its pid, if known.
    #[error("{}", held_by(*.0))]
    Held(Option<u32>),
    /// The file cannot be opened.
    #[error(transparent)]
    Unreadable(#[from] io::Error),
}

fn held_by(pid: Option<u32>) -> String {
    let holder = pid.map_or_else(
        || "an unknown process".to_owned(),
        |pid| format!("process {pid}"),
    );
    format!("{holder} keeps its state there: stop it first, or give each sentinel its own")
}

/// A lock, held until it is dropped.
#[derive(Debug)]
pub(crate) struct Lock {
    file: File,
}

impl Lock {
    /// Locks an existing file or directory.
    ///
    /// # Errors
    ///
    /// Fails if another process holds the lock for more than a second, or the file cannot be
    /// opened.
    pub(crate) fn take(path: &Path) -> Result<Self, Refused> {
        let deadline = Instant::now() + PATIENCE;
        loop {
            let file = File::open(path)?;
            match flock(&file, FlockOperation::NonBlockingLockExclusive) {
                Ok(()) if is_at(&file, path) => return Ok(Self { file }),
                // The file was replaced meanwhile, so this lock is on an unlinked file: retry.
                Ok(()) => {}
                Err(Errno::WOULDBLOCK) if Instant::now() >= deadline => {
                    return Err(Refused::Held(holder(&file)));
                }
                Err(Errno::WOULDBLOCK) => thread::sleep(POLL),
                // The file system does not support locks, so continue without one.
                Err(_) => return Ok(Self { file }),
            }
        }
    }

    /// Locks a newly created file. It is opened read-only, so that the file system can still be
    /// remounted read-only.
    ///
    /// # Errors
    ///
    /// Fails if the file cannot be opened.
    pub(crate) fn of_new(path: &Path) -> io::Result<Self> {
        let file = File::open(path)?;
        // This fails only if the file system does not support locks.
        let _ = flock(&file, FlockOperation::NonBlockingLockExclusive);
        Ok(Self { file })
    }
}

/// Releases all locks except the one on the file now at `path`. If there is no such lock, the
/// newest is kept.
pub(crate) fn keep_present(locks: &mut Vec<Lock>, path: &Path) {
    let present = locks.iter().rposition(|lock| is_at(&lock.file, path));
    let Some(last) = locks.len().checked_sub(1) else {
        return;
    };
    let kept = locks.swap_remove(present.unwrap_or(last));
    *locks = vec![kept];
}

fn is_at(file: &File, path: &Path) -> bool {
    let same = |a: &fs::Metadata, b: &fs::Metadata| a.ino() == b.ino() && a.dev() == b.dev();
    matches!((file.metadata(), fs::metadata(path)), (Ok(a), Ok(b)) if same(&a, &b))
}

/// Returns the pid that holds a lock on a file, according to `/proc/locks`.
fn holder(file: &File) -> Option<u32> {
    let inode = file.metadata().ok()?.ino().to_string();
    let locks = fs::read_to_string("/proc/locks").ok()?;
    locks.lines().find_map(|line| {
        let words: Vec<&str> = line.split_ascii_whitespace().collect();
        let [_, "FLOCK", _, _, pid, place, ..] = words.as_slice() else {
            return None;
        };
        let is_it = place.rsplit(':').next() == Some(inode.as_str());
        is_it.then(|| pid.parse().ok()).flatten()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lock_is_held_by_one_and_follows_thefile() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("s.conf");
        fs::write(&path, "1").unwrap();
        let lock = Lock::take(&path).unwrap();
        let refused = Lock::take(&path).unwrap_err().to_string();
        let me = format!("process {} keeps its state there", std::process::id());
        assert!(refused.starts_with(&me), "{refused}");
        let new = dir.path().join("new");
        fs::write(&new, "2").unwrap();
        let next = Lock::of_new(&new).unwrap();
        fs::rename(&new, &path).unwrap();
        drop(lock);
        assert!(matches!(Lock::take(&path), Err(Refused::Held(_))));
        drop(next);
        assert!(Lock::take(&path).is_ok());
        assert!(Lock::take(dir.path()).is_ok(), "a directory, too");
    }
}
