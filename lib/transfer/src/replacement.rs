//! What the copies of a restore share. Their targets serve the keys that they write.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError};

use codis_core::slot::{SLOTS, SlotId};

/// Selects keys by their database and their name.
pub type KeyFilter = Arc<dyn Fn(u32, &[u8]) -> bool + Send + Sync>;

/// A hash tag for each slot.
static TAGS: LazyLock<Vec<u32>> = LazyLock::new(|| {
    let (mut tags, mut left, mut tag) = (vec![0; SLOTS], SLOTS, 0_u32);
    while left > 0 {
        tag += 1;
        let known = &mut tags[SlotId::of_key(tag.to_string().as_bytes()).index()];
        if *known == 0 {
            (*known, left) = (tag, left - 1);
        }
    }
    tags
});

/// Makes a copy replace each key in one step, and delete none.
///
/// A key that needs several commands is written under a temporary name, and then renamed.
pub struct Replacement {
    id: u64,
    pub(crate) filter: KeyFilter,
    pub(crate) keeps_existing: bool,
    pub(crate) kept: AtomicU64,
    staged: Mutex<BTreeSet<(u32, Vec<u8>)>>,
}

impl fmt::Debug for Replacement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Replacement")
            .field("id", &self.id)
            .finish_non_exhaustive()
    }
}

impl Replacement {
    /// Creates one for the keys that pass `filter`. No other copy may have this `id`.
    pub fn new(id: u64, filter: KeyFilter, keeps_existing: bool) -> Self {
        Self {
            id,
            filter,
            keeps_existing,
            kept: AtomicU64::new(0),
            staged: Mutex::default(),
        }
    }

    /// Returns the number of keys that were not written because they existed.
    pub fn kept(&self) -> u64 {
        self.kept.load(Ordering::Relaxed)
    }

    /// Returns the temporary names that targets may have, with their databases.
    pub fn leftovers(&self) -> BTreeSet<(u32, Vec<u8>)> {
        self.staged().clone()
    }

    pub(crate) fn staged(&self) -> MutexGuard<'_, BTreeSet<(u32, Vec<u8>)>> {
        self.staged.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the temporary name of a key. It has the same slot.
    pub(crate) fn name_of(&self, key: &[u8]) -> Vec<u8> {
        let (id, tag) = (self.id, TAGS[SlotId::of_key(key).index()]);
        [format!("codis:tmp:staged:{id:x}:{{{tag}}}").as_bytes(), key].concat()
    }
}
