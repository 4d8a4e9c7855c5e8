//! Keeps the victims of a stall from pushing its cause out of the slow log.
//!
//! Every request that waits behind a slow one is slow too. So of the requests with one command that
//! are at one server at the same time, the log gets the first few, and those that stand out.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};
use std::sync::{Mutex, PoisonError};

use super::header;

/// The requests of a run that are logged in any case.
const FIRST_LEN: u8 = 3;
/// A run that continues gets an entry after this many microseconds.
const REPEAT_AFTER: u64 = 5_000_000;
/// Requests below this size do not stand out by it.
const BYTES_MIN: usize = 16 * 1024;
/// The different scripts of a run that get an entry. Some applications generate one for each call.
const SCRIPTS_MAX: usize = 16;
const RUNS_MAX: usize = 1024;

/// The current runs of slow requests, by a hash of their server and command.
#[derive(Debug, Default)]
pub(crate) struct Stalls {
    runs: Mutex<HashMap<u64, Run>>,
    hasher: RandomState,
}

/// One slow request. Times are in microseconds.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sample {
    pub ended: u64,
    pub micros: u64,
    /// The size of the request, and the usual size of its client's replies.
    pub bytes: usize,
}

/// Slow requests with one command, each of which began before an earlier one had ended.
#[derive(Debug, Default)]
struct Run {
    ended: u64,
    logged: u8,
    /// Hashes of the scripts or functions that were logged.
    scripts: Vec<u64>,
    /// The earliest start, the latest end, the longest time and the largest size among those that
    /// were logged.
    began: u64,
    logged_at: u64,
    micros: u64,
    bytes: usize,
}

impl Stalls {
    /// Returns true if a slow request should get an entry.
    pub(crate) fn admit(&self, backend: &str, raw: &[u8], sample: Sample) -> bool {
        let (command, script) = kind(raw).unwrap_or_default();
        let key = self.hasher.hash_one((backend, command));
        let script = self.hasher.hash_one(script);
        let began = sample.ended.saturating_sub(sample.micros);
        let mut runs = self.runs.lock().unwrap_or_else(PoisonError::into_inner);
        if runs.len() >= RUNS_MAX {
            runs.clear();
        }
        let run = runs.entry(key).or_default();
        if began >= run.ended {
            *run = Run {
                began,
                ..Run::default()
            };
        }
        run.ended = run.ended.max(sample.ended);
        let is_new_script = run.scripts.len() < SCRIPTS_MAX && !run.scripts.contains(&script);
        run.scripts.extend(is_new_script.then_some(script));
        let is_logged = run.logged < FIRST_LEN
            || is_new_script
            || began < run.began
            || sample.micros > 2 * run.micros
            || sample.bytes > 2 * run.bytes.max(BYTES_MIN)
            || sample.ended >= run.logged_at + REPEAT_AFTER;
        if is_logged {
            run.logged = run.logged.saturating_add(1);
            run.began = run.began.min(began);
            run.logged_at = run.ended;
            run.micros = run.micros.max(sample.micros);
            run.bytes = run.bytes.max(sample.bytes);
        }
        is_logged
    }
}

/// Returns the name of a request's command, and the script or function that it calls.
fn kind(raw: &[u8]) -> Option<(&[u8], &[u8])> {
    fn word(text: &[u8]) -> Option<(&[u8], &[u8])> {
        let (len, data) = header(text, b'$')?;
        Some((data.get(..len)?, data.get(len + 2..)?))
    }
    let (name, rest) = word(header(raw, b'*')?.1)?;
    let starts_with = |it: &&[u8]| {
        name.get(..4)
            .is_some_and(|start| start.eq_ignore_ascii_case(it))
    };
    let is_call = [&b"EVAL"[..], b"FCAL"].iter().any(starts_with);
    Some((name, word(rest).filter(|_| is_call).unwrap_or_default().0))
}

#[cfg(test)]
mod tests {
    use codis_core::resp::encode_command;

    use super::*;

    fn admit(stalls: &Stalls, line: &str, (ended, micros, bytes): (u64, u64, usize)) -> bool {
        let mut raw = Vec::new();
        encode_command(&mut raw, &Vec::from_iter(line.split(' ')));
        let sample = Sample {
            ended,
            micros,
            bytes,
        };
        stalls.admit("a:1", &raw, sample)
    }

    #[test]
    fn a_stall_has_few_entries_of_each_kind_and_those_that_stand_out() {
        let stalls = Stalls::default();
        let victims = |line| {
            (0..200)
                .filter(|n| admit(&stalls, line, (500 + n, 400, 9)))
                .count()
        };
        assert_eq!((victims("GET k"), victims("EVALSHA a 0")), (3, 3));
        assert!(admit(&stalls, "EVALSHA b 0", (700, 400, 9)));
        assert!(!admit(&stalls, "GET other", (700, 400, 9)));
        assert!(admit(&stalls, "GET large", (700, 400, 1 << 20)));
        assert!(admit(&stalls, "GET k", (1500, 900, 9)));
    }

    #[test]
    fn generated_scripts_leave_room_for_the_one_that_began_first() {
        let stalls = Stalls::default();
        let victim = |n: &u64| admit(&stalls, &format!("EVAL return({n}) 0"), (500 + n, 400, 9));
        assert_eq!((0..200).filter(victim).count(), SCRIPTS_MAX);
        assert!(admit(&stalls, "EVAL slow 0", (700, 610, 9)));
    }

    #[test]
    fn requests_that_follow_each_other_are_all_logged() {
        let stalls = Stalls::default();
        assert!((1..100).all(|n| admit(&stalls, "KEYS *", (n * 400, 400, 9))));
    }
}
