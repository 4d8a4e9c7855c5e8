//! The budget for requests that wait for an unreachable server: `ha_hold_bytes`.
//!
//! All workers share it. At the limit, a session that would add to a queue is not read until there
//! is room. So a client with a short timeout abandons its request, and none gets an error for lack
//! of memory.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// The bytes of one worker, and of all.
#[derive(Debug, Default)]
pub(crate) struct HoldBudget {
    all: Arc<AtomicUsize>,
    own: Cell<usize>,
}

impl HoldBudget {
    /// Creates the budget of one worker.
    pub(crate) fn new(all: Arc<AtomicUsize>) -> Self {
        Self {
            all,
            own: Cell::new(0),
        }
    }

    /// Adds the bytes of one waiting request.
    pub(crate) fn add(&self, bytes: usize) {
        self.all.fetch_add(bytes, Ordering::Relaxed);
        self.own.set(self.own.get() + bytes);
    }

    /// Corrects the bytes of this worker.
    pub(crate) fn set(&self, bytes: usize) {
        let before = self.own.replace(bytes);
        self.all.fetch_add(bytes, Ordering::Relaxed);
        self.all.fetch_sub(before, Ordering::Relaxed);
    }

    /// Returns how much of `limit` the other workers leave; 0 is no limit.
    pub(crate) fn share_of(&self, limit: usize) -> usize {
        let others = self
            .all
            .load(Ordering::Relaxed)
            .saturating_sub(self.own.get());
        if limit == 0 {
            usize::MAX
        } else {
            limit.saturating_sub(others)
        }
    }

    /// Returns true if no more may wait; 0 is no limit.
    pub(crate) fn is_full(&self, limit: usize) -> bool {
        limit > 0 && self.all.load(Ordering::Relaxed) >= limit
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_workers_share_one_limit() {
        let all = Arc::default();
        let (one, other) = (HoldBudget::new(Arc::clone(&all)), HoldBudget::new(all));
        one.add(60);
        assert!(!other.is_full(100) && !other.is_full(0));
        other.add(40);
        assert!(one.is_full(100) && !one.is_full(0));
        one.set(10);
        assert!(!other.is_full(100) && other.is_full(50));
    }
}
