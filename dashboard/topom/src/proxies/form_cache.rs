//! Caches the forms of all slots, and shares them between proxies with the same [`Viewer`].
//!
//! A migration of a thousand slots produces thousands of revisions, each of which changes one slot,
//! and a hundred proxies may need each revision. So forms are computed once per viewer, and only
//! for the slots that changed. The others keep their allocation, so comparing two revisions is
//! mostly a comparison of pointers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use codis_core::api::Slot;
use codis_core::model::SlotMapping;
use codis_core::slot::SLOTS;

use crate::Cluster;
use crate::proxies::form::{self, Viewer};

/// The forms of all slots, indexed by slot id.
pub type Wanted = Arc<[Arc<Slot>]>;

/// Forms of one revision.
#[derive(Clone, Debug)]
struct Entry {
    revision: u64,
    cluster: Arc<Cluster>,
    slots: Wanted,
    digest: Option<String>,
}

/// The newest forms for each viewer.
#[derive(Debug)]
pub struct Forms {
    method: u8,
    slots: usize,
    entries: BTreeMap<Viewer, Entry>,
}

impl Forms {
    /// Creates an empty cache. `method` is the forward method of the forms.
    pub const fn new(method: u8) -> Self {
        Self::of_first(SLOTS, method)
    }

    /// Creates a cache of only the first `slots` slots, which is enough for a simulation.
    pub(crate) const fn of_first(slots: usize, method: u8) -> Self {
        Self {
            method,
            slots,
            entries: BTreeMap::new(),
        }
    }

    /// Returns the forms for `viewer`. `cluster` must be the records at `revision`.
    pub fn of(&mut self, revision: u64, cluster: &Arc<Cluster>, viewer: &Viewer) -> Wanted {
        let method = self.method;
        let mut digest = None;
        let one = |slot: &SlotMapping| Arc::new(form::one(cluster, slot, method, Some(viewer)));
        let slots: Wanted = match self.entries.get(viewer) {
            Some(entry) if entry.revision == revision => return entry.slots.clone(),
            None => cluster.slots().iter().take(self.slots).map(one).collect(),
            Some(entry) => {
                let old = &entry.cluster;
                let groups = changed_groups(old, cluster);
                let concerns_all = old.pins() != cluster.pins()
                    || old.placement().zones != cluster.placement().zones
                    || old.is_all_held() != cluster.is_all_held()
                    || old.held_databases() != cluster.held_databases();
                let has_arrivals = old.arrivals() != cluster.arrivals();
                let concerns = |slot: &SlotMapping| {
                    concerns_all
                        || groups.contains(&slot.group_id)
                        || groups.contains(&slot.action.target_id)
                        || (has_arrivals
                            && old.arrivals().of(slot.id) != cluster.arrivals().of(slot.id))
                };
                let before = entry.cluster.slots().iter().zip(entry.slots.iter());
                let after = cluster.slots().iter().zip(before);
                let held = |id: u16| (entry.cluster.is_held(id), cluster.is_held(id));
                let next = after.map(|(slot, (old, form))| {
                    let same_hold = matches!(held(slot.id), (true, true) | (false, false));
                    if slot == old && same_hold && !concerns(slot) {
                        return form.clone();
                    }
                    let new = one(slot);
                    if new == *form { form.clone() } else { new }
                });
                let next: Wanted = next.collect();
                let same = |(a, b): (&Arc<Slot>, &Arc<Slot>)| Arc::ptr_eq(a, b);
                if next.iter().zip(entry.slots.iter()).all(same) {
                    digest.clone_from(&entry.digest);
                    entry.slots.clone()
                } else {
                    next
                }
            }
        };
        self.forget_before(revision);
        let entry = Entry {
            revision,
            cluster: cluster.clone(),
            slots: slots.clone(),
            digest,
        };
        self.entries.insert(viewer.clone(), entry);
        slots
    }

    /// Returns the cached digest of these forms.
    pub fn digest_of(&self, wanted: &Wanted) -> Option<String> {
        let mut entries = self.entries.values();
        let entry = entries.find(|entry| Arc::ptr_eq(&entry.slots, wanted))?;
        entry.digest.clone()
    }

    /// Caches the digest of these forms for the other proxies that share them.
    pub fn keep_digest(&mut self, wanted: &Wanted, digest: &str) {
        for entry in self.entries.values_mut() {
            if Arc::ptr_eq(&entry.slots, wanted) {
                entry.digest = Some(digest.to_owned());
            }
        }
    }

    /// Drops viewers that were not used in the last revisions, because their proxies are gone or
    /// their addresses resolve differently now.
    fn forget_before(&mut self, revision: u64) {
        /// How many revisions a slow row may lag behind before its forms are recomputed in full.
        const LAG_MAX: u64 = 64;
        self.entries
            .retain(|_, entry| entry.revision + LAG_MAX >= revision);
    }
}

/// Returns the groups with a change that can affect a form.
fn changed_groups(old: &Cluster, new: &Cluster) -> BTreeSet<u32> {
    let ids = |cluster: &Cluster| -> Vec<u32> { cluster.groups().map(|group| group.id).collect() };
    // A lock can exist without its group, or be released after the group was removed.
    let locks = old.locked_groups().chain(new.locked_groups());
    let all: BTreeSet<u32> = ids(old).into_iter().chain(ids(new)).chain(locks).collect();
    let differs = |id: &u32| {
        old.group(*id).ok() != new.group(*id).ok()
            || old.topology(*id) != new.topology(*id)
            || old.is_locked(*id) != new.is_locked(*id)
            || old.identity(*id) != new.identity(*id)
            || old.group_index(*id) != new.group_index(*id)
    };
    all.into_iter().filter(differs).collect()
}
