//! The scripts that clients loaded, kept so that each server has them.
//!
//! A server keeps scripts only in memory, and from version 7 on does not replicate them. So a
//! server that restarts, joins, or becomes master lacks them. Each new connection to a server loads
//! those that are kept here, and a later `SCRIPT LOAD` is sent to every server. The names of
//! scripts come from the servers. The replicas and the other proxies get them too, so that they
//! outlive this process.
//!
//! A script that was only *seen* in `EVAL` is kept apart, and counts as loaded once a client uses
//! its name. Some applications generate a script for each call, and those must neither reach all
//! servers nor displace loaded scripts.

use std::collections::{HashMap, VecDeque};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use tokio::sync::watch;

use crate::data::stats::log_limit::LogLimit;

/// The total size of the cached scripts. Beyond it, the least recently loaded are evicted: servers
/// that have them keep them, but other servers no longer receive them.
pub(crate) const SCRIPTS_BYTES_MAX: usize = 4 * 1024 * 1024;
/// What a script takes beside its text.
const OVERHEAD_BYTES: usize = 128;
/// The number of seen scripts that are kept, as in Redis 7.4.
pub(crate) const SEEN_MAX: usize = 500;
/// The longest time for which a reply waits until the replicas have a change.
pub(crate) const COPY_WAIT_MAX: Duration = Duration::from_millis(500);

/// The names that one proxy reports to another, or waits to ask for.
const OFFERED_MAX: usize = 1000;

/// The SHA-1 of a script in hexadecimal digits, in lower case.
pub(crate) type Name = [u8; 40];

/// Scripts by name.
#[derive(Debug, Default)]
pub struct Scripts {
    kept: Mutex<Kept>,
    /// Increases when a script is first seen, or any is forgotten.
    generation: AtomicU64,
    /// How often all scripts were forgotten.
    clears: AtomicU64,
    forgotten: LogLimit,
    /// What the replicas should have.
    pub(crate) wanted: watch::Sender<Changes>,
    /// What they have, as far as they answer.
    pub(crate) copied: watch::Sender<Changes>,
    /// The scripts that other proxies have named, and that no worker has asked for yet.
    pub(crate) offered: watch::Sender<Vec<Name>>,
}

/// Counts the changes that replicas must follow. Neither number decreases.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Changes {
    /// The new scripts.
    pub added: u64,
    /// The `SCRIPT FLUSH` requests of this proxy's clients.
    pub flushes: u64,
}

#[derive(Debug)]
struct Loaded {
    text: Bytes,
    /// The turn in which it was loaded last.
    turn: u64,
    /// [`Changes::added`] after it was first loaded.
    number: u64,
    /// True if it came from another proxy, which also offers it to the rest.
    is_fetched: bool,
}

#[derive(Debug, Default)]
struct Kept {
    all: HashMap<Name, Loaded>,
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

/// Returns the name in the reply to a `SCRIPT LOAD` that has succeeded.
pub(crate) fn loaded_name(reply: &[u8]) -> Option<Name> {
    parse_name(reply.strip_prefix(b"$40\r\n")?.get(..40)?)
}

fn name_of(text: &[u8]) -> Option<Name> {
    parse_name(hex::encode(digest(&SHA1_FOR_LEGACY_USE_ONLY, text)).as_bytes())
}

impl Kept {
    fn find_seen(&self, name: &Name) -> Option<&Bytes> {
        self.seen.iter().find(|it| it.0 == *name).map(|it| &it.1)
    }

    fn find(&self, name: &Name) -> Option<&Bytes> {
        let loaded = self.all.get(name).map(|it| &it.text);
        loaded.or_else(|| self.find_seen(name))
    }

    fn remove(&mut self, name: &Name) -> Option<Loaded> {
        let loaded = self.all.remove(name)?;
        self.bytes -= cost(&loaded.text);
        Some(loaded)
    }
}

impl Scripts {
    fn kept(&self) -> MutexGuard<'_, Kept> {
        self.kept.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Stores a script that a server accepted under this name.
    pub(crate) fn keep(&self, name: &[u8], text: Bytes) {
        self.store(name, text, false);
    }

    /// Stores a script that another proxy has sent.
    pub(crate) fn keep_fetched(&self, name: &Name, text: Bytes) {
        self.store(name, text, true);
    }

    fn store(&self, name: &[u8], text: Bytes, is_fetched: bool) {
        let Ok(name) = Name::try_from(name) else {
            return;
        };
        let mut kept = self.kept();
        let known = kept.remove(&name).map(|it| it.number);
        let number = known.unwrap_or_else(|| {
            self.wanted.send_modify(|it| it.added += 1);
            self.wanted.borrow().added
        });
        kept.seen.retain(|it| it.0 != name);
        kept.turn += 1;
        kept.bytes += cost(&text);
        let turn = kept.turn;
        let loaded = Loaded {
            text,
            turn,
            number,
            is_fetched,
        };
        kept.all.insert(name, loaded);
        let mut forgets = false;
        while kept.bytes > SCRIPTS_BYTES_MAX {
            let oldest = kept.all.iter().min_by_key(|(_, it)| it.turn);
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

    /// Counts a seen script as loaded, unless it was flushed meanwhile.
    pub(crate) fn keep_seen(&self, name: &Name) {
        if let Some(text) = self.find_seen(name) {
            self.keep(name, text);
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
        Some(self.kept().all.get(&parse_name(name)?)?.text.clone())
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
        let copy = |(name, it): (&Name, &Loaded)| (*name, it.text.clone());
        kept.all.iter().map(copy).collect()
    }

    /// Returns the loaded scripts that were added after the first `added` ones.
    pub(crate) fn added_after(&self, added: u64) -> Vec<Bytes> {
        let kept = self.kept();
        let newer = kept.all.values().filter(|it| it.number > added);
        newer.map(|it| it.text.clone()).collect()
    }

    /// Returns the names of the scripts that this proxy's clients have added after the first
    /// `added` ones, oldest first, each with its number.
    pub(crate) fn own_after(&self, added: u64) -> Vec<(u64, Name)> {
        let kept = self.kept();
        let is_wanted = |(_, it): &(&Name, &Loaded)| it.number > added && !it.is_fetched;
        let own = kept.all.iter().filter(is_wanted);
        let mut own = Vec::from_iter(own.map(|(name, it)| (it.number, *name)));
        own.sort_unstable();
        own
    }

    /// Returns the names of the loaded scripts that were used last.
    pub(crate) fn names(&self) -> Vec<Name> {
        let mut all = Vec::from_iter(self.kept().all.iter().map(|(name, it)| (it.turn, *name)));
        all.sort_unstable();
        Vec::from_iter(all.iter().rev().take(OFFERED_MAX).map(|it| it.1))
    }

    /// Records that another proxy has these scripts, so that a worker asks for the missing ones.
    pub(crate) fn offer(&self, names: &[String]) {
        let names = names.iter().filter_map(|it| parse_name(it.as_bytes()));
        let missing = Vec::from_iter(names.filter(|it| self.find_loaded(it).is_none()));
        self.offered.send_modify(|all| {
            all.extend(missing);
            all.truncate(OFFERED_MAX);
        });
    }

    /// Waits briefly until the replicas have followed the changes so far.
    pub(crate) async fn until_copied(&self) {
        let (wanted, mut copied) = (*self.wanted.borrow(), self.copied.subscribe());
        drop(tokio::time::timeout(COPY_WAIT_MAX, copied.wait_for(|it| *it >= wanted)).await);
    }

    /// Returns how often all scripts were forgotten.
    pub(crate) fn clears(&self) -> u64 {
        self.clears.load(Ordering::Acquire)
    }

    /// Returns true if none is loaded.
    pub fn is_empty(&self) -> bool {
        self.kept().all.is_empty()
    }

    /// Forgets all of them.
    pub fn clear(&self) {
        *self.kept() = Kept::default();
        self.clears.fetch_add(1, Ordering::Release);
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
