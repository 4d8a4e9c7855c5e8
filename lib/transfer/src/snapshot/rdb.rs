//! Decodes an RDB file into batches of keys, in the forms in which commands take them.

mod layout;

use std::io::{self, Read, Write as _};
use std::ops::Range;

use codis_core::resp::write_bulk;
use codis_core::server_version::DISPUTED_LENGTHS;
use codis_core::slot::SlotId;

use super::input::{Input, invalid};
use crate::copy::LARGE;
use crate::format;
use crate::read::Kind;
use crate::slots::Slots;
use crate::target::Argument;
use layout::{Dialect, Part};

/// A batch is full with this many bytes or words. It keeps a target busy for less than a
/// millisecond.
const BATCH_BYTES: usize = 64 * 1024;
const BATCH_WORDS: usize = 1000;

const STRING: u8 = 0;
const SET: u8 = 2;
const HASH: u8 = 4;
const SORTED_SET: u8 = 5;
const FUNCTION: u8 = 245;
const MODULE_AUX: u8 = 247;
const IDLE: u8 = 248;
const FREQUENCY: u8 = 249;
pub(super) const AUX: u8 = 250;
const RESIZE: u8 = 251;
const EXPIRES: u8 = 252;
const SELECT: u8 = 254;
const END: u8 = 255;

/// Keys with their values, in one buffer. The words of a value are encoded as bulk strings, so that
/// a command takes all of them in one copy.
#[derive(Debug, Default)]
pub(crate) struct Batch {
    /// The keys.
    pub records: Vec<Record>,
    /// The number of keys in the file up to here, of all slots.
    pub keys_seen: u64,
    /// The file ends here.
    pub is_last: bool,
    /// The version of the file, and of the dumps in this batch.
    pub version: u16,
    bytes: Vec<u8>,
    words: usize,
}

/// A key in a batch.
#[derive(Clone, Debug)]
pub(crate) struct Record {
    /// Its database.
    pub db: u32,
    /// Its slot.
    pub slot: SlotId,
    /// When it expires, in milliseconds since 1970.
    pub expires: Option<u64>,
    /// What its words are.
    pub form: Form,
    /// The length of its words before they are encoded.
    pub bytes: usize,
    key: Range<usize>,
    value: Range<usize>,
    words: usize,
}

/// The form of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Form {
    /// One word for `SET`.
    String,
    /// One word for `RESTORE`.
    Dump,
    /// Elements of a collection, as arguments of the command that adds them.
    Piece {
        /// The type of the collection.
        kind: Kind,
        /// No piece came before.
        is_first: bool,
        /// No piece follows.
        is_last: bool,
    },
    /// None: the value is too large for one command.
    Omitted,
}

impl Batch {
    /// The key of a record.
    pub(crate) fn key(&self, record: &Record) -> &[u8] {
        &self.bytes[record.key.clone()]
    }

    /// The value of a record.
    pub(crate) fn value(&self, record: &Record) -> Argument<'_> {
        Argument::Encoded {
            words: record.words,
            bytes: &self.bytes[record.value.clone()],
        }
    }

    /// Returns the first word of the value of a record, and what follows it.
    pub(crate) fn start_of(&self, record: &Record) -> &[u8] {
        let mut parts = self.bytes[record.value.clone()].splitn(2, |it| *it == b'\n');
        parts.nth(1).unwrap_or_default()
    }

    const fn is_full(&self) -> bool {
        self.bytes.len() >= BATCH_BYTES || self.words >= BATCH_WORDS
    }

    /// Adds a word to the value of a record that is not in the list yet.
    #[inline]
    fn push(&mut self, record: &mut Record, word: &[u8]) {
        write_bulk(&mut self.bytes, word);
        self.words += 1;
        record.value.end = self.bytes.len();
        record.words += 1;
        record.bytes += word.len();
    }
}

/// Returns true if a dump may have a listpack with an element of one of the [`DISPUTED_LENGTHS`].
pub(crate) fn may_have_disputed(dump: &[u8]) -> bool {
    let [code @ (15..=21 | 25..=27 | 29), value @ ..] = dump else {
        return false;
    };
    let mut input = Input::with_capacity(value.len(), value);
    let read = layout::of(*code, Dialect::Redis).and_then(|it| layout::skip(&mut input, it));
    read.is_err() || input.longest > DISPUTED_LENGTHS[0] as u64
}

/// Decodes the keys of some slots.
#[derive(Debug)]
pub(crate) struct Decoder<R> {
    input: Input<R>,
    slots: Slots,
    dialect: Dialect,
    version: u16,
    keys_seen: u64,
    db: u32,
    /// The current key.
    key: Vec<u8>,
    slot: SlotId,
    expires: Option<u64>,
    /// Room for a word that is put together, or read ahead of its turn.
    word: Vec<u8>,
    /// If it is a collection that continues in the next batch: the number of elements left.
    rest: Option<(Kind, u64)>,
}

impl<R: Read> Decoder<R> {
    /// Reads the header.
    pub(crate) fn new(reader: R, slots: Slots) -> io::Result<Self> {
        let mut input = Input::new(reader);
        let header = input.array::<9>()?;
        let header = String::from_utf8_lossy(&header);
        let (dialect, version) = [("REDIS", Dialect::Redis), ("VALKEY", Dialect::Valkey)]
            .into_iter()
            .find_map(|(name, dialect)| Some((dialect, header.strip_prefix(name)?.parse().ok()?)))
            .ok_or_else(|| invalid(format!("unknown format {header:?}")))?;
        Ok(Self {
            input,
            slots,
            dialect,
            version,
            keys_seen: 0,
            db: 0,
            key: Vec::new(),
            slot: SlotId::default(),
            expires: None,
            word: Vec::new(),
            rest: None,
        })
    }

    /// The next batch.
    ///
    /// # Errors
    /// The file is cut short or damaged, or has an unknown type. The batches before are valid.
    pub(crate) fn batch(&mut self) -> io::Result<Batch> {
        let mut batch = Batch {
            records: Vec::with_capacity(BATCH_WORDS / 2),
            // The last word may end beyond the limit.
            bytes: Vec::with_capacity(BATCH_BYTES + BATCH_BYTES / 4),
            version: self.version,
            ..Batch::default()
        };
        while !batch.is_full() {
            let mut record;
            if let Some((kind, left)) = self.rest.take() {
                record = self.begin_record(&mut batch);
                record.form = self.piece(&mut batch, &mut record, (kind, left), false)?;
            } else if let Some(code) = self.next_key()? {
                record = self.begin_record(&mut batch);
                record.form = self.value(&mut batch, &mut record, code)?;
            } else {
                batch.is_last = true;
                break;
            }
            batch.records.push(record);
        }
        batch.keys_seen = self.keys_seen;
        Ok(batch)
    }

    /// The current key, without a value.
    fn begin_record(&self, batch: &mut Batch) -> Record {
        let start = batch.bytes.len();
        batch.bytes.extend_from_slice(&self.key);
        batch.words += 1;
        let end = batch.bytes.len();
        Record {
            db: self.db,
            slot: self.slot,
            expires: self.expires,
            form: Form::Omitted,
            bytes: 0,
            key: start..end,
            value: end..end,
            words: 0,
        }
    }

    /// Reads up to the value of the next key of the slots, and returns its type.
    fn next_key(&mut self) -> io::Result<Option<u8>> {
        self.expires = None;
        loop {
            let skipped: &[Part] = match self.input.byte()? {
                END => return Ok(None),
                SELECT => {
                    let db = self.input.number()?.try_into();
                    self.db = db.map_err(|_| invalid("invalid database number"))?;
                    continue;
                }
                EXPIRES => {
                    let date = i64::from_le_bytes(self.input.array()?);
                    self.expires = Some(date.try_into().unwrap_or(0));
                    continue;
                }
                RESIZE => &[Part::Numbers(2)],
                AUX => &[Part::Text, Part::Text],
                FREQUENCY => &[Part::Bytes(1)],
                IDLE => &[Part::Numbers(1)],
                MODULE_AUX => &[Part::Module],
                FUNCTION => &[Part::Text],
                code => {
                    let value = layout::of(code, self.dialect)?;
                    let key = self.input.string()?;
                    self.keys_seen += 1;
                    self.slot = self.slots.slot_of(self.db, key);
                    if self.slots.contains(self.slot) {
                        key.clone_into(&mut self.key);
                        return Ok(Some(code));
                    }
                    self.expires = None;
                    value
                }
            };
            layout::skip(&mut self.input, skipped)?;
        }
    }

    fn value(&mut self, batch: &mut Batch, record: &mut Record, code: u8) -> io::Result<Form> {
        let kind = match code {
            STRING => {
                let Some(string) = self.input.string_up_to(LARGE)? else {
                    return Ok(Form::Omitted);
                };
                batch.push(record, string);
                return Ok(Form::String);
            }
            SET => Kind::Set,
            HASH => Kind::Hash,
            SORTED_SET => Kind::SortedSet,
            _ => return self.dump(batch, record, code),
        };
        match self.input.number()? {
            0 => Ok(Form::Omitted),
            elements => self.piece(batch, record, (kind, elements), true),
        }
    }

    /// `DUMP` returns the bytes of the file, followed by its version and a checksum.
    fn dump(&mut self, batch: &mut Batch, record: &mut Record, code: u8) -> io::Result<Form> {
        let parts = layout::of(code, self.dialect)?;
        let Some(value) = self.input.record(LARGE, |it| layout::skip(it, parts))? else {
            return Ok(Form::Omitted);
        };
        let dump = &mut self.word;
        dump.clear();
        dump.push(code);
        dump.extend_from_slice(value);
        format::seal(dump, self.version);
        batch.push(record, dump);
        Ok(Form::Dump)
    }

    /// Reads at least one of the elements that are left, and more until the batch is full.
    fn piece(
        &mut self,
        batch: &mut Batch,
        record: &mut Record,
        (kind, mut left): (Kind, u64),
        is_first: bool,
    ) -> io::Result<Form> {
        loop {
            match kind {
                Kind::Set | Kind::ExpiringSet => batch.push(record, self.input.string()?),
                Kind::Hash | Kind::ExpiringHash => {
                    batch.push(record, self.input.string()?);
                    batch.push(record, self.input.string()?);
                }
                // `ZADD` takes the score first.
                Kind::SortedSet => {
                    self.input.string()?.clone_into(&mut self.word);
                    let member_len = self.word.len();
                    write!(self.word, "{:e}", f64::from_le_bytes(self.input.array()?))?;
                    let (member, score) = self.word.split_at(member_len);
                    batch.push(record, score);
                    batch.push(record, member);
                }
            }
            left -= 1;
            let is_last = left == 0;
            if is_last || batch.is_full() {
                self.rest = (!is_last).then_some((kind, left));
                return Ok(Form::Piece {
                    kind,
                    is_first,
                    is_last,
                });
            }
        }
    }
}

#[cfg(test)]
mod tests;
