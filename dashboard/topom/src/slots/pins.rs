//! Decides which databases are pinned to which slots (`docs/design/0022-pinned-databases.md`).

use std::collections::{BTreeMap, BTreeSet};

use codis_core::model::{ActionState, SlotMapping};
use codis_core::pins::Pins;
use codis_core::slot::SlotId;

use crate::edit::group_id;
use crate::records::cluster::PINS_MAX;
use crate::{Cluster, Refusal};

/// A change of pins that an operator requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PinChange {
    /// The numbers of the databases.
    pub databases: BTreeSet<u16>,
    /// Where to pin them.
    pub place: Place,
}

/// Where to pin a database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Place {
    /// To the group with the fewest pins, unless it is pinned already.
    Anywhere,
    /// To a slot of this group, unless it is pinned to one already.
    Group(i64),
    /// To this slot.
    Slot(i64),
    /// Nowhere: the database is spread over all slots.
    Sharded,
}

/// Parses a list of databases such as `1,3,5-9`.
pub fn parse_databases(text: &str) -> Result<BTreeSet<u16>, Refusal> {
    let mut databases = BTreeSet::new();
    for part in text.split(',') {
        let (first, last) = part.split_once('-').unwrap_or((part, part));
        match (first.parse::<u16>(), last.parse::<u16>()) {
            (Ok(first), Ok(last)) if first <= last => databases.extend(first..=last),
            _ => return Err(Refusal::BadDatabases),
        }
        if databases.len() > PINS_MAX {
            return Err(Refusal::TooManyPins);
        }
    }
    Ok(databases)
}

impl PinChange {
    /// Returns the pins after the change. It is refused if they differ while slots migrate.
    pub fn plan(&self, cluster: &Cluster) -> Result<Pins, Refusal> {
        let mut pins: BTreeMap<u16, SlotId> = cluster.pins().iter().collect();
        for &db in &self.databases {
            let old = pins.remove(&db);
            let new = self.place.choose(cluster, &pins, old)?;
            pins.extend(new.map(|slot| (db, slot)));
        }
        if pins.len() > PINS_MAX {
            return Err(Refusal::TooManyPins);
        }
        let pins: Pins = pins.into_iter().collect();
        if pins != *cluster.pins() {
            check_no_migration(cluster)?;
        }
        Ok(pins)
    }

    /// Returns the databases whose pin differs between `old` and `new`.
    pub fn changed(&self, old: &Pins, new: &Pins) -> Vec<u16> {
        let databases = self.databases.iter().copied();
        databases
            .filter(|db| old.slot(*db) != new.slot(*db))
            .collect()
    }
}

impl Place {
    /// Returns the new slot of a database that is now pinned to `old`, given the `others`.
    fn choose(
        self,
        cluster: &Cluster,
        others: &BTreeMap<u16, SlotId>,
        old: Option<SlotId>,
    ) -> Result<Option<SlotId>, Refusal> {
        let owner = |slot: &SlotId| cluster.slots()[slot.index()].group_id;
        let group = match self {
            Self::Sharded => return Ok(None),
            Self::Slot(typed) => {
                let slot = u16::try_from(typed).ok().and_then(SlotId::new);
                let slot = slot.ok_or(Refusal::SlotMissing(typed))?;
                return match owner(&slot) {
                    0 => Err(Refusal::SlotOffline(slot.get())),
                    _ => Ok(Some(slot)),
                };
            }
            Self::Anywhere if old.is_some() => return Ok(old),
            Self::Anywhere => {
                let owners = cluster.slots().iter().map(|slot| slot.group_id);
                let mut counts: BTreeMap<u32, usize> = owners.map(|id| (id, 0)).collect();
                for slot in others.values() {
                    *counts.entry(owner(slot)).or_default() += 1;
                }
                counts.remove(&0);
                let emptiest = counts.into_iter().min_by_key(|(_, count)| *count);
                emptiest.ok_or(Refusal::NoSlotsToPin)?.0
            }
            Self::Group(typed) => cluster.group(group_id(typed)?)?.id,
        };
        if old.is_some_and(|slot| owner(&slot) == group) {
            return Ok(old);
        }
        // Prefer a free slot, so that the database can migrate alone. Avoid slot 0: its owner
        // receives the requests without keys, which should not move with a database.
        let taken: BTreeSet<&SlotId> = others.values().collect();
        let slots = SlotId::all().filter(|slot| owner(slot) == group);
        let slot = slots.min_by_key(|slot| (taken.contains(slot), slot.get() == 0));
        slot.map(Some).ok_or(Refusal::GroupWithoutSlots(group))
    }
}

/// Copies and sweeps select keys by the pins, so none may be running or due.
fn check_no_migration(cluster: &Cluster) -> Result<(), Refusal> {
    let is_busy = |slot: &&SlotMapping| {
        slot.action.state != ActionState::Nothing || cluster.slot_actions().has_copies(slot.id)
    };
    match cluster.slots().iter().find(is_busy) {
        Some(slot) => Err(Refusal::PinsWhileMigrating(slot.id)),
        None => Ok(()),
    }
}
