//! The copied streams, whose consumer groups get their counters from the master at the end.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use codis_core::command::Args;

use super::Routes;
use crate::slots::Slots;

/// Further streams keep the counters of their copies, because clients wait while these are read.
const STREAMS_MAX: usize = 20_000;
/// The first bytes of the dumps of streams that have counters.
const DUMP_TYPES: [u8; 4] = [19, 21, 26, 27];

/// The keys that may be streams, with their databases.
#[derive(Debug, Default)]
pub(crate) struct Streams(BTreeSet<(u32, Bytes)>);

impl Streams {
    /// Records a stream.
    pub(crate) fn note(&mut self, db: u32, key: &[u8]) {
        if self.0.len() < STREAMS_MAX {
            self.0.insert((db, Bytes::copy_from_slice(key)));
        }
    }

    /// Records a key if its dump is that of a stream.
    pub(crate) fn note_dump(&mut self, db: u32, key: &[u8], dump: &[u8]) {
        if dump.first().is_some_and(|it| DUMP_TYPES.contains(it)) {
            self.note(db, key);
        }
    }

    /// Records the key of a forwarded command if that is a delivery.
    pub(crate) fn note_command<A: Args + ?Sized>(&mut self, db: u32, args: &A) {
        if args.get(0).eq_ignore_ascii_case(b"XCLAIM") {
            self.note(db, args.get(1));
        }
    }

    /// Returns the streams of `slots`, by target and database.
    pub(crate) fn of(&self, slots: &Slots, routes: &Routes) -> BTreeMap<(usize, u32), Vec<Bytes>> {
        let mut found = BTreeMap::<_, Vec<_>>::new();
        for (db, key) in self.0.iter().filter(|(db, key)| slots.has_key(*db, key)) {
            if let Some(target) = routes.of(*db, key) {
                found.entry((target, *db)).or_default().push(key.clone());
            }
        }
        found
    }

    /// Drops the streams of slots that are no longer copied.
    pub(super) fn forget(&mut self, routes: &Routes) {
        self.0.retain(|(db, key)| routes.of(*db, key).is_some());
    }
}
