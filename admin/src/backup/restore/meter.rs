//! Estimates the time that a restore has left, and prints it.

use std::cell::Cell;
use std::time::{Duration, Instant};

use super::super::report;
use crate::output::elapsed;

/// The work of each step for one byte of a backup.
pub(crate) const LOAD: u64 = 2;
pub(crate) const SELECT: u64 = 3;
pub(crate) const COPY: u64 = 4;
pub(crate) const COMPARE: u64 = 1;
const SHOW_EVERY: Duration = Duration::from_secs(5);

pub(crate) struct Meter {
    total: Cell<u64>,
    done: Cell<u64>,
}

impl Meter {
    pub(super) const fn new() -> Self {
        Self {
            total: Cell::new(0),
            done: Cell::new(0),
        }
    }

    pub(super) fn expect(&self, work: u64) {
        self.total.update(|it| it + work);
    }

    pub(crate) fn advance(&self, work: u64) {
        self.done.update(|it| it + work);
    }

    /// Begins a step for a number of keys. The result takes the number that is done.
    pub(crate) fn step(&self, work: u64, keys: u64) -> impl Fn(u64) {
        let before = self.done.get();
        move |done| self.done.set(before + work / keys.max(1) * done.min(keys))
    }

    pub(crate) async fn show_during<T>(&self, work: impl Future<Output = T>) -> T {
        let (began, mut work) = (Instant::now(), std::pin::pin!(work));
        loop {
            let before = self.done.get();
            match tokio::time::timeout(SHOW_EVERY, &mut work).await {
                Ok(outcome) => return outcome,
                Err(_) if self.done.get() == before => {}
                Err(_) => report(describe(self.done.get(), self.total.get(), began.elapsed())),
            }
        }
    }
}

fn describe(done: u64, total: u64, taken: Duration) -> String {
    let share = (done as f64 / total as f64).min(0.99);
    let left = taken.as_secs_f64() * (1.0 - share) / share;
    format!(
        "{:.0} % done, about {} left",
        share * 100.0,
        elapsed(left.ceil() as i64)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_left_follows_the_rate_so_far() {
        let minute = Duration::from_secs(60);
        assert_eq!(describe(1, 4, minute), "25 % done, about 3 min left");
        assert_eq!(describe(5, 4, minute), "99 % done, about 1 s left");
    }
}
