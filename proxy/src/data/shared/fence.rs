//! The stall fence, which keeps a worker from using outdated routes after a stall.
//!
//! A process that was stopped for seconds resumes with its old routes. Meanwhile the dashboard may
//! have migrated slots without waiting for it, so a write could go to a server that no longer has
//! the key. Each worker therefore checks its clock on every wake-up. After a gap that only a stall
//! explains, it sends nothing from the queues of its links until a dashboard confirms that the
//! routes are current. The fence also expires after `ha_hold`, so that a proxy without a dashboard
//! continues to serve. Queued requests follow each new table as usual.
//!
//! A confirmation that was sent before the stall and waited in a buffer must not count. So it
//! carries the number of stalls that the dashboard knows of, and lifts the fence only for those.
//! The first confirmation arms the fence, because a dashboard that sends none waits for every proxy
//! anyway.
//!
//! The cost is one comparison per clock reading and one flag per batch of writes. One gap remains:
//! bytes that were batched for a write before the stall are sent after it.

use std::cell::Cell;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

/// The gap between two readings of a worker's clock that counts as a stall. An idle worker wakes up
/// once a second; a dashboard counts a proxy as stopped after 3 s without an answer.
pub(crate) const STALL_MIN: Duration = Duration::from_millis(2500);
/// With a shorter `ha_hold` there is no fence: the dashboard's confirmation would come too late.
pub(crate) const HOLD_MIN: Duration = Duration::from_secs(2);

/// The fence of a process.
#[derive(Debug, Default)]
pub struct Fence {
    armed: AtomicBool,
    stalls: AtomicU64,
    lifted: AtomicU64,
    raised: AtomicU64,
    expired: AtomicU64,
    held_micros: AtomicU64,
}

impl Fence {
    /// Returns how often a worker has stalled.
    pub(crate) fn stalls(&self) -> u64 {
        self.stalls.load(Ordering::Acquire)
    }

    /// Returns how often a worker's fence was raised.
    pub(crate) fn raised(&self) -> u64 {
        self.raised.load(Ordering::Relaxed)
    }

    /// Returns how often a worker's fence expired without a dashboard's confirmation.
    pub(crate) fn expired(&self) -> u64 {
        self.expired.load(Ordering::Relaxed)
    }

    /// Returns the total time for which workers were fenced. A period is added when it ends.
    pub(crate) fn held(&self) -> Duration {
        Duration::from_micros(self.held_micros.load(Ordering::Relaxed))
    }

    /// Records that a dashboard, knowing of this many stalls, has confirmed the routes.
    pub(crate) fn lift(&self, stalls: u64) {
        if !self.armed.swap(true, Ordering::AcqRel) {
            tracing::info!("stall fence enabled by a dashboard");
        }
        self.lifted.fetch_max(stalls, Ordering::AcqRel);
    }

    fn is_lifted(&self, stall: u64) -> bool {
        self.lifted.load(Ordering::Acquire) >= stall
    }
}

/// The fence of one worker.
#[derive(Debug, Default)]
pub(crate) struct WorkerFence {
    up: Cell<bool>,
    /// The number of the stall, and the time in microseconds at which the fence expires.
    stall: Cell<(u64, u64)>,
    /// When it was raised, in microseconds.
    since: Cell<u64>,
}

impl WorkerFence {
    /// Returns true if nothing may be sent.
    pub(crate) fn is_up(&self) -> bool {
        self.up.get()
    }

    /// Handles a stall of the worker that ended at `now`.
    #[cold]
    pub(crate) fn raise(&self, fence: &Fence, gap: u64, now: u64, hold: Duration) {
        let stall = fence.stalls.fetch_add(1, Ordering::AcqRel) + 1;
        let fences = fence.armed.load(Ordering::Acquire) && hold >= HOLD_MIN;
        let paused_ms = gap / 1000;
        if fences {
            tracing::warn!(
                paused_ms,
                stall,
                "worker was paused; its requests wait until a dashboard confirms the routes"
            );
            self.stall.set((stall, now + hold.as_micros() as u64));
            if !self.up.replace(true) {
                self.since.set(now);
                fence.raised.fetch_add(1, Ordering::Relaxed);
            }
        } else {
            tracing::warn!(paused_ms, stall, "worker was paused");
        }
    }

    /// Lowers the fence if it is due. Returns the number of the stall, and whether a dashboard
    /// confirmed the routes.
    pub(crate) fn fall(&self, fence: &Fence, now: u64) -> Option<(u64, bool)> {
        let (stall, until) = self.stall.get();
        let lifted = fence.is_lifted(stall);
        if !lifted && now < until {
            return None;
        }
        self.up.set(false);
        let held = now.saturating_sub(self.since.get());
        fence.held_micros.fetch_add(held, Ordering::Relaxed);
        if !lifted {
            fence.expired.fetch_add(1, Ordering::Relaxed);
        }
        Some((stall, lifted))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_word_that_knows_of_the_stall_lifts_it() {
        let (fence, worker_fence) = (Fence::default(), WorkerFence::default());
        let hold = Duration::from_secs(3);
        worker_fence.raise(&fence, 3_000_000, 10, hold);
        assert!(!worker_fence.is_up(), "no dashboard has armed it");
        fence.lift(fence.stalls());
        worker_fence.raise(&fence, 3_000_000, 10, hold);
        assert!(worker_fence.is_up());
        assert_eq!(
            (fence.stalls(), worker_fence.stall.get()),
            (2, (2, 3_000_010))
        );
        fence.lift(1);
        assert!(!fence.is_lifted(2), "that word was sent before the stop");
        fence.lift(2);
        assert!(fence.is_lifted(2));
        fence.lift(1);
        assert!(fence.is_lifted(2));
    }

    #[test]
    fn what_it_held_is_counted() {
        let (fence, worker_fence) = (Fence::default(), WorkerFence::default());
        fence.lift(0);
        let hold = Duration::from_secs(3);
        worker_fence.raise(&fence, 3_000_000, 10, hold);
        assert_eq!(worker_fence.fall(&fence, 500), None);
        worker_fence.raise(&fence, 3_000_000, 1_000_010, hold);
        assert_eq!(fence.raised(), 1, "it was up already");
        fence.lift(2);
        assert_eq!(worker_fence.fall(&fence, 1_500_010), Some((2, true)));
        assert!(!worker_fence.is_up());
        assert_eq!(
            (fence.held(), fence.expired()),
            (Duration::from_millis(1500), 0)
        );
        worker_fence.raise(&fence, 3_000_000, 2_000_000, hold);
        assert_eq!(worker_fence.fall(&fence, 5_000_000), Some((3, false)));
        assert_eq!((fence.raised(), fence.expired()), (2, 1));
        assert_eq!(fence.held(), Duration::from_millis(4500));
    }

    #[test]
    fn without_time_for_a_word_there_is_no_fence() {
        let (fence, worker_fence) = (Fence::default(), WorkerFence::default());
        fence.lift(0);
        worker_fence.raise(&fence, 3_000_000, 0, Duration::from_secs(1));
        assert!(!worker_fence.is_up());
    }
}
