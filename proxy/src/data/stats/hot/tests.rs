//! A worker's samples under loads whose true figures are known.

use codis_core::api;
use codis_core::resp::encode_command;
use codis_core::rng::SplitMix64;

use super::*;

struct Worker {
    samplers: Samplers,
    hot: HotKeys,
    now: u64,
    samples: u64,
}

impl Worker {
    fn new(seed: u64) -> Self {
        Self {
            samplers: Samplers::new(seed),
            hot: HotKeys::default(),
            now: 0,
            samples: 0,
        }
    }

    /// Serves `rate` requests per second. `next` returns the key and the bytes of each.
    fn run(&mut self, seconds: u64, rate: u64, mut next: impl FnMut(u64) -> (u64, usize)) {
        for number in 0..seconds * rate {
            self.now += SECOND / rate;
            self.samplers.adjust(self.now);
            let (key, bytes) = next(number);
            if let Some(weight) = self.samplers.sample(bytes) {
                let mut raw = Vec::new();
                encode_command(&mut raw, &["GET", &key.to_string()]);
                self.hot.add(self.now, 0, &raw, weight);
                self.samples += 1;
            }
        }
    }

    fn ranking(&self, seconds: u64) -> api::HotKeys {
        api::HotKeys::rank(loads([&self.hot].into_iter(), self.now, seconds), 10)
    }
}

/// Returns a key of a million, of which number `n` has a probability in proportion to about `1/n`.
fn zipf(random: &mut SplitMix64) -> u64 {
    1e6_f64.powf(random.below(1 << 30) as f64 / f64::from(1 << 30)) as u64
}

#[test]
fn the_hottest_keys_of_a_zipf_load_are_found_with_a_bounded_effort() {
    for seed in 0..3 {
        let (mut worker, mut random) = (Worker::new(seed), SplitMix64::new(seed + 100));
        worker.run(10, 50_000, |_| (zipf(&mut random), 100));
        let listed = worker.ranking(10).by_requests;
        let is_true = |it: &&KeyLoad| it.key.parse::<u64>().unwrap() <= 10;
        assert!(listed.iter().filter(is_true).count() >= 9, "{listed:?}");
        let share = listed[0].requests / 50_000.0 / (2_f64.ln() / 1e6_f64.ln());
        assert!((0.85..1.15).contains(&share), "{share}");
        assert!(worker.samples < 50_000, "{}", worker.samples);
        let series = worker.hot.series();
        let mut buckets = series.iter().flat_map(|it| &it.0);
        assert!(buckets.all(|it| it.keys.len() < OPEN_KEYS_MAX));
    }
}

#[test]
fn a_rare_large_value_has_the_most_bytes() {
    let mut worker = Worker::new(1);
    let request = |n| {
        if n % 20_000 == 7 {
            (0, 1 << 20)
        } else {
            (n + 1, 50)
        }
    };
    worker.run(4, 20_000, request);
    let first = &worker.ranking(10).by_bytes[0];
    assert_eq!((&*first.key, first.bytes.round()), ("0", 1_048_576.0));
}

#[test]
fn a_quiet_worker_counts_exactly_and_keeps_old_loads_for_minutes() {
    let mut worker = Worker::new(1);
    worker.run(120, 10, |_| (1, 100));
    worker.run(120, 1, |_| (2, 100));
    let shown = |seconds| {
        let listed = worker.ranking(seconds).by_requests.into_iter();
        Vec::from_iter(listed.map(|it| format!("{} {:.0}", it.key, it.requests * 240.0)))
    };
    assert_eq!(shown(10), ["2 264"]);
    assert_eq!(shown(300), ["1 1200", "2 120"]);
}

#[test]
fn only_keys_of_known_commands_are_sampled() {
    let mut raw = Vec::new();
    for line in [
        "MULTI",
        "MSET a 1 b 2",
        "LOGIN secret",
        "SPUBLISH c m",
        "EVAL s 1 d e",
    ] {
        encode_command(&mut raw, &Vec::from_iter(line.split(' ')));
    }
    assert_eq!(keys_of(&raw), [b"a", b"b", b"d"]);
}
