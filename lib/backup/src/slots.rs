//! Sets of slots.

use std::fmt;
use std::ops::{BitAnd, BitOr, Sub};
use std::str::FromStr;

use codis_core::slot::{SLOTS, SlotId};
use serde::{Deserialize, Serialize};

const WORDS: usize = SLOTS / 64;

/// A set of slots. As text it is `0-5,9`, and in JSON a list of inclusive ranges.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Vec<(u16, u16)>", into = "Vec<(u16, u16)>")]
pub struct SlotSet([u64; WORDS]);

impl SlotSet {
    /// No slot.
    pub const NONE: Self = Self([0; WORDS]);
    /// All slots.
    pub const ALL: Self = Self([u64::MAX; WORDS]);

    /// Returns the slots in these inclusive ranges.
    pub fn of(ranges: &[(u16, u16)]) -> Self {
        let mut set = Self::NONE;
        for &(first, last) in ranges {
            for (word, start) in set.0.iter_mut().zip((0_u32..).step_by(64)) {
                let from = |slot: u32| u64::MAX.unbounded_shl(slot.saturating_sub(start));
                *word |= from(first.into()) & !from(u32::from(last) + 1);
            }
        }
        set
    }

    /// Adds a slot.
    pub const fn insert(&mut self, slot: SlotId) {
        self.0[slot.index() / 64] |= 1 << (slot.index() % 64);
    }

    /// Returns true if it has this slot.
    pub const fn contains(&self, slot: SlotId) -> bool {
        self.0[slot.index() / 64] >> (slot.index() % 64) & 1 == 1
    }

    /// Returns true if it has no slot.
    pub fn is_empty(&self) -> bool {
        *self == Self::NONE
    }

    /// Returns the number of its slots.
    pub fn len(&self) -> usize {
        self.0.iter().map(|it| it.count_ones() as usize).sum()
    }

    /// Returns true if both sets have some slot.
    pub fn intersects(self, other: Self) -> bool {
        !(self & other).is_empty()
    }
}

impl BitAnd for SlotSet {
    type Output = Self;

    fn bitand(self, other: Self) -> Self {
        Self(std::array::from_fn(|it| self.0[it] & other.0[it]))
    }
}

impl BitOr for SlotSet {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        Self(std::array::from_fn(|it| self.0[it] | other.0[it]))
    }
}

impl Sub for SlotSet {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        self.bitand(Self(other.0.map(|it| !it)))
    }
}

impl FromIterator<SlotId> for SlotSet {
    fn from_iter<I: IntoIterator<Item = SlotId>>(slots: I) -> Self {
        let mut set = Self::NONE;
        slots.into_iter().for_each(|it| set.insert(it));
        set
    }
}

impl From<Vec<(u16, u16)>> for SlotSet {
    fn from(ranges: Vec<(u16, u16)>) -> Self {
        Self::of(&ranges)
    }
}

impl From<SlotSet> for Vec<(u16, u16)> {
    fn from(set: SlotSet) -> Self {
        let mut ranges = Self::new();
        for (mut word, start) in set.0.into_iter().zip((0_u16..).step_by(64)) {
            while word != 0 {
                let from = word.trailing_zeros();
                let end = from + (word >> from).trailing_ones();
                word &= u64::MAX.unbounded_shl(end);
                let (first, last) = (start + from as u16, start + end as u16 - 1);
                match ranges.last_mut() {
                    Some(range) if range.1 + 1 == first => range.1 = last,
                    _ => ranges.push((first, last)),
                }
            }
        }
        ranges
    }
}

impl fmt::Display for SlotSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ranges = Vec::from(*self)
            .into_iter()
            .map(|(first, last)| match first == last {
                true => first.to_string(),
                false => format!("{first}-{last}"),
            });
        f.write_str(&Vec::from_iter(ranges).join(","))
    }
}

impl fmt::Debug for SlotSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "[{self}]")
    }
}

impl FromStr for SlotSet {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let slot = |text: &str| Some(SlotId::new(text.trim().parse().ok()?)?.get());
        let range = |text: &str| {
            let (first, last) = text.split_once('-').unwrap_or((text, text));
            Some((slot(first)?, slot(last)?)).filter(|it| it.0 <= it.1)
        };
        let ranges: Option<Vec<_>> = text.split(',').map(range).collect();
        ranges
            .map(Self::from)
            .ok_or("expected slots from 0 to 1023, such as 0-340,700")
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn ranges_and_text_round_trip(
            ranges in prop::collection::vec((0..1100_u16, 0..1100_u16), 0..4),
            junk in "[0-9, -]{0,12}",
        ) {
            let is_in = |slot: &SlotId| ranges.iter().any(|it| (it.0..=it.1).contains(&slot.get()));
            let set = SlotSet::of(&ranges);
            prop_assert_eq!(set, SlotId::all().filter(is_in).collect());
            prop_assert_eq!(set, set.to_string().parse().unwrap_or_default());
            prop_assert_ne!(junk.parse(), Ok(SlotSet::NONE));
        }
    }
}
