//! The progress of a copy.

use std::sync::atomic::{AtomicU64, Ordering};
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
    /// The scanned part of the source, in units of 1 / [`WHOLE`].
    scanned: AtomicU64,
    /// The start of the current scan, plus the time that it was paused.
    began: Mutex<Option<Instant>>,
    late_target: Mutex<Option<String>>,
}

const WHOLE: u64 = 1_000_000;

/// The counters at one moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Figures {
    /// Copied keys.
    pub keys: u64,
    /// The length of their values.
    pub bytes: u64,
    /// An estimate of the keys that are left, from the part that is scanned.
    pub keys_left: u64,
    /// Keys per second in the current scan.
    pub rate: u64,
    /// Written keys to read, if they have kept the scan waiting for seconds.
    pub backlog: u64,
}

impl Progress {
    /// A scan starts.
    pub fn begin(&self) {
        self.found.store(0, Ordering::Relaxed);
        self.scanned.store(0, Ordering::Relaxed);
        *self.began() = Some(Instant::now());
    }

    fn began(&self) -> MutexGuard<'_, Option<Instant>> {
        lock(&self.began)
    }

    /// A target whose replicas the copy waits for.
    pub fn late_target(&self) -> Option<String> {
        lock(&self.late_target).clone()
    }

    /// Sets [`Self::late_target`].
    pub fn set_late_target(&self, addr: Option<String>) {
        *lock(&self.late_target) = addr;
    }

    /// Leaves a pause out of the rate.
    pub fn skip(&self, pause: Duration) {
        if let Some(began) = &mut *self.began() {
            *began = Instant::now().min(*began + pause);
        }
    }

    /// The scan has ended.
    pub fn end(&self) {
        self.scanned.store(WHOLE, Ordering::Relaxed);
    }

    /// Sets [`Figures::backlog`].
    pub fn set_backlog(&self, keys: usize) {
        self.backlog.store(keys as u64, Ordering::Relaxed);
    }

    /// Adds data that the scan has found.
    pub fn count(&self, copied: Copied) {
        self.found.fetch_add(copied.keys, Ordering::Relaxed);
        self.count_written(copied);
    }

    /// Adds data that was copied because clients wrote it. It says nothing about what is left.
    pub fn count_written(&self, copied: Copied) {
        self.keys.fetch_add(copied.keys, Ordering::Relaxed);
        self.bytes.fetch_add(copied.bytes, Ordering::Relaxed);
    }

    /// The scan has reached a cursor. Servers increment the reversed bits of the cursor, so the
    /// reversed cursor is the scanned part of the table.
    pub fn scan(&self, cursor: &str) {
        let bits = cursor.parse::<u64>().unwrap_or(0).reverse_bits();
        self.reach(bits, u64::MAX);
    }

    /// So much of `all` is read.
    pub fn reach(&self, read: u64, all: u64) {
        let part = u128::from(read) * u128::from(WHOLE) / u128::from(all.max(1));
        let part = u64::try_from(part).unwrap_or(WHOLE);
        self.scanned.store(part, Ordering::Relaxed);
    }

    /// The current figures.
    pub fn figures(&self) -> Figures {
        let keys = self.keys.load(Ordering::Relaxed);
        let scanned = self.scanned.load(Ordering::Relaxed);
        let found = self.found.load(Ordering::Relaxed);
        let left = u128::from(found) * u128::from(WHOLE - scanned.min(WHOLE));
        let seconds = self
            .began()
            .map_or(0.0, |began| began.elapsed().as_secs_f64());
        Figures {
            rate: (found as f64 / seconds.max(0.001)) as u64,
            backlog: self.backlog.load(Ordering::Relaxed),
            keys,
            bytes: self.bytes.load(Ordering::Relaxed),
            keys_left: u64::try_from(left / u128::from(scanned.max(1))).unwrap_or(u64::MAX),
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
