//! Slows down password guessing without delaying other users.
//!
//! An address has one check in progress at a time, and a wrong password delays its next one. Its
//! attempts queue by name first, so many guesses at one name cost another user behind the same
//! address a single delay. Addresses that failed recently share one thread for hashing, and all
//! others share another, where each name has one place in the queue.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

const WRONG_PASSWORD_DELAY: Duration = Duration::from_millis(500);
/// How long a wrong password counts as recent.
const FAILURE_TTL: Duration = Duration::from_secs(60);

/// The checks that take turns.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Queue {
    Address(Option<IpAddr>),
    NameAtAddress(String, Option<IpAddr>),
    /// Those of one name, from all addresses without a recent failure.
    Name(String),
}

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
    pub(super) fn new() -> Arc<Self> {
        Arc::new(Self {
            state: Mutex::default(),
            hashing: Semaphore::new(1),
            hashing_after_failure: Semaphore::new(1),
        })
    }

    /// Runs `verify` on a blocking thread when it is this caller's turn, and returns its result.
    pub(super) async fn check(
        self: &Arc<Self>,
        peer: Option<IpAddr>,
        name: &str,
        verify: impl FnOnce() -> bool + Send + 'static,
    ) -> bool {
        let (this, name) = (Arc::clone(self), name.to_owned());
        let of_name = self.turn(Queue::NameAtAddress(name.clone(), peer)).await;
        let of_address = self.turn(Queue::Address(peer)).await;
        // In a task of its own, so that closing the connection does not end the delay.
        let check = tokio::spawn(async move {
            let _turns = (of_name, of_address);
            let (place, hashing) = match this.has_failed(peer) {
                true => (None, &this.hashing_after_failure),
                false => (Some(this.turn(Queue::Name(name)).await), &this.hashing),
            };
            let permit = hashing.acquire().await;
            let is_correct = tokio::task::spawn_blocking(verify).await.unwrap_or(false);
            drop((permit, place));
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

    fn has_failed(&self, peer: Option<IpAddr>) -> bool {
        let failures = &mut self.state().failures;
        failures.retain(|_, at| at.elapsed() < FAILURE_TTL);
        failures.contains_key(&peer)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn guesses_at_one_name_from_many_addresses_do_not_delay_another_name() {
        let (throttle, checked) = (Throttle::new(), Arc::new(AtomicUsize::new(0)));
        let guess = |host| {
            let checked = Arc::clone(&checked);
            throttle.check(Some([127, 0, 1, host].into()), "ana", move || {
                checked.fetch_add(1, Ordering::Relaxed);
                std::thread::sleep(Duration::from_millis(5));
                false
            })
        };
        let before = Arc::clone(&checked);
        let is_early = move || before.load(Ordering::Relaxed) == 1;
        let guesses = futures_util::future::join_all((1..=20).map(guess));
        let (_, was_early) = tokio::join!(biased; guesses, throttle.check(None, "bo", is_early));
        assert!(was_early);
    }

    #[tokio::test(start_paused = true)]
    async fn a_caller_that_disconnects_is_still_delayed() {
        let (throttle, started) = (Throttle::new(), Instant::now());
        let (checked, is_checked) = tokio::sync::oneshot::channel();
        let wrong = || checked.send(()).is_err();
        tokio::select! {
            _ = throttle.check(None, "ana", wrong) => {}
            _ = is_checked => {}
        }
        assert!(throttle.check(None, "bo", || true).await);
        assert_eq!(started.elapsed(), WRONG_PASSWORD_DELAY);
    }

    #[tokio::test(start_paused = true)]
    async fn each_wrong_password_delays_only_its_own_address() {
        let (throttle, started) = (Throttle::new(), Instant::now());
        let guesses = (0..3).map(|_| throttle.check(None, "ana", || false));
        let other = async {
            tokio::time::sleep(WRONG_PASSWORD_DELAY / 2).await;
            let peer = Some([127, 0, 1, 1].into());
            assert!(throttle.check(peer, "ana", || true).await);
            started.elapsed()
        };
        let (results, other_ended) = tokio::join!(futures_util::future::join_all(guesses), other);
        assert_eq!(results, [false; 3]);
        assert_eq!(other_ended, WRONG_PASSWORD_DELAY / 2);
        assert_eq!(started.elapsed(), WRONG_PASSWORD_DELAY * 3);
    }

    #[tokio::test(start_paused = true)]
    async fn a_failure_expires() {
        let (throttle, tick) = (Throttle::new(), Duration::from_millis(1));
        assert!(!throttle.check(None, "ana", || false).await);
        tokio::time::advance(FAILURE_TTL - WRONG_PASSWORD_DELAY - tick).await;
        assert!(throttle.has_failed(None));
        tokio::time::advance(tick).await;
        assert!(!throttle.has_failed(None));
    }
}
