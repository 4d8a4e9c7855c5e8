//! A set of slots.

use codis_core::slot::{SLOTS, SlotId};

/// Slots. Each scanned key is looked up here.
#[derive(Clone, Debug)]
pub struct Slots(Box<[bool]>);

impl Default for Slots {
    fn default() -> Self {
        Self(vec![false; SLOTS].into())
    }
}

impl Slots {
    /// Whether the slot of a key is one of them.
    pub fn has_key(&self, key: &[u8]) -> bool {
        self.contains(SlotId::of_key(key))
    }

    /// Whether a slot is one of them.
    pub fn contains(&self, slot: SlotId) -> bool {
        self.0[slot.index()]
    }

    /// Returns the slots in ascending order.
    pub fn iter(&self) -> impl Iterator<Item = SlotId> {
        SlotId::all().filter(|slot| self.contains(*slot))
    }

    /// Their number.
    pub fn len(&self) -> usize {
        self.0.iter().filter(|is_in| **is_in).count()
    }

    /// Whether there is none.
    pub fn is_empty(&self) -> bool {
        !self.0.contains(&true)
    }

    /// Adds or removes a slot.
    pub fn set(&mut self, slot: SlotId, is_in: bool) {
        self.0[slot.index()] = is_in;
    }
}
