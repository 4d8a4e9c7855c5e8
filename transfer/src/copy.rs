//! Turns answers of the source into commands for the targets.

mod large;
mod snapshot;

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use codis_core::resp::Value;

use crate::ledger::{Clock, Ledger};
use crate::read::{Answer, Keys, Read};
use crate::target::Target;

/// A larger collection is read in pieces: a smaller one blocks the source for 1 to 2 ms at most.
pub const LARGE: usize = 256 * 1024;
/// Limits for dumps that are read together.
const DUMP_KEYS: usize = 100;
const DUMP_BYTES: usize = 256 * 1024;
/// A value of this size in one command stops a server for some tens of milliseconds.
const BLOCKING: usize = 16 * 1024 * 1024;

/// An amount of copied data.
#[derive(Clone, Copy, Debug, Default)]
pub struct Copied {
    /// Keys that are copied completely.
    pub keys: u64,
    /// The length of their values.
    pub bytes: u64,
}

/// Processes answers. The log is applied up to the offset of each answer before it.
#[derive(Debug)]
pub struct Copy<'a> {
    /// Now.
    pub clock: Clock,
    /// Which keys are in sync.
    pub ledger: &'a mut Ledger,
    /// By number.
    pub targets: &'a mut [Target],
    /// Takes the next reads.
    pub todo: &'a mut VecDeque<Read>,
    /// Fields of a hash may have a TTL, which `HSCAN` does not show.
    pub has_field_ends: bool,
}

impl Copy<'_> {
    /// Queues the commands of an answer at the targets.
    ///
    /// # Errors
    /// The answer has another form than the read.
    pub fn take(&mut self, read: Read, answer: Answer) -> Result<Copied, &'static str> {
        let values = answer.values;
        match read {
            Read::Scan { .. } => Ok(Copied::default()),
            Read::Strings { keys, timed } => self.strings(keys, timed, values),
            Read::Sizes(keys) => {
                self.sizes(keys, &values);
                Ok(Copied::default())
            }
            Read::Dumps(keys) => self.dumps(&keys, values),
            Read::Piece { of, .. } => self.piece(of, values),
            Read::FieldTtls { of, fields, cursor } => self.field_ttls(of, &fields, cursor, &values),
            Read::Ranges { db, key, ranges } => self.ranges(db, key, &ranges, &values),
            Read::Elements { of, elements } => self.elements(of, &elements, &values),
        }
    }

    /// The target of a key. `None` if its slot stays, or if the key was written since the scan
    /// found it: then it is read separately.
    fn target_of(&self, keys: &Keys, key: &[u8]) -> Option<usize> {
        let target = self.ledger.routes.of(key)?;
        let is_read = !keys.is_found || !self.ledger.has(keys.db, key);
        is_read.then_some(target)
    }

    fn strings(
        &mut self,
        keys: Keys,
        timed: bool,
        values: Vec<Value>,
    ) -> Result<Copied, &'static str> {
        if !timed && self.ledger.has_forgotten {
            // One of them may have got a TTL, and the entry that shows it may be dropped.
            self.todo.push_back(Read::Strings { keys, timed: true });
            return Ok(Copied::default());
        }
        let mut values = values.into_iter();
        let Some(Value::Array(Some(strings))) = values.next() else {
            return Err("MGET gave no list");
        };
        let mut copied = Copied::default();
        let mut others = Vec::new();
        let mut plain: BTreeMap<usize, Vec<Bytes>> = BTreeMap::new();
        let db = keys.db;
        for (key, value) in keys.keys.iter().zip(strings) {
            let ends_in = ends_in(values.next().filter(|_| timed).as_ref());
            let Some(target) = self.target_of(&keys, key) else {
                continue;
            };
            let Value::Bulk(Some(value)) = value else {
                others.push(key.clone());
                continue;
            };
            copied.keys += 1;
            copied.bytes += value.len() as u64;
            warn_if_blocking(key, &value);
            self.ledger.copied(self.clock, db, key, ends_in);
            match ends_in {
                None => plain
                    .entry(target)
                    .or_default()
                    .extend([key.clone(), value]),
                Some(millis) => {
                    let millis = millis.to_string();
                    let set = [&b"SET"[..], key, &value, b"PX", millis.as_bytes()];
                    self.targets[target].push(db, &set);
                }
            }
        }
        for (target, pairs) in plain {
            let command: Vec<&[u8]> = std::iter::once(&b"MSET"[..])
                .chain(pairs.iter().map(AsRef::as_ref))
                .collect();
            self.targets[target].push(db, &command);
        }
        if !others.is_empty() {
            let keys = Keys {
                keys: others,
                ..keys
            };
            self.todo.push_back(Read::Sizes(keys));
        }
        Ok(copied)
    }

    fn sizes(&mut self, keys: Keys, values: &[Value]) {
        let (db, is_found) = (keys.db, keys.is_found);
        let (mut batch, mut bytes) = (Vec::new(), 0);
        for (key, answers) in keys.keys.iter().zip(values.chunks(2)) {
            let Some(target) = self.target_of(&keys, key) else {
                continue;
            };
            // `MEMORY USAGE` is unknown before Redis 4.
            let size = answers.first().and_then(Value::as_int).unwrap_or(0);
            let size = usize::try_from(size).unwrap_or(0);
            let kind = answers.get(1).and_then(Value::as_str).unwrap_or_default();
            if size > LARGE && self.divide(db, key, kind) {
                self.targets[target].push(db, &[&b"DEL"[..], key]);
                continue;
            }
            batch.push(key.clone());
            bytes += size;
            if batch.len() >= DUMP_KEYS || bytes >= DUMP_BYTES {
                let keys = std::mem::take(&mut batch);
                bytes = 0;
                self.todo
                    .push_back(Read::Dumps(Keys { db, keys, is_found }));
            }
        }
        if !batch.is_empty() {
            let keys = batch;
            self.todo
                .push_back(Read::Dumps(Keys { db, keys, is_found }));
        }
    }

    fn dumps(&mut self, keys: &Keys, values: Vec<Value>) -> Result<Copied, &'static str> {
        let mut copied = Copied::default();
        let mut values = values.into_iter();
        for key in &keys.keys {
            let (Some(dump), Some(time)) = (values.next(), values.next()) else {
                return Err("DUMP has too few answers");
            };
            let Some(target) = self.target_of(keys, key) else {
                continue;
            };
            let ends_in = ends_in(Some(&time));
            let dump = match dump {
                Value::Bulk(dump) => dump,
                Value::Null => None,
                _ => return Err("DUMP gave no value"),
            };
            let Some(dump) = dump else {
                // A late replica hides a key whose TTL the master has extended in time. So the key
                // counts as one that expires now, and is read again after its next command.
                self.ledger.copied(self.clock, keys.db, key, Some(0));
                self.targets[target].push(keys.db, &[&b"DEL"[..], key]);
                continue;
            };
            self.ledger.copied(self.clock, keys.db, key, ends_in);
            copied.keys += 1;
            copied.bytes += dump.len() as u64;
            warn_if_blocking(key, &dump);
            let millis = ends_in.unwrap_or(0).to_string();
            let restore = [&b"RESTORE"[..], key, millis.as_bytes(), &dump, b"REPLACE"];
            self.targets[target].push(keys.db, &restore);
        }
        Ok(copied)
    }
}

/// The TTL in an answer to `PTTL`, at least 1 ms: `SET ... PX 0` is refused.
fn ends_in(answer: Option<&Value>) -> Option<u64> {
    let millis = answer?.as_int()?;
    u64::try_from(millis).ok().map(|millis| millis.max(1))
}

fn warn_if_blocking(key: &[u8], value: &[u8]) {
    if value.len() >= BLOCKING {
        tracing::warn!(
            key = %key.escape_ascii(),
            bytes = value.len(),
            "a large key is copied in one piece, and clients of both servers wait meanwhile: \
             trim or split it before its slot moves again"
        );
    }
}
