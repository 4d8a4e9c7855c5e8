//! The goal of a rebalance, and the weights from which its plan is made.

use std::collections::{BTreeMap, BTreeSet};

use codis_core::pins::Pins;

use crate::slots::rebalance::{self, Plan};
use crate::{Change, Cluster, Refusal};

/// What a rebalance balances.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum By {
    /// The number of slots, exactly as in Codis 3.2.
    Slots,
    /// The number of slots in proportion to `maxmemory`, as Codis 2 did.
    Memory,
    /// The number of keys.
    Keys,
}

/// What a plan balances, and which slots it may migrate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Goal {
    /// What is balanced.
    pub by: By,
    /// Slots with pinned databases may migrate too.
    pub moves_pinned: bool,
}

impl From<By> for Goal {
    fn from(by: By) -> Self {
        let moves_pinned = false;
        Self { by, moves_pinned }
    }
}

/// What a plan is made from, besides the records.
#[derive(Clone, Debug)]
pub enum Weights {
    /// All slots and groups weigh the same.
    None,
    /// `maxmemory` of each group's master.
    Memory(BTreeMap<u32, u64>),
    /// The keys of each slot.
    Keys(BTreeMap<u16, u64>),
}

impl Weights {
    /// Returns the slots to migrate, with their targets.
    pub fn plan(&self, cluster: &Cluster, moves_pinned: bool) -> Result<Plan, Refusal> {
        if moves_pinned {
            let mut unpinned = cluster.clone();
            unpinned.apply(&Change::PutPins(Pins::default()));
            return self.plan(&unpinned, false);
        }
        match self {
            Self::None => rebalance::plan(cluster),
            Self::Memory(memory) => rebalance::by_memory(cluster, memory),
            Self::Keys(keys) => rebalance::by_keys(cluster, keys),
        }
    }
}

/// The key counts of a master.
#[derive(Clone, Debug)]
pub enum Counted {
    /// By slot, from codis-server 3.2.
    BySlot(BTreeMap<u16, u64>),
    /// By database, from any other server.
    ByDatabase(BTreeMap<u32, u64>),
}

impl Counted {
    /// Adds the counts to the slots that `group` owns. The keys of a sharded database are assumed
    /// to be spread evenly.
    pub fn add_to(self, keys: &mut BTreeMap<u16, u64>, cluster: &Cluster, group: u32) {
        let owned = cluster.slots().iter().filter(|slot| slot.group_id == group);
        let owned: BTreeSet<u16> = owned.map(|slot| slot.id).collect();
        let databases = match self {
            Self::BySlot(slots) => {
                return keys.extend(slots.into_iter().filter(|(slot, _)| owned.contains(slot)));
            }
            Self::ByDatabase(databases) => databases,
        };
        let mut sharded = 0;
        for (db, count) in databases {
            let db = u16::try_from(db).ok();
            match db.and_then(|db| cluster.pins().slot(db)) {
                Some(slot) if owned.contains(&slot.get()) => {
                    *keys.entry(slot.get()).or_default() += count;
                }
                // A copy that the group does not serve.
                Some(_) => {}
                None => sharded += count,
            }
        }
        let each = sharded / u64::try_from(owned.len().max(1)).unwrap_or(1);
        for slot in owned {
            *keys.entry(slot).or_default() += each;
        }
    }
}

#[cfg(test)]
mod tests {
    use codis_core::model::SlotMapping;

    use super::*;
    use crate::Records;

    #[test]
    fn keys_count_only_for_the_slots_of_their_group() {
        let slot = |id| SlotMapping {
            id,
            group_id: u32::from(id / 2) + 1,
            ..SlotMapping::default()
        };
        let cluster = Cluster::load(Records {
            slots: (0..4).map(slot).collect(),
            ..Records::default()
        });
        let mut keys = BTreeMap::new();
        Counted::ByDatabase([(0, 6), (1, 4)].into()).add_to(&mut keys, &cluster, 1);
        Counted::BySlot([(1, 9), (2, 7)].into()).add_to(&mut keys, &cluster, 2);
        assert_eq!(keys, [(0, 5), (1, 5), (2, 7)].into());
    }
}
