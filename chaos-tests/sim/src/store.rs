//! The coordinator: records that change one commit at a time, and a lock with a lease that ends by
//! the store's own clock.

use std::collections::BTreeMap;
use std::time::Duration;

use codis_core::copy::Mark;
use codis_core::epoch::Epoch;
use codis_core::model::{ActionState, Group, SlotMapping};
use codis_core::records::Term;
use codis_core::time::Time;
use codis_topom::{Change, Records};

use crate::moment::{Clock, Moment};
use crate::wire::{Section, Server, StoreAnswer, StoreCall, TermRecord, Write};

/// Where a record is.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Key {
    Slot(u16),
    Group(u32),
    Proxy(String),
    Sentinel,
    Leaving,
    LeavingProxies,
    Maintenance,
    Topology(u32),
    Actions,
    Pins,
    Arrivals,
    Identities,
    Placement,
    ServerSettings,
    Product,
    Fence,
}

/// What a call changed, for the checker.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Changed {
    /// The term.
    Term {
        from: Option<TermRecord>,
        to: TermRecord,
    },
    /// Records, under a guard.
    Records {
        /// The leader record that the writer required.
        guard: TermRecord,
        /// The leader record in the store at that time.
        leads: Option<TermRecord>,
        /// Slots before and after.
        slots: Vec<(SlotMapping, SlotMapping)>,
        /// Groups with their epochs before and after.
        epochs: Vec<(u32, Epoch, Epoch)>,
    },
}

/// The store.
#[derive(Clone, Debug)]
pub(crate) struct Store {
    clock: Clock,
    records: BTreeMap<Key, Change>,
    edit: Option<Vec<Change>>,
    term: Option<TermRecord>,
    lock: Option<(u64, Duration, Time)>,
    /// Guards are ignored, as a deliberate defect.
    unguarded: bool,
    /// A copy of an earlier state.
    copy: Option<Box<Self>>,
    /// Older records that the dashboards read and write in place of these.
    older: Option<Box<Self>>,
}

impl Store {
    /// A store with these records.
    pub(crate) fn new(clock: Clock, records: Vec<Change>, unguarded: bool) -> Self {
        let mut store = Self {
            clock,
            records: BTreeMap::new(),
            edit: None,
            term: None,
            lock: None,
            unguarded,
            copy: None,
            older: None,
        };
        records.into_iter().for_each(|change| store.write(change));
        store
    }

    /// The term on record.
    pub(crate) fn term(&self) -> Option<Term> {
        self.term.map(|record| record.term)
    }

    /// The record of a slot.
    pub(crate) fn slot(&self, id: u16) -> SlotMapping {
        match self.records.get(&Key::Slot(id)) {
            Some(Change::PutSlot(slot)) => slot.clone(),
            Some(_) | None => SlotMapping {
                id,
                ..SlotMapping::default()
            },
        }
    }

    /// Returns the groups that may have keys of a slot that they do not serve.
    pub(crate) fn outdated(&self, slot: u16) -> Vec<u32> {
        match self.records.get(&Key::Actions) {
            Some(Change::PutSlotActions(actions)) => actions.groups_with_copies(slot).collect(),
            Some(_) | None => Vec::new(),
        }
    }

    /// Returns the position that a slot's new owner must have reached before its old keys are
    /// deleted.
    pub(crate) fn mark(&self, slot: u16) -> Option<&Mark> {
        match self.records.get(&Key::Actions)? {
            Change::PutSlotActions(actions) => actions.mark(slot),
            _ => None,
        }
    }

    /// The epoch of a group.
    fn epoch(&self, group: u32) -> Epoch {
        match self.records.get(&Key::Topology(group)) {
            Some(Change::PutTopology(topology)) => topology.epoch,
            Some(_) | None => Epoch::ZERO,
        }
    }

    /// The record of a group.
    pub(crate) fn group(&self, id: u32) -> Option<&Group> {
        match self.records.get(&Key::Group(id))? {
            Change::PutGroup(group) => Some(group),
            _ => None,
        }
    }

    /// The master of a group, as the records have it.
    pub(crate) fn master(&self, group: u32) -> Option<Server> {
        let record = self.group(group)?;
        Server::of_group(&record.servers.first()?.addr, group)
    }

    /// All records, as a dashboard would read them.
    pub(crate) fn records(&self) -> Records {
        let mut records = Records::default();
        self.records
            .values()
            .for_each(|change| take(&mut records, change.clone()));
        records
    }

    /// The group that owns a slot: the target as soon as the flip is stored.
    pub(crate) fn owner(&self, slot: u16) -> u32 {
        let record = self.slot(slot);
        match record.action.state {
            ActionState::Finished => record.action.target_id,
            _ => record.group_id,
        }
    }

    /// Whether a proxy is registered.
    pub(crate) fn has_proxy(&self, token: String) -> bool {
        self.records.contains_key(&Key::Proxy(token))
    }

    /// Returns true if a large edit is stored but not applied yet.
    pub(crate) const fn has_edit(&self) -> bool {
        self.edit.is_some()
    }

    fn version(&self) -> u64 {
        match self.records.get(&Key::Product) {
            Some(Change::PutProduct(record)) => record.stamp.version,
            _ => 0,
        }
    }

    /// Copies the records.
    pub(crate) fn copy(&mut self) {
        self.copy = Some(Box::new(self.clone()));
    }

    /// Returns the version of the copy, and the present one.
    pub(crate) fn versions(&self) -> Option<(u64, u64)> {
        Some((self.copy.as_ref()?.version(), self.version()))
    }

    /// Shows the copy to the dashboards. As in a restore, the term does not go back, and no commit
    /// of an earlier term is accepted.
    pub(crate) fn revert(&mut self) {
        self.end_term();
        match self.copy.take() {
            Some(copy) if copy.version() == self.version() => {
                (self.records, self.edit) = (copy.records, copy.edit);
            }
            older => self.older = older,
        }
    }

    /// Shows the present records to the dashboards again. Returns false if they see these already.
    pub(crate) fn restore(&mut self) -> bool {
        self.older.take().map(|_| self.end_term()).is_some()
    }

    /// Returns the older records, if the dashboards see any.
    pub(crate) fn older(&self) -> Option<&Self> {
        self.older.as_deref()
    }

    /// Stores a recovery of the older records. The result replaces the present ones.
    pub(crate) fn recover(&mut self, changes: Vec<Change>) {
        if let Some(older) = self.older.take() {
            (self.records, self.edit) = (older.records, None);
            changes.into_iter().for_each(|it| self.write(it));
            self.end_term();
        }
    }

    fn end_term(&mut self) {
        self.term = self.term.map(|it| TermRecord { life: 0, ..it });
    }

    /// Executes a call, and returns its response and what it changed.
    pub(crate) fn handle(
        &mut self,
        now: Moment,
        call: StoreCall,
    ) -> (StoreAnswer, Option<Changed>) {
        let at = self.clock.local(now);
        if self.lock.is_some_and(|(_, _, until)| until <= at) {
            self.lock = None;
        }
        let is_about_records = matches!(
            call,
            StoreCall::ReadEdit | StoreCall::Read(_) | StoreCall::Commit { .. }
        );
        if let Some(older) = self.older.as_mut().filter(|_| is_about_records) {
            older.term = self.term;
            return older.handle(now, call);
        }
        let answer = match call {
            StoreCall::Lock { session, span } => match self.lock {
                Some(_) => StoreAnswer::Held,
                None => {
                    self.lock = Some((session, span, at + span));
                    StoreAnswer::Done
                }
            },
            StoreCall::Renew { session } => match &mut self.lock {
                Some((held, span, until)) if *held == session => {
                    *until = at + *span;
                    StoreAnswer::Done
                }
                Some(_) | None => StoreAnswer::Gone,
            },
            StoreCall::Unlock { session } => {
                self.lock.take_if(|(held, ..)| *held == session);
                StoreAnswer::Done
            }
            StoreCall::ReadTerm => StoreAnswer::Term(self.term),
            StoreCall::WriteTerm { expected, to } => {
                if expected != self.term {
                    return (StoreAnswer::Changed, None);
                }
                let from = self.term.replace(to);
                return (StoreAnswer::Done, Some(Changed::Term { from, to }));
            }
            StoreCall::ReadEdit => StoreAnswer::Edit(self.edit.clone()),
            StoreCall::Read(section) => StoreAnswer::Records(self.read(section)),
            StoreCall::Commit { guard, writes } => return self.commit(guard, writes),
        };
        (answer, None)
    }

    fn commit(&mut self, guard: TermRecord, writes: Vec<Write>) -> (StoreAnswer, Option<Changed>) {
        if self.term != Some(guard) && !self.unguarded {
            return (StoreAnswer::Changed, None);
        }
        if self.edit.is_some() && writes.iter().any(|it| matches!(it, Write::Edit(_))) {
            return (StoreAnswer::Changed, None);
        }
        // A commit that arrives late does not lower the version.
        let stored = self.version();
        let is_late = |it: &Write| {
            matches!(it, Write::Record(change)
                if matches!(**change, Change::PutProduct(new) if new.stamp.version <= stored))
        };
        if self.edit.is_none() && writes.iter().any(is_late) {
            return (StoreAnswer::Changed, None);
        }
        let (mut slots, mut epochs) = (Vec::new(), Vec::new());
        for write in writes {
            match write {
                Write::Record(change) => {
                    if let Change::PutSlot(slot) = &*change {
                        slots.push((self.slot(slot.id), slot.clone()));
                    }
                    if let Change::PutTopology(to) = &*change {
                        epochs.push((to.group_id, self.epoch(to.group_id), to.epoch));
                    }
                    self.write(*change);
                }
                Write::Edit(changes) => self.edit = Some(changes),
                Write::ForgetEdit => self.edit = None,
            }
        }
        let changed = Changed::Records {
            guard,
            leads: self.term,
            slots,
            epochs,
        };
        (StoreAnswer::Done, Some(changed))
    }

    fn read(&self, section: Section) -> Vec<Change> {
        let wanted = |key: &Key| match key {
            Key::Slot(_) => section == Section::Slots,
            Key::Group(_) => section == Section::Groups,
            Key::Proxy(_) => section == Section::Proxies,
            Key::Sentinel
            | Key::Leaving
            | Key::LeavingProxies
            | Key::Maintenance
            | Key::Topology(_)
            | Key::Fence
            | Key::Pins
            | Key::Arrivals
            | Key::Identities
            | Key::Placement
            | Key::ServerSettings
            | Key::Product
            | Key::Actions => section == Section::Ha,
        };
        let found = self.records.iter().filter(|(key, _)| wanted(key));
        found.map(|(_, change)| change.clone()).collect()
    }

    fn write(&mut self, change: Change) {
        let key = match &change {
            Change::PutSlot(slot) => Key::Slot(slot.id),
            Change::PutGroup(group) => Key::Group(group.id),
            Change::PutProxy(proxy) => Key::Proxy(proxy.token.clone()),
            Change::PutSentinel(_) => Key::Sentinel,
            Change::PutLeaving(_) => Key::Leaving,
            Change::PutLeavingProxies(_) => Key::LeavingProxies,
            Change::PutTopology(topology) => Key::Topology(topology.group_id),
            Change::PutSlotActions(_) => Key::Actions,
            Change::PutMaintenance(_) => Key::Maintenance,
            Change::PutFence(_) => Key::Fence,
            Change::PutPins(_) => Key::Pins,
            Change::PutArrivals(_) => Key::Arrivals,
            Change::PutIdentities(_) => Key::Identities,
            Change::PutPlacement(_) => Key::Placement,
            Change::PutServerSettings(_) => Key::ServerSettings,
            Change::PutProduct(_) => Key::Product,
            Change::DeleteGroup(id) => {
                self.records.remove(&Key::Group(*id));
                return;
            }
            Change::DeleteProxy(token) => {
                self.records.remove(&Key::Proxy(token.clone()));
                return;
            }
            Change::Hold { .. }
            | Change::HoldAll(_)
            | Change::HoldDatabases(_)
            | Change::Lock { .. } => return,
        };
        self.records.insert(key, change);
    }
}

/// Adds a record to those of its kind.
pub(crate) fn take(records: &mut Records, change: Change) {
    match change {
        Change::PutSlot(slot) => records.slots.push(slot),
        Change::PutGroup(group) => records.groups.push(group),
        Change::PutProxy(proxy) => records.proxies.push(proxy),
        Change::PutSentinel(sentinel) => records.sentinel = sentinel,
        Change::PutLeaving(leaving) => records.leaving = leaving,
        Change::PutLeavingProxies(leaving) => records.leaving_proxies = leaving,
        Change::PutTopology(topology) => records.topologies.push(topology),
        Change::PutSlotActions(actions) => records.slot_actions = actions,
        Change::PutMaintenance(record) => records.maintenance = record,
        Change::PutFence(fence) => records.fence = fence,
        Change::PutPins(pins) => records.pins = pins,
        Change::PutIdentities(all) => records.identities = all,
        Change::PutPlacement(record) => records.placement = record,
        Change::PutServerSettings(all) => records.server_settings = all,
        Change::PutProduct(record) => records.product = record,
        Change::PutArrivals(arrivals) => records.arrivals = arrivals,
        Change::DeleteGroup(_)
        | Change::DeleteProxy(_)
        | Change::Hold { .. }
        | Change::HoldAll(_)
        | Change::HoldDatabases(_)
        | Change::Lock { .. } => {}
    }
}
