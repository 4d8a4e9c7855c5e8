//! What the slots weigh in memory, for plans and their forecasts.
//!
//! The keys of sharded databases are assumed to be spread evenly over the slots of a group. A
//! pinned database adds all its bytes to one slot, so it must be measured.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use codis_core::api::MemoryForecast;

use super::Plan;
use super::weighted::{by_memory, goes_to};
use crate::{Cluster, Refusal};

/// Groups are planned as if they were at least this full. A small pinned database then does not
/// empty its group of other slots while the cluster has little data.
const LEVEL_MIN: f64 = 0.5;

/// What a sample of one database has shown.
#[derive(Clone, Copy, Debug, Default)]
pub struct Sample {
    /// The slot that the database is pinned to.
    pub pin: Option<u16>,
    /// The number of its keys.
    pub keys: u64,
    /// The number of keys that were measured.
    pub measured: u64,
    /// Their memory.
    pub bytes: u64,
}

impl Sample {
    const fn is_whole(&self) -> bool {
        self.measured >= self.keys
    }

    fn estimate(&self) -> f64 {
        self.bytes as f64 * (self.keys as f64 / self.measured.max(1) as f64).max(1.0)
    }
}

/// The memory of one master, in bytes.
#[derive(Clone, Debug, Default)]
pub struct GroupMemory {
    limit: u64,
    /// What does not belong to keys.
    base: f64,
    sharded: f64,
    /// By slot.
    pinned: BTreeMap<u16, f64>,
}

impl GroupMemory {
    /// Divides the `used` memory above `base` among the databases. Without `samples`, all of it is
    /// sharded.
    pub fn new(limit: u64, used: u64, base: u64, samples: &[Sample]) -> Self {
        let data = used.saturating_sub(base) as f64;
        let is_partial = |it: &&Sample| it.pin.is_some() && !it.is_whole();
        let partial: f64 = samples
            .iter()
            .filter(is_partial)
            .map(Sample::estimate)
            .sum();
        let all: f64 = samples.iter().map(Sample::estimate).sum();
        // A sample misses one large key among many small ones, but the server's total has it.
        let growth = 1.0 + (data - all).max(0.0) / partial.max(1.0);
        let mut pinned = BTreeMap::<u16, f64>::new();
        for (sample, slot) in samples.iter().filter_map(|it| Some((it, it.pin?))) {
            let growth = if sample.is_whole() { 1.0 } else { growth };
            *pinned.entry(slot).or_default() += (sample.estimate() * growth).min(data);
        }
        Self {
            limit,
            base: base.min(used) as f64,
            sharded: (data - pinned.values().sum::<f64>()).max(0.0),
            pinned,
        }
    }

    /// Returns what stays when all sharded keys have left.
    fn fixed(&self) -> f64 {
        self.base + self.pinned.values().sum::<f64>()
    }

    /// Returns the part of its limit that is fixed, with `more` bytes.
    fn fixed_part(&self, more: f64) -> f64 {
        (self.fixed() + more) / self.limit.max(1) as f64
    }
}

/// The memory of the masters that answer, by group.
#[derive(Clone, Debug, Default)]
pub struct Memory(BTreeMap<u32, GroupMemory>);

impl FromIterator<(u32, GroupMemory)> for Memory {
    fn from_iter<I: IntoIterator<Item = (u32, GroupMemory)>>(groups: I) -> Self {
        Self(groups.into_iter().collect())
    }
}

impl Memory {
    /// Returns true if a pinned database has keys.
    pub fn has_pinned(&self) -> bool {
        self.0.values().any(|it| !it.pinned.is_empty())
    }

    /// Returns the plan that fills all groups to the same part of their limits.
    ///
    /// # Errors
    /// As [`by_memory`].
    pub fn plan(&self, cluster: &Cluster, moves_pinned: bool) -> Result<Plan, Refusal> {
        let mut after = self.clone();
        let mut plan = Plan::new();
        // Slots that are migrating count at their targets.
        after.move_pinned(|slot| cluster.slot(slot).ok().map(goes_to));
        let is_idle = |slot| {
            cluster
                .slot(slot)
                .is_ok_and(|it| goes_to(it) == it.group_id)
        };
        while moves_pinned
            && let Some((slot, to)) = after.next_pinned(|it| is_idle(it) && !plan.contains_key(&it))
        {
            after.move_pinned(|it| (it == slot).then_some(to));
            plan.insert(slot, to);
        }
        let level = after.level();
        let room = |it: &GroupMemory| match it.limit {
            0 => 0,
            limit => (level * limit as f64 - it.fixed()).max(1.0) as u64,
        };
        let rooms = after.0.iter().map(|(group, it)| (*group, room(it)));
        plan.extend(by_memory(cluster, &rooms.collect())?);
        Ok(plan)
    }

    /// Returns the memory of each group before and after a plan, and the migrations in progress.
    pub fn forecast(&self, cluster: &Cluster, plan: &Plan) -> Vec<MemoryForecast> {
        let mut expected = BTreeMap::from_iter(self.0.iter().map(|(id, it)| (*id, it.base)));
        let mut counts = BTreeMap::<u32, f64>::new();
        for slot in cluster.slots() {
            *counts.entry(slot.group_id).or_default() += 1.0;
        }
        for slot in cluster.slots() {
            let to = plan.get(&slot.id).copied().unwrap_or_else(|| goes_to(slot));
            if let (Some(from), Some(to)) = (self.0.get(&slot.group_id), expected.get_mut(&to)) {
                let pinned = from.pinned.get(&slot.id).unwrap_or(&0.0);
                *to += from.sharded / counts[&slot.group_id] + pinned;
            }
        }
        let describe = |(group, memory): (&u32, &GroupMemory)| {
            let mut forecast = MemoryForecast::default();
            (forecast.group, forecast.limit) = (*group, memory.limit);
            forecast.used = (memory.fixed() + memory.sharded) as u64;
            forecast.expected = expected[group] as u64;
            forecast
        };
        self.0.iter().map(describe).collect()
    }

    /// Returns the part of their limits to which the sharded keys fill the groups that have room.
    fn level(&self) -> f64 {
        let mut groups = Vec::from_iter(self.0.values());
        groups.sort_by(|a, b| a.fixed_part(0.0).total_cmp(&b.fixed_part(0.0)));
        let (mut bytes, mut limits) = (groups.iter().map(|it| it.sharded).sum::<f64>(), 0.0);
        for group in groups {
            if limits > 0.0 && group.fixed_part(0.0) >= bytes / limits {
                break;
            }
            (bytes, limits) = (bytes + group.fixed(), limits + group.limit as f64);
        }
        (bytes / f64::max(limits, 1.0)).max(LEVEL_MIN)
    }

    /// Returns a slot and its target, if its pinned databases overfill its group, and fit better
    /// there.
    fn next_pinned(&self, may_move: impl Fn(u16) -> bool) -> Option<(u16, u32)> {
        let level = self.level();
        let overfull = self.0.values().filter(|it| it.fixed_part(0.0) > level);
        let slots =
            overfull.flat_map(|from| from.pinned.iter().map(move |it| (from, *it.0, *it.1)));
        let better = slots
            .filter(|it| may_move(it.1))
            .filter_map(|(from, slot, bytes)| {
                let parts = self.0.iter().map(|(id, it)| (it.fixed_part(bytes), *id));
                let (part, to) = parts.min_by(|a, b| a.0.total_cmp(&b.0))?;
                (part < from.fixed_part(0.0)).then_some((Reverse(bytes as u64), slot, to))
            });
        better.min().map(|(_, slot, to)| (slot, to))
    }

    /// Counts the pinned databases of slots at the groups that `target` returns for them.
    fn move_pinned(&mut self, target: impl Fn(u16) -> Option<u32>) {
        let all = Vec::from_iter(
            self.0
                .iter()
                .flat_map(|(id, it)| it.pinned.keys().map(|slot| (*id, *slot))),
        );
        for (from, slot) in all {
            if let Some(to) = target(slot).filter(|it| self.0.contains_key(it))
                && let Some(bytes) = self.0.get_mut(&from).and_then(|it| it.pinned.remove(&slot))
            {
                self.0.entry(to).or_default().pinned.insert(slot, bytes);
            }
        }
    }
}
