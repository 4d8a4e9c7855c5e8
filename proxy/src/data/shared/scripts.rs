//! The scripts that clients loaded, kept so that each server has them.
//!
//! A server keeps scripts only in memory, and from version 7 on does not replicate them. So a
//! server that restarts, joins, or becomes master lacks them. Each new connection to a server loads
//! those that are kept here, and a later `SCRIPT LOAD` is sent to every server. The names of
//! scripts come from the servers.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::Bytes;

use crate::data::stats::seldom::Seldom;

/// What all scripts together may take. Beyond it those that were loaded longest ago are forgotten:
/// servers that have them keep them, others do not get them any more.
pub const SCRIPTS_BYTES_MAX: usize = 4 * 1024 * 1024;
/// What a script takes beside its text.
const OVERHEAD_BYTES: usize = 128;

/// The SHA-1 of a script in hexadecimal digits, in lower case.
pub type Name = [u8; 40];

/// Scripts by name.
#[derive(Debug, Default)]
pub struct Scripts {
    kept: Mutex<Kept>,
    forgotten: Seldom,
}

#[derive(Debug, Default)]
struct Kept {
    /// With the turn in which each was loaded last.
    all: HashMap<Name, (u64, Bytes)>,
    turn: u64,
    bytes: usize,
}

const fn cost(text: &Bytes) -> usize {
    text.len() + OVERHEAD_BYTES
}

impl Kept {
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

    /// Keeps a script that a server took and gave this name.
    pub fn keep(&self, name: &[u8], text: Bytes) {
        let Ok(name) = Name::try_from(name) else {
            return;
        };
        let mut kept = self.kept();
        kept.remove(&name);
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
            forgets = true;
        }
        if forgets && self.forgotten.is_due() {
            tracing::warn!(
                limit = SCRIPTS_BYTES_MAX,
                "scripts of clients exceed the limit: the oldest are not loaded on new servers"
            );
        }
    }

    /// A script, by a name in letters of any case.
    pub fn find(&self, name: &[u8]) -> Option<(Name, Bytes)> {
        let name = Name::try_from(name)
            .ok()?
            .map(|byte| byte.to_ascii_lowercase());
        let kept = self.kept();
        let (_, text) = kept.all.get(&name)?;
        Some((name, text.clone()))
    }

    /// All scripts.
    pub fn all(&self) -> Vec<(Name, Bytes)> {
        let kept = self.kept();
        let copy = |(name, (_, text)): (&Name, &(u64, Bytes))| (*name, text.clone());
        kept.all.iter().map(copy).collect()
    }

    /// Returns true if there are none.
    pub fn is_empty(&self) -> bool {
        self.kept().all.is_empty()
    }

    /// Forgets all of them.
    pub fn clear(&self) {
        *self.kept() = Kept::default();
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
