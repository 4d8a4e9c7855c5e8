//! The keys with the most requests and bytes, from samples of a worker's requests.
//!
//! See `docs/design/0030-daily-operations.md`.

mod sampler;
#[cfg(test)]
mod tests;

use std::collections::{HashMap, VecDeque};
use std::sync::{Mutex, MutexGuard, PoisonError};

use codis_core::api::{HotQuery, KeyLoad};
use codis_core::command::{self, Handling};
use codis_core::escape::escape;
use codis_core::resp::{Limits, RequestScanner};
use codis_core::slot::SlotId;

pub(crate) use sampler::Samplers;

const SECOND: u64 = 1_000_000;
/// The length of a bucket of the last minute, and of an older one.
const FINE: u64 = 2 * SECOND;
const COARSE: u64 = 30 * SECOND;
const FINE_KEPT: u64 = 60 * SECOND;
/// A bucket that is being filled is reduced when it has this many keys.
const OPEN_KEYS_MAX: usize = 1024;
/// A finished bucket keeps this many keys for each of the two figures.
const CLOSED_KEYS: usize = 64;
/// Longer names are truncated.
const NAME_BYTES_MAX: usize = 256;
/// Of a request with more keys, this many stand for the others.
const KEYS_PER_SAMPLE: usize = 64;
/// The prefix of the keys that the proxy uses itself.
const OWN_KEYS: &[u8] = b"codis:tmp:";

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Key {
    db: u16,
    slot: SlotId,
    name: Box<[u8]>,
    is_truncated: bool,
}

/// The number of requests and bytes that samples stand for.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Weight {
    requests: f64,
    bytes: f64,
}

#[derive(Debug)]
struct Bucket {
    start: u64,
    keys: HashMap<Key, Weight>,
}

impl Bucket {
    fn add(&mut self, key: Key, weight: Weight) {
        let sum = self.keys.entry(key).or_default();
        sum.requests += weight.requests;
        sum.bytes += weight.bytes;
        if self.keys.len() >= OPEN_KEYS_MAX {
            self.reduce(OPEN_KEYS_MAX / 4);
        }
    }

    /// Keeps the `count` keys with the most requests, and as many others with the most bytes.
    fn reduce(&mut self, count: usize) {
        if self.keys.len() <= 2 * count {
            return;
        }
        let mut all = Vec::from_iter(std::mem::take(&mut self.keys));
        all.select_nth_unstable_by(count, |a, b| b.1.requests.total_cmp(&a.1.requests));
        all[count..].select_nth_unstable_by(count, |a, b| b.1.bytes.total_cmp(&a.1.bytes));
        self.keys = all.into_iter().take(2 * count).collect();
    }
}

/// Buckets of one length, oldest first.
#[derive(Debug, Default)]
struct Series(VecDeque<Bucket>);

impl Series {
    /// Returns the bucket for `now`, after dropping those that ended `kept` before it.
    fn open(&mut self, now: u64, length: u64, kept: u64) -> &mut Bucket {
        let start = now - now % length;
        if self.0.back().is_none_or(|last| last.start < start) {
            self.0.retain(|it| it.start + length + kept > now);
            self.0
                .back_mut()
                .into_iter()
                .for_each(|it| it.reduce(CLOSED_KEYS));
            let keys = HashMap::new();
            self.0.push_back(Bucket { start, keys });
        }
        let last = self.0.len() - 1;
        &mut self.0[last]
    }
}

/// The recent samples of one worker: the fine series, and the coarse one. The second has all but
/// the last bucket of the first.
#[derive(Debug, Default)]
pub(crate) struct HotKeys(Mutex<[Series; 2]>);

impl HotKeys {
    fn series(&self) -> MutexGuard<'_, [Series; 2]> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records a sample. `raw` is one request, or a whole transaction.
    pub(crate) fn add(&self, now: u64, db: u16, raw: &[u8], weight: Weight) {
        let mut keys = keys_of(raw);
        keys.retain(|it| !it.starts_with(OWN_KEYS));
        let step = keys.len().div_ceil(KEYS_PER_SAMPLE).max(1);
        let share = Weight {
            requests: weight.requests * step as f64,
            bytes: weight.bytes * step as f64 / keys.len().max(1) as f64,
        };
        let [fine, coarse] = &mut *self.series();
        if let Some(last) = fine
            .0
            .back_mut()
            .filter(|it| it.start + FINE <= now && !keys.is_empty())
        {
            last.reduce(OPEN_KEYS_MAX / 8);
            let older = coarse.open(last.start, COARSE, HotQuery::SECONDS_MAX * SECOND);
            for (key, weight) in &last.keys {
                older.add(key.clone(), *weight);
            }
        }
        for name in keys.into_iter().skip(now as usize % step).step_by(step) {
            let key = Key {
                db,
                slot: SlotId::of_key(name),
                name: name[..name.len().min(NAME_BYTES_MAX)].into(),
                is_truncated: name.len() > NAME_BYTES_MAX,
            };
            fine.open(now, FINE, FINE_KEPT).add(key, share);
        }
    }
}

/// Returns the highest loads of the last `seconds`, rounded up to whole buckets.
pub(crate) fn loads<'a>(
    workers: impl Iterator<Item = &'a HotKeys>,
    now: u64,
    seconds: u64,
) -> Vec<KeyLoad> {
    let span = seconds.clamp(1, HotQuery::SECONDS_MAX) * SECOND;
    let is_coarse = span > FINE_KEPT;
    let length = if is_coarse { COARSE } else { FINE };
    let start = now.saturating_sub(span) / length * length;
    let keys = HashMap::new();
    let mut sum = Bucket { start, keys };
    for worker in workers {
        // Copied, so that the worker does not wait for the sum.
        let samples: Vec<_> = {
            let [fine, coarse] = &*worker.series();
            let all: Vec<_> = match is_coarse {
                true => coarse.0.iter().chain(fine.0.back()).collect(),
                false => fine.0.iter().collect(),
            };
            let recent = all.into_iter().filter(|it| it.start >= start);
            recent.map(|it| it.keys.clone()).collect()
        };
        for (key, weight) in samples.into_iter().flatten() {
            sum.add(key, weight);
        }
    }
    let seconds = (now - start).max(SECOND) as f64 / SECOND as f64;
    let load = |(key, weight): (Key, Weight)| KeyLoad {
        db: key.db,
        key: escape(&key.name),
        is_truncated: key.is_truncated,
        slot: key.slot.get(),
        group: 0,
        requests: weight.requests / seconds,
        bytes: weight.bytes / seconds,
    };
    sum.keys.into_iter().map(load).collect()
}

/// Returns the keys of all commands in `raw`. An unknown command has none: its first argument may
/// be a password.
fn keys_of(mut raw: &[u8]) -> Vec<&[u8]> {
    let (mut keys, mut scanner) = (Vec::new(), RequestScanner::new(Limits::default()));
    while let Ok(Some(len)) = scanner.scan(raw) {
        let args: Vec<&[u8]> = scanner.args().iter().map(|it| &raw[it.clone()]).collect();
        let command = args.first().and_then(|name| command::lookup(name).ok());
        let command = command.and_then(|it| it.resolve(&args[..]).ok());
        let positions = command
            .filter(|it| it.index().is_some() && !matches!(it.handling(), Handling::PubSub(_)))
            .and_then(|it| it.keys().positions(&args[..]));
        keys.extend(
            positions
                .into_iter()
                .flatten()
                .filter_map(|at| args.get(at)),
        );
        raw = &raw[len..];
        scanner.reset();
    }
    keys
}
