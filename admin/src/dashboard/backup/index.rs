//! The format of a manifest, and of the index of each later segment
//! (`docs/reference/backups.md`).

use std::collections::BTreeMap;

use anyhow::{Context as _, ensure};
use codis_core::pins::Pins;
use jiff::Timestamp;
use jiff::civil::DateTime;
use serde::{Deserialize, Serialize};

use super::history::History;
use super::spool::digest_of;

pub const MANIFEST: &str = "manifest.json";
pub const RECORDS: &str = "records.json";
pub const SUMS: &str = "SHA256SUMS";
/// The folder of the later indexes.
pub const SEGMENTS: &str = "segments/";
const FORMAT: u32 = 1;
const ID_FORMAT: &str = "%Y-%m-%dT%H%M%SZ";
/// A restore to a time uses a cut at most this much earlier, or else at most this much later.
pub const EARLIER_MS_MAX: i64 = 1000;
pub const LATER_MS_MAX: i64 = 500;
/// All times between two cuts can be restored if they are at most this far apart.
pub const CUTS_APART_MS_MAX: i64 = EARLIER_MS_MAX + LATER_MS_MAX;
/// A longer time without a cut is reported, even if all streams continue.
const HOLE_MS_MAX: i64 = 15_000;
/// The text before the checksum of an index, which is computed with an empty one.
const CHECKSUM: &str = "{\"checksum\":\"";

/// What one segment adds to a backup, and the totals so far.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Index {
    checksum: String,
    format: u32,
    pub product: String,
    pub product_id: String,
    /// Why the first cut may not show one instant; empty if it does.
    pub doubt: String,
    pub files: Vec<File>,
    pub cuts: Vec<Point>,
    /// The first and the last cut of each time that can be restored.
    pub spans_ms: Vec<(i64, i64)>,
    /// The cuts before and after the last gap.
    pub gap_ms: Option<(i64, i64)>,
    /// The size of all files so far.
    pub bytes: u64,
    /// Where each stream ends. Only a follower writes them.
    pub tails: BTreeMap<u32, Tail>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct File {
    /// Relative to the folder of the backup.
    pub name: String,
    pub bytes: u64,
    /// Empty if an old backup has none.
    pub sha256: String,
    /// `None` for the records.
    pub part: Option<Part>,
}

/// A snapshot of a group, or a part of the stream after it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Part {
    pub group: u32,
    /// The name of the snapshot.
    pub base: String,
    /// The number of keys, if it is the snapshot.
    pub keys: Option<u64>,
    /// Its replication offsets. They are equal for a snapshot, and for the `SELECT` after it.
    pub start: u64,
    pub end: u64,
}

/// A cut that the backup has.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Point {
    pub time_ms: i64,
    pub pins: Pins,
    pub groups: BTreeMap<u32, Place>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Place {
    pub slots: Vec<(u16, u16)>,
    pub base: String,
    pub offset: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tail {
    pub base: String,
    pub history: History,
}

/// A backup that a later version has written.
#[derive(Debug, thiserror::Error)]
#[error("it has format {0}: use a newer codis-admin")]
pub struct Newer(u32);

impl Index {
    pub fn encode(&self) -> anyhow::Result<Vec<u8>> {
        let unsigned = Self {
            checksum: String::new(),
            format: FORMAT,
            ..self.clone()
        };
        let mut text = serde_json::to_string(&unsigned)?;
        text.insert_str(CHECKSUM.len(), &digest_of(text.as_bytes()).1);
        Ok(text.into_bytes())
    }

    pub fn decode(bytes: &[u8]) -> anyhow::Result<Self> {
        let parts = str::from_utf8(bytes)
            .ok()
            .and_then(|it| it.strip_prefix(CHECKSUM)?.split_once('"'));
        let (sum, rest) = parts.context("it has no checksum")?;
        let unsigned = format!("{CHECKSUM}\"{rest}");
        ensure!(
            digest_of(unsigned.as_bytes()).1 == sum,
            "its checksum is wrong"
        );
        let value: serde_json::Value = serde_json::from_slice(bytes)?;
        let format = u32::deserialize(&value["format"])?;
        ensure!(format <= FORMAT, Newer(format));
        let index = Self::deserialize(value)?;
        let is_inside = |it: &File| it.name.split('/').all(|it| !["", ".."].contains(&it));
        ensure!(
            index.files.iter().all(is_inside),
            "it names a file outside the backup"
        );
        Ok(index)
    }

    /// Returns an empty index that continues this one.
    pub fn next(&self) -> Self {
        Self {
            files: Vec::new(),
            cuts: Vec::new(),
            ..self.clone()
        }
    }

    /// Returns the time of the first cut.
    pub fn start_ms(&self) -> i64 {
        self.spans_ms.first().map_or(0, |it| it.0)
    }

    /// Returns the time of the last cut so far.
    pub fn end_ms(&self) -> i64 {
        self.spans_ms.last().map_or(0, |it| it.1)
    }

    /// Adds a cut. `is_after_break` says that a stream has ended since the last one.
    pub fn add(&mut self, point: Point, is_after_break: bool) {
        let time = point.time_ms;
        match self.spans_ms.last_mut() {
            Some((_, end)) if time - *end <= CUTS_APART_MS_MAX => *end = time,
            last => {
                let end = last
                    .map(|it| it.1)
                    .filter(|end| is_after_break || time - end > HOLE_MS_MAX);
                self.gap_ms = end.map(|end| (end, time)).or(self.gap_ms);
                self.spans_ms.push((time, time));
            }
        }
        self.cuts.push(point);
    }

    /// Returns true if the backup so far has a cut for this time.
    pub fn covers(&self, time_ms: i64) -> bool {
        let mut spans = self.spans_ms.iter();
        spans.any(|(from, to)| (from - LATER_MS_MAX..=to + EARLIER_MS_MAX).contains(&time_ms))
    }
}

/// Returns the name of the index with this number. Number 0 is the manifest.
pub fn name(number: u64) -> String {
    match number {
        0 => MANIFEST.to_owned(),
        _ => format!("{SEGMENTS}{number:08}.json"),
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

    fn with_cuts(cuts: &[(i64, bool)]) -> Index {
        let mut index = Index::default();
        for &(time_ms, is_after_break) in cuts {
            index.add(
                Point {
                    time_ms,
                    ..Point::default()
                },
                is_after_break,
            );
        }
        index
    }

    #[test]
    fn a_time_without_cuts_is_in_no_span_and_a_long_one_is_a_gap() {
        let index = with_cuts(&[(0, false), (1500, true), (5000, false)]);
        assert_eq!(
            (&index.spans_ms[..], index.gap_ms),
            (&[(0, 1500), (5000, 5000)][..], None)
        );
        assert_eq!(
            [2500, 2501, 4499, 4500].map(|it| index.covers(it)),
            [true, false, false, true]
        );
        assert_eq!(
            with_cuts(&[(0, false), (2000, true)]).gap_ms,
            Some((0, 2000))
        );
        assert_eq!(
            with_cuts(&[(0, false), (16_000, false)]).gap_ms,
            Some((0, 16_000))
        );
    }

    proptest! {
        #[test]
        fn each_changed_byte_is_noticed(
            at: prop::sample::Index,
            mask in 1..=255_u8,
            time in 0..4_000_000_000_i64,
        ) {
            let mut bytes = with_cuts(&[(time, false)]).encode().unwrap();
            prop_assert_eq!(Index::decode(&bytes).unwrap().end_ms(), time);
            *at.get_mut(&mut bytes) ^= mask;
            prop_assert!(Index::decode(&bytes).is_err());
            prop_assert_eq!(time_of(&id(time * 1000)), Some(time * 1000));
        }
    }
}
