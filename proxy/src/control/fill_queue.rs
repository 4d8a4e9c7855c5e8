//! Orders fills: each waits for the earlier ones that share a slot with it, and for no others.

use std::sync::{Mutex, MutexGuard, PoisonError};

use tokio::sync::Notify;

use crate::route::SlotSet;

/// Fills that may wait at once.
const FILLS_MAX: usize = 256;

/// The fills in progress, in arrival order.
#[derive(Debug, Default)]
pub(crate) struct FillQueue {
    state: Mutex<State>,
    ended: Notify,
}

#[derive(Debug, Default)]
struct State {
    next: u64,
    fills: Vec<(u64, SlotSet)>,
}

impl State {
    fn is_first(&self, number: u64, slots: &SlotSet) -> bool {
        let earlier = |(other, _): &&(u64, SlotSet)| *other < number;
        let mut before = self.fills.iter().filter(earlier);
        !before.any(|(_, others)| others.overlaps(slots))
    }
}

/// A permit to fill some slots, valid until dropped.
#[derive(Debug)]
pub(crate) struct FillPermit<'a> {
    queue: &'a FillQueue,
    number: u64,
}

impl Drop for FillPermit<'_> {
    fn drop(&mut self) {
        let number = self.number;
        self.queue.state().fills.retain(|(n, _)| *n != number);
        self.queue.ended.notify_waiters();
    }
}

impl FillQueue {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits for a permit to fill these slots. Returns `None` if too many fills are waiting.
    pub(crate) async fn take(&self, slots: SlotSet) -> Option<FillPermit<'_>> {
        let permit = {
            let mut state = self.state();
            if state.fills.len() >= FILLS_MAX {
                return None;
            }
            let number = state.next;
            state.next += 1;
            state.fills.push((number, slots));
            FillPermit {
                queue: self,
                number,
            }
        };
        loop {
            let mut ended = std::pin::pin!(self.ended.notified());
            ended.as_mut().enable();
            if self.state().is_first(permit.number, &slots) {
                return Some(permit);
            }
            ended.await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn set(slots: &[u16]) -> SlotSet {
        slots.iter().copied().collect()
    }

    #[tokio::test]
    async fn only_fills_with_a_slot_in_common_wait() {
        let queue = FillQueue::default();
        let moment = Duration::from_millis(20);
        let first = queue.take(set(&[1, 2])).await.unwrap();
        let other = queue.take(set(&[3])).await.unwrap();
        let wide = queue.take(set(&[2, 3, 4]));
        tokio::pin!(wide);
        assert!(tokio::time::timeout(moment, &mut wide).await.is_err());
        drop(first);
        assert!(tokio::time::timeout(moment, &mut wide).await.is_err());
        let behind = queue.take(set(&[4]));
        tokio::pin!(behind);
        assert!(
            tokio::time::timeout(moment, &mut behind).await.is_err(),
            "the order in which they came stands"
        );
        drop(other);
        drop(wide.await.unwrap());
        drop(behind.await.unwrap());
        assert!(queue.state().fills.is_empty());
    }

    #[tokio::test]
    async fn fills_that_wait_are_limited() {
        let queue = FillQueue::default();
        let mut held = Vec::new();
        for n in 0..FILLS_MAX as u16 {
            held.push(queue.take(set(&[n])).await.unwrap());
        }
        assert!(queue.take(set(&[1000])).await.is_none());
    }
}
