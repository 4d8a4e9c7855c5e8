//! A simulated world: records that survive a crash, proxies with forms, servers with keys, and
//! clients.
//!
//! After every event it checks that each key is in one group, that each proxy that serves a slot
//! sees all of its keys, and that each key is either in the group that the proxies write to or will
//! be fetched from its current group.

use std::collections::{BTreeMap, BTreeSet};

use codis_core::api::Slot;
use codis_core::model::{Group, GroupServer, SlotAction};
use codis_core::records::SlotActions;

use super::super::*;
use crate::Edit;
use crate::proxies::form;
use crate::{Change, Cluster, Records, edit};

/// The slot for tests that need only one.
pub(crate) const SLOT: u16 = 7;
/// The initial number of keys in each slot.
const KEYS: u32 = 5;
const PROXIES: usize = 2;
const GROUPS: u32 = 4;

/// A key: its slot, and its number within the slot.
type Key = (u16, u32);

pub(crate) struct World {
    pub cluster: Cluster,
    pub cancelled: bool,
    /// The servers have no migrate commands.
    pub is_stock: bool,
    /// The forms that each proxy holds.
    proxies: Vec<BTreeMap<u16, Slot>>,
    /// The groups that have each key; more than one only after a fault.
    keys: BTreeMap<Key, BTreeSet<u32>>,
    /// Commands that timed out but may still be executed: slot, source, target.
    late: Vec<(u16, u32, u32)>,
    mover: Option<Mover>,
    next_key: u32,
}

impl World {
    pub(super) fn new() -> Self {
        let group = |id: u32| Group {
            id,
            servers: vec![GroupServer {
                addr: format!("g{id}:1"),
                ..GroupServer::default()
            }],
            ..Group::default()
        };
        let slots = [SLOT].into_iter().chain(20..32).map(|id| SlotMapping {
            id,
            group_id: 1,
            ..SlotMapping::default()
        });
        let slots: Vec<SlotMapping> = slots.collect();
        let key = |slot: &SlotMapping| {
            let id = slot.id;
            (0..KEYS).map(move |n| ((id, n), BTreeSet::from([1])))
        };
        let keys = slots.iter().flat_map(key).collect();
        let cluster = Cluster::load(Records {
            slots,
            groups: (1..=GROUPS).map(group).collect(),
            ..Records::default()
        });
        let mut world = Self {
            cluster,
            cancelled: false,
            is_stock: false,
            proxies: vec![BTreeMap::new(); PROXIES],
            keys,
            late: Vec::new(),
            mover: None,
            next_key: KEYS,
        };
        (0..PROXIES).for_each(|proxy| world.fill(proxy));
        world
    }

    pub(super) fn mover(&self) -> Mover {
        Mover::new(Limits {
            slots: 4,
            slots_of_pair: 2,
        })
    }

    pub(super) fn record(&self, slot: u16) -> &SlotMapping {
        self.cluster.slot(slot).unwrap()
    }

    pub(super) fn keys_of(&self, slot: u16, group: u32) -> usize {
        let of = |(key, groups): &(&Key, &BTreeSet<u32>)| key.0 == slot && groups.contains(&group);
        self.keys.iter().filter(of).count()
    }

    pub(super) fn apply(&mut self, edit: Edit) {
        let changes = edit.unwrap();
        changes.iter().for_each(|change| self.cluster.apply(change));
    }

    pub(super) fn queue(&mut self, slot: u16, group: u32) {
        let edit = edit::create_action(&self.cluster, i64::from(slot), i64::from(group));
        self.apply(edit);
    }

    /// Puts a slot in the middle of a migration.
    pub(super) fn migrating(&mut self, id: u16, group_id: u32, target_id: u32) {
        let action = SlotAction {
            index: u64::from(id),
            state: ActionState::Migrating,
            target_id,
        };
        let slot = SlotMapping {
            id,
            group_id,
            action,
        };
        self.cluster.apply(&Change::PutSlot(slot));
    }

    pub(super) fn fail_over(&mut self, group: u32, master: &str) {
        let mut group = self.cluster.group(group).unwrap().clone();
        master.clone_into(&mut group.servers[0].addr);
        self.cluster.apply(&Change::PutGroup(group));
    }

    pub(crate) fn cancel_once(&mut self, slot: u16) {
        if !self.cancelled {
            let edit = edit::cancel_action(&self.cluster, i64::from(slot));
            self.apply(edit);
            self.cancelled = true;
        }
    }

    /// Restarts the dashboard, which keeps only the records. A command in flight may still be
    /// executed.
    pub(super) fn crash(&mut self, lost: bool) {
        let records = Records {
            slots: self.cluster.slots().to_vec(),
            groups: self.cluster.groups().cloned().collect(),
            slot_actions: self.cluster.slot_actions().clone(),
            ..Records::default()
        };
        self.cluster = Cluster::load(records);
        if lost {
            let mover = self.mover.take();
            for one in mover.iter().flat_map(|mover| &mover.effects) {
                if let Effect::Migrate(command) = one {
                    self.given_up(command.slot);
                }
            }
        }
        self.mover = None;
    }

    pub(crate) fn given_up(&mut self, slot: u16) {
        let record = self.record(slot);
        let late = (slot, record.group_id, record.action.target_id);
        self.late.push(late);
    }

    /// Executes a command that timed out.
    pub(crate) fn carry_out_late(&mut self, nth: usize) {
        if !self.late.is_empty() {
            let (slot, source, target) = self.late.remove(nth % self.late.len());
            self.send_keys(slot, source, target, 1);
        }
    }

    /// Sends the newest forms to a proxy.
    pub(super) fn fill(&mut self, proxy: usize) {
        let slots = self.cluster.slots().iter().take(32);
        let form = |slot: &SlotMapping| (slot.id, form::one(&self.cluster, slot, 1, None));
        self.proxies[proxy] = slots.map(form).collect();
        self.check();
    }

    /// Writes a key through a proxy. In a migrating slot the key is fetched from the source first.
    pub(super) fn write(&mut self, proxy: usize, slot: u16, fresh: bool, nth: u32) {
        let held = self.proxies[proxy][&slot].clone();
        if held.locked || held.backend_addr.is_empty() {
            return;
        }
        let number = if fresh { self.next_key } else { nth % KEYS };
        self.next_key += u32::from(fresh);
        let on = self.keys.entry((slot, number)).or_default();
        on.remove(&held.migrate_from_group_id);
        on.insert(held.backend_addr_group_id);
        self.check();
    }

    /// Executes effects until none is left, and calls `each` after every one.
    pub(super) fn run(&mut self, mut each: impl FnMut(&mut Self)) {
        let mut clock = Time::ZERO;
        each(self);
        for _ in 0..10_000 {
            let mut mover = self.mover.take().unwrap_or_else(|| self.mover());
            mover.handle_cluster(clock, &self.cluster);
            let Some(effect) = mover.poll_effect() else {
                let Some(next) = mover.poll_timeout() else {
                    return;
                };
                clock = next;
                self.mover = Some(mover);
                continue;
            };
            let slot = slot_of(&effect);
            let outcome = self.carry_out(&effect);
            if !matches!(effect, Effect::Abandon { .. }) {
                mover.handle_done(clock, &self.cluster, [(slot, outcome)]);
            }
            self.mover = Some(mover);
            each(self);
            self.check();
        }
        panic!("it never ends");
    }

    /// Stores the next effect, which must be a step, and returns its transition.
    pub(crate) fn store_next(&mut self, mover: &mut Mover, now: Time) -> Option<Act> {
        let effect = mover.poll_effect()?;
        let Effect::Store(step) = &effect else {
            panic!("{effect:?}");
        };
        let outcome = self.carry_out(&effect);
        assert_eq!(outcome, Outcome::Done);
        mover.handle_done(now, &self.cluster, [(step.slot(), outcome)]);
        Some(step.act)
    }

    /// Executes an effect.
    pub(super) fn carry_out(&mut self, effect: &Effect) -> Outcome {
        match effect {
            Effect::Store(step) if self.is_stock && step.act == Act::Prepare => {
                let (seen, act) = (step.seen.clone(), Act::Copy);
                let mark = None;
                self.carry_out(&Effect::Store(Step { seen, act, mark }))
            }
            Effect::Store(step) => match step.edit(&self.cluster) {
                Ok(changes) => {
                    changes.iter().for_each(|change| self.cluster.apply(change));
                    self.check();
                    Outcome::Done
                }
                Err(refusal) => Outcome::Failed(refusal.to_string()),
            },
            Effect::Push { .. } => {
                (0..PROXIES).for_each(|proxy| self.fill(proxy));
                Outcome::Done
            }
            Effect::Migrate(command) => {
                let record = self.record(command.slot).clone();
                assert_eq!(command.source, self.cluster.master(record.group_id));
                let (source, target) = (record.group_id, record.action.target_id);
                // A server executes the commands that timed out before this one.
                let earlier = |(_, from, _): &mut (u16, u32, u32)| *from == source;
                for (slot, source, target) in self.late.extract_if(.., earlier).collect::<Vec<_>>()
                {
                    self.send_keys(slot, source, target, 1);
                }
                self.send_keys(command.slot, source, target, 2);
                let left = self.keys_of(command.slot, source) as u64;
                Outcome::Moved {
                    left,
                    next_db: None,
                }
            }
            Effect::Sweep { slot, server } => {
                let (group, _) = self.cluster.find_server(server).unwrap();
                let group = group.id;
                assert_ne!(
                    self.record(*slot).group_id,
                    group,
                    "it deletes what is served"
                );
                for (_, on) in self.keys.iter_mut().filter(|(key, _)| key.0 == *slot) {
                    on.remove(&group);
                }
                Outcome::Done
            }
            Effect::Copy(SlotCopy { slot, .. }) | Effect::Complete(SlotCopy { slot, .. }) => {
                let target = self.record(*slot).action.target_id;
                for (_, on) in self.keys.iter_mut().filter(|(key, _)| key.0 == *slot) {
                    on.insert(target);
                }
                Outcome::Done
            }
            Effect::Abandon { .. } => Outcome::Done,
            Effect::Quiesce { source, .. } => {
                let cluster = &self.cluster;
                self.late
                    .retain(|(_, from, _)| cluster.master(*from) != source);
                Outcome::Done
            }
        }
    }

    fn send_keys(&mut self, slot: u16, source: u32, target: u32, count: usize) {
        let of_slot =
            |(key, on): &(&Key, &mut BTreeSet<u32>)| key.0 == slot && on.contains(&source);
        for (_, on) in self.keys.iter_mut().filter(of_slot).take(count) {
            on.remove(&source);
            on.insert(target);
        }
        self.check();
    }

    /// Returns the stored settings and cancellations of migrations.
    pub(super) fn actions(&self) -> &SlotActions {
        self.cluster.slot_actions()
    }

    /// Updates all proxies, and asserts that no migration, hold or cancellation is left.
    pub(super) fn settle(&mut self) {
        (0..PROXIES).for_each(|proxy| self.fill(proxy));
        for slot in self.cluster.slots() {
            assert_eq!(slot.action, SlotAction::default(), "slot {}", slot.id);
            assert!(!self.cluster.is_held(slot.id), "slot {}", slot.id);
        }
        assert!(self.actions().cancelled.is_empty());
        assert!(self.actions().copies.is_empty());
        for ((slot, number), on) in &self.keys {
            let owner = self.record(*slot).group_id;
            assert_eq!(*on, BTreeSet::from([owner]), "key {slot}/{number}");
        }
    }

    pub(super) fn check(&self) {
        for ((slot, number), on) in &self.keys {
            let outdated: Vec<u32> = self.actions().groups_with_copies(*slot).collect();
            let on: BTreeSet<u32> = on
                .iter()
                .copied()
                .filter(|group| !outdated.contains(group))
                .collect();
            assert_eq!(on.len(), 1, "key {slot}/{number} is on {on:?}");
            for held in self.proxies.iter().filter_map(|proxy| proxy.get(slot)) {
                let sees = on.contains(&held.backend_addr_group_id)
                    || on.contains(&held.migrate_from_group_id);
                assert!(
                    held.locked || sees,
                    "key {slot}/{number} on {on:?} is not seen by {held:?}; {:?}",
                    self.record(*slot)
                );
            }
        }
    }
}

pub(crate) fn slot_of(effect: &Effect) -> u16 {
    match effect {
        Effect::Store(step) => step.slot(),
        Effect::Push { slot }
        | Effect::Quiesce { slot, .. }
        | Effect::Sweep { slot, .. }
        | Effect::Copy(SlotCopy { slot, .. })
        | Effect::Complete(SlotCopy { slot, .. })
        | Effect::Abandon { slot } => *slot,
        Effect::Migrate(command) => command.slot,
    }
}
