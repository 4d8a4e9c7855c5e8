//! The backups in a target: their order, their owners, and what they can restore.

use std::collections::BTreeMap;

use codis_core::api::{Cut, Restored, Sequence};

use crate::index::{FORMAT, Index, Loss, Span};
use crate::log::Segments;

/// A backup whose manifest can be read.
#[derive(Clone, Debug, Default)]
pub struct Backup {
    /// The name of its folder.
    pub id: String,
    /// What its names start with: `ID/`, or nothing if the target is this backup.
    pub prefix: String,
    /// Its first index.
    pub manifest: Index,
    /// Its archives.
    pub segments: Segments,
    /// The index of the last usable one.
    pub last: Index,
    /// The last cut that it is known to have had. That may lie after a hole.
    pub end: Sequence,
    /// The damaged or missing file at which its usable segments end.
    pub hole: Option<String>,
    /// Why none of it can be restored.
    pub damage: Option<String>,
    /// An operator has ended its protection.
    pub is_released: bool,
}

impl Backup {
    /// Returns an intact backup without segments.
    pub fn new(id: String, prefix: String, manifest: Index) -> Self {
        Self {
            id,
            prefix,
            end: manifest.end(),
            last: manifest.clone(),
            manifest,
            ..Self::default()
        }
    }

    /// Returns the id of the product that has written it; empty if that is unknown.
    pub fn owner(&self) -> &str {
        &self.manifest.product_id
    }

    /// Returns true if a follower has written it.
    pub fn is_followed(&self) -> bool {
        !self.manifest.tails.is_empty()
    }

    /// Returns true if no file is known to be damaged or missing.
    pub const fn is_intact(&self) -> bool {
        self.damage.is_none() && self.hole.is_none()
    }

    /// Returns the times that can be restored.
    pub fn spans(&self) -> &[Span] {
        if self.damage.is_some() {
            &[]
        } else {
            &self.last.spans
        }
    }

    /// Returns false if only its time says how old it is.
    pub(crate) const fn is_ordered(&self) -> bool {
        self.manifest.generation > 0
    }

    /// Returns true if it is known to have no key at any time.
    pub fn is_empty(&self) -> bool {
        self.last.peak.is_some_and(|it| it.keys == 0)
    }
}

/// A backup whose manifest cannot be read.
#[derive(Clone, Debug, Default)]
pub struct Unusable {
    /// The name of its folder.
    pub id: String,
    /// The cause.
    pub error: String,
    /// Its files are known to be damaged. Otherwise the target may only refuse them.
    pub is_damaged: bool,
    /// A later version has written it.
    pub is_newer: bool,
    /// The number of its segments.
    pub segments: u64,
    /// An operator has ended its protection.
    pub is_released: bool,
}

/// One span of one backup.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Offer<'a> {
    pub backup: &'a Backup,
    pub number: usize,
    pub span: &'a Span,
}

impl Offer<'_> {
    pub(crate) fn start(&self) -> (u64, Sequence) {
        (self.backup.manifest.generation, self.span.first)
    }

    pub(crate) fn end(&self) -> (u64, Sequence) {
        (self.backup.manifest.generation, self.span.last)
    }
}

/// All that a target has.
#[derive(Clone, Debug, Default)]
pub struct Catalog {
    /// Oldest first, by their ends.
    pub backups: Vec<Backup>,
    /// The backups that cannot be read.
    pub unusable: Vec<Unusable>,
    /// The folders without a manifest.
    pub incomplete: Vec<String>,
}

impl Catalog {
    /// Sorts the backups.
    pub fn new(mut backups: Vec<Backup>, unusable: Vec<Unusable>, incomplete: Vec<String>) -> Self {
        // Owners share a generation if their backups were copied into one folder.
        let era = |it: &Backup| (it.manifest.generation, it.owner().to_owned());
        let mut starts = BTreeMap::new();
        for backup in backups.iter().filter(|it| it.is_ordered()) {
            let start = starts.entry(era(backup)).or_insert(i64::MAX);
            *start = backup.manifest.start_ms().min(*start);
        }
        backups.sort_by_cached_key(|it| {
            let start = it.manifest.end();
            (
                it.manifest.generation,
                starts.get(&era(it)).copied(),
                it.end,
                start,
            )
        });
        Self {
            backups,
            unusable,
            incomplete,
        }
    }

    /// Returns all spans that can be restored, in the order of their ends.
    pub(crate) fn offers(&self) -> Vec<Offer<'_>> {
        let mut offers = Vec::new();
        for backup in &self.backups {
            let spans = backup.spans().iter().enumerate();
            offers.extend(spans.map(|(number, span)| Offer {
                backup,
                number,
                span,
            }));
        }
        offers.sort_by_key(Offer::end);
        offers
    }

    /// Like [`Self::offers`], for one owner.
    pub(crate) fn offers_of(&self, owner: &str) -> Vec<Offer<'_>> {
        let mut offers = self.offers();
        offers.retain(|it| it.backup.owner() == owner);
        offers
    }

    /// Returns the span that has the keys of a loss, unless its backup is gone or released.
    pub(crate) fn before(&self, loss: &Loss, owner: &str) -> Option<Offer<'_>> {
        self.offers_of(owner)
            .into_iter()
            .find(|Offer { backup, span, .. }| {
                (span.from_ms..=span.to_ms).contains(&loss.time_ms)
                    && !span.missing.intersects(loss.slots)
                    && !backup.is_released
            })
    }

    /// Returns the first and the last time with all slots, of one owner.
    pub fn reach_ms(&self, owner: &str) -> Option<(i64, i64)> {
        let offers = self.offers_of(owner);
        let whole = || offers.iter().filter(|it| it.span.is_whole());
        Some((
            whole().min_by_key(|it| it.start())?.span.from_ms,
            whole().next_back()?.span.to_ms,
        ))
    }

    /// Returns the newest backup of each known owner, newest first.
    pub fn owners(&self) -> Vec<&Backup> {
        let mut newest: Vec<&Backup> = Vec::new();
        for backup in self
            .backups
            .iter()
            .rev()
            .filter(|it| !it.owner().is_empty())
        {
            if newest.iter().all(|it| it.owner() != backup.owner()) {
                newest.push(backup);
            }
        }
        newest
    }

    /// Returns the last backups of the former owners that have data, and are not released.
    pub(crate) fn former_owners(&self) -> impl Iterator<Item = &Backup> {
        self.owners().into_iter().skip(1).filter(|last| {
            let offers = self.offers_of(last.owner());
            !last.is_released && offers.iter().any(|it| !it.backup.is_empty())
        })
    }

    /// Returns the last backups of the former owners whose data no successor has.
    pub(crate) fn unrestored(&self) -> Vec<&Backup> {
        let is_needed = |last: &&Backup| {
            let offers = self.offers_of(last.owner());
            let end = offers.last().map(Offer::end);
            let has_all = |it: &Restored| it.owner == last.owner() && Some(it.end) >= end;
            let is_whole = |it: &&Backup| it.spans().last().is_some_and(Span::is_whole);
            let mut marks = self
                .backups
                .iter()
                .filter(is_whole)
                .flat_map(|it| &it.last.restored);
            !marks.any(has_all)
        };
        self.former_owners().filter(is_needed).collect()
    }

    /// Returns the empty manifest of a new backup. The catalog must be older than its cut.
    pub fn begin(&self, product: &str, owner: &str, cut: &Cut) -> Index {
        let mut manifest = Index::default();
        (manifest.product, manifest.product_id) = (product.to_owned(), owner.to_owned());
        manifest.format = FORMAT;
        manifest.generation = self.backups.last().map_or(1, |it| {
            let follows = it.is_ordered() && it.owner() == owner && it.end < cut.sequence;
            it.manifest.generation + u64::from(!follows)
        });
        // A backup that cannot be read now may have any generation that was counted up.
        let may_be_newest = |it: &Unusable| self.backups.iter().all(|other| other.id < it.id);
        if self.unusable.iter().any(may_be_newest) {
            manifest.generation = manifest.generation.max(cut.time_ms.unsigned_abs());
        }
        if let Some(Backup { last, .. }) = self.backups.iter().rfind(|it| it.owner() == owner) {
            (manifest.groups, manifest.losses) = (last.groups.clone(), last.losses.clone());
        }
        manifest
    }

    /// Returns true if a follower may append to this backup. Its cuts would seem old after a later
    /// generation of its owner.
    pub fn may_continue(&self, manifest: &Index) -> bool {
        let mut own = self
            .backups
            .iter()
            .filter(|it| it.owner() == manifest.product_id);
        manifest.format == FORMAT && own.all(|it| it.manifest.generation <= manifest.generation)
    }

    /// Returns a backup that another product than `owner` has extended since an earlier catalog.
    pub fn grown_since(&self, before: &Self, owner: &str) -> Option<&Backup> {
        let length = |it: &Backup| {
            it.segments
                .beyond
                .as_ref()
                .map_or(it.segments.count(), |it| it.last)
        };
        let is_old = |now: &Backup| {
            before
                .backups
                .iter()
                .any(|it| it.id == now.id && length(it) >= length(now))
        };
        self.backups
            .iter()
            .rfind(|it| it.owner() != owner && !is_old(it))
    }
}
