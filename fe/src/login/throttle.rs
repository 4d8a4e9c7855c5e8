//! Slows down password guessing without delaying other users.
//!
//! An address has one check in progress at a time, and a wrong password delays its next one. Its
//! attempts queue by name first, so many guesses at one name cost another user behind the same
//! address a single delay. Addresses that failed recently share one thread for hashing, and all
//! others share another.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

const WRONG_PASSWORD_DELAY: Duration = Duration::from_millis(500);
/// How long a wrong password counts as recent.
const FAILURE_TTL: Duration = Duration::from_secs(60);

/// An address, and a name if the queue is for that name only.
type Queue = (Option<IpAddr>, Option<String>);

#[derive(Debug)]
pub(super) struct Throttle {
    state: Mutex<State>,
    hashing: Semaphore,
    hashing_after_failure: Semaphore,
}

#[derive(Debug, Default)]
struct State {
    /// A queue exists while a request is in it.
    queues: BTreeMap<Queue, Weak<Semaphore>>,
    failures: BTreeMap<Option<IpAddr>, Instant>,
}

impl Throttle {
    pub fn new() -> Arc<Self> {
        Arc::new(Self {
            state: Mutex::default(),
            hashing: Semaphore::new(1),
            hashing_after_failure: Semaphore::new(1),
        })
    }

    /// Runs `verify` on a blocking thread when it is this caller's turn, and returns its result.
    pub async fn check(
        self: &Arc<Self>,
        peer: Option<IpAddr>,
        name: &str,
        verify: impl FnOnce() -> bool + Send + 'static,
    ) -> bool {
        let of_name = self.turn((peer, Some(name.to_owned()))).await;
        let of_address = self.turn((peer, None)).await;
        let this = Arc::clone(self);
        // In a task of its own, so that closing the connection does not end the delay.
        let check = tokio::spawn(async move {
            let _turns = (of_name, of_address);
            let permit = this.hashing_of(peer).acquire().await;
            let is_correct = tokio::task::spawn_blocking(verify).await.unwrap_or(false);
            drop(permit);
            if !is_correct {
                this.state().failures.insert(peer, Instant::now());
                tokio::time::sleep(WRONG_PASSWORD_DELAY).await;
            }
            is_correct
        });
        check.await.unwrap_or(false)
    }

    async fn turn(&self, key: Queue) -> OwnedSemaphorePermit {
        let turn = self.queue(key).acquire_owned().await;
        turn.expect("no queue is ever closed")
    }

    fn queue(&self, key: Queue) -> Arc<Semaphore> {
        let queues = &mut self.state().queues;
        if let Some(queue) = queues.get(&key).and_then(Weak::upgrade) {
            return queue;
        }
        queues.retain(|_, queue| queue.strong_count() > 0);
        let queue = Arc::new(Semaphore::new(1));
        queues.insert(key, Arc::downgrade(&queue));
        queue
    }

    fn hashing_of(&self, peer: Option<IpAddr>) -> &Semaphore {
        let failures = &mut self.state().failures;
        failures.retain(|_, at| at.elapsed() < FAILURE_TTL);
        match failures.contains_key(&peer) {
            true => &self.hashing_after_failure,
            false => &self.hashing,
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_caller_that_disconnects_is_still_delayed() {
        let (throttle, started) = (Throttle::new(), Instant::now());
        let (checked, is_checked) = tokio::sync::oneshot::channel();
        let wrong = || checked.send(()).is_err();
        tokio::select! {
            _ = throttle.check(None, "ana", wrong) => {}
            _ = is_checked => {}
        }
        assert!(throttle.check(None, "bo", || true).await);
        assert!(started.elapsed() >= WRONG_PASSWORD_DELAY);
    }
}
