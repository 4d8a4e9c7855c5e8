//! Turns replies of the source into commands for the targets.

mod large;
mod snapshot;
mod whole;

use std::collections::{BTreeMap, HashSet, VecDeque};

use bytes::Bytes;
use codis_core::resp::Value;

use crate::caveats::{Accepted, Caveat};
use crate::features::Features;
use crate::format;
use crate::ledger::{Clock, Ledger};
use crate::manifest::Manifest;
use crate::obstacle::Unsupported;
use crate::read::{Aspect, Keys, Outline, Read, command};
use crate::snapshot::rdb::may_have_disputed;
use crate::target::Argument::Word;
use crate::target::{Target, Write};

/// A larger key is read in pieces: a smaller one blocks the source for 1 to 2 ms at most.
pub(crate) const LARGE: usize = 256 * 1024;
/// The same for a cache, where only a key in one piece keeps its age.
const LARGE_WITH_AGE: usize = 4 * 1024 * 1024;
/// The same for an import into a cache, whose clients could see the pieces.
const LARGE_IF_SERVED: usize = 128 * 1024 * 1024;
/// The memory of keys that are read together.
const BATCH_BYTES: usize = 256 * 1024;
/// Dumps that are read together.
const DUMP_KEYS: usize = 100;
/// The assumed size of a key at a server that cannot report sizes.
const UNKNOWN_BYTES: usize = 4096;
/// The TTL of a key or field that does not exist.
const GONE: Value = Value::Integer(-2);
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

/// Processes replies. The replication stream must be applied up to the offset of each reply.
#[derive(Debug)]
pub(crate) struct Copy<'a> {
    /// The current time.
    pub clock: Clock,
    /// Which keys are in sync.
    pub ledger: &'a mut Ledger,
    /// The targets, by index.
    pub targets: &'a mut [Target],
    /// Receives the follow-up reads.
    pub todo: &'a mut VecDeque<Read>,
    /// The features of the source.
    pub features: Features,
    pub accepted: &'a Accepted,
    /// The keys that may be deleted at the targets, if not all may.
    pub manifest: Option<&'a Manifest>,
    /// The arguments of the commands that were replicated during the read. The value of a key among
    /// them belongs to no known offset, and is read again.
    pub written: HashSet<Bytes>,
}

impl Copy<'_> {
    /// Queues the commands for a reply at the targets.
    ///
    /// # Errors
    /// The reply does not match the read.
    pub(crate) fn take(&mut self, read: Read, values: Vec<Value>) -> Result<Copied, &'static str> {
        match read {
            Read::Scan { .. } => {}
            Read::Keys(keys, Aspect::Size) => self.sizes(&keys, &values),
            Read::Keys(keys, Aspect::Type) => self.types(&keys, &values),
            Read::Keys(keys, Aspect::String) => return self.strings(keys, values),
            Read::Keys(keys, Aspect::Dump) => return self.dumps(&keys, values),
            Read::Whole(keys, outlines) => return self.wholes(&keys, outlines, &values),
            Read::Piece(of, piece) => return Ok(self.piece(of, piece, values)),
        }
        Ok(Copied::default())
    }

    /// Queues a read of some keys of a batch.
    fn read(&mut self, of: &Keys, keys: &[Bytes], aspect: Aspect) {
        let together = if aspect == Aspect::Dump {
            DUMP_KEYS
        } else {
            usize::MAX
        };
        let read = |keys: &[Bytes]| Read::Keys(of.with(keys.to_vec()), aspect);
        self.todo.extend(keys.chunks(together).map(read));
    }

    /// Returns the target of a key. `None` if its slot stays, or if the key was written since the
    /// scan found it: then it is read separately.
    fn target_of(&self, keys: &Keys, key: &[u8]) -> Option<usize> {
        let target = self.ledger.routes.of(keys.db, key)?;
        let is_read = !keys.is_found || !self.ledger.has(keys.db, key);
        is_read.then_some(target)
    }

    fn sizes(&mut self, keys: &Keys, sizes: &[Value]) {
        let whole_max = match (self.manifest, &keys.ages) {
            _ if self.features.needs_dumps => usize::MAX,
            (Some(_), _) if self.ledger.has_cache => LARGE_IF_SERVED,
            (_, Some(_)) => LARGE_WITH_AGE,
            _ => LARGE,
        };
        let Features {
            is_cluster,
            needs_dumps,
            ..
        } = self.features;
        let aspect = if is_cluster || needs_dumps || keys.ages.is_some() {
            Aspect::Dump
        } else {
            Aspect::String
        };
        let (mut large, mut batch, mut bytes) = (Vec::new(), Vec::new(), 0);
        for (key, size) in keys.keys.iter().zip(sizes) {
            let size = size.as_int().and_then(|size| size.try_into().ok());
            let size = size.unwrap_or(UNKNOWN_BYTES);
            if size > whole_max {
                large.push(key.clone());
                continue;
            }
            batch.push(key.clone());
            bytes += size;
            if bytes >= BATCH_BYTES {
                self.read(keys, &std::mem::take(&mut batch), aspect);
                bytes = 0;
            }
        }
        self.read(keys, &batch, aspect);
        self.read(keys, &large, Aspect::Type);
    }

    fn types(&mut self, keys: &Keys, types: &[Value]) {
        for (key, kind) in keys.keys.iter().zip(types) {
            let Some(target) = self.target_of(keys, key) else {
                continue;
            };
            if self.divide(target, (keys.db, key), kind.as_str().unwrap_or_default()) {
                let begin = |it: &mut Target| it.begin_pieces(keys.db, key);
                self.targets[target].guarded((keys.db, key), Write::Replace, begin);
            } else {
                self.read(keys, std::slice::from_ref(key), Aspect::Dump);
            }
        }
    }

    fn strings(&mut self, mut keys: Keys, values: Vec<Value>) -> Result<Copied, &'static str> {
        if !keys.is_timed && self.ledger.has_forgotten {
            // One of them may have received a TTL, and the entry that shows it may be dropped.
            keys.is_timed = true;
            self.todo.push_back(Read::Keys(keys, Aspect::String));
            return Ok(Copied::default());
        }
        let mut values = values.into_iter();
        let Some(Value::Array(Some(strings))) = values.next() else {
            return Err("unexpected reply to MGET");
        };
        let mut copied = Copied::default();
        let (mut others, mut again) = (Vec::new(), Vec::new());
        let mut plain: BTreeMap<usize, Vec<Bytes>> = BTreeMap::new();
        let db = keys.db;
        for (key, value) in keys.keys.iter().zip(strings) {
            let ends_in = ends_in(values.next().as_ref());
            let Some(target) = self.target_of(&keys, key) else {
                continue;
            };
            if self.written.contains(key) {
                again.push(key.clone());
                continue;
            }
            let Value::Bulk(Some(value)) = value else {
                others.push(key.clone());
                continue;
            };
            copied.keys += 1;
            copied.bytes += value.len() as u64;
            warn_if_blocking(key, value.len());
            self.ledger.copied(self.clock, db, key, ends_in);
            if ends_in.is_none() && !self.targets[target].keeps_existing() {
                plain
                    .entry(target)
                    .or_default()
                    .extend([key.clone(), value]);
            } else {
                self.targets[target].set(db, key, Word(&value), ends_in);
            }
        }
        for (target, pairs) in plain {
            self.targets[target].push(db, &command(&[b"MSET"], &pairs));
        }
        self.read(&keys, &again, Aspect::String);
        self.read(&keys, &others, Aspect::Dump);
        Ok(copied)
    }

    fn dumps(&mut self, keys: &Keys, values: Vec<Value>) -> Result<Copied, &'static str> {
        let mut copied = Copied::default();
        let (mut values, mut again) = (values.into_iter(), Vec::new());
        let mut refused = Vec::new();
        for key in &keys.keys {
            let (Some(dump), Some(time)) = (values.next(), values.next()) else {
                return Err("too few replies to DUMP");
            };
            let Some(target) = self.target_of(keys, key) else {
                continue;
            };
            if self.written.contains(key) {
                again.push(key.clone());
                continue;
            }
            let ends_in = ends_in(Some(&time));
            let bytes = dump.as_bytes().unwrap_or_default();
            self.ledger.streams.note_dump(keys.db, key, bytes);
            let dump = match dump {
                Value::Bulk(dump) => dump,
                Value::Null => None,
                // Another node has the key, and may have copied it to the same target.
                Value::Error(_) => {
                    self.ledger.copied(self.clock, keys.db, key, Some(0));
                    continue;
                }
                _ => return Err("unexpected reply to DUMP"),
            };
            let Some(mut dump) = dump else {
                // A late replica hides a key whose TTL the master has extended in time. So the key
                // counts as one that expires now, and is read again after its next command.
                self.ledger.copied(self.clock, keys.db, key, Some(0));
                let is_own = self.manifest.is_none_or(|it| it.has(keys.db, key));
                if is_own && self.targets[target].replacement().is_none() {
                    self.targets[target].push(keys.db, &[&b"DEL"[..], key]);
                }
                continue;
            };
            if self.needs_commands(target, (keys.db, key), &dump) {
                let Some(string) = format::portable_string(&dump) else {
                    refused.push((key.clone(), Outline::Unknown));
                    continue;
                };
                dump = string.into();
            }
            self.ledger.copied(self.clock, keys.db, key, ends_in);
            copied.keys += 1;
            copied.bytes += dump.len() as u64;
            warn_if_blocking(key, dump.len());
            let age = keys.ages.as_ref().and_then(|it| it.get(key)).copied();
            self.targets[target].restore(keys.db, key, Word(&dump), ends_in, age);
        }
        self.read(keys, &again, Aspect::Dump);
        self.read_whole(keys, refused);
        Ok(copied)
    }

    /// Returns true if a target cannot restore a dump. Ends its copies if the key has a caveat, or
    /// no commands can rebuild it.
    fn needs_commands(&mut self, target: usize, (db, key): (u32, &[u8]), dump: &[u8]) -> bool {
        let target = &mut self.targets[target];
        let caveat = format::module_type(dump).and_then(|name| Caveat::of_type(db, key, &name));
        if let Some(caveat) = caveat.filter(|it| !self.accepted.allows(it)) {
            target.stop_for(caveat);
        }
        let is_refused = format::version(dump).is_some_and(|it| target.refuses_format(it))
            || (target.features.misreads(self.features) && may_have_disputed(dump));
        if is_refused && self.features.needs_dumps {
            target.refuse(db, key, Unsupported::Dump);
        }
        is_refused
    }
}

/// Returns the TTL in a reply to `PTTL`, at least 1 ms: `SET ... PX 0` is refused. A key may have
/// expired since its value was read.
fn ends_in(answer: Option<&Value>) -> Option<u64> {
    match answer?.as_int()? {
        -1 => None,
        millis => Some(millis.max(1).unsigned_abs()),
    }
}

fn warn_if_blocking(key: &[u8], bytes: usize) {
    if bytes >= BLOCKING {
        tracing::warn!(
            key = %key.escape_ascii(),
            bytes,
            "a large key is copied in one piece, and clients of both servers wait meanwhile: \
             trim or split it before its slot migrates again"
        );
    }
}
