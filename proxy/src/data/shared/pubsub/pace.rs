//! Decides when publishers have to wait until the proxies have received the earlier messages.

use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use super::lock;

/// Publishers wait after this many bytes within [`WINDOW`]: 1/8 of the servers' default limit.
const BURST_BYTES: usize = 4 * 1024 * 1024;
/// Also the longest wait.
pub(crate) const WINDOW: Duration = Duration::from_secs(1);
/// After a wait in vain there is none for this long, or a hung process would keep them slow.
const SUSPENSION: Duration = Duration::from_secs(10);

/// The messages of all clients of a proxy since the last wait.
#[derive(Debug, Default)]
pub(crate) struct Pace {
    bytes: AtomicUsize,
    /// When the count began. It is in the future during a suspension.
    since: Mutex<Option<Instant>>,
    /// Held by the publisher that waits for all.
    pub turn: tokio::sync::Mutex<()>,
}

impl Pace {
    /// Counts a message. Returns true if it has to wait.
    pub(crate) fn add(&self, bytes: usize) -> bool {
        if self.bytes.fetch_add(bytes, Ordering::Relaxed) + bytes < BURST_BYTES {
            return false;
        }
        let (now, mut since) = (Instant::now(), lock(&self.since));
        if since.is_some_and(|since| (since..since + WINDOW).contains(&now)) {
            return true;
        }
        *since = (*since).max(Some(now));
        self.bytes.store(0, Ordering::Relaxed);
        false
    }

    /// Ends a wait. `has_caught_up` is false if a proxy or a master has not answered.
    pub(crate) fn resume(&self, has_caught_up: bool) {
        let pause = if has_caught_up {
            Duration::ZERO
        } else {
            SUSPENSION
        };
        *lock(&self.since) = Some(Instant::now() + pause);
        self.bytes.store(0, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_burst_waits_unless_a_wait_was_in_vain() {
        let pace = Pace::default();
        assert!(!pace.add(BURST_BYTES) && !pace.add(BURST_BYTES - 1));
        assert!(pace.add(1) && pace.add(0));
        pace.resume(true);
        assert!(!pace.add(1) && pace.add(BURST_BYTES));
        pace.resume(false);
        assert!(!pace.add(BURST_BYTES) && !pace.add(BURST_BYTES));
    }
}
