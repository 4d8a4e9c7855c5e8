//! How a process locks the store, and takes it over from a stalled process.
//!
//! Processes queue for `queue.lck`. The first one locks `data.lck` and *signs* it: it writes a note
//! with its staging directory and an ID of this acquisition, or *entry*. A waiting process that
//! reads the same entry for too long takes the store over. It locks `takeover.lck`, checks once
//! more that the entry is unchanged, and holds that lock until its own locked file has replaced
//! `data.lck`. After signing, an entering process checks that `takeover.lck` is free, and then that
//! its file has not been replaced. So either the takeover sees a new entry and aborts, or the
//! entering process sees the takeover, or its result, and backs off. The staging directory of the
//! stalled process is moved away (see [`staging`](super::staging)). `model` checks every
//! interleaving of this protocol.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use super::note::{self, LockOwner};
use super::oslock::OsLock;
use super::store_guard::StoreGuard;
use super::tree::Tree;
use super::{BUSY_WAIT_MAX, Error, commit, io_error};

#[cfg(test)]
mod model;

const POLL_MIN: Duration = Duration::from_micros(200);
const POLL_MAX: Duration = Duration::from_millis(10);

/// The longest wait for a process that a signal has stopped. Short leases shorten it, because the
/// lock of a stopped leader cannot be taken over until the store has been.
const STOPPED_WAIT_MAX: Duration = Duration::from_secs(5);
/// The longest wait for a process that hangs for another reason, such as a slow disk.
const SILENT_WAIT_MAX: Duration = Duration::from_secs(15);

/// A waiting process's observation of the current holder.
struct Watch<'t> {
    tree: &'t Tree,
    seen: Option<LockFileState>,
    since: Instant,
}

/// The state of `data.lck`, which identifies one entry of one process.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct LockFileState {
    inode: u64,
    note: Vec<u8>,
}

impl LockFileState {
    fn of(tree: &Tree) -> Result<Self, Error> {
        let file = &tree.lock_file;
        let look = || -> io::Result<Self> {
            let inode = fs::metadata(file)?.ino();
            let note = fs::read(file)?;
            Ok(Self { inode, note })
        };
        match look() {
            // The store has never been locked.
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Self::default()),
            seen => seen.map_err(io_error("read", file)),
        }
    }
}

impl<'t> Watch<'t> {
    fn new(tree: &'t Tree) -> Self {
        Self {
            tree,
            seen: None,
            since: Instant::now(),
        }
    }

    /// Returns how long the lock file has been unchanged.
    fn look(&mut self) -> Result<Duration, Error> {
        let now = LockFileState::of(self.tree)?;
        if self.seen.as_ref() != Some(&now) {
            self.seen = Some(now);
            self.since = Instant::now();
        }
        Ok(self.since.elapsed())
    }

    /// Returns the process that has held the store for too long, if it runs on this host.
    fn stalled_owner(&mut self) -> Result<Option<(LockFileState, LockOwner)>, Error> {
        let same = self.look()?;
        // Every holder is granted at least this long.
        if same <= stopped_wait(self.tree) {
            return Ok(None);
        }
        let Some(seen) = self.seen.clone() else {
            return Ok(None);
        };
        let Some(owner) = LockOwner::of_this_host(&seen.note) else {
            return Ok(None);
        };
        let silent_wait = SILENT_WAIT_MAX.min(self.tree.lease.mul_f64(1.5));
        let is_due = same > silent_wait || note::is_stopped(owner.pid);
        Ok(is_due.then_some((seen, owner)))
    }
}

fn stopped_wait(tree: &Tree) -> Duration {
    STOPPED_WAIT_MAX.min(tree.lease / 2)
}

impl Tree {
    /// Locks the store until the guard is dropped, and completes any interrupted commit.
    pub(super) fn enter(&self) -> Result<StoreGuard<'_>, Error> {
        let mut watch = Watch::new(self);
        let queue = self.queue(&mut watch)?;
        let deadline = Instant::now() + BUSY_WAIT_MAX;
        let mut pause = POLL_MIN;
        let (data, staging) = loop {
            if let Some(entered) = self.try_data()? {
                break entered;
            }
            if let Some(entered) = self.take_over(&mut watch)? {
                break entered;
            }
            if Instant::now() >= deadline {
                return Err(self.busy(BUSY_WAIT_MAX));
            }
            thread::sleep(pause);
            pause = (pause * 2).min(POLL_MAX);
        };
        let locked = StoreGuard::new(self, staging, data, queue);
        commit::roll_forward(&locked)?;
        Ok(locked)
    }

    /// Locks the store without waiting. The caller must complete any interrupted commit.
    pub(crate) fn try_enter(&self) -> Result<Option<StoreGuard<'_>>, Error> {
        let entered = self.try_data()?;
        Ok(entered.map(|(data, staging)| StoreGuard::new(self, staging, data, None)))
    }

    /// Waits for the head of the queue. The queue only provides fairness, so one that makes no
    /// progress is replaced by a new one.
    fn queue(&self, watch: &mut Watch<'_>) -> Result<Option<OsLock>, Error> {
        let file = &self.queue_file;
        let wait = stopped_wait(self);
        let waits = || watch.look().is_ok_and(|same| same <= wait);
        let place = OsLock::queue(file, waits).map_err(io_error("lock", file))?;
        match place {
            Some(place) => Ok(Some(place)),
            None => self.locked_at(file, b""),
        }
    }

    /// Tries to lock and sign `data.lck`.
    fn try_data(&self) -> Result<Option<(OsLock, Option<String>)>, Error> {
        let file = &self.lock_file;
        let Some(data) = OsLock::try_acquire(file).map_err(io_error("lock", file))? else {
            return Ok(None);
        };
        let staging = self.staging.prepared()?;
        if data.sign(&self.note(staging.as_deref())).is_err() {
            // Reads must work on a full disk. An entry without a note is never taken over.
            data.sign(b"").map_err(io_error("write", file))?;
        }
        // The order matters: a takeover that has finished by now has replaced our file.
        let takeover = &self.takeover_file;
        let is_ours = !OsLock::is_held(takeover).map_err(io_error("lock", takeover))?
            && data.is_at(file).map_err(io_error("look up", file))?;
        Ok(is_ours.then_some((data, staging)))
    }

    fn note(&self, staging: Option<&str>) -> Vec<u8> {
        LockOwner::new(staging.unwrap_or_default(), self.staging.fresh_name()).text()
    }

    /// Takes the store over from a stalled process and signs it. Returns `None` if there is no such
    /// process, or the takeover loses a race.
    fn take_over(&self, watch: &mut Watch<'_>) -> Result<Option<(OsLock, Option<String>)>, Error> {
        let Some((seen, stalled)) = watch.stalled_owner()? else {
            return Ok(None);
        };
        let file = &self.takeover_file;
        let Some(alone) = OsLock::try_acquire(file).map_err(io_error("lock", file))? else {
            return Ok(None);
        };
        let staging = self.staging.prepared()?;
        let note = self.note(staging.as_deref());
        alone.sign(&note).map_err(io_error("write", file))?;
        // No process can enter from here on, so any change of the lock file is already visible.
        if LockFileState::of(self)? != seen {
            return Ok(None);
        }
        let moved = self.staging.take_away(&stalled.staging)?;
        let Some(data) = self.locked_at(&self.lock_file, &note)? else {
            return Ok(None);
        };
        tracing::warn!(
            "took over the store: process {} held its lock without progress for {} s",
            stalled.pid,
            watch.since.elapsed().as_secs()
        );
        // Keep the directory if the journal refers to it.
        if let Some(moved) = moved
            && !commit::is_named(self, &stalled.staging)?
        {
            self.staging.clear(&moved)?;
        }
        Ok(Some((data, staging)))
    }

    /// Replaces `file`, which another process has locked, with a new file that this process has
    /// locked.
    fn locked_at(&self, file: &Path, note: &[u8]) -> Result<Option<OsLock>, Error> {
        let fresh = self.staging.dir(&self.staging.fresh_name());
        let held = OsLock::try_acquire(&fresh).map_err(io_error("lock", &fresh))?;
        let Some(held) = held else {
            return Ok(None);
        };
        held.sign(note).map_err(io_error("write", &fresh))?;
        fs::rename(&fresh, file).map_err(io_error("rename", file))?;
        Ok(Some(held))
    }
}
