//! `session_max_buffered`: a limit on the requests and replies of all clients together.
//!
//! Each session, and each reply that is still arriving, has a [`Share`]. Shares are counted in
//! steps, so those of ordinary size never touch what the workers share. Above the limit only the
//! *largest holders* are affected: as many as it takes to cover the excess.
//!
//! | It mostly holds | Result |
//! |---|---|
//! | an unfinished request or transaction | it is evicted at once, even if its client is idle |
//! | unread replies | it is closed unless its client reads in time: see [`PATIENCE`] |
//! | requests in flight | it stops reading; the queues of the servers limit these |
//! | a reply that is arriving | the reply is discarded at twice the limit |

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use crate::data::shared::Shared;
use crate::data::shared::holders::Holder;

/// The step in which shares are counted. Below it they count nothing.
pub(crate) const STEP_BYTES: usize = 64 * 1024;

/// How long one of the largest holders may read nothing: above the limit, from nine eighths of it,
/// and from ten eighths.
const PATIENCE: [Duration; 3] = [
    Duration::from_secs(1),
    Duration::from_millis(20),
    Duration::ZERO,
];

/// Returns true if a session that kept `before` and keeps `after` has to count itself again.
pub(crate) const fn is_step(before: usize, after: usize) -> bool {
    before / STEP_BYTES != after / STEP_BYTES
}

/// The counted memory of one session, or of the replies that arrive on one connection.
#[derive(Debug)]
pub(crate) struct Share {
    shared: Arc<Shared>,
    holder: Holder,
}

impl Share {
    /// Creates an empty share. `session` is the id of its session, if it has one.
    pub(crate) fn new(shared: Arc<Shared>, session: Option<u64>) -> Self {
        let holder = shared.holders.create(session);
        Self { shared, holder }
    }

    /// Counts `input`, which an eviction would free, and `other` bytes from now on.
    #[inline]
    pub(crate) fn set(&mut self, input: usize, other: usize) {
        if input + other >= STEP_BYTES || self.is_counted() {
            self.update(input, other);
        }
    }

    #[cold]
    fn update(&mut self, input: usize, other: usize) {
        let total = input + other;
        let next = Holder {
            bytes: total - total % STEP_BYTES,
            is_evictable: input > other && total >= STEP_BYTES,
            ..self.holder
        };
        let before = std::mem::replace(&mut self.holder, next);
        if before == next {
            return;
        }
        let shared = &self.shared;
        let mut holders = shared.holders.lock();
        let total = holders.replace(before, next);
        shared.buffered.store(total, Ordering::Relaxed);
        if holders.evict_largest(shared.buffered_max()) {
            drop(holders);
            shared.wake_workers();
        }
    }

    /// Returns true if it is large enough to be affected by the limit.
    pub(crate) const fn is_counted(&self) -> bool {
        self.holder.bytes > 0
    }

    /// Returns true if its session has to drop its unfinished request and transaction, and end.
    pub(crate) fn is_evicted(&self) -> bool {
        self.holder.is_evictable && self.shared.holders.lock().is_evicted(self.holder)
    }

    /// Returns how long its client may leave replies unread; `None` if there is no hurry.
    pub(crate) fn patience(&self) -> Option<Duration> {
        let eighths = self.excess()? / (self.shared.buffered_max() / 8).max(1);
        Some(PATIENCE[eighths.min(PATIENCE.len() - 1)])
    }

    /// Returns true if a reply that is arriving has to be discarded. At the limit itself others
    /// yield, so that a single reply within the limit always passes.
    pub(crate) fn must_discard(&self) -> bool {
        self.excess() > Some(self.shared.buffered_max())
    }

    /// Returns the bytes above the limit, if it is one of the largest holders.
    fn excess(&self) -> Option<usize> {
        if !self.shared.is_memory_full() {
            return None;
        }
        let (holders, max) = (self.shared.holders.lock(), self.shared.buffered_max());
        let is_largest = holders.largest(max).any(|it| it == self.holder);
        is_largest.then(|| holders.total() - max)
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.set(0, 0);
    }
}

#[cfg(test)]
mod tests {
    use codis_core::units::ByteSize;

    use super::*;
    use crate::settings::Settings;

    /// Returns shares of four sessions, with a limit of `steps`.
    fn shares(steps: i64) -> (Arc<Shared>, [Share; 4]) {
        let settings = Settings {
            session_max_buffered: ByteSize::from_kib(64 * steps),
            ..Settings::default()
        };
        let shared = Arc::new(Shared::new(Arc::new(settings), 1));
        let shares = [1, 2, 3, 4].map(|id| Share::new(shared.clone(), Some(id)));
        (shared, shares)
    }

    #[test]
    fn small_sessions_are_not_counted_and_large_ones_are_until_they_end() {
        let (shared, [mut small, mut large, ..]) = shares(2);
        let counted = || shared.buffered.load(Ordering::Relaxed);
        small.set(STEP_BYTES - 1, 0);
        assert_eq!(counted(), 0);
        large.set(2 * STEP_BYTES + 5, 0);
        assert!(!large.is_evicted(), "at the limit is not over it");
        large.set(3 * STEP_BYTES + 5, 0);
        assert_eq!(counted(), 3 * STEP_BYTES);
        assert!(large.is_evicted() && !small.is_evicted());
        drop(large);
        assert_eq!(counted(), 0);
        assert!(shared.largest_sessions().is_empty());
    }

    #[test]
    fn the_largest_holders_are_evicted_and_not_the_one_that_grows() {
        let (shared, [mut first, mut second, mut third, mut last]) = shares(16);
        first.set(7 * STEP_BYTES, 0);
        second.set(6 * STEP_BYTES, 0);
        third.set(3 * STEP_BYTES, 0);
        last.set(STEP_BYTES, 0);
        let evicted = [&first, &second, &third, &last].map(Share::is_evicted);
        assert_eq!(evicted, [true, false, false, false]);
        last.set(0, 0);
        assert_eq!(shared.largest_sessions(), [1], "the decision stands");
        first.set(0, 7 * STEP_BYTES);
        assert!(!first.is_evicted(), "it has sent its request meanwhile");
    }

    #[test]
    fn patience_shrinks_with_the_excess_and_concerns_only_the_largest() {
        let (_, [mut large, mut small, ..]) = shares(16);
        large.set(0, 12 * STEP_BYTES);
        let [long, short, none] = PATIENCE.map(Some);
        for (steps, patience) in [(4, None), (5, long), (6, short), (8, none), (11, none)] {
            small.set(0, steps * STEP_BYTES);
            assert_eq!((large.patience(), small.patience()), (patience, None));
            assert!(!large.is_evicted() && !large.must_discard());
        }
        small.set(0, 21 * STEP_BYTES);
        assert!(small.must_discard() && !large.must_discard());
    }

    #[test]
    fn without_a_limit_no_holder_is_affected() {
        let (_, [mut only, ..]) = shares(0);
        only.set(usize::MAX / 2, 0);
        assert!(!only.is_evicted() && !only.must_discard());
        assert_eq!(only.patience(), None);
    }
}
