//! Batches the steps of copied slots, because a step for many slots costs no more than for one.
//!
//! A slot whose last attempt failed delays no other slot until it is held.

use std::collections::{BTreeMap, BTreeSet};

use codis_core::model::{ActionState, SlotMapping};

use super::copy::Copy;
use super::slot::{Move, State};
use super::{Act, plan};
use crate::Cluster;

/// The most slots that are held at once. Their clients wait for one commit of all their records.
const HOLDS_MAX: usize = 16;

/// The conditions that slots wait for, computed for one round of the mover.
#[derive(Debug)]
pub(crate) struct Gates {
    holds: usize,
    /// Pairs of groups with a slot whose target is being searched or emptied.
    unready: BTreeSet<(u32, u32)>,
    /// Sources with a slot that needs only a commit before it is copied.
    starting: BTreeSet<u32>,
    /// Sources with a held slot whose last changes are being copied.
    completing: BTreeSet<u32>,
}

impl Gates {
    pub(super) fn of(moves: &BTreeMap<u16, Move>, cluster: &Cluster) -> Self {
        let mut gates = Self {
            holds: HOLDS_MAX,
            unready: BTreeSet::new(),
            starting: BTreeSet::new(),
            completing: BTreeSet::new(),
        };
        for (id, one) in moves {
            let Ok(record) = cluster.slot(*id) else {
                continue;
            };
            if one.is_flipping(cluster, *id) {
                gates.holds = 0;
            }
            match (&one.state, record.action.state) {
                (State::Completing, _) if !one.is_copy_obsolete(cluster, record) => {
                    gates.completing.insert(record.group_id);
                }
                _ if one.failures > 0 => {}
                (State::Storing(Act::Prepare), _) if one.copy == Copy::Empty => {
                    gates.starting.insert(record.group_id);
                }
                (State::Storing(Act::Prepare), _) => {
                    gates.unready.insert(plan::pair(record));
                }
                (State::Open | State::Sweeping, ActionState::Preparing)
                    if one.copy == Copy::Stale && cluster.is_copied(record) =>
                {
                    gates.unready.insert(plan::pair(record));
                }
                _ => {}
            }
        }
        gates
    }

    /// Returns true if no other slot is about to join the copy. A slot that misses a scan of its
    /// source would need a second scan.
    pub(crate) fn may_copy(&self, slot: &SlotMapping) -> bool {
        !self.starting.contains(&slot.group_id) && !self.unready.contains(&plan::pair(slot))
    }

    /// Takes a place in the next batch of holds, if one is free. A batch ends before the next
    /// starts.
    pub(crate) fn take_hold(&mut self) -> bool {
        let has_room = self.holds > 0;
        self.holds -= usize::from(has_room);
        has_room
    }

    /// Returns true if no slot of the same source is still completing. The clients of a slot that
    /// misses a commit would wait for two.
    pub(crate) fn may_flip(&self, slot: &SlotMapping) -> bool {
        !self.completing.contains(&slot.group_id)
    }
}
