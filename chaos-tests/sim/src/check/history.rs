//! What clients wrote, and what they may therefore read.
//!
//! One client writes each key, one write at a time and with ascending values, so a value also
//! identifies a version. Replication is asynchronous: a change of the master may lose writes. The
//! world judges each such loss when it happens, and then removes the writes from the history.

use std::collections::{BTreeMap, BTreeSet};

use crate::keyspace::Key;
use crate::moment::Moment;

/// A write that a server has executed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Write {
    pub key: Key,
    pub value: u64,
    /// When it was executed.
    pub at: Moment,
    /// Whether its client has received the acknowledgement.
    pub is_acked: bool,
}

#[derive(Debug, Default)]
struct Versions {
    writes: Vec<Write>,
    /// Values that may be read or not: their outcome is unknown, or their loss was accepted.
    optional: BTreeSet<u64>,
}

/// The writes of all clients.
#[derive(Debug, Default)]
pub(crate) struct History {
    keys: BTreeMap<Key, Versions>,
    tainted: BTreeSet<Key>,
}

impl History {
    /// Excludes a key from all checks.
    pub(crate) fn taint(&mut self, key: Key) {
        self.tainted.insert(key);
    }

    /// Whether a key is checked.
    pub(crate) fn counts(&self, key: Key) -> bool {
        !self.tainted.contains(&key)
    }

    /// The number of keys that are not checked.
    pub(crate) fn tainted(&self) -> usize {
        self.tainted.len()
    }

    /// Records that a server has executed a write.
    pub(crate) fn executed(&mut self, at: Moment, key: Key, value: u64) {
        let write = Write {
            key,
            value,
            at,
            is_acked: false,
        };
        self.keys.entry(key).or_default().writes.push(write);
    }

    /// Records that a write was acknowledged.
    pub(crate) fn acked(&mut self, key: Key, value: u64) {
        let writes = &mut self.keys.entry(key).or_default().writes;
        if let Some(write) = writes.iter_mut().rfind(|write| write.value == value) {
            write.is_acked = true;
        }
    }

    /// Records that a client does not know the outcome of a write.
    pub(crate) fn unknown(&mut self, key: Key, value: u64) {
        self.keys.entry(key).or_default().optional.insert(value);
    }

    /// Checks a value that was read.
    pub(crate) fn read(&self, key: Key, value: Option<u64>) -> Result<(), String> {
        let acked = self.last_acked(key).map(|write| write.value);
        let is_optional = |value| {
            self.keys
                .get(&key)
                .is_some_and(|it| it.optional.contains(&value))
        };
        if value == acked || (value > acked && value.is_some_and(is_optional)) || !self.counts(key)
        {
            return Ok(());
        }
        Err(format!(
            "key {key:?} is {value:?}, but {acked:?} was acknowledged"
        ))
    }

    /// The last acknowledged write of a key.
    pub(crate) fn last_acked(&self, key: Key) -> Option<Write> {
        let writes = &self.keys.get(&key)?.writes;
        writes.iter().rfind(|write| write.is_acked).copied()
    }

    /// Accepts the loss of all writes of a key after the version `kept`. Returns those that were
    /// acknowledged.
    pub(crate) fn roll_back(&mut self, key: Key, kept: Option<u64>) -> Vec<Write> {
        let Some(versions) = self.keys.get_mut(&key) else {
            return Vec::new();
        };
        let is_lost = |write: &mut Write| Some(write.value) > kept;
        let lost: Vec<Write> = versions.writes.extract_if(.., is_lost).collect();
        versions
            .optional
            .extend(lost.iter().map(|write| write.value));
        lost.into_iter().filter(|write| write.is_acked).collect()
    }

    /// All keys that are checked.
    pub(crate) fn keys(&self) -> Vec<Key> {
        let keys = self.keys.keys().copied();
        keys.filter(|key| self.counts(*key)).collect()
    }
}
