//! Keys that were invalidated together with the reply of their read, or with a whole cache.
//!
//! A library may store the value only after it has handled that invalidation. So each such key is
//! named again shortly afterwards. One that no master could track is also named when that has
//! become possible. The client's next read then arms it.

use std::collections::HashMap;

use bytes::Bytes;

/// The memory of a key besides its name.
const KEY_BYTES: usize = 128;

/// A key, with its database if it waits until it can be tracked.
type Key = (Option<u16>, Bytes);

#[derive(Debug, Default)]
pub(super) struct Untracked {
    /// True for those that have been inserted since the last tick.
    keys: HashMap<Key, bool>,
    bytes: usize,
}

impl Untracked {
    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn insert(&mut self, db: Option<u16>, key: Bytes) {
        let len = KEY_BYTES + key.len();
        if self.keys.insert((db, key), true).is_none() {
            self.bytes += len;
        }
    }

    /// Returns the keys to name again. New ones wait for the next call.
    pub(crate) fn tick(&mut self, is_trackable: impl Fn(u16, &[u8]) -> bool) -> Vec<Bytes> {
        let mut named = Vec::new();
        self.keys.retain(|(db, key), is_new| {
            let is_due = !std::mem::take(is_new) && db.is_none_or(|db| is_trackable(db, key));
            if is_due {
                self.bytes -= KEY_BYTES + key.len();
                named.push(key.clone());
            }
            !is_due
        });
        if self.keys.len() < self.keys.capacity() / 4 {
            self.keys.shrink_to_fit();
        }
        named
    }

    /// Removes one of each `part` keys, and returns them.
    pub(super) fn take(&mut self, part: usize) -> Vec<Bytes> {
        let count = self.keys.len().div_ceil(part);
        let taken = self.keys.extract_if(|_, _| true).take(count);
        let taken = Vec::from_iter(taken.map(|((_, key), _)| key));
        self.bytes -= taken.iter().map(|key| KEY_BYTES + key.len()).sum::<usize>();
        taken
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: Bytes = Bytes::from_static(b"key");

    #[test]
    fn a_key_is_named_after_a_whole_tick_or_when_it_can_be_tracked() {
        let mut untracked = Untracked::default();
        untracked.insert(Some(0), KEY);
        let named = [false, false, false, true, true].map(|it| untracked.tick(|_, _| it).len());
        assert_eq!((named, untracked.bytes()), ([0, 0, 0, 1, 0], 0));
        untracked.insert(None, KEY);
        let named = [(); 3].map(|()| untracked.tick(|_, _| false).len());
        assert_eq!((named, untracked.bytes()), ([0, 1, 0], 0));
        untracked.insert(Some(0), KEY);
        assert_eq!((untracked.take(8), untracked.bytes()), (vec![KEY], 0));
    }
}
