//! The cluster as one value: all records of a product.

use std::collections::{BTreeMap, BTreeSet};

use codis_core::epoch::Epoch;
use codis_core::model::{ActionState, Group, Proxy, Sentinel, SlotMapping};
use codis_core::pins::Pins;
use codis_core::placement::Placement;
use codis_core::records::{
    Arrivals, Fence, GroupTopology, Identities, LeavingProxies, LeavingSentinels, Maintenance,
    ServerSettings, SlotActions,
};
use codis_core::slot::{SLOTS, SlotId};
use codis_core::stamp::{ProductRecord, Stamp};

use crate::records::arrivals;
use crate::{Change, Refusal};

/// The most databases that can be pinned. Each update of a proxy lists them in a header.
pub(crate) const PINS_MAX: usize = 1024;

/// Records as they were read from a store.
#[allow(missing_docs, reason = "the names are self-explanatory")]
#[derive(Clone, Debug, Default)]
pub struct Records {
    /// Only the slots that have a record.
    pub slots: Vec<SlotMapping>,
    pub groups: Vec<Group>,
    pub proxies: Vec<Proxy>,
    pub sentinel: Sentinel,
    /// Removed sentinels that must still stop monitoring the product.
    pub leaving: LeavingSentinels,
    pub leaving_proxies: LeavingProxies,
    /// The slot fence.
    pub fence: Fence,
    /// Pauses and acknowledged findings.
    pub maintenance: Maintenance,
    /// The adopted master and epoch of each group.
    pub topologies: Vec<GroupTopology>,
    /// The settings and bookkeeping of migrations.
    pub slot_actions: SlotActions,
    pub pins: Pins,
    /// When slots reached their owners.
    pub arrivals: Arrivals,
    pub identities: Identities,
    /// The settings of the servers.
    pub server_settings: ServerSettings,
    pub placement: Placement,
    /// The id of the product, and the version of these records.
    pub product: ProductRecord,
}

/// All records of a product, and the locks of the promotions and migrations in progress.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cluster {
    slots: Vec<SlotMapping>,
    groups: BTreeMap<u32, Group>,
    proxies: BTreeMap<String, Proxy>,
    sentinel: Sentinel,
    leaving: LeavingSentinels,
    leaving_proxies: LeavingProxies,
    fence: Fence,
    maintenance: Maintenance,
    topologies: BTreeMap<u32, GroupTopology>,
    slot_actions: SlotActions,
    pins: Pins,
    arrivals: Arrivals,
    identities: Identities,
    server_settings: ServerSettings,
    placement: Placement,
    product: ProductRecord,
    locked: BTreeSet<u32>,
    held: BTreeSet<u16>,
    is_all_held: bool,
    held_databases: Vec<u16>,
}

impl Default for Cluster {
    fn default() -> Self {
        Self::load(Records::default())
    }
}

impl Cluster {
    /// Builds the cluster from `records`. A slot without a record is offline; a record with an id
    /// beyond the last slot is dropped.
    pub fn load(records: Records) -> Self {
        let mut slots: Vec<SlotMapping> = (0..SLOTS)
            .map(|id| SlotMapping {
                id: id as u16,
                ..SlotMapping::default()
            })
            .collect();
        for slot in records.slots {
            if let Some(place) = slots.get_mut(usize::from(slot.id)) {
                *place = slot;
            }
        }
        let ids: BTreeSet<u32> = records.groups.iter().map(|group| group.id).collect();
        let mut arrivals = records.arrivals;
        arrivals.groups = arrivals::indexes(arrivals.groups, &Vec::from_iter(ids));
        Self {
            slots,
            groups: records.groups.into_iter().map(|g| (g.id, g)).collect(),
            proxies: records
                .proxies
                .into_iter()
                .map(|p| (p.token.clone(), p))
                .collect(),
            sentinel: records.sentinel,
            leaving: records.leaving,
            leaving_proxies: records.leaving_proxies,
            fence: records.fence,
            maintenance: records.maintenance,
            topologies: records
                .topologies
                .into_iter()
                .map(|t| (t.group_id, t))
                .collect(),
            slot_actions: records.slot_actions,
            locked: BTreeSet::new(),
            held: BTreeSet::new(),
            pins: records.pins,
            arrivals,
            identities: records.identities,
            server_settings: records.server_settings,
            placement: records.placement,
            product: records.product,
            is_all_held: false,
            held_databases: Vec::new(),
        }
    }

    /// Returns the changes that write all records.
    pub fn to_changes(&self) -> Vec<Change> {
        let mut all = vec![
            Change::PutSentinel(self.sentinel.clone()),
            Change::PutLeaving(self.leaving.clone()),
            Change::PutLeavingProxies(self.leaving_proxies.clone()),
            Change::PutFence(self.fence.clone()),
            Change::PutMaintenance(self.maintenance.clone()),
            Change::PutSlotActions(self.slot_actions.clone()),
            Change::PutPins(self.pins.clone()),
            Change::PutArrivals(self.arrivals.clone()),
            Change::PutIdentities(self.identities.clone()),
            Change::PutServerSettings(self.server_settings.clone()),
            Change::PutPlacement(self.placement.clone()),
            Change::PutProduct(self.product),
        ];
        all.extend(self.slots.iter().cloned().map(Change::PutSlot));
        all.extend(self.groups.values().cloned().map(Change::PutGroup));
        all.extend(self.proxies.values().cloned().map(Change::PutProxy));
        all.extend(self.topologies.values().cloned().map(Change::PutTopology));
        all
    }

    /// Applies a change after it was stored.
    ///
    /// # Panics
    /// If a group's epoch would decrease: a wrong master is worse than a restart.
    pub fn apply(&mut self, change: &Change) {
        match change {
            Change::PutSlot(slot) => {
                if let Some(place) = self.slots.get_mut(usize::from(slot.id)) {
                    *place = slot.clone();
                }
                self.held.remove(&slot.id);
            }
            Change::PutSlotActions(actions) => self.slot_actions = actions.clone(),
            Change::PutPins(pins) => self.pins = pins.clone(),
            Change::PutArrivals(arrivals) => self.arrivals = arrivals.clone(),
            Change::PutIdentities(all) => self.identities = all.clone(),
            Change::PutServerSettings(all) => self.server_settings = all.clone(),
            Change::PutPlacement(record) => self.placement = record.clone(),
            Change::PutProduct(record) => self.product = *record,
            Change::HoldAll(held) => (self.is_all_held, self.held_databases) = (*held, Vec::new()),
            Change::HoldDatabases(all) => {
                (self.is_all_held, self.held_databases) = (true, all.clone())
            }
            Change::Hold { slot, held: true } => {
                self.held.insert(*slot);
            }
            Change::Hold { slot, held: false } => {
                self.held.remove(slot);
            }
            Change::PutGroup(group) => {
                self.groups.insert(group.id, group.clone());
            }
            Change::DeleteGroup(id) => {
                self.groups.remove(id);
            }
            Change::PutProxy(proxy) => {
                self.proxies.insert(proxy.token.clone(), proxy.clone());
            }
            Change::DeleteProxy(token) => {
                self.proxies.remove(token);
            }
            Change::PutSentinel(sentinel) => self.sentinel = sentinel.clone(),
            Change::PutLeaving(leaving) => self.leaving = leaving.clone(),
            Change::PutLeavingProxies(leaving) => self.leaving_proxies = leaving.clone(),
            Change::PutMaintenance(record) => self.maintenance = record.clone(),
            Change::PutFence(fence) => self.fence = fence.clone(),
            Change::PutTopology(topology) => {
                assert!(
                    topology.epoch >= self.epoch(topology.group_id),
                    "the epoch of group-[{}] must never decrease",
                    topology.group_id
                );
                self.topologies.insert(topology.group_id, topology.clone());
            }
            Change::Lock {
                group,
                locked: true,
            } => {
                self.locked.insert(*group);
            }
            Change::Lock {
                group,
                locked: false,
            } => {
                self.locked.remove(group);
            }
        }
    }

    /// After a reload of the records, copies from `old` what the store does not have: the locks,
    /// and epochs that are higher than the stored ones.
    pub(crate) fn keep_what_is_not_stored(&mut self, old: &Self) {
        // Keep only the locks of promotions that the records show in progress. The edit that ended
        // one may have been stored although its response was lost.
        let under_way = |group: &&u32| {
            let group = self.groups.get(*group);
            group.is_some_and(|group| {
                matches!(
                    group.promoting.state,
                    ActionState::Preparing | ActionState::Prepared
                )
            })
        };
        self.locked = old.locked.iter().filter(under_way).copied().collect();
        // If a slot's record differs, it was written, which ends the hold.
        let unmoved = |slot: &&u16| old.slot(**slot).ok() == self.slot(**slot).ok();
        self.held = old.held.iter().filter(unmoved).copied().collect();
        self.is_all_held = old.is_all_held;
        self.held_databases.clone_from(&old.held_databases);
        for (group, held) in &old.topologies {
            if held.epoch > self.epoch(*group) {
                self.topologies.insert(*group, held.clone());
            }
        }
    }

    /// Returns all 1024 slots, ordered by id.
    pub fn slots(&self) -> &[SlotMapping] {
        &self.slots
    }

    /// Returns a slot, or a refusal if `id` is out of range.
    pub fn slot(&self, id: u16) -> Result<&SlotMapping, Refusal> {
        self.slots
            .get(usize::from(id))
            .ok_or_else(|| Refusal::SlotMissing(i64::from(id)))
    }

    /// Returns the settings and bookkeeping of migrations.
    pub const fn slot_actions(&self) -> &SlotActions {
        &self.slot_actions
    }

    /// Returns true if the slot is held: its requests must wait, whatever its record says.
    pub fn is_held(&self, slot: u16) -> bool {
        self.held.contains(&slot)
    }

    /// Returns true if a proxy writes only with leases, so that the slot fence covers it.
    pub fn is_covered(&self, token: &str) -> bool {
        self.fence().leases && self.fence().proxies.contains(token)
    }

    /// Returns the slots that are held for their migration.
    pub(crate) fn held_slots(&self) -> impl Iterator<Item = u16> {
        self.held.iter().copied()
    }

    /// Returns the databases that the hold of all slots is limited to; empty without a limit.
    pub(crate) fn held_databases(&self) -> &[u16] {
        &self.held_databases
    }

    /// Returns true while all slots are held for a change of pins.
    pub const fn is_all_held(&self) -> bool {
        self.is_all_held
    }

    /// Returns the pinned databases.
    pub const fn pins(&self) -> &Pins {
        &self.pins
    }

    /// Returns true if any database is pinned, or may be about to be.
    pub fn has_pins(&self) -> bool {
        self.is_all_held || !self.pins.is_empty()
    }

    /// Returns the databases that are pinned to a slot.
    pub fn pinned(&self, slot: u16) -> impl Iterator<Item = u16> {
        let slot = SlotId::new(slot).into_iter();
        slot.flat_map(|slot| self.pins.databases(slot))
    }

    /// Returns when slots reached their owners.
    pub const fn arrivals(&self) -> &Arrivals {
        &self.arrivals
    }

    /// Returns the ids of the servers.
    pub const fn identities(&self) -> &Identities {
        &self.identities
    }

    /// Returns the settings of the servers.
    pub const fn server_settings(&self) -> &ServerSettings {
        &self.server_settings
    }

    /// Returns the zones and the spares.
    pub const fn placement(&self) -> &Placement {
        &self.placement
    }

    /// Returns the record of the product's stamp.
    pub const fn product(&self) -> ProductRecord {
        self.product
    }

    /// Returns the id of the product, and the version of these records.
    pub const fn stamp(&self) -> Stamp {
        self.product.stamp
    }

    /// Returns the index of a group in the cursor of SCAN; 0 for no group.
    pub fn group_index(&self, group: u32) -> u16 {
        let stored = self.arrivals.groups.get(&group).copied();
        stored.unwrap_or(u16::try_from(group).unwrap_or(0))
    }

    /// Returns true if the slot's migration has started and must be reversed.
    pub fn is_cancelled(&self, slot: &SlotMapping) -> bool {
        let started = !matches!(
            slot.action.state,
            ActionState::Nothing | ActionState::Pending
        );
        let wish = self.slot_actions.cancelled.get(&slot.id);
        started && wish == Some(&slot.action.target_id)
    }

    /// Returns true if the slot migrates by copying, so that its target may have keys of it.
    pub fn is_copied(&self, slot: &SlotMapping) -> bool {
        let copies = self.slot_actions.copies.get(&slot.action.target_id);
        copies.is_some_and(|slots| slots.contains(&slot.id))
    }

    /// Returns true if a promotion is in progress in the group.
    pub fn is_promoting(&self, group: u32) -> bool {
        self.groups
            .get(&group)
            .is_some_and(|group| group.promoting.state != ActionState::Nothing)
    }

    /// Returns all groups, ordered by id.
    pub fn groups(&self) -> impl Iterator<Item = &Group> {
        self.groups.values()
    }

    /// Returns a group, or a refusal if it does not exist.
    pub fn group(&self, id: u32) -> Result<&Group, Refusal> {
        self.groups
            .get(&id)
            .ok_or(Refusal::GroupMissing(i64::from(id)))
    }

    /// Returns all proxies, ordered by token.
    pub fn proxies(&self) -> impl Iterator<Item = &Proxy> {
        self.proxies.values()
    }

    /// Returns a proxy, or a refusal if it is not registered.
    pub fn proxy(&self, token: &str) -> Result<&Proxy, Refusal> {
        self.proxies
            .get(token)
            .ok_or_else(|| Refusal::ProxyMissing(token.to_owned()))
    }

    /// Returns the record that lists the sentinels.
    pub const fn sentinel(&self) -> &Sentinel {
        &self.sentinel
    }

    /// Returns the removed sentinels that must still stop monitoring the product.
    pub const fn leaving(&self) -> &LeavingSentinels {
        &self.leaving
    }

    /// Returns the proxies that are being removed.
    pub const fn leaving_proxies(&self) -> &LeavingProxies {
        &self.leaving_proxies
    }

    /// Returns the record of the slot fence.
    pub const fn fence(&self) -> &Fence {
        &self.fence
    }

    /// Returns the pauses and the acknowledged findings. A pause may have ended.
    pub const fn maintenance(&self) -> &Maintenance {
        &self.maintenance
    }

    /// Returns true if the product has sentinels, which then decide each group's master.
    pub fn has_sentinels(&self) -> bool {
        !self.sentinel.servers.is_empty()
    }

    /// Returns the adopted topology of a group, if it has one.
    pub fn topology(&self, group: u32) -> Option<&GroupTopology> {
        self.topologies.get(&group)
    }

    /// Returns the highest epoch that a group has had.
    pub fn epoch(&self, group: u32) -> Epoch {
        self.topologies.get(&group).map_or(Epoch::ZERO, |t| t.epoch)
    }

    /// Returns the address of a group's master; empty if the group is missing or empty.
    pub fn master(&self, group: u32) -> &str {
        self.groups
            .get(&group)
            .and_then(|g| g.servers.first())
            .map_or("", |server| server.addr.as_str())
    }

    /// Returns true if a group's record names another master than its adopted topology. Either a
    /// Codis 3.2 dashboard changed the master, or a crash occurred between the two writes.
    pub fn drifted(&self, group: u32) -> bool {
        let master = self.master(group);
        !master.is_empty()
            && self
                .topology(group)
                .is_some_and(|held| held.master != master)
    }

    /// Returns true if requests for the group's slots must wait.
    pub fn is_locked(&self, group: u32) -> bool {
        let prepared = |g: &Group| g.promoting.state == ActionState::Prepared;
        self.locked.contains(&group) || self.groups.get(&group).is_some_and(prepared)
    }

    /// Returns the groups that a promotion has locked in memory.
    pub(crate) fn locked_groups(&self) -> impl Iterator<Item = u32> {
        self.locked.iter().copied()
    }

    /// Returns true if any slot belongs to the group or is migrating to it.
    pub fn is_in_use(&self, group: u32) -> bool {
        self.slots_of(group).next().is_some()
    }

    /// Returns the slots that belong to the group or are migrating to it.
    pub fn slots_of(&self, group: u32) -> impl Iterator<Item = &SlotMapping> {
        self.slots.iter().filter(move |slot| {
            slot.group_id == group
                || (slot.action.state != ActionState::Nothing && slot.action.target_id == group)
        })
    }

    /// Returns the ids of [`Cluster::slots_of`].
    pub fn slot_ids(&self, group: u32) -> Vec<u16> {
        self.slots_of(group).map(|slot| slot.id).collect()
    }

    /// Returns a server's group, and its index in that group.
    pub fn find_server(&self, addr: &str) -> Option<(&Group, usize)> {
        self.groups
            .values()
            .find_map(|group| place_of(group, addr).map(|at| (group, at)))
    }
}

/// Returns the index of a server in a group.
pub(crate) fn place_of(group: &Group, addr: &str) -> Option<usize> {
    group.servers.iter().position(|server| server.addr == addr)
}
