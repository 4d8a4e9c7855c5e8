//! The control plane's state of slots and groups, and the rules by which it changes.
//!
//! Epochs order the masters of a group. A fill or topology with a lower or equal epoch never
//! replaces a master; a higher one replaces it in every slot of the group at once. A fill without
//! epochs comes from Codis 3.2, or precedes the first adoption. Its address is accepted, unless
//! sentinels monitor the group, or it would get the leases of an elected master. Sentinels that are
//! unreachable still count, except against Codis 3.2, which has no other way to promote a replica.

mod named;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use codis_core::addr::unix_path;
use codis_core::api;
use codis_core::epoch::Epoch;
use codis_core::identity::Roster;
use codis_core::mastership::Mastership;
use codis_core::slot::{SLOTS, SlotId};
use codis_core::table::{Layout, Revision, TableState};

use self::named::{Named, master_of, source_of};
use super::table::{BackendId, Hold, Method, Migration, Route, Table};
use super::write_lease::WriteLease;

/// Why a fill is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Problem {
    /// Not 0..=1023.
    #[error("use of invalid slot id")]
    SlotId,
    /// Neither sync, semi-async, nor that of a product with pins.
    #[error("use of invalid forwarder method")]
    ForwardMethod,
    /// An address without host or port.
    #[error("slot {slot}: {error}")]
    Address {
        /// The slot.
        slot: u16,
        /// What is wrong with it.
        error: codis_core::addr::ParseError,
    },
}

/// Slots, groups, and the source of their last update.
#[derive(Debug)]
pub(crate) struct RouteState {
    version: u64,
    slots: Vec<api::Slot>,
    /// The same, for tables to share. Copying them for each table would delay failovers.
    shared: Vec<Arc<api::Slot>>,
    fence: TableState,
    holds: BTreeMap<u16, Hold>,
    groups: BTreeMap<u32, Mastership>,
    monitored: BTreeSet<u32>,
    /// The same as of the last answer, so with the groups of sentinels that were lost since.
    last_monitored: BTreeSet<u32>,
    switched: BTreeSet<u16>,
    /// The lease of each group at the epoch of its master.
    leases: BTreeMap<u32, (Epoch, Arc<WriteLease>)>,
    /// Groups whose requests are held because sentinels are electing another master.
    stopped: BTreeMap<u32, Hold>,
    addresses: Arc<[Arc<str>]>,
    ids: BTreeMap<Arc<str>, BackendId>,
    replicas: bool,
}

impl RouteState {
    /// Creates a state without routes. `replicas` says whether reads may go to replicas.
    pub(crate) fn new(replicas: bool) -> Self {
        let slots = SlotId::all().map(|s| api::Slot {
            id: s.get(),
            ..api::Slot::default()
        });
        let slots = Vec::from_iter(slots);
        Self {
            version: 0,
            shared: slots.iter().cloned().map(Arc::new).collect(),
            slots,
            fence: TableState::default(),
            holds: BTreeMap::new(),
            groups: BTreeMap::new(),
            monitored: BTreeSet::new(),
            last_monitored: BTreeSet::new(),
            switched: BTreeSet::new(),
            leases: BTreeMap::new(),
            stopped: BTreeMap::new(),
            addresses: Arc::from([]),
            ids: BTreeMap::new(),
            replicas,
        }
    }

    /// Checks what a dashboard sent, before any of it is applied.
    ///
    /// # Errors
    /// The first slot that cannot be applied.
    pub(crate) fn check(slots: &[api::Slot]) -> Result<(), Problem> {
        for slot in slots {
            SlotId::new(slot.id).ok_or(Problem::SlotId)?;
            if slot.forward_method > api::Slot::FORWARD_PINNED {
                return Err(Problem::ForwardMethod);
            }
            for address in addresses(slot) {
                if !address.is_empty() && unix_path(address).is_none() {
                    address.parse::<codis_core::addr::Addr>().map_err(|error| {
                        Problem::Address {
                            slot: slot.id,
                            error,
                        }
                    })?;
                }
            }
        }
        Ok(())
    }

    /// Returns true if `slots` pin or unpin a database.
    pub(crate) fn changes_pins(&self, slots: &[api::Slot]) -> bool {
        let differs = |new: &api::Slot| self.slots[usize::from(new.id)].pinned != new.pinned;
        slots.iter().any(differs)
    }

    /// Returns true if the slots come from a dashboard whose product has pins.
    pub(crate) fn is_pinned(&self) -> bool {
        let is_marked = |slot: &api::Slot| slot.forward_method == api::Slot::FORWARD_PINNED;
        let mut pinned = self.slots.iter().filter(|slot| !slot.pinned.is_empty());
        pinned.any(is_marked)
    }

    /// Returns the slots that must drain before `slots` are filled: those with a planned change of
    /// owner, and those that become locked. There is no wait for a master that an election
    /// replaced. A change of pins drains all slots, because any may have keys of that database.
    pub(crate) fn barrier(&self, slots: &[api::Slot]) -> Vec<u16> {
        if self.changes_pins(slots) {
            let online = self.slots.iter().filter(|it| !it.backend_addr.is_empty());
            return online.map(|slot| slot.id).collect();
        }
        let planned = |new: &&api::Slot| {
            let old = &self.slots[usize::from(new.id)];
            if old.backend_addr.is_empty() {
                return false;
            }
            let next = self.decide(new);
            let moves = master_of(&next).moves_by_plan(&master_of(old))
                || source_of(&next).moves_by_plan(&source_of(old));
            let is_drained = old.is_fully_locked()
                || (old.locked && old.locked_databases == new.locked_databases);
            moves || (new.locked && !is_drained)
        };
        slots.iter().filter(planned).map(|slot| slot.id).collect()
    }

    /// Ends a barrier without a fill: these slots resume on their old routes.
    pub(crate) fn release(&mut self, slots: &[u16]) {
        for &slot in slots {
            self.holds.remove(&slot);
            if self.slots[usize::from(slot)].is_fully_locked() {
                self.holds.insert(slot, Hold::Held);
            }
        }
    }

    /// Parks the new requests of these slots.
    pub(crate) fn hold(&mut self, slots: &[u16], hold: Hold) {
        for &slot in slots {
            self.holds.insert(slot, hold);
        }
    }

    /// Applies slots that passed [`RouteState::check`], and ends their barrier.
    pub(crate) fn fill(&mut self, slots: &[api::Slot]) {
        for slot in slots {
            let next = self.decide(slot);
            for named in [source_of(&next), master_of(&next)] {
                if named.group != 0 && !named.address.is_empty() {
                    self.enter(Mastership {
                        group: named.group,
                        epoch: named.epoch,
                        master: named.address.to_owned(),
                        run_id: String::new(),
                        source: "dashboard".to_owned(),
                    });
                }
            }
            self.holds.remove(&slot.id);
            self.switched.remove(&slot.id);
            let locked = next.is_fully_locked();
            self.shared[usize::from(slot.id)] = Arc::new(next.clone());
            self.slots[usize::from(slot.id)] = next;
            if locked {
                self.holds.insert(slot.id, Hold::Held);
            }
        }
    }

    /// Like [`RouteState::fill`], for slots that belong to `layout`.
    pub(crate) fn fill_at(&mut self, slots: &[api::Slot], layout: Option<&Layout>) {
        self.fill(slots);
        let revision = layout.map_or(Revision::ZERO, |it| it.revision);
        self.fence.filled(revision, slots);
    }

    /// Records the layout of a fill, before its slots.
    pub(crate) fn announce(&mut self, layout: Option<&Layout>) {
        self.fence.announce(layout);
    }

    /// Returns false if a fill of this revision would open a route that a newer layout has closed.
    pub(crate) fn admits(&self, revision: Revision, slots: &[api::Slot]) -> bool {
        let old = |new: &api::Slot| &self.slots[usize::from(new.id)];
        slots
            .iter()
            .all(|new| self.fence.admits(revision, old(new), new))
    }

    /// Applies stored slots with their layout. A newer layout from a dashboard stays in force.
    pub(crate) fn restore(&mut self, slots: &[api::Slot], layout: Option<&Layout>) {
        self.fill(slots);
        if layout.is_some() {
            self.fence.announce(layout);
        }
        self.fence = TableState::restored(self.fence.layout().cloned(), &self.slots);
    }

    /// The state of the slot fence, as of the last table.
    pub(crate) const fn fence(&self) -> &TableState {
        &self.fence
    }

    /// Returns the slot to apply: the dashboard's, with the masters that the epochs allow.
    fn decide(&self, slot: &api::Slot) -> api::Slot {
        let mut next = slot.clone();
        if let Some(decided) = self.decide_master(&master_of(slot)) {
            (next.backend_addr_epoch, next.backend_addr) = decided;
        }
        if let Some(decided) = self.decide_master(&source_of(slot)) {
            (next.migrate_from_epoch, next.migrate_from) = decided;
        }
        next
    }

    /// Returns the epoch and master that replace those a dashboard sent; `None` keeps them.
    fn decide_master(&self, named: &Named<'_>) -> Option<(Epoch, String)> {
        let held = self.groups.get(&named.group).filter(|_| named.group != 0)?;
        if named.address.is_empty() {
            return None;
        }
        let stands = if named.epoch == Epoch::ZERO {
            let was_monitored = named.has_epochs && self.last_monitored.contains(&named.group);
            let is_protected = was_monitored || self.fence.layout().is_some();
            (is_protected && held.epoch > Epoch::ZERO) || self.monitored.contains(&named.group)
        } else {
            named.epoch <= held.epoch
        };
        let master = if stands { &held.master } else { named.address };
        Some((held.epoch.max(named.epoch), master.to_owned()))
    }

    /// Sets the master of a group, in all its slots.
    fn enter(&mut self, new: Mastership) {
        // Each slot of a fill names the master again.
        let held = self.groups.get(&new.group);
        if held.is_none_or(|held| held.epoch != new.epoch || held.master != new.master) {
            self.redirect_slots(&new);
        }
        self.groups.insert(new.group, new);
    }

    fn redirect_slots(&mut self, new: &Mastership) {
        let group = new.group;
        let all = self.slots.iter_mut().zip(&mut self.shared);
        for (slot, shared) in all.filter(|it| groups_of(it.0).contains(&group)) {
            let mut moved = false;
            if slot.backend_addr_group_id == group && !slot.backend_addr.is_empty() {
                slot.backend_addr_epoch = new.epoch;
                moved |= slot.backend_addr != new.master;
                slot.backend_addr.clone_from(&new.master);
            }
            if slot.migrate_from_group_id == group && !slot.migrate_from.is_empty() {
                slot.migrate_from_epoch = new.epoch;
                moved |= slot.migrate_from != new.master;
                slot.migrate_from.clone_from(&new.master);
            }
            *shared = Arc::new(slot.clone());
            if moved {
                self.switched.insert(slot.id);
            }
        }
    }

    /// Switches to an elected master if it outranks the current one. Returns true if it does.
    pub(crate) fn adopt(&mut self, elected: &Mastership) -> bool {
        let held = self.groups.get(&elected.group);
        let is_new = held.is_none_or(|held| elected.outranks(held.epoch));
        if is_new {
            self.enter(elected.clone());
        }
        is_new
    }

    /// Returns true if a sentinel's roster of a group has none of the servers that its slots name.
    pub(crate) fn is_foreign(&self, group: u32, roster: &Roster) -> bool {
        let slot = self
            .slots
            .iter()
            .find(|it| it.backend_addr_group_id == group);
        let mut ids = slot
            .into_iter()
            .flat_map(|it| it.server_ids.values())
            .peekable();
        roster.is_complete() && ids.peek().is_some() && ids.all(|id| roster.addr_of(*id).is_none())
    }

    /// Sets the groups that sentinels currently monitor.
    pub(crate) fn set_monitored(&mut self, groups: BTreeSet<u32>) {
        self.last_monitored.clone_from(&groups);
        self.monitored = groups;
    }

    /// Adds one group to those.
    pub(crate) fn note_monitored(&mut self, group: u32) {
        self.monitored.insert(group);
        self.last_monitored.insert(group);
    }

    /// Records a lost connection to sentinels. The remaining ones monitor `groups`.
    pub(crate) fn lose_sentinels(&mut self, groups: BTreeSet<u32>) {
        self.monitored = groups;
    }

    /// Returns the current master of each group.
    pub(crate) fn groups(&self) -> &BTreeMap<u32, Mastership> {
        &self.groups
    }

    /// Whether a slot was last filled by sentinels.
    pub(crate) fn is_switched(&self) -> bool {
        !self.switched.is_empty()
    }

    /// Parks the requests of a group until [`RouteState::resume`]. Returns its slots.
    pub(crate) fn stop(&mut self, group: u32, hold: Hold) -> Vec<u16> {
        self.stopped.insert(group, hold);
        let of_group = |slot: &&api::Slot| groups_of(slot).contains(&group);
        self.slots.iter().filter(of_group).map(|it| it.id).collect()
    }

    /// Resumes the requests of a group. Returns true if they were parked.
    pub(crate) fn resume(&mut self, group: u32) -> bool {
        self.stopped.remove(&group).is_some()
    }

    /// The groups that have slots, each with its epoch and lease.
    pub(crate) fn leases(&self) -> &BTreeMap<u32, (Epoch, Arc<WriteLease>)> {
        &self.leases
    }

    /// Creates a lease for each group whose epoch has changed.
    fn renew_leases(&mut self, now: u64) {
        let groups: BTreeSet<u32> = self.ranges().flat_map(groups_of).collect();
        self.leases.retain(|group, _| groups.contains(group));
        for group in groups.into_iter().filter(|group| *group != 0) {
            let epoch = self.groups.get(&group).map_or(Epoch::ZERO, |it| it.epoch);
            let before = self.leases.get(&group);
            if before.is_none_or(|(held, _)| *held != epoch) {
                let lease = WriteLease::new(now, before.map(|(_, lease)| &**lease));
                self.leases.insert(group, (epoch, Arc::new(lease)));
            }
        }
    }

    /// Builds the next table; `now` is in microseconds since the process started.
    pub(crate) fn table(&mut self, now: u64) -> Table {
        self.version += 1;
        self.learn_addresses();
        self.renew_leases(now);
        self.fence.settle(&self.slots);
        let mut referenced = vec![false; self.addresses.len()].into_boxed_slice();
        let mut refer = |address: &str| {
            let id = self.ids.get(address).copied();
            if let Some(id) = id {
                referenced[id.index()] = true;
            }
            id
        };
        let mut masters = vec![false; self.addresses.len()].into_boxed_slice();
        let mut leases = vec![None; self.addresses.len()].into_boxed_slice();
        let mut routes = Vec::with_capacity(SLOTS);
        for range in self.shared.chunk_by(|a, b| has_same_servers(a, b)) {
            let slot = &range[0];
            let master = refer(&slot.backend_addr);
            let source = refer(&slot.migrate_from).filter(|source| Some(*source) != master);
            let migration = source.map(|source| Migration {
                source,
                method: if slot.forward_method == 0 {
                    Method::Sync
                } else {
                    Method::SemiAsync
                },
            });
            for (owner, group) in [master, source].into_iter().zip(groups_of(slot)) {
                if let Some(owner) = owner {
                    masters[owner.index()] = true;
                    leases[owner.index()] = self.leases.get(&group).map(|it| it.1.clone());
                }
            }
            let mut replicas: Vec<Vec<BackendId>> = Vec::new();
            if self.replicas && slot.migrate_from.is_empty() {
                let groups = slot.replica_groups.iter();
                replicas = groups
                    .map(|group| group.iter().filter_map(|a| refer(a)).collect())
                    .collect();
            }
            for replica in replicas.iter().flatten().filter(|it| !masters[it.index()]) {
                let lease = self.leases.get(&slot.backend_addr_group_id);
                leases[replica.index()] = lease.map(|it| it.1.clone());
            }
            let open = migration.map_or(Hold::Open, |_| Hold::Moving);
            let mut stopped = groups_of(slot).into_iter();
            let stopped = stopped.find_map(|group| self.stopped.get(&group));
            routes.extend(range.iter().map(|slot| {
                let hold = self.holds.get(&slot.id).or(stopped).copied();
                let hold = hold.or(self.fence.lacks_pins().then_some(Hold::Held));
                Route {
                    wire: slot.clone(),
                    master,
                    migration,
                    replicas: replicas.clone(),
                    hold: hold.unwrap_or(if slot.locked { Hold::Held } else { open }),
                    is_partly_held: slot.locked && hold.is_none() && migration.is_none(),
                }
            }));
        }
        let addresses = self.addresses.clone();
        Table::new(self.version, routes, addresses, referenced, masters, leases)
    }

    /// Returns the first slot of each range of slots that have the same servers.
    pub(crate) fn ranges(&self) -> impl Iterator<Item = &api::Slot> {
        self.slots.chunk_by(has_same_servers).map(|range| &range[0])
    }

    fn learn_addresses(&mut self) {
        let mut fresh: Vec<Arc<str>> = Vec::new();
        for range in self.slots.chunk_by(has_same_servers) {
            for address in addresses(&range[0]) {
                if !address.is_empty() && !self.ids.contains_key(address.as_str()) {
                    let id = BackendId((self.addresses.len() + fresh.len()) as u32);
                    let address: Arc<str> = Arc::from(address.as_str());
                    self.ids.insert(address.clone(), id);
                    fresh.push(address);
                }
            }
        }
        if !fresh.is_empty() {
            self.addresses = self.addresses.iter().cloned().chain(fresh).collect();
        }
    }
}

/// Returns the groups of the slot's owner and of its migration source.
fn groups_of(slot: &api::Slot) -> [u32; 2] {
    [slot.backend_addr_group_id, slot.migrate_from_group_id]
}

fn has_same_servers(a: &api::Slot, b: &api::Slot) -> bool {
    groups_of(a) == groups_of(b)
        && (&a.backend_addr, &a.migrate_from) == (&b.backend_addr, &b.migrate_from)
        && (a.forward_method, &a.replica_groups) == (b.forward_method, &b.replica_groups)
        && a.server_ids == b.server_ids
}

/// Every address that a slot names.
fn addresses(slot: &api::Slot) -> impl Iterator<Item = &String> {
    let replicas = slot.replica_groups.iter().flatten();
    [&slot.backend_addr, &slot.migrate_from]
        .into_iter()
        .chain(replicas)
}

#[cfg(test)]
mod tests;
