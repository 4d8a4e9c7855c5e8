//! Finds the writes that a backup has after its last cut, and says what becomes of them.

use codis_backup::index::Point;
use codis_backup::log::Chunk;
use codis_backup::newer::{Newer, Scan, has_outlasted_cuts};
use codis_backup::slots::SlotSet;
use serde::Serialize;

use super::super::reader::Reader;

/// Scans the streams after `cut`. Unless that is `wanted`, it ignores the last second of a follower
/// that had cuts until its end.
pub(crate) async fn find(
    reader: &Reader<'_>,
    cut: &Point,
    slots: SlotSet,
    is_wanted: bool,
) -> anyhow::Result<Newer> {
    let last = &reader.backup.last;
    let scans = async |chunks: &[Chunk]| {
        let is_due = is_wanted || has_outlasted_cuts(last, chunks);
        Ok(is_due.then(|| Scan::all(chunks, cut)))
    };
    let scans = reader.with_chunks(scans).await?;
    let Some(mut scans) = scans.filter(|_| reader.backup.is_followed()) else {
        return Ok(Newer::default());
    };
    for (group, scan) in &mut scans {
        let end = scan.place.clone();
        reader
            .stream((*group, &end), async |bytes| Ok(scan.push(bytes)?))
            .await?;
    }
    Ok(Newer::of(scans, (cut, last), slots))
}

/// The writes after the restore point, in the outcome of a restore.
#[derive(Debug, Serialize)]
pub(super) struct Summary {
    writes: u64,
    groups: Vec<u32>,
    /// They are restored, except in the following slots.
    included: bool,
    moved_slots: String,
    interrupted_slots: String,
    /// The follower has had no restore points for its last seconds.
    lacks_points: bool,
    ttls_longer_by_ms: i64,
}

impl Summary {
    /// Returns `None` if there is nothing to say.
    pub(super) fn of(newer: &Newer, included: bool) -> Option<Self> {
        (*newer != Newer::default()).then(|| Self {
            writes: newer.writes.values().sum(),
            groups: newer.writes.keys().copied().collect(),
            included,
            moved_slots: newer.moved.to_string(),
            interrupted_slots: newer.interrupted.to_string(),
            lacks_points: newer.lacks_cuts,
            ttls_longer_by_ms: if included { newer.ttl_error_ms } else { 0 },
        })
    }

    /// Returns true if the restore has all writes that are known to exist.
    pub(crate) const fn is_whole(&self) -> bool {
        (self.included || self.writes == 0)
            && self.moved_slots.is_empty()
            && self.interrupted_slots.is_empty()
    }

    pub(super) fn lines(&self) -> impl Iterator<Item = String> {
        let groups = Vec::from_iter(self.groups.iter().map(u32::to_string)).join(", ");
        let writes = format!("{} writes of groups {groups}", self.writes);
        let writes = (self.writes > 0).then(|| match self.included {
            true => format!(
                "That includes {writes} after this time. Each group ends with its own last write, \
                 so the keys are not of one instant."
            ),
            false => format!(
                "The backup has {writes} after this time, which no restore point covers. They are \
                 left out; add --newer to restore them."
            ),
        });
        let (moved, interrupted) = (&self.moved_slots, &self.interrupted_slots);
        let moved = (!moved.is_empty()).then(|| {
            format!(
                "Slots {moved} may have changed their group since, so they lack their later writes."
            )
        });
        let interrupted = (!interrupted.is_empty()).then(|| {
            format!("The stream of slots {interrupted} ended early, so they may lack later writes.")
        });
        let unseen = self.lacks_points.then(|| {
            "The follower continued without restore points. If a group was added meanwhile, the \
             backup lacks its writes."
                .to_owned()
        });
        let seconds = self.ttls_longer_by_ms.unsigned_abs().div_ceil(1000);
        let ttls = (seconds > 0)
            .then(|| format!("TTLs that were set after this time may be {seconds} s too long."));
        [writes, ttls, moved, interrupted, unseen]
            .into_iter()
            .flatten()
    }
}
