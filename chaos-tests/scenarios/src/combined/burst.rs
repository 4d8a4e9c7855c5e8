//! Ordinary commands that are hard on servers and replication.

use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use codis_core::addr::Addr;
use codis_core::rng::SplitMix64;
use codis_peers::session::Session;

use super::probe::{ask, fill};

/// Keeps a server busy for `ARGV[1]` microseconds without writing.
pub(crate) const BUSY_SCRIPT: &str = "local function now() local t = redis.call('TIME') \
    return t[1] * 1e6 + t[2] end local stop = now() + ARGV[1] while now() < stop do end return 1";
/// Returns the microseconds that a union of `ARGV[1]` times the same set takes.
const UNION_SCRIPT: &str = "local keys = {} for n = 1, ARGV[1] do keys[n] = KEYS[1] end \
    local from = redis.call('TIME') redis.call('SUNIONSTORE', KEYS[2], unpack(keys)) \
    local to = redis.call('TIME') return (to[1] - from[1]) * 1e6 + to[2] - from[2]";
const SAMPLE_SETS: u128 = 50;
const ELEMENTS: usize = 5000;
const VALUE_BYTES: usize = 10 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Burst {
    /// One write that takes about this long at the master, and then again at each replica.
    SlowWrite(Duration),
    SlowRead(Duration),
    /// Writes 10 MB, and reads them through the other proxy.
    LargeValue,
    /// Keys that expire during the next minute.
    ExpiringKeys,
    /// `BGREWRITEAOF` at each server.
    Rewrite,
}

impl Burst {
    /// Returns how long the client waited. The keys begin with `key`, which `servers` own.
    pub(super) fn send(
        self,
        proxies: &[Addr],
        servers: &[Addr],
        key: &str,
    ) -> anyhow::Result<Duration> {
        let (mut session, began) = (Session::new(proxies[0].clone()), Instant::now());
        match self {
            Self::SlowWrite(time) => return write_slowly(&mut session, key, time),
            Self::SlowRead(time) => {
                let micros = time.as_micros().to_string();
                ask(&mut session, &["EVAL_RO", BUSY_SCRIPT, "1", key, &micros])?;
            }
            Self::LargeValue => {
                let seed = ask(&mut session, &["INCR", &format!("{key}:seed")])?.as_int();
                let value = large_value(seed.context("INCR returned no number")?.unsigned_abs());
                ask(&mut session, &["SET", key, &value])?;
                let read = ask(&mut Session::new(proxies[1].clone()), &["GET", key])?;
                ensure!(read.as_str() == Some(&value), "GET returned another value");
            }
            Self::ExpiringKeys => {
                let call = "'SET', KEYS[1] .. ':' .. n, n, 'PX', n * 12";
                fill(&mut session, key, ELEMENTS, call)?;
            }
            Self::Rewrite => {
                for server in servers {
                    if let Err(text) = Session::new(server.clone()).call(&["BGREWRITEAOF"]).answer {
                        ensure!(text.contains("already in progress"), "{server}: {text}");
                    }
                }
            }
        }
        Ok(began.elapsed())
    }
}

/// The value repeats only beyond the window of the servers' compression.
fn large_value(seed: u64) -> String {
    let mut rng = SplitMix64::new(seed);
    let block: String = (0..1 << 14)
        .map(|_| char::from(rng.within(33..=126) as u8))
        .collect();
    block.repeat(VALUE_BYTES / block.len())
}

/// A replica gets only the effects of a script, but computes a union itself.
fn write_slowly(session: &mut Session, key: &str, time: Duration) -> anyhow::Result<Duration> {
    let (set, union) = (format!("{key}:set"), format!("{key}:union"));
    fill(session, &set, ELEMENTS, "'SADD', KEYS[1], 'e' .. n")?;
    let sets = SAMPLE_SETS.to_string();
    let mut samples = [0; 3];
    for sample in &mut samples {
        let micros = ask(session, &["EVAL", UNION_SCRIPT, "2", &set, &union, &sets])?.as_int();
        *sample = micros.context("the script returned no number")?.max(1) as u128;
    }
    samples.sort_unstable();
    let count = time.as_micros() * SAMPLE_SETS / samples[1];
    let mut words = vec!["SUNIONSTORE", &union];
    words.extend(std::iter::repeat_n(set.as_str(), count.max(1) as usize));
    let began = Instant::now();
    ask(session, &words)?;
    Ok(began.elapsed())
}
