//! Which keys a restore selects, and which slots can have them.

use codis_core::glob;
use codis_core::pins::Pins;
use codis_core::slot::SlotId;

use crate::index::Span;
use crate::slots::SlotSet;

/// What an operator has asked for. Without an id or a time, that is the newest time.
#[derive(Clone, Debug, Default)]
pub struct Request {
    /// The id of the product that receives the keys.
    pub product_id: String,
    /// The start of this backup.
    pub id: Option<String>,
    /// This time.
    pub time_ms: Option<i64>,
    /// Which occurrence of the time, from 1.
    pub occurrence: Option<usize>,
    /// Only these slots.
    pub slots: Option<SlotSet>,
    /// Only this database.
    pub db: Option<u16>,
    /// Only the keys that match.
    pub pattern: Option<String>,
    /// Slots that are missing at the time may come from earlier ones.
    pub is_mixed: bool,
}

impl Request {
    /// Returns true if it selects all keys.
    pub fn is_whole(&self) -> bool {
        self.slots.is_none_or(|it| it == SlotSet::ALL)
            && self.db.is_none()
            && self.pattern.is_none()
    }

    /// Returns true if its database and its pattern select a key.
    pub fn matches(&self, db: u16, key: &[u8]) -> bool {
        self.db.is_none_or(|it| it == db)
            && self
                .pattern
                .as_ref()
                .is_none_or(|it| glob::matches(it.as_bytes(), key))
    }

    /// Returns the slots that can have selected keys.
    pub fn slots_under(&self, pins: &Pins) -> SlotSet {
        let hashed = self.pattern.as_deref().and_then(slot_of_pattern);
        let hashed = hashed.map_or(SlotSet::ALL, |it| SlotSet::from_iter([it]));
        let possible = match self.db {
            Some(db) => pins.slot(db).map_or(hashed, |it| SlotSet::from_iter([it])),
            None => hashed | pins.iter().map(|it| it.1).collect(),
        };
        possible & self.slots.unwrap_or(SlotSet::ALL)
    }

    pub(super) fn missing_in(&self, span: &Span) -> SlotSet {
        span.missing & self.slots_under(&span.pins)
    }
}

/// Returns the slot of all keys that match: the pattern is one key, or starts with a whole tag.
fn slot_of_pattern(pattern: &str) -> Option<SlotId> {
    let literal = pattern.split(['*', '?', '[', '\\']).next()?;
    let tag = literal.split_once('{').and_then(|it| it.1.split_once('}'));
    let is_decided = literal == pattern || tag.is_some_and(|it| !it.0.is_empty());
    is_decided.then(|| SlotId::of_key(literal.as_bytes()))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_pattern_has_a_slot_only_if_all_its_keys_have(
            pattern in "[ab{}*]{0,6}",
            filler in "[ab{}]{0,3}",
        ) {
            let slot = SlotId::of_key(pattern.replace('*', &filler).as_bytes());
            prop_assert_eq!(slot_of_pattern(&pattern).unwrap_or(slot), slot);
            prop_assert_ne!(slot_of_pattern("user:{7}:*"), None);
        }
    }
}
