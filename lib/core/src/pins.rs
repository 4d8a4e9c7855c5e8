//! Pinned databases, and the one function that maps a key to its slot.
//!
//! All keys of a pinned database are in one slot, so one server runs every command for it. The keys
//! of any other database are sharded by their hash.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::api;
use crate::slot::SlotId;

/// The slot of each pinned database. In JSON it is an object from database to slot.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "BTreeMap<u16, SlotId>", into = "BTreeMap<u16, SlotId>")]
pub struct Pins(
    /// Indexed by database. The last entry is never `None`.
    Vec<Option<SlotId>>,
);

impl Pins {
    /// No database is pinned.
    pub const NONE: Self = Self(Vec::new());

    /// Returns the pins that the slots of a proxy carry.
    pub fn of_slots<'a>(slots: impl IntoIterator<Item = &'a api::Slot>) -> Self {
        let pins = |slot: &'a api::Slot| {
            let pinned = slot.pinned.iter();
            pinned.filter_map(|db| Some((*db, SlotId::new(slot.id)?)))
        };
        slots.into_iter().flat_map(pins).collect()
    }

    /// Returns the slot that a database is pinned to.
    #[inline]
    pub fn slot(&self, db: u16) -> Option<SlotId> {
        self.0.get(usize::from(db)).copied().flatten()
    }

    /// Returns the slot of a key in a database.
    #[inline]
    pub fn slot_of(&self, db: u16, key: &[u8]) -> SlotId {
        self.slot(db).unwrap_or_else(|| SlotId::of_key(key))
    }

    /// Returns true if no database is pinned.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Iterates over the pinned databases in ascending order, each with its slot.
    pub fn iter(&self) -> impl Iterator<Item = (u16, SlotId)> + '_ {
        let all = self.0.iter().zip(0..=u16::MAX);
        all.filter_map(|(slot, db)| Some((db, (*slot)?)))
    }

    /// Iterates over the databases that are pinned to a slot.
    pub fn databases(&self, slot: SlotId) -> impl Iterator<Item = u16> + '_ {
        self.iter().filter(move |it| it.1 == slot).map(|it| it.0)
    }
}

impl FromIterator<(u16, SlotId)> for Pins {
    /// If a database appears twice, its last slot counts.
    fn from_iter<I: IntoIterator<Item = (u16, SlotId)>>(pins: I) -> Self {
        let mut slots = Vec::new();
        for (db, slot) in pins {
            let db = usize::from(db);
            slots.resize(slots.len().max(db + 1), None);
            slots[db] = Some(slot);
        }
        Self(slots)
    }
}

impl From<BTreeMap<u16, SlotId>> for Pins {
    fn from(pins: BTreeMap<u16, SlotId>) -> Self {
        pins.into_iter().collect()
    }
}

impl From<Pins> for BTreeMap<u16, SlotId> {
    fn from(pins: Pins) -> Self {
        pins.iter().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_pinned_databases_ignore_the_hash() {
        let slot = SlotId::new(7).unwrap();
        let pins = Pins::from_iter([(3, slot), (1, slot)]);
        for db in [0, 2, 4, u16::MAX] {
            assert_eq!(pins.slot_of(db, b"a"), SlotId::of_key(b"a"));
        }
        assert_eq!(pins.slot_of(3, b"a"), slot);
        assert_eq!(pins.databases(slot).collect::<Vec<_>>(), [1, 3]);
        let json = serde_json::to_string(&pins).unwrap();
        assert_eq!(json, r#"{"1":7,"3":7}"#);
        assert_eq!(serde_json::from_str::<Pins>(&json).unwrap(), pins);
        assert!(serde_json::from_str::<Pins>(r#"{"1":1024}"#).is_err());
    }
}
