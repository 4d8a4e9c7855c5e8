//! The layout of each type of value in an RDB file, as far as it shows where the value ends.

use std::io::{self, Read};

use crate::snapshot::input::{Input, invalid};
use Part::{Bytes, Module, Numbers, Repeated, Text};

/// A part of a value.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Part {
    /// A string, which may hold a whole listpack.
    Text,
    /// This many numbers.
    Numbers(u8),
    /// This many bytes.
    Bytes(u64),
    /// A count, and this many times these parts.
    Repeated(&'static [Part]),
    /// The id of a module, and its data, each datum behind its type.
    Module,
}

/// From type 22 on, Redis and Valkey assign the same numbers to different types.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Dialect {
    /// Also that of Valkey before version 9.
    Redis,
    /// Valkey from version 9 on.
    Valkey,
}

const DATE: Part = Bytes(8);
const SCORE: Part = Bytes(8);
const ENTRY_ID: Part = Bytes(16);
/// The listpacks of a stream, each behind its first id.
const ENTRIES: Part = Repeated(&[Text, Text]);
/// Entries that a group of consumers has not acknowledged, with their number of deliveries.
const PENDING: Part = Repeated(&[ENTRY_ID, DATE, Numbers(1)]);
const CONSUMERS: Part = Repeated(&[Text, DATE, Repeated(&[ENTRY_ID])]);
const CONSUMERS_7_2: Part = Repeated(&[Text, DATE, DATE, Repeated(&[ENTRY_ID])]);
const GROUPS_5_0: Part = Repeated(&[Text, Numbers(2), PENDING, CONSUMERS]);
const GROUPS_7_0: Part = Repeated(&[Text, Numbers(3), PENDING, CONSUMERS]);
const GROUPS_7_2: Part = Repeated(&[Text, Numbers(3), PENDING, CONSUMERS_7_2]);
/// Entries that `XNACK` released.
const RELEASED: Part = Repeated(&[ENTRY_ID]);
const GROUPS_8_8: Part = Repeated(&[Text, Numbers(3), PENDING, CONSUMERS_7_2, RELEASED]);
/// Idempotent producers, each with the ids of its messages.
const PRODUCERS: Part = Repeated(&[Text, Repeated(&[Text, Numbers(2)])]);

/// The parts of a type of value that servers write since Redis 6.2.
pub(crate) fn of(code: u8, dialect: Dialect) -> io::Result<&'static [Part]> {
    Ok(match (code, dialect) {
        // A string, or a small collection in one.
        (0 | 11..=13 | 16 | 17 | 20, _) => &[Text],
        // A set; a list of ziplists.
        (2 | 14, _) => &[Repeated(&[Text])],
        // A hash.
        (4, _) => &[Repeated(&[Text, Text])],
        // A sorted set.
        (5, _) => &[Repeated(&[Text, SCORE])],
        (7, _) => &[Module],
        // A list of listpacks.
        (18, _) => &[Repeated(&[Numbers(1), Text])],
        // Streams.
        (15, _) => &[ENTRIES, Numbers(3), GROUPS_5_0],
        (19, _) => &[ENTRIES, Numbers(8), GROUPS_7_0],
        (21, _) => &[ENTRIES, Numbers(8), GROUPS_7_2],
        (27, Dialect::Redis) => &[
            ENTRIES,
            Numbers(8),
            GROUPS_8_8,
            Numbers(2),
            PRODUCERS,
            Numbers(2),
        ],
        // Hashes whose fields expire.
        (22, Dialect::Valkey) => &[Repeated(&[Text, Text, DATE])],
        (24, Dialect::Redis) => &[DATE, Repeated(&[Numbers(1), Text, Text])],
        (25, Dialect::Redis) => &[DATE, Text],
        _ => return Err(invalid(format!("unknown type {code}"))),
    })
}

/// Reads past these parts.
pub(crate) fn skip(input: &mut Input<impl Read>, parts: &[Part]) -> io::Result<()> {
    parts.iter().try_for_each(|part| match *part {
        Text => input.skip_string(),
        Numbers(count) => (0..count).try_for_each(|_| input.number().map(drop)),
        Bytes(len) => input.skip(len),
        Repeated(parts) => (0..input.number()?).try_for_each(|_| skip(input, parts)),
        Module => skip_module(input),
    })
}

fn skip_module(input: &mut Input<impl Read>) -> io::Result<()> {
    input.number()?;
    loop {
        let datum = match input.number()? {
            0 => return Ok(()),
            1 | 2 => Numbers(1),
            3 => Bytes(4),
            4 => Bytes(8),
            5 => Text,
            code => return Err(invalid(format!("unknown opcode {code} in module data"))),
        };
        skip(input, &[datum])?;
    }
}
