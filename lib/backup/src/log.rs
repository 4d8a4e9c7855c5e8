//! The segments of a backup: which archives have them, and which files a cut needs.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use crate::index::{EARLIER_MS_MAX, File, Index, Place, Point, SEGMENTS};

/// The segments of ten minutes are merged, unless they reach this size first.
const MERGED_SEGMENTS: usize = 150;
const MERGED_BYTES: u64 = 16 << 20;
/// A backup ends at this many archives, so that a few requests list all of them.
pub const ARCHIVES_MAX: usize = 5000;
/// The size of an archive is a multiple of this.
pub const BLOCK_BYTES: u64 = 512;

/// Consecutive segments in one object. In format 1 it is the index of one segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Archive {
    /// Relative to the folder of the backup.
    pub name: String,
    /// The number of its first segment.
    pub first: u64,
    /// The number of its last segment.
    pub last: u64,
    /// Its size.
    pub bytes: u64,
}

impl Archive {
    /// Returns the name of the archive of these segments.
    pub fn name_of(first: u64, last: u64) -> String {
        format!("{SEGMENTS}{first:08}-{last:08}.tar")
    }

    fn parse(name: &str, bytes: u64) -> Option<Self> {
        let (first, last) = match name.strip_suffix(".json") {
            Some(number) => (number, number),
            None => name.strip_suffix(".tar")?.split_once('-')?,
        };
        let number = |text: &str| text.parse::<u32>().ok().map(u64::from);
        let (name, first, last) = (format!("{SEGMENTS}{name}"), number(first)?, number(last)?);
        (1..=last).contains(&first).then_some(Self {
            name,
            first,
            last,
            bytes,
        })
    }

    /// Returns false for an index of format 1.
    pub fn is_tar(&self) -> bool {
        self.name.ends_with(".tar")
    }

    fn is_truncated(&self) -> bool {
        self.bytes == 0 || self.is_tar() && !self.bytes.is_multiple_of(BLOCK_BYTES)
    }
}

/// The folder `segments` of a backup.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Segments {
    /// The archives from the first segment up to any that is missing.
    pub usable: Vec<Archive>,
    /// The archives whose segments a larger one has.
    pub merged: Vec<Archive>,
    /// The last archive, if it is not usable.
    pub beyond: Option<Archive>,
}

impl Segments {
    /// Sorts the names and sizes in a listing.
    pub fn of(files: &BTreeMap<String, u64>) -> Self {
        let mut all = Vec::from_iter(files.iter().filter_map(|it| Archive::parse(it.0, *it.1)));
        all.sort_by_key(|it| (it.first, Reverse(it.last)));
        let (mut segments, mut others) = (Self::default(), Vec::new());
        for archive in all {
            match archive.first == segments.count() + 1 && !archive.is_truncated() {
                true => segments.usable.push(archive),
                false => others.push(archive),
            }
        }
        let count = segments.count();
        segments.beyond = others.extract_if(.., |it| it.last > count).last();
        segments.merged = others;
        segments
    }

    /// Returns the number of the last usable segment.
    pub fn count(&self) -> u64 {
        self.usable.last().map_or(0, |it| it.last)
    }

    /// Makes this segment and all later ones unusable.
    pub fn end_before(&mut self, number: u64) {
        let last = self.usable.extract_if(.., |it| it.last >= number).last();
        self.beyond = self.beyond.take().or(last);
    }

    /// Returns the archives that should be merged next; empty if none are due.
    pub fn to_merge(&self) -> &[Archive] {
        let (mut start, mut bytes) = (0, 0);
        for (place, archive) in self.usable.iter().enumerate() {
            let is_full = bytes + archive.bytes > MERGED_BYTES || place - start == MERGED_SEGMENTS;
            if is_full && place - start > 1 {
                return &self.usable[start..place];
            } else if archive.first < archive.last {
                (start, bytes) = (place + 1, 0);
            } else if is_full {
                (start, bytes) = (place, archive.bytes);
            } else {
                bytes += archive.bytes;
            }
        }
        &[]
    }
}

/// A time within a backup: the number of a span, and a millisecond in it.
pub type Moment = (usize, i64);

/// What a restore keeps of an index.
#[derive(Clone, Debug)]
pub struct Chunk {
    /// `None` for the manifest.
    pub archive: Option<Archive>,
    /// The files that it adds.
    pub files: Vec<File>,
    /// The last cut so far.
    pub end: Moment,
}

impl Chunk {
    /// Summarizes an index.
    pub fn new(archive: Option<Archive>, index: Index) -> Self {
        let end = (index.spans.len().saturating_sub(1), index.end_ms());
        Self {
            archive,
            files: index.files,
            end,
        }
    }
}

/// Returns the chunks that have the cuts before and after a moment.
pub fn around(chunks: &[Chunk], moment: Moment) -> impl Iterator<Item = &Chunk> {
    let after = chunks.partition_point(|it| it.end < moment);
    let before = chunks[..after]
        .last()
        .map(|last| chunks.partition_point(|it| it.end < last.end));
    before
        .into_iter()
        .chain([after])
        .filter_map(|it| chunks.get(it))
}

/// Returns the cut that stands for a moment.
pub fn cut_at(cuts: &[Point], (span, time_ms): Moment) -> Option<&Point> {
    let own = || cuts.iter().filter(|it| it.span.is_none_or(|it| it == span));
    let earlier = own().rfind(|it| (time_ms - EARLIER_MS_MAX..=time_ms).contains(&it.time_ms));
    earlier.or_else(|| own().find(|it| it.time_ms > time_ms))
}

/// The indexes do not list all files of a group.
#[derive(Debug, thiserror::Error)]
#[error("the indexes lack a file of group {0}")]
pub struct Unlisted(u32);

/// Returns the files that lead to a place, each with the number of its plain bytes that are
/// needed. The first is the snapshot.
///
/// # Errors
/// One is not listed.
pub fn needed(chunks: &[Chunk], group: u32, place: &Place) -> Result<Vec<(File, u64)>, Unlisted> {
    let (mut needed, mut offset) = (Vec::new(), None);
    let files = chunks.iter().flat_map(|it| &it.files);
    let parts = files.filter_map(|it| Some((it, it.part.as_ref()?)));
    for (file, part) in parts.filter(|(_, it)| it.group == group && it.base == place.base) {
        if offset >= Some(place.offset) {
            break;
        } else if offset.map_or(part.keys.is_none(), |it| it != part.start) {
            return Err(Unlisted(group));
        }
        let surplus = part.end.saturating_sub(place.offset);
        needed.push((
            file.clone(),
            file.plain_bytes
                .unwrap_or(file.bytes)
                .saturating_sub(surplus),
        ));
        offset = Some(part.end);
    }
    (offset >= Some(place.offset))
        .then_some(needed)
        .ok_or(Unlisted(group))
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    fn key(first: u64, last: u64) -> String {
        Archive::name_of(first, last).replace(SEGMENTS, "")
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(24))]
        #[test]
        fn merges_keep_each_segment_and_a_missing_one_ends_the_backup(
            blocks in vec(prop_oneof![99 => 1..9_u64, 1 => 9..50_000_u64], 2..600),
            lost: prop::sample::Index,
        ) {
            let sizes = (1..).zip(&blocks).map(|(it, len)| (key(it, it), len * BLOCK_BYTES));
            let mut files = BTreeMap::from_iter(sizes);
            while let run @ [first, .., last] = Segments::of(&files).to_merge() {
                let bytes = run.iter().map(|it| it.bytes).sum();
                prop_assert!(bytes <= MERGED_BYTES);
                files.insert(key(first.first, last.last), bytes);
                prop_assert_eq!(&Segments::of(&files).merged, run);
                for part in run {
                    files.remove(&key(part.first, part.last));
                }
            }
            let whole = Segments::of(&files);
            prop_assert_eq!((whole.count(), &whole.beyond), (blocks.len() as u64, &None));
            prop_assert!(files.len() < MERGED_SEGMENTS + 40);
            let lost = lost.get(&whole.usable);
            files.remove(&key(lost.first, lost.last));
            let rest = Segments::of(&files);
            prop_assert_eq!(rest.count(), lost.first - 1);
            prop_assert_eq!(rest.beyond.is_some(), lost.last < whole.count());
        }
    }
}
