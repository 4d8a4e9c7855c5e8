//! The progress of a copy.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use crate::copy::Copied;

/// Why a copy has a backlog, and what to do.
pub const OVERTAKEN: &str = "clients change keys faster than they can be copied: move fewer slots \
                             at a time, or wait for less load";

/// Counters that can be read while the copy runs.
#[derive(Debug, Default)]
pub struct Progress {
    keys: AtomicU64,
    bytes: AtomicU64,
    backlog: AtomicU64,
    /// The keys that the current scan has copied.
    found: AtomicU64,
    /// The keys that it has listed. Their values are read later.
    listed: AtomicU64,
    /// The scanned part of the source, in units of 1 / [`WHOLE`].
    scanned: AtomicU64,
    /// The start of the current scan, plus the time that it was paused.
    began: Mutex<Option<Instant>>,
    /// When the scan last advanced, or rested on purpose.
    advanced: Mutex<Option<Instant>>,
    /// The number of keys in each database of the scan.
    databases: Mutex<BTreeMap<u32, u64>>,
    /// The database that the cursor belongs to.
    selected: AtomicU32,
    late_target: Mutex<Option<String>>,
}

const WHOLE: u64 = 1_000_000;
/// A scan that has not advanced for this long is stalled.
const STALLED_AFTER: Duration = Duration::from_secs(5);

/// The counters at one moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Figures {
    /// Copied keys.
    pub keys: u64,
    /// The length of their values.
    pub bytes: u64,
    /// An estimate of the keys that are left, from the part that is scanned.
    pub keys_left: u64,
    /// Keys per second in the current scan; 0 while it is stalled.
    pub rate: u64,
    /// Written keys to read, if they have kept the scan waiting for seconds.
    pub backlog: u64,
}

impl Progress {
    /// Records the start of a scan.
    pub fn begin(&self) {
        self.found.store(0, Ordering::Relaxed);
        self.listed.store(0, Ordering::Relaxed);
        self.scanned.store(0, Ordering::Relaxed);
        *self.began() = Some(Instant::now());
        *lock(&self.advanced) = Some(Instant::now());
    }

    /// Sets the number of keys in each database that the scan visits, in ascending order.
    pub(crate) fn set_databases(&self, keys: BTreeMap<u32, u64>) {
        *lock(&self.databases) = keys;
    }

    /// Adds the wanted keys of a page of the scan. The next cursor belongs to its database.
    pub fn list(&self, db: u32, keys: usize) {
        self.listed.fetch_add(keys as u64, Ordering::Relaxed);
        self.selected.store(db, Ordering::Relaxed);
    }

    /// Records that the scan is not stalled. A stall that has just ended is left out of the rate.
    pub(crate) fn note_activity(&self) {
        let last = lock(&self.advanced).replace(Instant::now());
        let idle = last.map(|at| at.elapsed());
        if let Some(stall) = idle.filter(|idle| *idle >= STALLED_AFTER) {
            self.skip(stall);
        }
    }

    fn began(&self) -> MutexGuard<'_, Option<Instant>> {
        lock(&self.began)
    }

    /// A target whose replicas the copy waits for.
    pub fn late_target(&self) -> Option<String> {
        lock(&self.late_target).clone()
    }

    /// Sets [`Self::late_target`].
    pub(crate) fn set_late_target(&self, addr: Option<String>) {
        *lock(&self.late_target) = addr;
    }

    /// Leaves a pause out of the rate.
    pub fn skip(&self, pause: Duration) {
        if let Some(began) = &mut *self.began() {
            *began = Instant::now().min(*began + pause);
        }
    }

    /// Records the end of the scan.
    pub fn end(&self) {
        self.scanned.store(WHOLE, Ordering::Relaxed);
    }

    /// Sets [`Figures::backlog`].
    pub(crate) fn set_backlog(&self, keys: usize) {
        self.backlog.store(keys as u64, Ordering::Relaxed);
    }

    /// Adds data that the scan has found.
    pub fn count(&self, copied: Copied) {
        self.note_activity();
        self.found.fetch_add(copied.keys, Ordering::Relaxed);
        self.count_written(copied);
    }

    /// Adds data that was copied because clients wrote it. It says nothing about what is left.
    pub(crate) fn count_written(&self, copied: Copied) {
        self.keys.fetch_add(copied.keys, Ordering::Relaxed);
        self.bytes.fetch_add(copied.bytes, Ordering::Relaxed);
    }

    /// The scan has reached a cursor. Servers increment the reversed bits of the cursor, so the
    /// reversed cursor is the scanned part of the table. Cursor 0 is its end.
    pub fn scan(&self, cursor: &str) {
        let bits = match cursor {
            "0" => u64::MAX,
            _ => cursor.parse::<u64>().unwrap_or(0).reverse_bits(),
        };
        let (databases, db) = (lock(&self.databases), self.selected.load(Ordering::Relaxed));
        let Some(keys) = databases.get(&db) else {
            return self.reach(bits, u64::MAX);
        };
        let before: u64 = databases.range(..db).map(|(_, keys)| keys).sum();
        let own = u128::from(*keys) * u128::from(bits) / u128::from(u64::MAX);
        let own = u64::try_from(own).unwrap_or(*keys);
        self.reach(before + own, databases.values().sum());
    }

    /// Records that `read` of `all` keys have been read.
    pub fn reach(&self, read: u64, all: u64) {
        let part = u128::from(read) * u128::from(WHOLE) / u128::from(all.max(1));
        // Keys are left until the end is reported: the last ones are still being read.
        let part = u64::try_from(part).unwrap_or(WHOLE).min(WHOLE - 1);
        self.note_activity();
        self.scanned.store(part, Ordering::Relaxed);
    }

    /// The current figures.
    pub fn figures(&self) -> Figures {
        let keys = self.keys.load(Ordering::Relaxed);
        let scanned = self.scanned.load(Ordering::Relaxed);
        let found = self.found.load(Ordering::Relaxed);
        let listed = self.listed.load(Ordering::Relaxed).max(found);
        let all = (u128::from(listed) * u128::from(WHOLE)).div_ceil(scanned.max(1).into());
        let left = match scanned {
            WHOLE => 0,
            _ => all - u128::from(found),
        };
        let seconds = self
            .began()
            .map_or(0.0, |began| began.elapsed().as_secs_f64());
        let is_idle = lock(&self.advanced).is_some_and(|at| at.elapsed() >= STALLED_AFTER);
        let rate = (found as f64 / seconds.max(0.001)).ceil() as u64;
        Figures {
            rate: if is_idle && left > 0 { 0 } else { rate },
            backlog: self.backlog.load(Ordering::Relaxed),
            keys,
            bytes: self.bytes.load(Ordering::Relaxed),
            keys_left: u64::try_from(left).unwrap_or(u64::MAX),
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_does_not_lower_the_rate() {
        let progress = Progress::default();
        *progress.began() = Instant::now().checked_sub(Duration::from_secs(10));
        progress.count(Copied {
            keys: 600,
            bytes: 1,
        });
        assert!(progress.figures().rate <= 60);
        progress.skip(Duration::from_secs(9));
        assert!(progress.figures().rate > 60);
    }

    #[test]
    fn a_stalled_scan_has_no_rate_and_regains_it() {
        let progress = Progress::default();
        let ago = |seconds| Instant::now().checked_sub(Duration::from_secs(seconds));
        progress.reach(1, 2);
        progress.count(Copied {
            keys: 600,
            bytes: 1,
        });
        (*progress.began(), *lock(&progress.advanced)) = (ago(11), ago(10));
        progress.count_written(Copied { keys: 1, bytes: 1 });
        assert_eq!(progress.figures().rate, 0);
        progress.reach(1, 2);
        assert!(progress.figures().rate > 60);
    }

    #[test]
    fn what_is_left_includes_listed_keys_and_the_other_databases() {
        let progress = Progress::default();
        progress.set_databases([(0, 200), (3, 800)].into());
        let left_at = |db, cursor, listed, keys| {
            progress.list(db, listed);
            progress.scan(cursor);
            progress.count(Copied { keys, bytes: 1 });
            progress.figures().keys_left
        };
        // Cursor 1 is the middle of a table.
        assert_eq!(left_at(0, "1", 100, 10), 990);
        assert_eq!(left_at(0, "0", 100, 190), 800);
        assert_eq!(left_at(3, "1", 400, 400), 400);
        assert_eq!(left_at(3, "0", 400, 400), 1);
    }

    #[test]
    fn what_is_left_follows_from_the_cursor() {
        let progress = Progress::default();
        progress.begin();
        progress.count(Copied {
            keys: 300,
            bytes: 1,
        });
        progress.count_written(Copied { keys: 50, bytes: 1 });
        // A table of 16 places: 0, 8, 4, 12, ...; the next one is 12.
        progress.scan("12");
        assert_eq!(progress.figures().keys_left, 1300);
        progress.end();
        assert_eq!(progress.figures().keys_left, 0);
    }
}
