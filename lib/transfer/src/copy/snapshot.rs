//! Turns batches of a snapshot into commands for the targets.
//!
//! The replication stream was followed before the snapshot was made. So a key without an entry in
//! the ledger still has the value of the snapshot, or the replication stream will show a write,
//! after which it is read again.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::{Copied, Copy};
use crate::caveats::Caveat;
use crate::format;
use crate::read::{Aspect, Keys, Read};
use crate::slots::Slots;
use crate::snapshot::rdb::{Batch, Form, Record, may_have_disputed};
use crate::target::Argument::{self, Word};
use crate::target::Target;

impl Copy<'_> {
    /// Queues the keys of `slots` at the targets; `date` is that of the source.
    pub(crate) fn batch(&mut self, batch: &Batch, slots: &Slots, date: u64) -> Copied {
        let mut copied = Copied::default();
        let mut plain: BTreeMap<(usize, u32), Vec<Argument<'_>>> = BTreeMap::new();
        let mut unread: BTreeMap<u32, Vec<Bytes>> = BTreeMap::new();
        for record in batch.records.iter().filter(|it| slots.contains(it.slot)) {
            let (db, key) = (record.db, batch.key(record));
            let number = self.ledger.routes.get(record.slot);
            let Some(number) = number.filter(|_| !self.ledger.has(db, key)) else {
                continue;
            };
            // A key that has expired would delete the one that it replaces.
            if let Some(replacement) = self.targets.get(number).and_then(Target::replacement)
                && (record.expires.is_some_and(|at| at <= date) || !(replacement.filter)(db, key))
            {
                continue;
            }
            let is_last = !matches!(record.form, Form::Piece { is_last: false, .. });
            let is_unfit = |it: &Target| {
                it.refuses_format(batch.version)
                    || (it.features.misreads(self.features)
                        && may_have_disputed(batch.start_of(record)))
            };
            let is_refused = record.form == Form::Dump && {
                // The read of its dump stops at a key of an unknown module.
                let name = format::module_type(batch.start_of(record));
                let caveat = name.and_then(|it| Caveat::of_type(db, key, &it));
                caveat.is_some_and(|it| !self.accepted.allows(&it))
                    || is_unfit(&self.targets[number])
            };
            // After the ledger has dropped entries, any value of the snapshot may be outdated.
            if record.form == Form::Omitted || is_refused || self.ledger.has_forgotten {
                if is_last {
                    let key = Bytes::copy_from_slice(key);
                    unread.entry(db).or_default().push(key);
                }
                continue;
            }
            let is_plain = record.form == Form::String && record.expires.is_none();
            if is_plain && !self.targets[number].keeps_existing() {
                let command = plain.entry((number, db)).or_insert_with(|| {
                    let mut command = Vec::with_capacity(1 + 2 * batch.records.len());
                    command.push(Word(b"MSET"));
                    command
                });
                command.extend([Word(key), batch.value(record)]);
            } else {
                if record.form == Form::Dump {
                    let dump = batch.start_of(record);
                    self.ledger.streams.note_dump(db, key, dump);
                }
                push_record(&mut self.targets[number], batch, record, date);
            }
            copied.keys += u64::from(is_last);
            copied.bytes += record.bytes as u64;
        }
        for ((number, db), command) in plain {
            self.targets[number].push_arguments(db, &command);
        }
        for (db, keys) in unread {
            let keys = Keys {
                db,
                keys,
                is_found: true,
                is_timed: true,
                ages: None,
            };
            self.todo.push_back(Read::Keys(keys, Aspect::Size));
        }
        copied
    }
}

fn push_record(target: &mut Target, batch: &Batch, record: &Record, date: u64) {
    let (db, key, value) = (record.db, batch.key(record), batch.value(record));
    // A key that has expired gets 1 ms, as 0 would mean no TTL.
    let ttl_ms = record.expires.map(|at| at.saturating_sub(date).max(1));
    match record.form {
        Form::Omitted => {}
        Form::String => target.set(db, key, value, ttl_ms),
        Form::Dump => target.restore(db, key, value, ttl_ms, None),
        Form::Piece {
            kind,
            is_first,
            is_last,
        } => {
            if is_first {
                target.begin_pieces(db, key);
            }
            let name = target.name_for_pieces(key);
            target.push_arguments(db, &[Word(kind.put()), Word(&name), value]);
            match is_last {
                true => target.end_pieces(db, key, ttl_ms),
                false => target.note_piece(db, key),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{HashSet, VecDeque};

    use codis_core::slot::SlotId;

    use super::*;
    use crate::features::Features;
    use crate::ledger::{Clock, Ledger};
    use crate::snapshot::rdb::Decoder;

    #[test]
    fn a_key_that_may_have_been_written_never_gets_the_value_of_the_snapshot() {
        let mut ledger = Ledger::default();
        let slots = ledger.routes.slots(SlotId::all());
        for slot in SlotId::all() {
            ledger.routes.set(slot, Some(0));
        }
        ledger.mark_stale(0, b"a");
        ledger.has_forgotten = true;
        let file = b"REDIS0010\x00\x01a\x03old\x00\x01b\x03old\xff";
        let mut decoder = Decoder::new(&file[..], slots.clone()).unwrap();
        let mut todo = VecDeque::new();
        let mut copy = Copy {
            clock: Clock::default(),
            ledger: &mut ledger,
            targets: &mut [],
            todo: &mut todo,
            features: Features::default(),
            accepted: &crate::Accepted::All,
            manifest: None,
            written: HashSet::new(),
        };
        assert_eq!(copy.batch(&decoder.batch().unwrap(), &slots, 0).keys, 0);
        assert!(matches!(&todo[0], Read::Keys(keys, _) if keys.keys == ["b"]));
    }
}
