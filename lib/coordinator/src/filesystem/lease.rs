//! The lock of a path: an flock combined with a lease.
//!
//! The kernel releases an flock when its process exits, but not when the process is stopped or
//! hangs in a dead file system. So the holder also writes a new counter into the locked file three
//! times per lease. Another process acquires a free flock immediately. It takes over a held one
//! when, by its own clock, the counter has not changed for the lease plus 5 %: it replaces the file
//! with one that it has locked. All these steps hold the store's lock, so they are serialized. A
//! stalled holder that resumes finds [`OwnedRecord::valid_until`] in the past, and then another
//! holder in the file.
//!
//! The file is never removed, because a lock on a removed file excludes no other process.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::{Duration, Instant};

use async_trait::async_trait;
use tokio::time::{sleep, timeout_at};

use super::super::hold::{OwnedRecord, Renewer, Validity};
use super::note::Beat;
use super::oslock::OsLock;
use super::store_guard::StoreGuard;
use super::tree::{Fingerprint, Look, Tree};
use super::{ABANDON_WAIT_MAX, Error, FileSystem, LockError, Takeover, WATCH_PERIOD, io_error};

/// The factor by which a waiter extends the holder's lease, because clock rates differ.
const GRACE: f64 = 1.05;

/// The last observed notes of locks that other processes hold.
#[derive(Debug, Default)]
pub(crate) struct Sightings(Mutex<BTreeMap<String, Sighting>>);

#[derive(Debug)]
struct Sighting {
    note: Vec<u8>,
    since: Instant,
}

impl Sightings {
    /// Returns true if the note has been unchanged for longer than the lease that it states, or
    /// than `lease` if it states none.
    fn is_expired(&self, path: &str, note: &[u8], lease: Duration) -> bool {
        let told = Beat::parse(note).map(|beat| Duration::from_millis(beat.lease_ms));
        self.see(path, note).elapsed() > told.unwrap_or(lease).mul_f64(GRACE)
    }

    /// Records the note without locking the store, so that its age is counted as early as possible.
    pub(crate) fn look(&self, tree: &Tree, path: &str) {
        let note = fs::read(tree.lock_of(path)).unwrap_or_default();
        if Beat::parse(&note).is_some() {
            self.see(path, &note);
        }
    }

    /// Returns the time at which this note was first observed.
    fn see(&self, path: &str, note: &[u8]) -> Instant {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        match all.get(path) {
            Some(seen) if seen.note == note => seen.since,
            _ => {
                let (note, since) = (note.to_vec(), Instant::now());
                all.insert(path.to_owned(), Sighting { note, since });
                since
            }
        }
    }

    fn forget(&self, path: &str) {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.remove(path);
    }
}

/// A lock of this process.
pub(super) struct FileLock {
    own: Own,
    renewer: Renewer,
    os: Arc<OsLock>,
}

/// The state that identifies this process as the holder.
#[derive(Clone)]
struct Own {
    store: FileSystem,
    path: String,
    value: Vec<u8>,
    beat: Beat,
    /// The file that this process locked, even if it has been replaced since.
    os: Weak<OsLock>,
    /// The earliest time at which the lease can expire.
    until: Instant,
}

/// A lock that was just taken, without a task that renews it yet.
pub(super) struct Taken {
    own: Own,
    os: Arc<OsLock>,
}

/// Acquires the lock, or returns why it is unavailable.
pub(crate) fn take(
    store: FileSystem,
    locked: &StoreGuard<'_>,
    path: String,
    value: Vec<u8>,
    takeover: Takeover,
) -> Result<Taken, LockError> {
    let lease = store.lease;
    let file = locked.lock_of(&path);
    let free = OsLock::try_acquire(&file).map_err(io_error("lock", &file))?;
    let record = locked.read(&path)?;
    if free.is_none() {
        let note = fs::read(&file).map_err(io_error("read", &file))?;
        if !store.sightings.is_expired(&path, &note, lease) {
            return Err(LockError::Held { path, record });
        }
    }
    if let (Some(record), Takeover::Refuse) = (record, takeover) {
        return Err(LockError::Stale { path, record });
    }
    let os = match free {
        Some(os) => os,
        None => replace(locked, &file)?,
    };
    locked.check_put("lock", &path)?;
    locked.make_parents("lock", &path)?;
    locked.place(locked.stage(&value)?, &path)?;
    let sent = Instant::now();
    let beat = Beat::first(locked.staging.fresh_name(), lease);
    os.sign(&beat.text()).map_err(io_error("write", &file))?;
    store.sightings.forget(&path);
    let os = Arc::new(os);
    let own = Own {
        store,
        path,
        value,
        beat,
        os: Arc::downgrade(&os),
        until: sent + lease,
    };
    // A waiter either counts the lease from this note, or has already replaced the file.
    match own.holds(locked)? {
        true => Ok(Taken { own, os }),
        false => Err(locked.taken().into()),
    }
}

/// Replaces the file that a stalled process has locked with one that this process has locked.
fn replace(locked: &StoreGuard<'_>, file: &Path) -> Result<OsLock, Error> {
    let fresh = locked.stage(b"")?;
    let held = OsLock::try_acquire(fresh.file()).map_err(io_error("lock", fresh.file()))?;
    let Some(held) = held else {
        return Err(locked.busy(Duration::ZERO));
    };
    locked.put(fresh, file)?;
    tracing::warn!(file = %file.display(), "took over a lock whose lease was not renewed");
    Ok(held)
}

impl Taken {
    pub(super) fn keep(self) -> FileLock {
        let kept = self.own.clone();
        FileLock {
            renewer: Renewer::spawn(self.own.until, |validity| kept.kept(validity)),
            own: self.own,
            os: self.os,
        }
    }
}

impl Own {
    /// Renews the lease three times per span, and polls the record more often. Returns the reason
    /// when the lock is lost.
    async fn kept(mut self, validity: Arc<Validity>) -> String {
        let period = self.store.lease / 3;
        let mut seen = None;
        let mut due = Instant::now() + period;
        loop {
            sleep(WATCH_PERIOD.min(period)).await;
            if Instant::now() < due && self.is_unchanged(&seen).await {
                continue;
            }
            match self.renew().await {
                Ok(Some(record)) => {
                    seen = Some(record);
                    due = Instant::now() + period;
                    validity.extend(self.until);
                }
                // Retried at the next poll.
                Ok(None) => {}
                Err(lost) => return lost,
            }
        }
    }

    async fn is_unchanged(&self, seen: &Option<Fingerprint>) -> bool {
        let looked = self.store.look(&self.path).await;
        matches!((looked, seen), (Ok(Look::Record(now)), Some(seen)) if now == *seen)
    }

    /// Waits at most until the lease expires. If it may already have expired while this process was
    /// stalled, one more attempt is made, and the file decides.
    async fn renew(&mut self) -> Result<Option<Fingerprint>, String> {
        let (own, sent) = (self.clone(), Instant::now());
        let beat = self.store.run_locked(move |locked| own.beat(locked));
        let renewed = if sent < self.until {
            timeout_at(self.until.into(), beat).await
        } else {
            Ok(beat.await)
        };
        let lease = self.store.lease;
        match renewed {
            Ok(Ok(Ok((beat, record)))) => {
                self.beat = beat;
                self.until = sent + lease;
                Ok(Some(record))
            }
            Ok(Ok(Err(lost))) => Err(lost),
            Ok(Err(error)) if Instant::now() >= self.until => {
                Err(format!("its lease of {lease:?} expired: {error}"))
            }
            Ok(Err(error)) => {
                tracing::debug!(%error, "lease not renewed");
                Ok(None)
            }
            Err(_) => Err(format!("its lease of {lease:?} expired")),
        }
    }

    /// Renews the lease; the store must be locked. The inner error says why the lock is lost.
    fn beat(&self, tree: &Tree) -> Result<Result<(Beat, Fingerprint), String>, Error> {
        if !self.holds(tree)? {
            return Ok(Err(self.replaced()));
        }
        match tree.read(&self.path)? {
            None => return Ok(Err("it was deleted".to_owned())),
            Some(value) if value != self.value => return Ok(Err("it was changed".to_owned())),
            Some(_) => {}
        }
        let file = tree.lock_of(&self.path);
        let Look::Record(record) = tree.look(&self.path).map_err(io_error("look up", &file))?
        else {
            return Ok(Err("it was deleted".to_owned()));
        };
        let Some(os) = self.os.upgrade() else {
            return Ok(Err("it was released".to_owned()));
        };
        let next = self.beat.next();
        os.sign(&next.text()).map_err(io_error("write", &file))?;
        // Checked after the write: the file may have been replaced while this process was stalled
        // before it.
        match self.holds(tree)? {
            true => Ok(Ok((next, record))),
            false => Ok(Err(self.replaced())),
        }
    }

    fn replaced(&self) -> String {
        let lease = self.store.lease;
        format!("another process took it, because its lease of {lease:?} was not renewed in time")
    }

    /// Returns true if the lock file still names this holder.
    fn holds(&self, tree: &Tree) -> Result<bool, Error> {
        let file = tree.lock_of(&self.path);
        let note = fs::read(&file).map_err(io_error("read", &file))?;
        Ok(Beat::parse(&note).is_some_and(|beat| beat.holder == self.beat.holder))
    }

    fn delete_own_record(&self, locked: &StoreGuard<'_>) -> Result<(), Error> {
        if self.holds(locked)? && locked.read(&self.path)?.as_ref() == Some(&self.value) {
            locked.remove(&self.path)?;
        }
        Ok(())
    }
}

#[async_trait]
impl OwnedRecord for FileLock {
    async fn release(self: Box<Self>) -> Result<(), Error> {
        let Self { own, renewer, os } = *self;
        drop(renewer);
        let store = own.store.clone();
        let release = move |locked: &StoreGuard<'_>| {
            let deleted = own.delete_own_record(locked);
            drop(os);
            deleted
        };
        store.run_locked(release).await
    }

    fn abandon(self: Box<Self>) {
        let Self { own, renewer, os } = *self;
        drop(renewer);
        let operations = own.store.operations.clone();
        operations.run_soon(ABANDON_WAIT_MAX, move |locked| {
            if let Err(error) = own.delete_own_record(locked) {
                let path = &own.path;
                tracing::warn!(path, %error, "cannot delete the record of a released lock");
            }
            drop(os);
        });
    }

    async fn lost(&self) -> String {
        self.renewer.lost().await
    }

    fn valid_until(&self) -> Instant {
        self.renewer.valid_until()
    }
}
