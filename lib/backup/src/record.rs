//! A writer's decisions: which cuts an index gets, and when a new backup is due.

use std::collections::{BTreeMap, BTreeSet};

use codis_core::api::{Cut, DataSize, GroupCut};

use crate::history::Reach;
use crate::index::{CUTS_APART_MS_MAX, Index, Loss, Place, Point, Seen, Span};
use crate::slots::SlotSet;

/// A longer time without a cut is reported, even if all streams continue.
const HOLE_MS_MAX: i64 = 15_000;
/// How long a cut waits even for a stream that has stalled. That may only have been idle.
const ARRIVAL_MS: i64 = 1000;
/// How long partial cuts wait for a whole one, which a failover brings soon.
const PARTIAL_AFTER_MS: i64 = 3000;
/// A group's stream of this size replays in about a second, which is not worth a fork.
const STREAM_BYTES_MIN: u64 = 64 << 20;
/// An early backup lasts a quarter of its series so far, within these bounds. That limits a day to
/// about 50 backups.
const LASTS_MS: (i64, i64) = (10_000, 3_600_000);
/// New keys can hide a loss, so it is remembered this long even if the count has recovered.
const SUSPECTED_MS: i64 = 7 * 86_400_000;
/// The most such losses for each group.
const SUSPECTED_MAX: usize = 3;
/// A group with fewer keys can lose most of them by an ordinary deletion.
const FLUSHED_MIN: u64 = 100;

impl Index {
    fn reach(&self, group: u32, at: &GroupCut) -> Reach {
        let tail = self.tails.get(&group);
        tail.map_or(Reach::Later, |it| it.history.reach(&at.history, at.offset))
    }

    /// Iterates over the groups of a cut that the tails have reached.
    fn reached<'a>(&self, cut: &'a Cut) -> impl Iterator<Item = (u32, &'a GroupCut)> {
        let groups = cut.groups.iter().map(|(id, at)| (*id, at));
        groups.filter(|(id, at)| self.reach(*id, at) == Reach::Now)
    }

    /// Adds the new cuts whose outcome is certain. A cut waits for the tails, except for those of
    /// the `stalled` groups.
    pub fn add_cuts(&mut self, cuts: &[Cut], stalled: &BTreeSet<u32>) {
        let cuts = &cuts[cuts.partition_point(|it| it.sequence <= self.end())..];
        let age_ms = |cut: &Cut| {
            let newest = cuts
                .last()
                .and_then(|it| it.sequence.millis_since(cut.sequence));
            newest.unwrap_or(i64::MAX)
        };
        let mut last_reached = BTreeMap::new();
        for cut in cuts {
            last_reached.extend(self.reached(cut).map(|(id, _)| (id, cut.sequence)));
        }
        let mut partial = Vec::new();
        for cut in cuts {
            let is_awaited = |(id, at): (&u32, &GroupCut)| {
                let advances = self.tails.contains_key(id) && !stalled.contains(id);
                self.reach(*id, at) == Reach::Later
                    && last_reached.get(id) < Some(&cut.sequence)
                    && (advances || age_ms(cut) < ARRIVAL_MS)
            };
            if cut.groups.iter().any(is_awaited) {
                break;
            } else if !cut.missing.is_empty() || self.reached(cut).count() < cut.groups.len() {
                partial.push(cut);
                continue;
            } else if self.continues(cut, SlotSet::NONE) {
                partial.clear();
            }
            partial.drain(..).chain([cut]).for_each(|it| self.add(it));
        }
        let has_lasted = partial
            .first()
            .is_some_and(|it| age_ms(it) >= PARTIAL_AFTER_MS);
        if has_lasted || !self.missing().is_empty() {
            partial.into_iter().for_each(|it| self.add(it));
        }
    }

    /// Records the age of the last cut, given the `newest` cut of the dashboard and its own age.
    pub fn note_lag(&mut self, newest: Option<&Cut>, age_ms: i64) {
        let spans = self.spans.last().zip(newest);
        self.lag_ms = age_ms
            + spans.map_or(0, |(span, cut)| {
                span.millis_until(cut.sequence, cut.time_ms)
            });
    }

    /// Returns true if a cut belongs to the last span.
    fn continues(&self, cut: &Cut, missing: SlotSet) -> bool {
        self.spans.last().is_some_and(|span| {
            (span.missing, &span.pins) == (missing, &cut.pins)
                && (0..=CUTS_APART_MS_MAX).contains(&(cut.time_ms - span.to_ms))
                && span.millis_until(cut.sequence, cut.time_ms) <= 2 * CUTS_APART_MS_MAX
        })
    }

    /// Adds a cut with the groups that the tails have reached, if there are any.
    pub fn add(&mut self, cut: &Cut) {
        let place = |(id, at): (u32, &GroupCut)| {
            let (slots, base) = (SlotSet::of(&at.slots), self.tails[&id].base.clone());
            (
                id,
                Place {
                    slots,
                    base,
                    offset: at.offset,
                },
            )
        };
        let groups = BTreeMap::from_iter(self.reached(cut).map(place));
        if groups.is_empty() {
            return;
        }
        let unreached = cut.groups.iter().filter(|it| !groups.contains_key(it.0));
        let missing = unreached.map(|it| &it.1.slots).chain(cut.missing.values());
        let missing = missing.fold(SlotSet::NONE, |all, it| all | SlotSet::of(it));
        let (time_ms, sequence) = (cut.time_ms, cut.sequence);
        if let Some(span) = self.last_whole().filter(|_| missing.is_empty()) {
            let is_new =
                |(id, it): (_, &Place)| self.groups.get(id).is_some_and(|old| old.base != it.base);
            let limit = if groups.iter().any(is_new) {
                CUTS_APART_MS_MAX
            } else {
                HOLE_MS_MAX
            };
            let gap = Some(span.millis_until(sequence, time_ms)).filter(|it| *it > limit);
            self.gap_ms = gap.map(|it| (time_ms - it, time_ms)).or(self.gap_ms);
        }
        self.elapsed_ms += self
            .spans
            .last()
            .map_or(0, |it| it.millis_until(sequence, time_ms));
        let continues = self.continues(cut, missing);
        match self.spans.last_mut() {
            Some(span) if continues => (span.to_ms, span.last) = (time_ms, sequence),
            _ => self.spans.push(Span {
                from_ms: time_ms,
                to_ms: time_ms,
                first: sequence,
                last: sequence,
                missing,
                pins: cut.pins.clone(),
            }),
        }
        self.note_sizes(cut, &groups, missing);
        self.restored.clone_from(&cut.restored);
        let (span, pins) = (Some(self.spans.len() - 1), cut.pins.clone());
        self.cuts.push(Point {
            time_ms,
            span,
            pins,
            groups,
        });
    }

    /// Updates the peak, the losses and the last state of each group.
    fn note_sizes(&mut self, cut: &Cut, groups: &BTreeMap<u32, Place>, missing: SlotSet) {
        let sizes: Option<Vec<_>> = groups.keys().map(|id| cut.groups[id].size).collect();
        if let Some(sizes) = &sizes {
            let peak = self.peak.unwrap_or_default();
            self.peak = Some(DataSize::new(
                peak.keys.max(sizes.iter().map(|it| it.keys).sum()),
                peak.bytes.max(sizes.iter().map(|it| it.bytes).sum()),
            ));
        }
        // A dashboard has no size for a group whose master it has never reached.
        let count = |id: &u32| {
            let last = self.groups.get(id).map_or(0, |it| it.keys);
            (*id, cut.groups[id].size.map_or(last, |it| it.keys))
        };
        let keys: BTreeMap<u32, u64> = groups.keys().map(count).collect();
        self.note_losses(cut, groups, &keys, missing);
        self.groups.retain(|_, seen| {
            seen.is_missing = true;
            seen.slots.intersects(missing)
        });
        for (id, place) in groups {
            let seen = Seen {
                slots: place.slots,
                base: place.base.clone(),
                history: cut.groups[id].history.clone(),
                keys: keys[id],
                time_ms: cut.time_ms,
                is_missing: false,
            };
            self.groups.insert(*id, seen);
        }
    }

    /// Compares the groups of a cut with their last state.
    fn note_losses(
        &mut self,
        cut: &Cut,
        groups: &BTreeMap<u32, Place>,
        keys: &BTreeMap<u32, u64>,
        missing: SlotSet,
    ) {
        let regained = |loss: &mut Loss| {
            let owners = groups.iter().filter(|it| it.1.slots.intersects(loss.slots));
            let gains = owners.map(|(id, _)| {
                let before = self.groups.get(id).map_or(0, |it| it.keys);
                keys[id].saturating_sub(*loss.others.entry(*id).or_insert(before))
            });
            gains.sum::<u64>()
        };
        self.losses.retain_mut(|it| {
            it.is_evident &= regained(it) * 10 < it.keys * 9;
            it.is_evident || cut.time_ms - it.time_ms < SUSPECTED_MS
        });
        let present = self
            .groups
            .iter()
            .filter(|it| !it.1.slots.intersects(missing));
        for (id, seen) in present.filter(|it| it.1.keys > 0) {
            let Seen {
                slots,
                time_ms,
                keys,
                ..
            } = *seen;
            let mut loss = Loss {
                slots,
                time_ms,
                is_evident: false,
                keys,
                others: [(*id, 0)].into(),
            };
            let (left, now) = (regained(&mut loss), groups.get(id));
            let is_replaced = cut
                .groups
                .get(id)
                .map_or(seen.is_missing, |it| it.history != seen.history);
            // A stream continues through a failover, but each backup has new snapshots.
            let is_broken = now.is_none_or(|it| it.base != seen.base)
                && (self.elapsed_ms > 0 || left * 10 < keys * 9);
            let is_flushed =
                now.is_some_and(|it| it.slots == slots) && keys >= FLUSHED_MIN && left * 4 < keys;
            loss.is_evident = is_replaced && left * 2 < keys;
            if loss.is_evident || is_replaced && is_broken || is_flushed {
                self.losses.insert(0, loss);
            }
        }
        let mut places = 0..SUSPECTED_MAX * groups.len();
        self.losses
            .retain(|it| it.is_evident || places.next().is_some());
    }

    /// Records the gap between the follower's last backup and this one, if there is any.
    pub fn note_gap_after(&mut self, before: &Self) {
        let spans = before.spans.last().zip(self.spans.first());
        let gap = spans.map(|(old, new)| old.millis_until(new.first, new.from_ms));
        let gap = gap.filter(|it| *it > CUTS_APART_MS_MAX);
        self.gap_ms = gap
            .map(|it| (self.start_ms() - it, self.start_ms()))
            .or(before.gap_ms);
    }

    /// Returns the time since the last backup that began when it was due.
    pub fn series_ms(&self) -> i64 {
        self.series.as_ref().map_or(0, |it| it.1) + self.elapsed_ms
    }

    /// Returns true if replaying the streams costs more than loading new snapshots would.
    pub fn has_outgrown(&self, manifest: &Self) -> bool {
        let floor = STREAM_BYTES_MIN * self.tails.len() as u64;
        self.stream_bytes - manifest.stream_bytes > manifest.snapshot_size().bytes.max(floor)
            && self.elapsed_ms >= (self.series_ms() / 4).clamp(LASTS_MS.0, LASTS_MS.1)
    }
}
