//! Limits the rate of a copy, so that it does not slow clients down.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::copy::Copied;

/// Above this latency of a `PING` the copy slows down.
const SLOW: Duration = Duration::from_millis(5);
/// Bounds of the pause after a batch.
const PAUSE_MIN: Duration = Duration::from_millis(1);
const PAUSE_MAX: Duration = Duration::from_millis(32);

/// The limits of a copy. They may change while it runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Limits {
    /// Keys per second; 0 for no limit.
    pub keys: u64,
    /// Bytes of values per second; 0 for no limit.
    pub bytes: u64,
    /// A pause after each batch of keys.
    pub pause: Duration,
    /// The scan is paused. Keys that are already copied are still followed.
    pub is_paused: bool,
    /// A source with more bytes of memory is scanned, and makes no snapshot.
    pub snapshot_memory: u64,
}

/// Keeps a copy within its limits, and slows it down while the latency of the master is high.
pub struct Pace {
    limits: Arc<dyn Fn() -> Limits + Send + Sync>,
    /// When the limits allow the next batch.
    due: Instant,
    /// The pause after each batch that the latency requires.
    brake: Duration,
}

impl fmt::Debug for Pace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pace")
            .field("brake", &self.brake)
            .finish_non_exhaustive()
    }
}

impl Pace {
    /// A copy that starts now.
    pub fn new(limits: impl Fn() -> Limits + Send + Sync + 'static) -> Self {
        Self {
            limits: Arc::new(limits),
            due: Instant::now(),
            brake: Duration::ZERO,
        }
    }

    /// Whether the scan may continue now.
    pub(crate) fn may_scan(&self) -> bool {
        !self.is_paused() && self.left().is_none()
    }

    /// Whether an operator has paused the copy.
    pub(crate) fn is_paused(&self) -> bool {
        (self.limits)().is_paused
    }

    /// The most memory of a source that makes a snapshot. `None` for a copy that is slowed down on
    /// purpose: the child process would keep its memory for all that time.
    pub fn snapshot_memory(&self) -> Option<u64> {
        let limits = (self.limits)();
        let is_limited = limits.keys > 0 || limits.bytes > 0 || !limits.pause.is_zero();
        Some(limits.snapshot_memory).filter(|max| *max > 0 && !is_limited && !limits.is_paused)
    }

    /// The time until the limits allow the next batch; `None` if they do already.
    pub fn left(&self) -> Option<Duration> {
        let left = self.due.saturating_duration_since(Instant::now());
        (!left.is_zero()).then_some(left)
    }

    /// Adapts the pause to the latency of a `PING`.
    pub fn answered(&mut self, took: Duration) {
        self.brake = if took > SLOW {
            (self.brake * 2).clamp(PAUSE_MIN, PAUSE_MAX)
        } else if self.brake <= PAUSE_MIN {
            Duration::ZERO
        } else {
            self.brake / 2
        };
    }

    /// Waits until the next batch is allowed, if that is soon. Otherwise only the scan pauses, and
    /// the replication stream is followed meanwhile.
    pub(crate) async fn rest(&mut self, copied: Copied) {
        let limits = (self.limits)();
        let span = span(copied, limits).max(limits.pause).max(self.brake);
        if span.is_zero() {
            return;
        }
        self.due = self.due.max(Instant::now()) + span;
        if self.left().is_some_and(|left| left <= PAUSE_MAX) {
            tokio::time::sleep_until(self.due).await;
        }
    }
}

fn span(copied: Copied, limits: Limits) -> Duration {
    let span = |amount: u64, limit: u64| match limit {
        0 => Duration::ZERO,
        limit => Duration::from_secs_f64(amount as f64 / limit as f64),
    };
    span(copied.keys, limits.keys).max(span(copied.bytes, limits.bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_is_a_time_for_each_batch() {
        let copied = Copied {
            keys: 500,
            bytes: 1_000_000,
        };
        let limits = |keys, bytes| Limits {
            keys,
            bytes,
            ..Limits::default()
        };
        assert_eq!(span(copied, limits(0, 0)), Duration::ZERO);
        assert_eq!(span(copied, limits(1000, 0)), Duration::from_millis(500));
        assert_eq!(span(copied, limits(1000, 500_000)), Duration::from_secs(2));
    }

    #[test]
    fn slow_answers_slow_a_copy_down_until_they_are_quick_again() {
        let mut pace = Pace::new(Limits::default);
        let slow = SLOW + Duration::from_micros(1);
        (0..20).for_each(|_| pace.answered(slow));
        assert_eq!(pace.brake, PAUSE_MAX);
        (0..20).for_each(|_| pace.answered(SLOW));
        assert_eq!(pace.brake, Duration::ZERO);
    }

    #[tokio::test(start_paused = true)]
    async fn a_short_pause_is_awaited_and_a_long_one_stops_only_the_scan() {
        let (started, millis) = (Instant::now(), Duration::from_millis);
        let mut pace = Pace::new(|| Limits {
            keys: 1000,
            ..Limits::default()
        });
        let keys = |keys| Copied { keys, bytes: 0 };
        pace.rest(keys(10)).await;
        assert_eq!((started.elapsed(), pace.left()), (millis(10), None));
        pace.rest(keys(500)).await;
        assert_eq!(started.elapsed(), millis(10));
        tokio::time::advance(millis(499)).await;
        assert_eq!((pace.left(), pace.may_scan()), (Some(millis(1)), false));
        tokio::time::advance(millis(1)).await;
        assert!(pace.may_scan());
        // Idle time earns no credit for a later burst.
        tokio::time::advance(millis(5000)).await;
        pace.rest(keys(500)).await;
        assert_eq!(pace.left(), Some(millis(500)));
    }

    #[tokio::test(start_paused = true)]
    async fn each_slow_answer_doubles_the_pause() {
        let mut pace = Pace::new(Limits::default);
        for expected in [1, 2, 4, 8, 16, 32, 32] {
            pace.answered(SLOW * 2);
            let started = Instant::now();
            pace.rest(Copied::default()).await;
            assert_eq!(started.elapsed(), Duration::from_millis(expected));
        }
    }
}
