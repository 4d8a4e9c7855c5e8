//! Decodes an RDB file into batches of keys, in the forms in which commands take them.

mod layout;

use std::io::{self, BufRead, Write as _};
use std::ops::Range;

use codis_core::slot::SlotId;

use super::input::{Input, invalid};
use crate::copy::LARGE;
use crate::read::Kind;
use crate::slots::Slots;
use layout::{Dialect, Part};

/// A batch is full with so many bytes or words. It keeps a target busy for less than a millisecond.
const BATCH_BYTES: usize = 64 * 1024;
const BATCH_WORDS: usize = 1000;

static CRC: crc::Crc<u64> = crc::Crc::<u64>::new(&crc::CRC_64_REDIS);

const STRING: u8 = 0;
const SET: u8 = 2;
const HASH: u8 = 4;
const SORTED_SET: u8 = 5;
const FUNCTION: u8 = 245;
const MODULE_AUX: u8 = 247;
const IDLE: u8 = 248;
const FREQUENCY: u8 = 249;
const AUX: u8 = 250;
const RESIZE: u8 = 251;
const EXPIRES: u8 = 252;
const SELECT: u8 = 254;
const END: u8 = 255;

/// Keys with their values. All words share one buffer.
#[derive(Debug, Default)]
pub struct Batch {
    /// The keys.
    pub records: Vec<Record>,
    /// The number of keys in the file up to here, of all slots.
    pub keys_seen: u64,
    /// The file ends here.
    pub is_last: bool,
    bytes: Vec<u8>,
    words: Vec<Range<usize>>,
}

/// A key in a batch.
#[derive(Clone, Debug)]
pub struct Record {
    /// Its database.
    pub db: u32,
    /// Its slot.
    pub slot: SlotId,
    /// When it expires, in milliseconds since 1970.
    pub expires: Option<u64>,
    /// What its words are.
    pub form: Form,
    /// The key, and then its words.
    words: Range<usize>,
}

/// The form of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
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
    pub fn key(&self, record: &Record) -> &[u8] {
        &self.bytes[self.words[record.words.start].clone()]
    }

    /// The value of a record.
    pub fn words(&self, record: &Record) -> impl Iterator<Item = &[u8]> {
        let words = &self.words[record.words.start + 1..record.words.end];
        words.iter().map(|word| &self.bytes[word.clone()])
    }

    fn is_full(&self) -> bool {
        self.bytes.len() >= BATCH_BYTES || self.words.len() >= BATCH_WORDS
    }

    fn push<T>(&mut self, write: impl FnOnce(&mut Vec<u8>) -> io::Result<T>) -> io::Result<T> {
        let start = self.bytes.len();
        let written = write(&mut self.bytes)?;
        self.words.push(start..self.bytes.len());
        Ok(written)
    }
}

/// Decodes the keys of some slots.
#[derive(Debug)]
pub struct Decoder<R> {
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
    /// If it is a collection that continues in the next batch: the number of elements left.
    rest: Option<(Kind, u64)>,
}

impl<R: BufRead> Decoder<R> {
    /// Reads the header.
    pub fn new(reader: R, slots: Slots) -> io::Result<Self> {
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
            rest: None,
        })
    }

    /// The next batch.
    ///
    /// # Errors
    /// The file is cut short or damaged, or has an unknown type. The batches before are valid.
    pub fn batch(&mut self) -> io::Result<Batch> {
        let mut batch = Batch {
            bytes: Vec::with_capacity(BATCH_BYTES),
            words: Vec::with_capacity(BATCH_WORDS),
            ..Batch::default()
        };
        while !batch.is_full() {
            let first = batch.words.len();
            let form = if let Some((kind, left)) = self.rest.take() {
                batch.push(|out| out.write_all(&self.key))?;
                self.piece(&mut batch, kind, left, false)?
            } else if let Some(code) = self.next_key()? {
                batch.push(|out| out.write_all(&self.key))?;
                self.value(&mut batch, code)?
            } else {
                batch.is_last = true;
                break;
            };
            batch.records.push(Record {
                db: self.db,
                slot: self.slot,
                expires: self.expires,
                form,
                words: first..batch.words.len(),
            });
        }
        batch.keys_seen = self.keys_seen;
        Ok(batch)
    }

    /// Reads up to the value of the next key of the slots, and returns its type.
    fn next_key(&mut self) -> io::Result<Option<u8>> {
        self.expires = None;
        loop {
            let skipped: &[Part] = match self.input.byte()? {
                END => return Ok(None),
                SELECT => {
                    let db = self.input.number()?.try_into();
                    self.db = db.map_err(|_| invalid("no database has this number"))?;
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
                    self.key.clear();
                    self.input.string(&mut self.key)?;
                    self.keys_seen += 1;
                    self.slot = SlotId::of_key(&self.key);
                    if self.slots.contains(self.slot) {
                        return Ok(Some(code));
                    }
                    self.expires = None;
                    value
                }
            };
            layout::skip(&mut self.input, skipped)?;
        }
    }

    fn value(&mut self, batch: &mut Batch, code: u8) -> io::Result<Form> {
        let kind = match code {
            STRING => {
                let fits = batch.push(|out| self.input.string_up_to(LARGE as u64, out))?;
                return Ok(if fits { Form::String } else { Form::Omitted });
            }
            SET => Kind::Set,
            HASH => Kind::Hash,
            SORTED_SET => Kind::SortedSet,
            _ => return self.dump(batch, code),
        };
        match self.input.number()? {
            0 => Ok(Form::Omitted),
            elements => self.piece(batch, kind, elements, true),
        }
    }

    /// `DUMP` gives the bytes of the file, followed by its version and a checksum.
    fn dump(&mut self, batch: &mut Batch, code: u8) -> io::Result<Form> {
        let parts = layout::of(code, self.dialect)?;
        let Some(value) = self.input.record(LARGE, |it| layout::skip(it, parts))? else {
            return Ok(Form::Omitted);
        };
        batch.push(|out| {
            let start = out.len();
            out.push(code);
            out.extend(value);
            out.extend(self.version.to_le_bytes());
            out.write_all(&CRC.checksum(&out[start..]).to_le_bytes())
        })?;
        Ok(Form::Dump)
    }

    /// Reads at least one element, and more until the batch is full.
    fn piece(
        &mut self,
        batch: &mut Batch,
        kind: Kind,
        mut left: u64,
        is_first: bool,
    ) -> io::Result<Form> {
        loop {
            batch.push(|out| self.input.string(out))?;
            match kind {
                Kind::Set => {}
                Kind::Hash | Kind::ExpiringHash => batch.push(|out| self.input.string(out))?,
                Kind::SortedSet => {
                    let score = f64::from_le_bytes(self.input.array()?);
                    batch.push(|out| write!(out, "{score:e}"))?;
                    // `ZADD` takes the score first.
                    let last = batch.words.len() - 1;
                    batch.words.swap(last - 1, last);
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
