//! The targets of the slots that are copied.

use codis_core::pins::Pins;
use codis_core::slot::{SLOTS, SlotId};

use crate::slots::{Slots, slot_of};

/// The index of the target of each slot.
#[derive(Clone, Debug)]
pub(crate) struct Routes {
    targets: Vec<Option<usize>>,
    pins: Pins,
}

impl Default for Routes {
    fn default() -> Self {
        Self::new(Pins::default())
    }
}

impl Routes {
    /// Creates the routes of a product with these pins, without any target.
    pub(crate) fn new(pins: Pins) -> Self {
        let targets = vec![None; SLOTS];
        Self { targets, pins }
    }

    /// Returns the pins by which keys are mapped to slots.
    pub(crate) const fn pins(&self) -> &Pins {
        &self.pins
    }

    /// Returns the target of a key, if its slot is copied.
    pub(crate) fn of(&self, db: u32, key: &[u8]) -> Option<usize> {
        self.get(slot_of(&self.pins, db, key))
    }

    /// Returns the target of a slot.
    pub(crate) fn get(&self, slot: SlotId) -> Option<usize> {
        self.targets[slot.index()]
    }

    /// Returns a set of slots with the pins of these routes.
    pub(crate) fn slots(&self, slots: impl IntoIterator<Item = SlotId>) -> Slots {
        Slots::new(&self.pins, slots)
    }

    /// Returns the slots that are copied.
    pub(crate) fn followed(&self) -> Slots {
        self.slots(SlotId::all().filter(|slot| self.get(*slot).is_some()))
    }

    /// Returns true if no slot is copied.
    pub(crate) fn is_empty(&self) -> bool {
        self.targets.iter().all(Option::is_none)
    }

    /// Sets or removes the target of a slot.
    pub(crate) fn set(&mut self, slot: SlotId, target: Option<usize>) {
        self.targets[slot.index()] = target;
    }
}
