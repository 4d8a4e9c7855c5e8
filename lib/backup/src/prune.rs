//! Decides which backups may be deleted.

use std::collections::BTreeSet;

use crate::SKEW_MS_MAX;
use crate::catalog::{Backup, Catalog};
use crate::index::{self, Span};
use crate::slots::SlotSet;

/// A backup without a manifest may still be in progress for this long.
const INCOMPLETE_MS_MAX: i64 = 24 * 3_600_000;
/// A follower may still continue a backup that has ended this long before the newest one.
const FOLLOWED_MS_MAX: i64 = 3_600_000;
/// Smaller differences of keys and of memory are noise.
const KEYS_MIN: u64 = 100;
const MEMORY_MIN: u64 = 4 << 20;

/// What must stay restorable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Retention {
    /// This many of the newest whole backups.
    Count(usize),
    /// All times within this many last milliseconds.
    Millis(i64),
}

/// What an operator should know about a backup that stays.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Warning {
    /// It is within the retention, but damaged.
    #[error("is damaged, and does not count")]
    Damaged,
    /// It is within the retention, but no time of it has all slots.
    #[error("lacks slots, and does not count")]
    Partial,
    /// Only its time orders it, and that contradicts the clock.
    #[error("is dated in the future, and does not count")]
    Future,
    /// Its contents are unknown.
    #[error("cannot be read")]
    Unreadable,
    /// Data may have been lost after it.
    #[error("has more than twice the data of newer backups")]
    Larger,
    /// A group was emptied after it.
    #[error("has keys that a group may have lost since")]
    BeforeLoss,
    /// Its successor may be a rehearsal, even if that has restored it.
    #[error("is the last of a former owner")]
    FormerOwner,
}

impl Warning {
    /// Returns true if the backup stays until it is released.
    pub const fn needs_release(self) -> bool {
        !matches!(self, Self::Damaged | Self::Partial | Self::Future)
    }
}

/// The decision.
#[derive(Clone, Debug, Default)]
pub struct Verdict<'a> {
    /// The folders to delete.
    pub deleted: Vec<&'a str>,
    /// The backups that count as good ones, newest first.
    pub counted: Vec<&'a str>,
    /// Warnings about those that stay.
    pub warnings: Vec<(&'a str, Warning)>,
}

struct Pruning<'a> {
    catalog: &'a Catalog,
    /// The clock of this host.
    now_ms: i64,
    kept: BTreeSet<&'a str>,
    counted: Vec<&'a str>,
    warnings: Vec<(&'a str, Warning)>,
}

/// Returns what may be deleted. `now_ms` may be wrong.
pub fn prune(catalog: &Catalog, retention: Retention, now_ms: i64) -> Verdict<'_> {
    let mut pruning = Pruning {
        catalog,
        now_ms,
        kept: BTreeSet::new(),
        counted: Vec::new(),
        warnings: Vec::new(),
    };
    match retention {
        Retention::Count(count) => pruning.keep_newest(count, true),
        Retention::Millis(millis) => {
            pruning.keep_newest(1, false);
            pruning.keep_recent(millis);
        }
    }
    pruning.keep_unordered();
    pruning.keep_followed();
    pruning.keep_larger();
    pruning.keep_last_copies();
    let abandoned_ms = Some(pruning.reference_ms() - INCOMPLETE_MS_MAX);
    let Pruning {
        kept,
        counted,
        mut warnings,
        ..
    } = pruning;
    let ids = catalog.backups.iter().rev().map(|it| &*it.id);
    let mut deleted = Vec::from_iter(ids.filter(|it| !kept.contains(it)));
    for unusable in &catalog.unusable {
        match unusable.is_released {
            true => deleted.push(&unusable.id),
            false => warnings.push((&unusable.id, Warning::Unreadable)),
        }
    }
    let incomplete = catalog.incomplete.iter().map(String::as_str);
    deleted.extend(incomplete.filter(|it| index::time_of(it) < abandoned_ms));
    Verdict {
        deleted,
        counted,
        warnings,
    }
}

impl<'a> Pruning<'a> {
    fn newest_first(&self) -> impl Iterator<Item = &'a Backup> + Clone + use<'a> {
        self.catalog.backups.iter().rev()
    }

    fn has(&self, backup: &Backup) -> bool {
        self.kept.contains(&*backup.id)
    }

    /// Keeps a backup beyond the retention, unless it is released.
    fn protect(&mut self, backup: &'a Backup, why: Warning) {
        if !backup.is_released && self.kept.insert(&backup.id) {
            self.warnings.push((&backup.id, why));
        }
    }

    /// Returns the time that ages count from. The newest backup limits a clock that is ahead.
    fn reference_ms(&self) -> i64 {
        let newest = self.catalog.backups.last();
        newest.map_or(self.now_ms, |it| {
            self.now_ms.min(it.last.end_ms() + SKEW_MS_MAX)
        })
    }

    /// Keeps all backups until `count` good ones are kept. A series may count as one.
    fn keep_newest(&mut self, count: usize, by_series: bool) {
        let mut counted = BTreeSet::new();
        for backup in self.newest_first() {
            let series = backup.manifest.series.as_ref().filter(|_| by_series);
            let series = series.map_or(&backup.id, |it| &it.0);
            if counted.len() >= count.max(1) && !counted.contains(series) {
                continue;
            }
            self.kept.insert(&backup.id);
            let flaw = if !backup.is_intact() {
                Warning::Damaged
            } else if !backup.spans().iter().any(Span::is_whole) {
                Warning::Partial
            } else if !backup.is_ordered() && backup.last.end_ms() > self.now_ms + SKEW_MS_MAX {
                Warning::Future
            } else {
                self.counted
                    .extend(counted.insert(series).then_some(&*backup.id));
                continue;
            };
            self.warnings.push((&backup.id, flaw));
        }
    }

    /// Keeps the backups that are recent by any clock, and all that follow them.
    fn keep_recent(&mut self, millis: i64) {
        let (reference_ms, mut follows) = (self.reference_ms(), false);
        for backup in &self.catalog.backups {
            let ages = backup.last.spans.iter().map(|it| reference_ms - it.to_ms);
            let elapsed = self.catalog.backups.last().and_then(|newest| {
                Some(millis_between(backup, newest)? + (reference_ms - newest.last.end_ms()).max(0))
            });
            follows |= ages
                .chain(elapsed)
                .any(|it| (-SKEW_MS_MAX..=millis).contains(&it));
            if follows || backup.last.end_ms() > reference_ms && !backup.is_released {
                self.kept.insert(&backup.id);
            }
        }
    }

    /// Keeps what an older version may have written after a backup that is kept.
    fn keep_unordered(&mut self) {
        let kept = self
            .newest_first()
            .filter(|it| self.has(it) && it.is_ordered());
        let oldest_ms = kept.map(|it| it.last.end_ms()).min().unwrap_or(i64::MAX);
        let unordered = self
            .newest_first()
            .filter(|it| !it.is_ordered() && !it.is_released);
        self.kept.extend(
            unordered
                .filter(|it| it.last.end_ms() > oldest_ms)
                .map(|it| &*it.id),
        );
    }

    fn keep_followed(&mut self) {
        let Some(newest) = self.catalog.backups.last() else {
            return;
        };
        // A backup that is being replaced ends later than its successor for a while.
        let followed = self.newest_first().filter(|it| it.is_followed());
        if let Some(followed) =
            followed.max_by_key(|it| (it.manifest.generation, it.manifest.end()))
        {
            let by_clock = newest.last.end_ms().min(self.now_ms) - followed.last.end_ms();
            if millis_between(followed, newest).unwrap_or(by_clock) < FOLLOWED_MS_MAX {
                self.kept.insert(&followed.id);
            }
        }
    }

    /// After a loss, backups of what is left must not push out the last one that has the data.
    fn keep_larger(&mut self) {
        let usable = self.newest_first().filter(|it| it.damage.is_none());
        let kept = usable.clone().filter(|it| self.has(it));
        let is_whole = |it: &Backup| it.last.last_whole().is_some();
        let largest = kept
            .filter(|it| is_whole(it))
            .map(Size::of)
            .fold(Size::default(), Size::max);
        // A partial backup does not replace a whole one.
        let (mut of_whole, mut of_any) = (largest, largest);
        for backup in usable.filter(|it| !it.is_released) {
            let mut size = Size::of(backup);
            // Its stream may have any share of data.
            if backup.last.peak.is_none() {
                size.memory = backup.last.bytes;
            }
            if !self.has(backup) && size.exceeds(if is_whole(backup) { of_whole } else { of_any }) {
                self.protect(backup, Warning::Larger);
                of_any = of_any.max(size);
                if is_whole(backup) {
                    of_whole = of_whole.max(size);
                }
            }
        }
    }

    /// Keeps the newest copy of each slot, for each owner that counts.
    fn keep_last_copies(&mut self) {
        let catalog = self.catalog;
        for (place, last) in catalog
            .backups
            .last()
            .into_iter()
            .chain(catalog.former_owners())
            .enumerate()
        {
            let (mut left, mut has_whole) = (SlotSet::ALL, false);
            for offer in catalog.offers_of(last.owner()).into_iter().rev() {
                let is_needed =
                    !(left - offer.span.missing).is_empty() || offer.span.is_whole() && !has_whole;
                (left, has_whole) = (
                    left & offer.span.missing,
                    has_whole || offer.span.is_whole(),
                );
                if is_needed && place == 0 {
                    self.kept.insert(&offer.backup.id);
                } else if is_needed {
                    self.protect(offer.backup, Warning::FormerOwner);
                }
            }
            for before in last
                .last
                .losses
                .iter()
                .filter_map(|it| catalog.before(it, last.owner()))
            {
                self.protect(before.backup, Warning::BeforeLoss);
            }
        }
    }
}

/// Returns the monotonic time between the ends of two backups, if one dashboard has measured it.
fn millis_between(earlier: &Backup, later: &Backup) -> Option<i64> {
    let is_same = earlier.manifest.generation == later.manifest.generation
        && earlier.owner() == later.owner();
    later
        .end
        .millis_since(earlier.end)
        .filter(|_| is_same && later.end.term > 0)
}

/// Returns true if a backup has more than twice the data of another one.
pub(crate) fn is_larger(backup: &Backup, other: &Backup) -> bool {
    Size::of(backup).exceeds(Size::of(other))
}

/// The most data that a backup is known to have.
#[derive(Clone, Copy, Default)]
struct Size {
    keys: u64,
    memory: u64,
    snapshots: u64,
}

impl Size {
    fn of(backup: &Backup) -> Self {
        let first = backup.manifest.snapshot_size();
        let peak = backup.last.peak.unwrap_or(first);
        Self {
            keys: peak.keys,
            memory: peak.bytes,
            snapshots: first.bytes,
        }
    }

    fn max(self, other: Self) -> Self {
        Self {
            keys: self.keys.max(other.keys),
            memory: self.memory.max(other.memory),
            snapshots: self.snapshots.max(other.snapshots),
        }
    }

    const fn exceeds(self, kept: Self) -> bool {
        self.snapshots / 2 > kept.snapshots
            || self.memory.saturating_sub(MEMORY_MIN) / 2 > kept.memory
            || self.keys.saturating_sub(KEYS_MIN) / 2 > kept.keys
            || self.keys > 0 && kept.keys == 0
    }
}
