//! A set of slots, and the keys that belong to it.

use codis_core::pins::Pins;
use codis_core::slot::{SLOTS, SlotId};

/// A set of slots. It has the pins of the product, because the slot of a key depends on them.
#[derive(Clone, Debug)]
pub struct Slots {
    members: Box<[bool]>,
    pins: Pins,
}

impl Slots {
    /// Creates a set of slots of a product with these pins.
    pub fn new(pins: &Pins, slots: impl IntoIterator<Item = SlotId>) -> Self {
        let mut set = Self {
            members: vec![false; SLOTS].into(),
            pins: pins.clone(),
        };
        slots.into_iter().for_each(|slot| set.set(slot, true));
        set
    }

    /// Returns the slot of a key, whether or not the set contains it.
    pub fn slot_of(&self, db: u32, key: &[u8]) -> SlotId {
        slot_of(&self.pins, db, key)
    }

    /// Returns the slot that a database is pinned to, whether or not the set contains it.
    pub(crate) fn pin_of(&self, db: u32) -> Option<SlotId> {
        pin_of(&self.pins, db)
    }

    /// Returns true if the set contains the slot of a key.
    pub fn has_key(&self, db: u32, key: &[u8]) -> bool {
        self.contains(self.slot_of(db, key))
    }

    /// Returns true if a database can have keys of these slots.
    pub fn has_database(&self, db: u32) -> bool {
        self.in_database(db).next().is_some()
    }

    /// Returns the members that can have keys in a database, in ascending order.
    pub(crate) fn in_database(&self, db: u32) -> impl Iterator<Item = SlotId> {
        let pin = self.pin_of(db);
        self.iter()
            .filter(move |slot| pin.is_none_or(|pin| pin == *slot))
    }

    /// Returns the highest database that is pinned to one of these slots.
    pub(crate) fn last_pinned(&self) -> Option<u32> {
        let own = self.pins.iter().filter(|(_, slot)| self.contains(*slot));
        own.map(|(db, _)| db.into()).max()
    }

    /// Returns true if the set contains a slot.
    pub fn contains(&self, slot: SlotId) -> bool {
        self.members[slot.index()]
    }

    /// Returns the slots in ascending order.
    pub fn iter(&self) -> impl Iterator<Item = SlotId> {
        SlotId::all().filter(|slot| self.contains(*slot))
    }

    /// Returns the number of slots.
    pub fn len(&self) -> usize {
        self.members.iter().filter(|is_in| **is_in).count()
    }

    /// Returns true if the set has no slot.
    pub fn is_empty(&self) -> bool {
        !self.members.contains(&true)
    }

    /// Adds or removes a slot.
    pub fn set(&mut self, slot: SlotId, is_in: bool) {
        self.members[slot.index()] = is_in;
    }
}

/// [`Pins::slot_of`] for any database of a server. Those above 65535 cannot be pinned.
pub(crate) fn slot_of(pins: &Pins, db: u32, key: &[u8]) -> SlotId {
    u16::try_from(db).map_or_else(|_| SlotId::of_key(key), |db| pins.slot_of(db, key))
}

/// [`Pins::slot`] for any database of a server.
pub(crate) fn pin_of(pins: &Pins, db: u32) -> Option<SlotId> {
    pins.slot(db.try_into().ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pinned_database_belongs_to_its_slot_alone() {
        let (a, b) = (SlotId::of_key(b"a"), SlotId::of_key(b"b"));
        let pins = Pins::from_iter([(1, a), (2, b)]);
        let slots = Slots::new(&pins, [a]);
        // The last database is 1 if it is truncated to 16 bits.
        for (db, has_a, has_b) in [
            (0, true, false),
            (1, true, true),
            (2, false, false),
            (65537, true, false),
        ] {
            let found = (slots.has_key(db, b"a"), slots.has_key(db, b"b"));
            assert_eq!(found, (has_a, has_b), "database {db}");
            assert_eq!(slots.has_database(db), has_a, "database {db}");
        }
        assert_eq!(slots.last_pinned(), Some(1));
        assert!(!Slots::new(&pins, []).has_database(0));
    }
}
