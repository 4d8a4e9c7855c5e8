//! Detects the fragments that evictions cause at a target (`docs/design/0039-caches.md`).
//!
//! A server never evicts within a transaction. So each write that builds on an earlier one runs
//! between two `EXISTS`, whose replies show whether the key had vanished.

use std::collections::{HashSet, VecDeque};

use bytes::Bytes;
use codis_core::resp::Value;

use super::Target;
use crate::ledger::Key;

/// What the commands of a transaction do to their key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Write {
    /// They delete it, and may create it again.
    Replace,
    /// They build on the previous transaction of a key that is copied in pieces.
    Extend,
    /// They change a complete copy.
    Change,
}

/// The transactions in flight at a target that evicts keys.
#[derive(Debug, Default)]
pub struct Guards {
    in_flight: VecDeque<(Key, Write)>,
    /// The keys in pieces that their last transaction has left empty.
    empty: HashSet<Key>,
    /// The keys that must be read again.
    fragments: Vec<(Key, Write)>,
}

impl Guards {
    /// Checks the reply to the oldest `EXEC`. Returns its key if that may be a fragment now.
    ///
    /// # Errors
    /// A command has failed although it did not depend on the key.
    fn check(&mut self, replies: &[Value]) -> Result<Option<(Key, Write)>, String> {
        let (key, write) = self.in_flight.pop_front().ok_or("unexpected array")?;
        let exists = |reply: Option<&Value>| reply == Some(&Value::Integer(1));
        let was_empty = self.empty.remove(&key) && write == Write::Extend;
        if write != Write::Change && !exists(replies.last()) {
            self.empty.insert(key.clone());
        }
        match (write, replies.iter().find_map(Value::as_error)) {
            (Write::Replace, Some(error)) => Err(error.into_owned()),
            (Write::Replace, None) => Ok(None),
            (_, None) if was_empty || exists(replies.first()) => Ok(None),
            _ => Ok(Some((key, write))),
        }
    }
}

impl Target {
    /// Returns true if the server may evict copies.
    pub const fn is_cache(&self) -> bool {
        self.guards.is_some()
    }

    /// Runs `queue`, which queues commands for one key. At a cache they form a transaction.
    pub fn guarded<T>(
        &mut self,
        (db, key): (u32, &[u8]),
        write: Write,
        queue: impl FnOnce(&mut Self) -> T,
    ) -> T {
        let Some(guards) = &mut self.guards else {
            return queue(self);
        };
        guards.in_flight.push_back(((db, key.into()), write));
        let exists = [&b"EXISTS"[..], &self.name_for_pieces(key)];
        self.push(db, &["MULTI"]);
        self.push(db, &exists);
        let result = queue(self);
        self.push(db, &exists);
        self.push(db, &["EXEC"]);
        result
    }

    /// Marks copies as just used. Returns those that the server has evicted.
    pub async fn touch(&mut self, db: u32, mut keys: Vec<Bytes>) -> Vec<Bytes> {
        if keys.is_empty() || !self.enter(db).await {
            return Vec::new();
        }
        let replies = self.link.ask_each(&keys, &[&[b"TOUCH"]]).await;
        let mut counts = replies.iter().flatten().map(Value::as_int);
        keys.retain(|_| counts.next() == Some(Some(0)));
        self.note(replies.map(drop));
        keys
    }

    /// Takes the keys that must be read again.
    pub fn take_fragments(&mut self) -> Vec<(Key, Write)> {
        let guards = self.guards.as_mut();
        guards.map_or_else(Vec::new, |it| std::mem::take(&mut it.fragments))
    }

    /// Checks a reply. Only that to `EXEC` is an array.
    pub(super) fn check_guard(&mut self, reply: &Value) -> Result<(), String> {
        if let (Some(guards), Some(replies)) = (&mut self.guards, reply.as_array())
            && let Some((key, write)) = guards.check(replies)?
        {
            self.note_fragment(key, write);
        }
        Ok(())
    }

    pub(super) fn note_fragment(&mut self, key: Key, write: Write) {
        self.unstage(key.0, &key.1);
        if let Some(guards) = &mut self.guards {
            guards.fragments.push((key, write));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Write::{Change, Extend, Replace};
    use super::*;

    /// Each step has the replies to both `EXISTS`.
    fn ends_in_fragment(steps: &[(Write, i64, i64)]) -> bool {
        let mut guards = Guards::default();
        steps.iter().fold(false, |_, &(write, before, after)| {
            guards.in_flight.push_back((Key::default(), write));
            guards
                .check(&[before, after].map(Value::Integer))
                .unwrap()
                .is_some()
        })
    }

    #[test]
    fn only_a_key_that_its_own_pieces_have_left_empty_may_be_absent() {
        assert!(!ends_in_fragment(&[
            (Replace, 1, 0),
            (Extend, 0, 0),
            (Extend, 0, 1)
        ]));
        assert!(!ends_in_fragment(&[(Change, 1, 0)]));
        assert!(ends_in_fragment(&[
            (Replace, 0, 0),
            (Extend, 0, 1),
            (Extend, 0, 1)
        ]));
        assert!(ends_in_fragment(&[(Replace, 0, 0), (Change, 0, 0)]));
    }
}
