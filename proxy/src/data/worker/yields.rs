//! Decides whether a worker yields its processor between two polls of the sockets.
//!
//! Other workers, clients and servers give it back soon, and add requests to the next write. A
//! process that computes, such as the child of a `BGSAVE`, keeps it for a whole time slice.
//!
//! All times are microseconds.

/// Each decision holds for this long.
const WINDOW: u64 = 20_000;
/// With more time between two events there is too little to gather.
const GAP_MAX: u64 = 200;
/// Yields that take longer on average cost more than they save.
const YIELD_MAX: u64 = 500;
/// This many such windows in a row start a pause.
const SLOW_WINDOWS: u32 = 3;
/// The time without yields after that.
const PAUSE: u64 = 3_000_000;

/// The load of a worker and the cost of its yields in the current window.
#[derive(Debug, Default)]
pub(crate) struct Yields {
    pays: bool,
    paused_until: u64,
    slow_windows: u32,
    began: u64,
    events: u64,
    count: u64,
    waited: u64,
}

impl Yields {
    /// Counts the events of a poll, and returns whether to yield before the next one.
    pub(crate) const fn after_poll(&mut self, now: u64, events: usize) -> bool {
        self.events += events as u64;
        let span = now.saturating_sub(self.began);
        if span >= WINDOW {
            if self.waited > self.count * YIELD_MAX {
                self.slow_windows = self.slow_windows.saturating_add(1);
                if self.slow_windows >= SLOW_WINDOWS {
                    self.paused_until = now + PAUSE;
                }
            } else if self.count > 0 {
                self.slow_windows = 0;
            }
            self.pays = now >= self.paused_until && span <= self.events * GAP_MAX;
            (self.began, self.events, self.count, self.waited) = (now, 0, 0, 0);
        }
        self.pays
    }

    /// Counts a yield.
    pub(crate) const fn took(&mut self, waited: u64) {
        self.count += 1;
        self.waited += waited;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The percentage of ten seconds in yields, if polls with ten events are `gap` apart.
    fn percent(yields: &mut Yields, now: &mut u64, gap: u64, each: u64) -> f64 {
        let (end, mut waited) = (*now + 10_000_000, 0);
        while *now < end {
            *now += gap;
            if yields.after_poll(*now, 10) {
                yields.took(each);
                (*now, waited) = (*now + each, waited + each);
            }
        }
        waited as f64 / 100_000.0
    }

    #[test]
    fn only_a_busy_worker_yields_and_only_while_that_is_quick() {
        let (yields, now) = (&mut Yields::default(), &mut 0);
        assert_eq!(percent(yields, now, 5000, 100), 0.0, "light load");
        assert!(percent(yields, now, 100, 100) > 49.0);
        assert!(percent(yields, now, 100, 1500) < 2.0, "a busy host");
        assert!(percent(yields, now, 100, 100) > 30.0, "it is idle again");
    }
}
