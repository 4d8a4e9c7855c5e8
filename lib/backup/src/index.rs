//! The format of a manifest, and of the index of each later segment
//! (`docs/reference/backups.md`).

use std::collections::BTreeMap;

use codis_core::api::{DataSize, Restored, Sequence};
use codis_core::pins::Pins;
use jiff::Timestamp;
use jiff::civil::DateTime;
use serde::{Deserialize, Serialize};

use crate::digest::{Digest, digest_of};
use crate::history::History;
use crate::slots::SlotSet;

/// The first index of a backup.
pub const MANIFEST: &str = "manifest.json";
/// The records at its start.
pub const RECORDS: &str = "records.json";
/// The checksums of its first files.
pub const SUMS: &str = "SHA256SUMS";
/// The folder of the later segments.
pub const SEGMENTS: &str = "segments/";
/// The file that `backup release` creates.
pub const RELEASED: &str = "released";
/// The newest format.
pub(crate) const FORMAT: u32 = 2;
const ID_FORMAT: &str = "%Y-%m-%dT%H%M%SZ";
/// A restore to a time uses a cut at most this much earlier, or else at most this much later.
pub(crate) const EARLIER_MS_MAX: i64 = 1000;
pub(crate) const LATER_MS_MAX: i64 = 500;
/// All times between two cuts can be restored if they are at most this far apart.
pub const CUTS_APART_MS_MAX: i64 = EARLIER_MS_MAX + LATER_MS_MAX;
/// The text before the checksum of an index, which is computed with an empty one.
const CHECKSUM: &str = "{\"checksum\":\"";

/// What one segment adds to a backup, and the totals so far.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Index {
    checksum: String,
    /// 1 if version 0.3 can restore the backup.
    pub format: u32,
    /// The name of the product.
    pub product: String,
    /// Its id, which makes it the owner. Backups of the playbooks of version 0.3 have none.
    pub product_id: String,
    /// Orders backups before their sequences do; 0 before version 0.4.
    pub generation: u64,
    /// Why the first cut may not show one instant; empty if it does.
    pub doubt: String,
    /// The files that it adds.
    pub files: Vec<File>,
    /// The cuts that it adds. An archive has them in a file of their own.
    pub cuts: Vec<Point>,
    /// The times that can be restored, in the order of their sequences.
    pub spans: Vec<Span>,
    /// The same in format 1.
    spans_ms: Vec<(i64, i64)>,
    /// The cuts before and after the last gap.
    pub gap_ms: Option<(i64, i64)>,
    /// The size of all files so far.
    pub bytes: u64,
    /// The size of all streams so far, before compression.
    pub stream_bytes: u64,
    /// Where each stream ends. Only a follower writes them.
    pub tails: BTreeMap<u32, Tail>,
    /// The snapshots after the manifest: the number of the segment, the name, and the size.
    pub snapshots: Vec<(u64, String, u64)>,
    /// The newest file of records after the manifest.
    pub records: Option<String>,
    /// The time since the first cut, without steps of the clock.
    pub elapsed_ms: i64,
    /// The first backup of its series, and the time since that began. Only a backup that has
    /// begun before it was due has one.
    pub series: Option<(String, i64)>,
    /// The most data at any cut.
    pub peak: Option<DataSize>,
    /// The products whose data the owner has taken over.
    pub restored: Vec<Restored>,
    /// The recent and the evident losses, newest first.
    pub losses: Vec<Loss>,
    /// How long after the last cut this segment was written; 0 before version 0.5.
    pub lag_ms: i64,
    /// The groups whose streams were not arriving then.
    pub unread: Vec<u32>,
    /// Each group at the last cut that has it.
    pub(crate) groups: BTreeMap<u32, Seen>,
}

/// A run of cuts with rising times, the same pins and the same missing slots.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Span {
    /// The time of the first cut.
    pub from_ms: i64,
    /// The time of the last cut.
    pub to_ms: i64,
    /// The sequence of the first cut.
    pub first: Sequence,
    /// The sequence of the last cut.
    pub last: Sequence,
    /// The slots that its cuts lack.
    pub missing: SlotSet,
    /// The pinned databases. Version 0.3 has them only in the cuts.
    pub pins: Pins,
}

/// A file of a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct File {
    /// Relative to the folder of the backup, or to its archive.
    pub name: String,
    /// Its size.
    pub bytes: u64,
    /// Empty if an old backup has none.
    pub sha256: String,
    /// `None` for records and cuts.
    pub part: Option<Part>,
    /// Its size before compression, if it is in an archive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plain_bytes: Option<u64>,
    /// That archive, and the file's offset in it. A reader sets them.
    #[serde(skip)]
    pub location: Option<(String, u64)>,
}

/// A snapshot of a group, or a part of the stream after it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Part {
    /// The group.
    pub group: u32,
    /// The name of the snapshot.
    pub base: String,
    /// The number of keys, if it is the snapshot; `u64::MAX` if that is unknown.
    pub keys: Option<u64>,
    /// The replication offset of its start.
    pub start: u64,
    /// That of its end. Both are equal for a snapshot, and for the `SELECT` after it.
    pub end: u64,
}

/// A cut that the backup has.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Point {
    /// Its time.
    pub time_ms: i64,
    /// The number of its span. The cuts of version 0.3 need none, because their times rise.
    pub span: Option<usize>,
    /// The pinned databases.
    pub pins: Pins,
    /// The groups that it has.
    pub groups: BTreeMap<u32, Place>,
}

/// One group at a cut.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Place {
    /// The slots that it owned.
    pub slots: SlotSet,
    /// The name of its snapshot.
    pub base: String,
    /// Its replication offset.
    pub offset: u64,
}

/// The end of a saved stream.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tail {
    /// The name of its snapshot.
    pub base: String,
    /// The positions that it has.
    pub history: History,
}

/// A group that may have lost keys: it was flushed, or has returned with another stream.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Loss {
    /// Its slots.
    pub slots: SlotSet,
    /// The last time that has the keys.
    pub time_ms: i64,
    /// It has returned with less than half of its keys, and nine tenths are not back yet.
    pub is_evident: bool,
    /// The keys that it had.
    pub(crate) keys: u64,
    /// The other keys that each later owner of its slots had.
    pub(crate) others: BTreeMap<u32, u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Seen {
    pub slots: SlotSet,
    pub base: String,
    pub history: String,
    pub keys: u64,
    pub time_ms: i64,
    /// A later cut lacks it.
    pub is_missing: bool,
}

/// Why an index cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum Invalid {
    /// A later version has written it.
    #[error("it has format {0}: use a newer codis-admin")]
    Newer(u32),
    /// Its checksum is missing or wrong.
    #[error("its checksum is wrong")]
    Checksum,
    /// It names a file outside the backup.
    #[error("it names a file outside the backup")]
    Outside,
    /// It is not an index.
    #[error(transparent)]
    Json(#[from] serde_json::Error),
}

impl Index {
    /// Returns the text of the index, with its checksum.
    ///
    /// # Errors
    /// It cannot be serialized.
    pub fn encode(&self) -> serde_json::Result<Vec<u8>> {
        let spans = self.spans.iter().filter(|_| self.format == 1);
        let unsigned = Self {
            checksum: String::new(),
            spans_ms: spans.map(|it| (it.from_ms, it.to_ms)).collect(),
            ..self.clone()
        };
        let mut text = serde_json::to_string(&unsigned)?;
        text.insert_str(CHECKSUM.len(), &digest_of(text.as_bytes()).1);
        Ok(text.into_bytes())
    }

    /// Reads an index of any format.
    ///
    /// # Errors
    /// See [`Invalid`].
    pub fn decode(bytes: &[u8]) -> Result<Self, Invalid> {
        let text = str::from_utf8(bytes).unwrap_or_default();
        let parts = text
            .strip_prefix(CHECKSUM)
            .and_then(|it| it.split_once('"'));
        let (sum, rest) = parts.ok_or(Invalid::Checksum)?;
        if digest_of(format!("{CHECKSUM}\"{rest}").as_bytes()).1 != sum {
            return Err(Invalid::Checksum);
        }
        let value: serde_json::Value = serde_json::from_slice(bytes)?;
        let format = u32::deserialize(&value["format"])?;
        if format > FORMAT {
            return Err(Invalid::Newer(format));
        }
        let mut index = Self::deserialize(value)?;
        if index.spans.is_empty() {
            index.spans = index.spans_ms.drain(..).map(Span::of_times).collect();
        }
        let is_inside = |it: &File| it.name.split('/').all(|it| !["", ".."].contains(&it));
        index
            .files
            .iter()
            .all(is_inside)
            .then_some(index)
            .ok_or(Invalid::Outside)
    }

    /// Returns the manifest of a backup that has only snapshots.
    pub fn of_snapshots(point: Point) -> Self {
        Self {
            doubt: "its groups were saved one after another".to_owned(),
            spans: vec![Span::of_times((point.time_ms, point.time_ms))],
            cuts: vec![point],
            ..Self::default()
        }
    }

    /// Returns an empty index that continues this one.
    #[must_use]
    pub fn next(&self) -> Self {
        Self {
            files: Vec::new(),
            cuts: Vec::new(),
            ..self.clone()
        }
    }

    /// Adds a file, and counts its bytes.
    pub fn add_file(&mut self, file: File) {
        self.bytes += file.bytes;
        self.stream_bytes += file.part.as_ref().map_or(0, |it| it.end - it.start);
        self.files.push(file);
    }

    /// Returns the time of the first cut.
    pub fn start_ms(&self) -> i64 {
        self.spans.first().map_or(0, |it| it.from_ms)
    }

    /// Returns the time of the last cut so far.
    pub fn end_ms(&self) -> i64 {
        self.spans.last().map_or(0, |it| it.to_ms)
    }

    /// Returns the sequence of that cut.
    pub fn end(&self) -> Sequence {
        self.spans.last().map(|it| it.last).unwrap_or_default()
    }

    /// Returns the slots that this cut lacks.
    pub fn missing(&self) -> SlotSet {
        self.spans.last().map(|it| it.missing).unwrap_or_default()
    }

    /// Returns how far the clock of each span is ahead of that of the longest span in its term.
    pub fn clock_errors_ms(&self) -> Vec<i64> {
        let origin_ms = |it: &Span| it.from_ms - (it.first.micros / 1000).cast_signed();
        let error_ms = |span: &Span| {
            let same = self
                .spans
                .iter()
                .filter(|it| it.first.term == span.first.term);
            origin_ms(span) - origin_ms(same.max_by_key(|it| it.to_ms - it.from_ms).unwrap_or(span))
        };
        self.spans.iter().map(error_ms).collect()
    }

    /// Returns the last span that has all slots.
    pub fn last_whole(&self) -> Option<&Span> {
        self.spans.iter().rfind(|it| it.is_whole())
    }

    /// Returns the keys and the bytes of the snapshots that it adds. Unknown keys count as none.
    pub(crate) fn snapshot_size(&self) -> DataSize {
        let all = || {
            self.files
                .iter()
                .filter_map(|it| Some((it.part.as_ref()?.keys?, it.bytes)))
        };
        let keys = all().map(|it| it.0).filter(|it| *it < u64::MAX);
        DataSize::new(keys.sum(), all().map(|it| it.1).sum())
    }
}

impl Span {
    fn of_times((from_ms, to_ms): (i64, i64)) -> Self {
        let [first, last] = [from_ms, to_ms].map(Sequence::of_time);
        Self {
            from_ms,
            to_ms,
            first,
            last,
            ..Self::default()
        }
    }

    /// Returns true if it has all slots.
    pub fn is_whole(&self) -> bool {
        self.missing.is_empty()
    }

    /// Returns true if it has a cut for this time.
    pub(crate) fn covers(&self, time_ms: i64) -> bool {
        (self.from_ms - LATER_MS_MAX..=self.to_ms + EARLIER_MS_MAX).contains(&time_ms)
    }

    /// Returns the milliseconds from its end to a later cut. Only a new term needs the clock.
    pub fn millis_until(&self, sequence: Sequence, time_ms: i64) -> i64 {
        sequence
            .millis_since(self.last)
            .unwrap_or(time_ms - self.to_ms)
            .max(0)
    }
}

impl File {
    /// Describes a file outside an archive.
    pub fn new(name: String, (bytes, sha256): Digest, part: Option<Part>) -> Self {
        Self {
            name,
            bytes,
            sha256,
            part,
            plain_bytes: None,
            location: None,
        }
    }
}

impl Part {
    /// Returns an empty part of a stream at this offset.
    pub const fn new(group: u32, base: String, offset: u64) -> Self {
        Self {
            group,
            base,
            keys: None,
            start: offset,
            end: offset,
        }
    }
}

impl Tail {
    /// Creates a tail.
    pub const fn new(base: String, history: History) -> Self {
        Self { base, history }
    }
}

/// Returns the name of a backup with this time.
pub fn id(time_ms: i64) -> String {
    let time = Timestamp::from_millisecond(time_ms).unwrap_or(Timestamp::MAX);
    time.strftime(ID_FORMAT).to_string()
}

/// Returns the time in the name of a backup, if it is one.
pub fn time_of(name: &str) -> Option<i64> {
    let time = DateTime::strptime(ID_FORMAT, name).ok()?;
    let time = jiff::tz::Offset::UTC
        .to_timestamp(time)
        .ok()?
        .as_millisecond();
    (id(time) == name).then_some(time)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn each_changed_byte_is_noticed(
            at: prop::sample::Index,
            mask in 1..=255_u8,
            time_ms in 0..4_000_000_000_i64,
        ) {
            let point = Point { time_ms, ..Point::default() };
            let mut bytes = Index::of_snapshots(point).encode().unwrap();
            prop_assert_eq!(Index::decode(&bytes).unwrap().end_ms(), time_ms);
            *at.get_mut(&mut bytes) ^= mask;
            prop_assert!(Index::decode(&bytes).is_err());
            prop_assert_eq!(time_of(&id(time_ms * 1000)), Some(time_ms * 1000));
        }
    }
}
