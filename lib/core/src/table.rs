//! The revision of the slot table, and the revision that a proxy may claim in a lease request.
//!
//! A proxy receives slots in batches (fills) and in any order, so a fill cannot simply set the
//! table's revision. Each fill carries a [`Layout`] instead: which group serves each slot at one
//! revision. The proxy compares its own slots with the newest layout, group by group.
//!
//! Invariant: every slot that the proxy routes to a group was served by that group at a revision at
//! least as high as the one that the proxy claims for the group (`docs/design/0017-slot-fence.md`).
//! The same holds for the pins, which decide the slot of a key.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::api::Slot;
use crate::pins::Pins;
use crate::records::Term;
use crate::slot::{SLOTS, SlotId};

/// The HTTP header that carries the [`Layout`] of a fill.
pub const LAYOUT_HEADER: &str = "x-codis-layout";

/// The error from parsing a revision or a layout.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid revision or layout of the slot table")]
pub struct Invalid;

/// A version of the slot table, written `term.count`. Revisions of a later term are higher.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Revision {
    /// The term of the dashboard that created the table.
    pub term: Term,
    /// Increases within the term. Its high part is the [version](Revision::version) of the records.
    pub count: u64,
}

impl Revision {
    /// Lower than the revision of every table.
    pub const ZERO: Self = Self {
        term: Term(0),
        count: 0,
    };
    /// The weight of the version in the count.
    const VERSION_UNIT: u64 = 1_000_000_000;

    /// Returns the revision of the `number`th snapshot of a term, whose records have `version`.
    pub const fn of(term: Term, version: u64, number: u64) -> Self {
        let count = version.saturating_mul(Self::VERSION_UNIT);
        let count = count.saturating_add(number);
        Self { term, count }
    }

    /// Returns the version of the records that the table was computed from; 0 if unknown.
    pub const fn version(self) -> u64 {
        self.count / Self::VERSION_UNIT
    }

    /// Returns true if this table is known to come from older records than those of `version`.
    pub const fn predates(self, version: u64) -> bool {
        self.version() > 0 && self.version() < version
    }
}

/// The lowest revision for which a sentinel grants leases of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Floor {
    /// The sentinel lost the floor along with its state, and grants no lease for any revision.
    Unknown,
    /// The floor is at this revision.
    At(Revision),
}

impl Floor {
    /// No dashboard has set one yet.
    pub const NONE: Self = Self::At(Revision::ZERO);

    /// Returns the revision if a dashboard has set one.
    pub fn revision(self) -> Option<Revision> {
        match self {
            Self::At(revision) if revision > Revision::ZERO => Some(revision),
            Self::At(_) | Self::Unknown => None,
        }
    }

    /// Returns true if a table comes from older records than the floor, whatever its term is.
    pub fn outdates(self, table: Revision) -> bool {
        self.revision()
            .is_some_and(|it| table.predates(it.version()))
    }

    /// Raises the floor. Revision zero carries no information, and changes nothing. Neither does a
    /// later term with older records.
    pub fn raise(&mut self, to: Revision) {
        if to > Revision::ZERO && !self.outdates(to) {
            *self = (*self).max(Self::At(to));
        }
    }
}

/// The groups that receive the requests of a slot; zero means none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Route {
    /// The owner, or the target of a key-by-key migration.
    pub group: u32,
    /// The source of a key-by-key migration.
    pub source: u32,
}

impl Route {
    /// A slot that is held or offline.
    pub const CLOSED: Self = Self {
        group: 0,
        source: 0,
    };

    /// Returns where a proxy sends the requests of this slot.
    pub fn of(slot: &Slot) -> Self {
        if slot.is_fully_locked() || slot.backend_addr.is_empty() {
            return Self::CLOSED;
        }
        Self {
            group: slot.backend_addr_group_id,
            source: slot.migrate_from_group_id,
        }
    }

    /// Returns the groups of this route.
    pub fn groups(self) -> impl Iterator<Item = u32> {
        [self.group, self.source].into_iter().filter(|id| *id != 0)
    }
}

/// The routes of all slots at one revision.
///
/// As text: the revision, `leases` or `no-leases`, then runs of slots as `count:group` or
/// `count:group:source`, then pins as `database@slot`, separated by spaces.
#[allow(missing_docs, reason = "the names are self-explanatory")]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Layout {
    pub revision: Revision,
    /// The product uses leases: a proxy never writes without one.
    pub leases: bool,
    /// Indexed by slot.
    pub routes: Vec<Route>,
    /// The pinned databases.
    pub pins: Pins,
}

impl Layout {
    /// Returns true if a proxy with this slot sends no request that the layout forbids.
    fn allows(&self, slot: &Slot) -> bool {
        let route = Route::of(slot);
        route == Route::CLOSED || self.routes.get(usize::from(slot.id)) == Some(&route)
    }

    /// Returns true if these slots have exactly the pins of the layout.
    fn has_pins_of(&self, slots: &[Slot]) -> bool {
        let pins = slots
            .iter()
            .flat_map(|slot| slot.pinned.iter().map(|db| (*db, slot.id)));
        let is_same = |(db, id)| self.pins.slot(db).map(SlotId::get) == Some(id);
        pins.clone().all(is_same) && pins.count() == self.pins.iter().count()
    }
}

/// The revision that a proxy claims for each group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Revisions {
    newest: Revision,
    /// Groups that still receive requests for a slot that the newest layout does not assign to
    /// them.
    behind: BTreeMap<u32, Revision>,
}

impl Revisions {
    /// Returns the revision for one group.
    pub fn of(&self, group: u32) -> Revision {
        self.behind.get(&group).copied().unwrap_or(self.newest)
    }
}

/// The newest layout at a proxy, and how far the proxy's slots agree with it.
#[derive(Clone, Debug, Default)]
pub struct TableState {
    layout: Layout,
    revisions: Revisions,
    lacks_pins: bool,
    /// The revision at which each slot was last locked for only some databases. That layout closes
    /// the slot for those; any later one that closes it may do so for a migration.
    partly_locked: BTreeMap<u16, Revision>,
}

impl TableState {
    /// Returns the state of a proxy that starts with these stored slots.
    pub fn restored(layout: Option<Layout>, slots: &[Slot]) -> Self {
        let mut state = Self {
            layout: layout.unwrap_or_default(),
            ..Self::default()
        };
        state.settle(slots);
        state
    }

    /// Records the layout of a fill. A fill without one comes from a dashboard that has no slot
    /// fence, and disables the fence at this proxy.
    pub fn announce(&mut self, layout: Option<&Layout>) {
        match layout {
            Some(layout) if layout.revision > self.layout.revision => {
                self.layout.clone_from(layout);
            }
            Some(_) => {}
            None => *self = Self::default(),
        }
    }

    /// Returns false if a fill of `revision` arrives late, and would open a route that a newer
    /// layout has closed.
    pub fn admits(&self, revision: Revision, old: &Slot, new: &Slot) -> bool {
        !self.layout.leases
            || revision >= self.layout.revision
            || (Route::of(old) == Route::of(new) && old.locked_databases == new.locked_databases)
            || self.layout.allows(new)
    }

    /// Records that the slots of a fill of `revision` were applied.
    pub fn filled(&mut self, revision: Revision, slots: &[Slot]) {
        for slot in slots {
            if slot.locked && !slot.is_fully_locked() {
                self.partly_locked.insert(slot.id, revision);
            } else {
                self.partly_locked.remove(&slot.id);
            }
        }
    }

    /// Compares all slots with the newest layout. No request on an earlier route may be in flight.
    pub fn settle(&mut self, slots: &[Slot]) {
        self.lacks_pins = self.layout.revision > Revision::ZERO && !self.layout.has_pins_of(slots);
        let is_current = |slot: &Slot| {
            self.layout.allows(slot)
                || self.partly_locked.get(&slot.id) == Some(&self.layout.revision)
        };
        let is_outdated = |slot: &&Slot| self.lacks_pins || !is_current(slot);
        let outdated = slots.iter().filter(is_outdated);
        let groups = outdated.flat_map(|slot| Route::of(slot).groups());
        self.revisions = Revisions {
            newest: self.layout.revision,
            behind: groups.map(|id| (id, self.revisions.of(id))).collect(),
        };
    }

    /// Returns true if the slots have other pins than the newest layout. No request may be routed
    /// then, because its key may belong to another slot.
    pub const fn lacks_pins(&self) -> bool {
        self.lacks_pins
    }

    /// Returns the revision of the newest layout.
    pub const fn announced(&self) -> Revision {
        self.layout.revision
    }

    /// Returns the ids of those `slots` that differ from the announced layout.
    pub fn behind(&self, slots: &[Slot]) -> Vec<u16> {
        // A held slot is behind if the layout has opened it.
        let differs = |(slot, route): &(&Slot, &Route)| {
            Route::of(slot) != **route && (!slot.locked || slot.is_fully_locked())
        };
        let pairs = slots.iter().zip(self.announced_routes());
        pairs.filter(differs).map(|it| it.0.id).collect()
    }

    /// Returns the owner of each of these `slots` that is still held, although the announced layout
    /// has opened it.
    pub fn opened(&self, slots: &[Slot]) -> BTreeMap<u16, u32> {
        let is_opened = |(slot, route): &(&Slot, &Route)| {
            slot.is_fully_locked() && route.group != 0 && route.source == 0
        };
        let pairs = slots.iter().zip(self.announced_routes()).filter(is_opened);
        pairs.map(|(slot, route)| (slot.id, route.group)).collect()
    }

    /// Returns the routes of the newest layout; none without a layout.
    pub(crate) fn announced_routes(&self) -> &[Route] {
        &self.layout.routes
    }

    /// Returns the newest layout, if the product uses leases.
    pub fn layout(&self) -> Option<&Layout> {
        self.layout.leases.then_some(&self.layout)
    }

    /// Returns the revisions for lease requests, if the product uses leases.
    pub fn revisions(&self) -> Option<&Revisions> {
        self.layout.leases.then_some(&self.revisions)
    }
}

impl fmt::Display for Revision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.term, self.count)
    }
}

impl FromStr for Revision {
    type Err = Invalid;

    fn from_str(text: &str) -> Result<Self, Invalid> {
        let (term, count) = text.split_once('.').ok_or(Invalid)?;
        Ok(Self {
            term: Term(number(term)?),
            count: number(count)?,
        })
    }
}

impl fmt::Display for Floor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unknown => f.write_str("unknown"),
            Self::At(revision) => revision.fmt(f),
        }
    }
}

impl FromStr for Floor {
    type Err = Invalid;

    fn from_str(text: &str) -> Result<Self, Invalid> {
        match text {
            "unknown" => Ok(Self::Unknown),
            _ => text.parse().map(Self::At),
        }
    }
}

impl fmt::Display for Layout {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let leases = if self.leases { "leases" } else { "no-leases" };
        write!(f, "{} {leases}", self.revision)?;
        for run in self.routes.chunk_by(|a, b| a == b) {
            write!(f, " {}:{}", run.len(), run[0].group)?;
            if run[0].source != 0 {
                write!(f, ":{}", run[0].source)?;
            }
        }
        for (db, slot) in self.pins.iter() {
            write!(f, " {db}@{slot}")?;
        }
        Ok(())
    }
}

impl FromStr for Layout {
    type Err = Invalid;

    fn from_str(text: &str) -> Result<Self, Invalid> {
        let mut words = text.split(' ');
        let revision = words.next().ok_or(Invalid)?.parse()?;
        let leases = match words.next() {
            Some("leases") => true,
            Some("no-leases") => false,
            _ => return Err(Invalid),
        };
        let (mut routes, mut pins) = (Vec::new(), Vec::new());
        for run in words {
            if let Some((db, slot)) = run.split_once('@') {
                pins.push((number(db)?, SlotId::new(number(slot)?).ok_or(Invalid)?));
                continue;
            }
            let (count, groups) = run.split_once(':').ok_or(Invalid)?;
            let (group, source) = groups.split_once(':').unwrap_or((groups, "0"));
            let (count, group, source) = (number(count)?, number(group)?, number(source)?);
            if count > SLOTS - routes.len() {
                return Err(Invalid);
            }
            routes.extend(std::iter::repeat_n(Route { group, source }, count));
        }
        Ok(Self {
            revision,
            leases,
            routes,
            pins: pins.into_iter().collect(),
        })
    }
}

fn number<T: FromStr>(text: &str) -> Result<T, Invalid> {
    text.parse().map_err(|_| Invalid)
}

/// Serializes a type as its text form.
macro_rules! as_text {
    ($($name:ty),*) => {$(
        impl From<$name> for String {
            fn from(value: $name) -> Self {
                value.to_string()
            }
        }

        impl TryFrom<String> for $name {
            type Error = Invalid;

            fn try_from(text: String) -> Result<Self, Invalid> {
                text.parse()
            }
        }
    )*};
}

as_text!(Revision, Layout);

#[cfg(test)]
mod tests;
