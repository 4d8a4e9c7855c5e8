//! Chooses the requests to sample, at a steady number per second whatever the load.

use std::cell::{Cell, RefCell};

use codis_core::rng::SplitMix64;

use super::{SECOND, Weight};

/// Samples per second by count, and by bytes. Large values need few samples to stand out.
const SAMPLES_PER_SECOND: [f64; 2] = [1500.0, 500.0];
/// The least time between two adjustments of the probabilities.
const ADJUST_AFTER: u64 = SECOND / 10;

/// Selects each unit of a stream with one probability.
#[derive(Debug)]
struct Sampler {
    /// The units that pass before the next selected one.
    gap: Cell<i64>,
    /// The logarithm of the probability that a unit is not selected.
    log_miss: Cell<f64>,
    /// The estimated units since the last adjustment.
    seen: Cell<f64>,
}

impl Sampler {
    const fn new() -> Self {
        Self {
            gap: Cell::new(0),
            log_miss: Cell::new(f64::NEG_INFINITY),
            seen: Cell::new(0.0),
        }
    }

    #[inline]
    fn pass(&self, units: usize) -> bool {
        self.gap.set(self.gap.get() - units as i64);
        self.gap.get() < 0
    }

    /// Returns the units that an item of this size stands for; 0 if it was not selected.
    fn weigh(&self, units: usize, random: &mut SplitMix64) -> f64 {
        if self.gap.get() >= 0 {
            return 0.0;
        }
        self.draw(random);
        let weight = units as f64 / -(self.log_miss.get() * units as f64).exp_m1();
        self.seen.set(self.seen.get() + weight);
        weight
    }

    /// Draws a geometric gap. A fixed one would miss keys that recur with its period.
    fn draw(&self, random: &mut SplitMix64) {
        let uniform = ((random.next_u64() >> 11) + 1) as f64 / (1_u64 << 53) as f64;
        self.gap.set((uniform.ln() / self.log_miss.get()) as i64);
    }

    fn adjust(&self, samples: f64, random: &mut SplitMix64) {
        let probability = (samples / self.seen.take()).min(1.0);
        self.log_miss.set((-probability).ln_1p());
        self.draw(random);
    }
}

/// The samplers of one worker.
#[derive(Debug)]
pub(crate) struct Samplers {
    requests: Sampler,
    bytes: Sampler,
    random: RefCell<SplitMix64>,
    adjusted_at: Cell<u64>,
}

impl Samplers {
    pub(crate) const fn new(seed: u64) -> Self {
        Self {
            requests: Sampler::new(),
            bytes: Sampler::new(),
            random: RefCell::new(SplitMix64::new(seed)),
            adjusted_at: Cell::new(0),
        }
    }

    /// Counts a request with its reply. Returns its weight if it is a sample.
    #[inline]
    pub(crate) fn sample(&self, bytes: usize) -> Option<Weight> {
        let selected = (self.requests.pass(1), self.bytes.pass(bytes));
        (selected != (false, false)).then(|| self.weigh(bytes))
    }

    #[cold]
    fn weigh(&self, bytes: usize) -> Weight {
        let random = &mut self.random.borrow_mut();
        Weight {
            requests: self.requests.weigh(1, random),
            bytes: self.bytes.weigh(bytes, random),
        }
    }

    /// Adapts the probabilities to the load since the last call.
    pub(crate) fn adjust(&self, now: u64) {
        let elapsed = now.saturating_sub(self.adjusted_at.get());
        if elapsed < ADJUST_AFTER {
            return;
        }
        self.adjusted_at.set(now);
        for (sampler, rate) in [&self.requests, &self.bytes]
            .into_iter()
            .zip(SAMPLES_PER_SECOND)
        {
            let seconds = elapsed as f64 / SECOND as f64;
            sampler.adjust(rate * seconds, &mut self.random.borrow_mut());
        }
    }
}
