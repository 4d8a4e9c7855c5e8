//! Keys that a client has read while no master could track them.
//!
//! Such a key is invalidated together with its reply. But a library may store the value only after
//! it has handled that invalidation. So the key is named again shortly afterwards, and once more
//! when it can be tracked. The client's next read then arms it.

use std::collections::HashMap;

use bytes::Bytes;

/// The memory of a key besides its name.
const KEY_BYTES: usize = 128;

/// A key, with its database if a change of routes or leases can make it trackable.
type Key = (Option<u16>, Bytes);

#[derive(Debug, Default)]
pub(super) struct Untracked {
    keys: HashMap<Key, Stage>,
    bytes: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// It was read after the last tick.
    Read,
    Due,
    Named,
}

impl Untracked {
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn insert(&mut self, db: Option<u16>, key: Bytes) {
        let len = KEY_BYTES + key.len();
        if self.keys.insert((db, key), Stage::Read).is_none() {
            self.bytes += len;
        }
    }

    /// Returns the keys to name again. Those that were read since the last call wait for the next.
    pub fn tick(&mut self, is_trackable: impl Fn(u16, &[u8]) -> bool) -> Vec<Bytes> {
        let mut named = Vec::new();
        self.keys.retain(|(db, key), stage| {
            let is_over = *stage != Stage::Read && db.is_none_or(|db| is_trackable(db, key));
            if is_over || *stage == Stage::Due {
                named.push(key.clone());
            }
            *stage = match stage {
                Stage::Read => Stage::Due,
                Stage::Due | Stage::Named => Stage::Named,
            };
            self.bytes -= usize::from(is_over) * (KEY_BYTES + key.len());
            !is_over
        });
        if self.keys.len() < self.keys.capacity() / 4 {
            self.keys.shrink_to_fit();
        }
        named
    }

    /// Removes one of each `part` keys, and returns them.
    pub fn take(&mut self, part: usize) -> Vec<Bytes> {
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
    fn a_key_is_named_soon_after_its_read_and_when_it_can_be_tracked() {
        let mut untracked = Untracked::default();
        untracked.insert(Some(0), KEY);
        let named = [false, false, false, true, true].map(|it| untracked.tick(|_, _| it).len());
        assert_eq!((named, untracked.bytes()), ([0, 1, 0, 1, 0], 0));
        untracked.insert(None, KEY);
        let named = [(); 3].map(|()| untracked.tick(|_, _| false).len());
        assert_eq!((named, untracked.bytes()), ([0, 1, 0], 0));
        untracked.insert(Some(0), KEY);
        assert_eq!((untracked.take(8), untracked.bytes()), (vec![KEY], 0));
    }
}
