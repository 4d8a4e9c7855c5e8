//! The scripts that clients loaded, kept so that each server has them.
//!
//! A server keeps scripts only in memory, and from version 7 on does not replicate them. So a
//! server that restarts, joins, or becomes master lacks them. Each new connection to a server loads
//! those that are kept here, and a later `SCRIPT LOAD` is sent to every server. The names of
//! scripts come from the servers.
//!
//! A script that was only *seen* in `EVAL` is kept apart, and counts as loaded once a client uses
//! its name. Some applications generate a script for each call, and those must neither reach all
//! servers nor displace loaded scripts.

use std::collections::{HashMap, VecDeque};
use std::fmt::Write as _;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};

use crate::data::stats::log_limit::LogLimit;

/// The total size of the cached scripts. Beyond it, the least recently loaded are evicted: servers
/// that have them keep them, but other servers no longer receive them.
pub const SCRIPTS_BYTES_MAX: usize = 4 * 1024 * 1024;
/// What a script takes beside its text.
const OVERHEAD_BYTES: usize = 128;
/// The number of seen scripts that are kept, as in Redis 7.4.
pub(crate) const SEEN_MAX: usize = 500;

/// The SHA-1 of a script in hexadecimal digits, in lower case.
pub type Name = [u8; 40];

/// Scripts by name.
#[derive(Debug, Default)]
pub struct Scripts {
    kept: Mutex<Kept>,
    /// Increases when a script is first seen, or any is forgotten.
    generation: AtomicU64,
    forgotten: LogLimit,
}

#[derive(Debug, Default)]
struct Kept {
    /// With the turn in which each was loaded last.
    all: HashMap<Name, (u64, Bytes)>,
    turn: u64,
    bytes: usize,
    /// Oldest first. They have a budget of their own.
    seen: VecDeque<(Name, Bytes)>,
}

const fn cost(text: &Bytes) -> usize {
    text.len() + OVERHEAD_BYTES
}

/// Parses a name in letters of any case.
pub(crate) fn parse_name(name: &[u8]) -> Option<Name> {
    let name = Name::try_from(name).ok()?;
    Some(name.map(|byte| byte.to_ascii_lowercase()))
}

fn name_of(text: &[u8]) -> Option<Name> {
    let mut name = String::new();
    for byte in digest(&SHA1_FOR_LEGACY_USE_ONLY, text).as_ref() {
        write!(name, "{byte:02x}").ok()?;
    }
    parse_name(name.as_bytes())
}

impl Kept {
    fn find_seen(&self, name: &Name) -> Option<&Bytes> {
        self.seen.iter().find(|it| it.0 == *name).map(|it| &it.1)
    }

    fn find(&self, name: &Name) -> Option<&Bytes> {
        let loaded = self.all.get(name).map(|(_, text)| text);
        loaded.or_else(|| self.find_seen(name))
    }

    fn remove(&mut self, name: &Name) {
        if let Some((_, text)) = self.all.remove(name) {
            self.bytes -= cost(&text);
        }
    }
}

impl Scripts {
    fn kept(&self) -> MutexGuard<'_, Kept> {
        self.kept.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Stores a script that a server accepted under this name.
    pub fn keep(&self, name: &[u8], text: Bytes) {
        let Ok(name) = Name::try_from(name) else {
            return;
        };
        let mut kept = self.kept();
        kept.remove(&name);
        kept.seen.retain(|it| it.0 != name);
        kept.turn += 1;
        kept.bytes += cost(&text);
        let turn = kept.turn;
        kept.all.insert(name, (turn, text));
        let mut forgets = false;
        while kept.bytes > SCRIPTS_BYTES_MAX {
            let oldest = kept.all.iter().min_by_key(|(_, (turn, _))| *turn);
            let Some(oldest) = oldest.map(|(name, _)| *name) else {
                break;
            };
            kept.remove(&oldest);
            self.generation.fetch_add(1, Ordering::Release);
            forgets = true;
        }
        if forgets && self.forgotten.is_due() {
            tracing::warn!(
                limit = SCRIPTS_BYTES_MAX,
                "scripts of clients exceed the limit: the oldest are not loaded on new servers"
            );
        }
    }

    /// Keeps the script of an `EVAL`, and returns the copy. Returns `None` if it is too large.
    pub(crate) fn see(&self, text: &[u8]) -> Option<Bytes> {
        if text.len() + OVERHEAD_BYTES > SCRIPTS_BYTES_MAX {
            return None;
        }
        let name = name_of(text)?;
        let mut kept = self.kept();
        if let Some(known) = kept.find(&name) {
            return Some(known.clone());
        }
        let text = Bytes::copy_from_slice(text);
        kept.seen.push_back((name, text.clone()));
        let mut bytes: usize = kept.seen.iter().map(|it| cost(&it.1)).sum();
        while bytes > SCRIPTS_BYTES_MAX || kept.seen.len() > SEEN_MAX {
            bytes -= cost(&kept.seen.pop_front()?.1);
        }
        self.generation.fetch_add(1, Ordering::Release);
        Some(text)
    }

    /// Returns a script that a server has accepted.
    pub(crate) fn find_loaded(&self, name: &[u8]) -> Option<Bytes> {
        Some(self.kept().all.get(&parse_name(name)?)?.1.clone())
    }

    /// Returns a script that was seen, and is not loaded.
    pub(crate) fn find_seen(&self, name: &Name) -> Option<Bytes> {
        self.kept().find_seen(name).cloned()
    }

    /// Returns a number that changes when what a worker has cached may be outdated.
    pub(crate) fn generation(&self) -> u64 {
        self.generation.load(Ordering::Acquire)
    }

    /// A loaded or seen script, by a name in letters of any case.
    pub fn find(&self, name: &[u8]) -> Option<(Name, Bytes)> {
        let name = parse_name(name)?;
        Some((name, self.kept().find(&name)?.clone()))
    }

    /// All loaded scripts.
    pub fn all(&self) -> Vec<(Name, Bytes)> {
        let kept = self.kept();
        let copy = |(name, (_, text)): (&Name, &(u64, Bytes))| (*name, text.clone());
        kept.all.iter().map(copy).collect()
    }

    /// Returns true if none is loaded.
    pub fn is_empty(&self) -> bool {
        self.kept().all.is_empty()
    }

    /// Forgets all of them.
    pub fn clear(&self) {
        *self.kept() = Kept::default();
        self.generation.fetch_add(1, Ordering::Release);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(n: usize) -> Vec<u8> {
        format!("{n:040x}").into_bytes()
    }

    #[test]
    fn scripts_are_found_by_names_of_any_case() {
        let scripts = Scripts::default();
        assert!(scripts.is_empty());
        scripts.keep(&name(0xab), Bytes::from("return 1"));
        assert_eq!(
            scripts.find(&name(0xab).to_ascii_uppercase()).unwrap().1,
            "return 1"
        );
        for other in [&name(1)[..], b"", b"ab"] {
            assert_eq!(scripts.find(other), None);
        }
        scripts.clear();
        assert!(scripts.is_empty() && scripts.all().is_empty());
    }

    #[test]
    fn seen_scripts_are_found_and_displace_only_each_other() {
        let scripts = Scripts::default();
        scripts.keep(&name(1), Bytes::from("loaded"));
        scripts.see(b"return 1");
        let first = b"e0e1f9fabfc9d4800c877a703b823ac0578ff8db";
        assert_eq!(scripts.find(first).unwrap().1, "return 1");
        let generation = scripts.generation();
        scripts.see(b"return 1");
        assert_eq!(scripts.generation(), generation);
        for n in 0..SEEN_MAX {
            scripts.see(&name(n));
        }
        assert_eq!(scripts.find(first), None);
        assert_eq!(
            (scripts.all().len(), scripts.kept().seen.len()),
            (1, SEEN_MAX)
        );
        scripts.see(&vec![b'x'; SCRIPTS_BYTES_MAX - OVERHEAD_BYTES]);
        assert_eq!(scripts.kept().seen.len(), 1);
        assert_eq!(scripts.see(&vec![b'x'; SCRIPTS_BYTES_MAX]), None);
    }

    #[test]
    fn what_was_loaded_longest_ago_makes_room() {
        let scripts = Scripts::default();
        let text = Bytes::from(vec![b'x'; SCRIPTS_BYTES_MAX / 4 - OVERHEAD_BYTES]);
        for n in [0, 1, 2, 3, 0, 0, 4] {
            scripts.keep(&name(n), text.clone());
        }
        let has = |n| scripts.find(&name(n)).is_some();
        assert_eq!([0, 1, 2, 3, 4].map(has), [true, false, true, true, true]);
        assert_eq!(scripts.kept().bytes, SCRIPTS_BYTES_MAX);
        scripts.keep(&name(5), Bytes::from(vec![b'x'; SCRIPTS_BYTES_MAX]));
        assert!(
            scripts.is_empty(),
            "one that is too large by itself is not kept"
        );
        assert_eq!(scripts.kept().bytes, 0);
    }
}
