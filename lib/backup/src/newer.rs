//! The writes after the last cut of a backup (`docs/design/0050-writes-after-the-last-cut.md`).
//!
//! Only a dashboard's cut says which group owned a slot. After it, the streams themselves must show
//! that the owner has not changed.

use std::collections::BTreeMap;
use std::ops::BitOr;

use codis_core::command;
use codis_core::copy::SWEPT_KEY;
use codis_core::pins::Pins;
use codis_core::resp::{ProtocolError, RequestScanner};
use codis_core::slot::SlotId;

use crate::index::{Index, Place, Point};
use crate::log::Chunk;
use crate::slots::SlotSet;

/// The last cut of a healthy follower is at most this old when its segment is written.
const LAG_MS_MAX: i64 = 5000;
/// Its messages are `gained SLOTS` and `lost SLOTS`.
const MARKERS: &[u8] = b"codis-transfer:slots";
const NO_WRITES: [&str; 4] = ["PING", "REPLCONF", "SPUBLISH", "PUBLISH"];

/// Returns true if the streams of a backup continued for long after its last cut. `chunks` are all
/// of its chunks.
pub fn has_outlasted_cuts(last: &Index, chunks: &[Chunk]) -> bool {
    // The segments of version 0.4 have no lag.
    last.lag_ms > LAG_MS_MAX || matches!(chunks, [.., before, end] if before.end == end.end)
}

/// Returns true if `next` is the first index to show that the cuts have ended. It is then stored
/// even without new writes.
pub const fn begins_to_outlast_cuts(last: &Index, next: &Index) -> bool {
    last.lag_ms <= LAG_MS_MAX && next.lag_ms > LAG_MS_MAX
}

/// The part of one group's stream that may be newer than the last cut.
#[derive(Debug)]
pub struct Scan {
    /// The group, with its slots at the cut and the end of the stream.
    pub place: Place,
    /// The offset of the cut.
    cut: u64,
    pins: Pins,
    scanner: RequestScanner,
    pending: Vec<u8>,
    /// The bytes of the stream from the first pending one.
    left: u64,
    db: u16,
    /// The writes of the transaction that is open at that offset.
    uncommitted: Option<u64>,
    /// The end of the last whole command outside a transaction.
    end: u64,
    writes: u64,
    /// The slots that have come to this group, or have left it.
    moved: SlotSet,
    has_relative_ttls: bool,
}

impl Scan {
    /// Returns a scan of each stream that the backup has at its last `cut`, also of the groups
    /// without slots. Each takes its stream from the snapshot, which is the only known start of a
    /// command in a known database.
    pub fn all(chunks: &[Chunk], cut: &Point) -> BTreeMap<u32, Self> {
        let last = chunks.last().map(|chunk| chunk.end);
        let at_cut = chunks.partition_point(|chunk| Some(chunk.end) < last);
        let mut scans = BTreeMap::<u32, Self>::new();
        for (number, chunk) in chunks.iter().enumerate() {
            for (file, part) in chunk
                .files
                .iter()
                .filter_map(|file| Some((file, file.part.as_ref()?)))
            {
                let place = cut.groups.get(&part.group);
                if part.keys.is_some() && place.is_none_or(|place| place.base == part.base) {
                    let mut scan = Self::new(place, &cut.pins, part.start);
                    scan.place.base.clone_from(&part.base);
                    scans.insert(part.group, scan);
                }
                let scan = scans.get_mut(&part.group);
                if let Some(scan) = scan.filter(|scan| scan.place.base == part.base) {
                    scan.place.offset = part.end;
                    if part.keys.is_none() {
                        scan.left += file.plain_bytes.unwrap_or(file.bytes);
                    }
                    if place.is_none() && number < at_cut {
                        scan.cut = part.end;
                    }
                }
            }
        }
        scans
    }

    fn new(place: Option<&Place>, pins: &Pins, start: u64) -> Self {
        let cut = place.map_or(start, |place| place.offset);
        Self {
            place: place.cloned().unwrap_or_default(),
            cut,
            pins: pins.clone(),
            scanner: crate::replay::scanner(),
            pending: Vec::new(),
            left: 0,
            db: 0,
            uncommitted: None,
            end: cut,
            writes: 0,
            moved: SlotSet::NONE,
            has_relative_ttls: false,
        }
    }

    /// Returns the offset of the first pending byte. It counts back from the end, because a
    /// stream may begin with a `SELECT` that has no offset.
    fn offset(&self) -> u64 {
        self.place.offset.saturating_sub(self.left)
    }

    /// Takes the next bytes of the stream.
    ///
    /// # Errors
    /// They are no commands.
    pub fn push(&mut self, bytes: &[u8]) -> Result<(), ProtocolError> {
        let mut pending = std::mem::take(&mut self.pending);
        pending.extend_from_slice(bytes);
        let (mut rest, mut words) = (&pending[..], Vec::new());
        while let Some(len) = self.scanner.scan(rest)? {
            words.clear();
            words.extend(self.scanner.args().iter().map(|range| &rest[range.clone()]));
            self.left = self.left.saturating_sub(len as u64);
            self.take(&words);
            self.scanner.reset();
            rest = &rest[len..];
        }
        pending.drain(..pending.len() - rest.len());
        self.pending = pending;
        Ok(())
    }

    fn take(&mut self, words: &[&[u8]]) {
        let is = |name: &str| {
            words
                .first()
                .is_some_and(|it| it.eq_ignore_ascii_case(name.as_bytes()))
        };
        let is_newer = self.offset() > self.cut;
        if is("SELECT") {
            self.db = words.get(1).and_then(|db| number(db)).unwrap_or(0);
        } else if is("MULTI") {
            self.uncommitted = Some(0);
        } else if is("EXEC") {
            self.writes += self.uncommitted.take().unwrap_or(0);
        } else if let ([_, MARKERS, message], true) = (words, is_newer && is("PUBLISH")) {
            let slots = message
                .split(|byte| b" ,".contains(byte))
                .filter_map(number);
            self.moved = self.moved | SlotSet::of(&Vec::from_iter(slots.map(|slot| (slot, slot))));
        } else if is_newer && !words.is_empty() && !NO_WRITES.into_iter().any(is) {
            *self.uncommitted.as_mut().unwrap_or(&mut self.writes) += 1;
            self.has_relative_ttls |= crate::replay::relative_ttl_ms(words).is_some();
            // A sweep deletes the slots that have left, perhaps for a group without a stream.
            let is_sweep = words.get(1) == Some(&SWEPT_KEY.as_bytes());
            let own = if is_sweep {
                SlotSet::NONE
            } else {
                self.place.slots
            };
            self.moved = self.moved | (self.slots_of(words) - own);
        }
        if is_newer && self.uncommitted.is_none() {
            self.end = self.offset();
        }
    }

    fn slots_of(&self, words: &[&[u8]]) -> SlotSet {
        let slot = |key: &[u8]| -> Option<SlotId> {
            (!key.starts_with(b"codis:tmp:")).then(|| self.pins.slot_of(self.db, key))
        };
        // The commands of modules and of Codis 3.2 begin with a key.
        let known = command::lookup(words[0])
            .ok()
            .filter(|it| it.index().is_some());
        match known.filter(|_| !words[0].eq_ignore_ascii_case(b"SLOTSRESTORE")) {
            Some(command) => {
                let command = command.resolve(words).unwrap_or(command);
                let positions = command.keys().positions(words).into_iter().flatten();
                positions.filter_map(|key| slot(words.get(key)?)).collect()
            }
            None => words.get(1).and_then(|key| slot(key)).into_iter().collect(),
        }
    }
}

fn number(text: &[u8]) -> Option<u16> {
    str::from_utf8(text).ok()?.parse().ok()
}

/// What a backup has after its last cut.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Newer {
    /// The number of writes of each group that has any.
    pub writes: BTreeMap<u32, u64>,
    /// The end of each such group, with the slots whose owner is proven.
    pub ends: BTreeMap<u32, Place>,
    /// The slots that may have changed their owner.
    pub moved: SlotSet,
    /// The slots whose stream has ended early, so that later writes are not in it.
    pub interrupted: SlotSet,
    /// The cuts had ended, so a group may have been added unseen.
    pub lacks_cuts: bool,
    /// A TTL that those writes set is restored as up to this much longer.
    pub ttl_error_ms: i64,
}

impl Newer {
    /// Judges the finished scans. It reports only what concerns the `wanted` slots.
    pub fn of(scans: BTreeMap<u32, Scan>, (cut, last): (&Point, &Index), wanted: SlotSet) -> Self {
        let moved = scans
            .values()
            .map(|scan| scan.moved)
            .fold(SlotSet::NONE, BitOr::bitor);
        let mut newer = Self {
            moved: moved & wanted,
            lacks_cuts: last.lag_ms > LAG_MS_MAX,
            ..Self::default()
        };
        for (group, place) in &cut.groups {
            let continues = last
                .tails
                .get(group)
                .is_some_and(|tail| tail.base == place.base);
            if !continues || last.unread.contains(group) {
                newer.interrupted = newer.interrupted | (place.slots & wanted);
            }
        }
        for (group, scan) in scans {
            if scan.writes > 0 && (scan.place.slots | scan.moved).intersects(wanted) {
                newer.writes.insert(group, scan.writes);
                if scan.has_relative_ttls {
                    newer.ttl_error_ms = last.lag_ms;
                }
                let (slots, base) = (scan.place.slots - moved, scan.place.base);
                let offset = scan.end;
                newer.ends.insert(
                    group,
                    Place {
                        slots,
                        base,
                        offset,
                    },
                );
            }
        }
        newer
    }

    /// Replaces the groups of the cut by their ends. Slots that may have moved stay at the cut.
    pub fn extend(&self, places: &mut Vec<(u32, Place)>) {
        for (group, place) in &mut *places {
            place.slots = place.slots - self.ends.get(group).map_or(SlotSet::NONE, |end| end.slots);
        }
        places.extend(self.ends.clone());
    }
}

#[cfg(test)]
mod tests {
    use codis_core::resp::encode_command;
    use proptest::prelude::*;

    use super::*;
    use crate::history::History;
    use crate::index::{File, Part, Tail};

    fn stream(lines: &str) -> Vec<u8> {
        let mut bytes = Vec::new();
        for line in lines.split("; ") {
            encode_command(
                &mut bytes,
                &Vec::from_iter(line.split(' ').map(|it| it.replace('_', " "))),
            );
        }
        bytes
    }

    /// Group 1 has the slots below 512, and so `{low}`. Group 2 has `{B}`, in slot 817. Database 3
    /// is pinned to slot 7.
    fn judge(after_cut: [&[u8]; 2], piece: usize) -> Newer {
        let before = stream("SELECT 3; SET {B}old 1");
        let (mut cut, mut last) = (Point::default(), Index::default());
        last.lag_ms = 9000;
        cut.pins = Pins::from_iter([(3, SlotId::all().nth(7).unwrap())]);
        for (group, slots) in [(1, (0, 511)), (2, (512, 1023))] {
            let (slots, base, offset) =
                (SlotSet::of(&[slots]), "b".to_owned(), before.len() as u64);
            cut.groups.insert(
                group,
                Place {
                    slots,
                    base,
                    offset,
                },
            );
            let mut part = Part::new(group, "b".to_owned(), 0);
            for (keys, end) in [
                (Some(0), 0),
                (None, offset + after_cut[group as usize - 1].len() as u64),
            ] {
                (part.keys, part.end) = (keys, end);
                last.add_file(File::new(
                    String::new(),
                    (end, String::new()),
                    Some(part.clone()),
                ));
            }
            last.tails.insert(
                group,
                Tail::new("b".to_owned(), History::new(String::new(), 0)),
            );
        }
        let mut scans = Scan::all(&[Chunk::new(None, last.clone())], &cut);
        for (scan, after) in scans.values_mut().zip(after_cut) {
            for bytes in [&before, after].concat().chunks(piece) {
                scan.push(bytes).unwrap();
            }
        }
        Newer::of(scans, (&cut, &last), SlotSet::ALL)
    }

    #[test]
    fn only_writes_of_own_slots_leave_the_owner_proven() {
        let low = SlotId::of_key(b"low").to_string();
        let sweep = format!("SELECT 0; UNLINK {SWEPT_KEY} {{low}}a");
        for (first, writes, moved) in [
            ("PING; PUBLISH a b", None, ""),
            (
                "SET {B}pinned 1; SELECT 0; DEL {low}a; FLUSHDB",
                Some(3),
                "",
            ),
            (
                "SELECT 0; XGROUP CREATE {low}s g 0; XGROUP SETID {low}s g 0",
                Some(2),
                "",
            ),
            ("SELECT 0; MSET {low}a 1 {B}b 2", Some(1), "817"),
            ("SELECT 0; SLOTSRESTORE {B}b 0 v", Some(1), "817"),
            ("PUBLISH codis-transfer:slots lost_4,5", None, "4-5"),
            (&sweep, Some(1), &low),
        ] {
            let newer = judge([&stream(first), b""], 7);
            assert_eq!(
                (newer.writes.get(&1).copied(), &*newer.moved.to_string()),
                (writes, moved),
                "{first}"
            );
            assert!(
                newer
                    .ends
                    .values()
                    .all(|end| !end.slots.intersects(newer.moved))
            );
            assert!(newer.interrupted.is_empty());
        }
    }

    #[test]
    fn only_relative_ttls_are_restored_as_longer() {
        for (line, error_ms) in [("SET a 1 EX 70", 9000), ("SET a 1 PXAT 70", 0)] {
            assert_eq!(judge([&stream(line), b""], 7).ttl_error_ms, error_ms);
        }
    }

    proptest! {
        #[test]
        fn a_stream_ends_after_a_whole_transaction(lost in 0..60_usize, piece in 1..90_usize) {
            let (first, second) = (stream("INCR a"), stream("MULTI; INCR b; INCR c; EXEC"));
            let all = [&first[..], &second].concat();
            let newer = judge([&all[..all.len() - lost], b""], piece);
            let (writes, len) = if lost == 0 { (3, all.len()) } else { (1, first.len()) };
            let cut = stream("SELECT 3; SET {B}old 1").len();
            prop_assert_eq!(newer.writes[&1], writes);
            prop_assert_eq!(newer.ends[&1].offset, (cut + len) as u64);
        }
    }
}
