//! The envelope of a `DUMP` payload: the value, the version of its format, and a checksum.

use crc::{Crc, Table};

static CRC: Crc<u64, Table<16>> = Crc::<u64, Table<16>>::new(&crc::CRC_64_REDIS);
/// This byte ends an RDB file, so it is never the type of a value.
const NO_TYPE: u8 = 255;
const MODULE: u8 = 7;

/// Appends the version and the checksum to an encoded value.
pub(crate) fn seal(dump: &mut Vec<u8>, version: u16) {
    dump.extend(version.to_le_bytes());
    dump.extend(CRC.checksum(dump).to_le_bytes());
}

/// Returns the version of a dump.
pub(crate) fn version(dump: &[u8]) -> Option<u16> {
    let [low, high, ..] = *dump.last_chunk::<10>()?;
    Some(u16::from_le_bytes([low, high]))
}

/// Returns the name of the type of a module's value.
pub(crate) fn module_type(dump: &[u8]) -> Option<String> {
    const LETTERS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    // The id of the type has nine letters of six bits, and then the version of its encoding.
    let id = u64::from_be_bytes(*dump.strip_prefix(&[MODULE, 0x81])?.first_chunk()?);
    let letter = |place: u32| char::from(LETTERS[(id >> (58 - 6 * place)) as usize & 63]);
    Some((0..9).map(letter).collect())
}

/// Returns a dump that no server restores. The error shows whether the server reads the version.
pub(crate) fn probe(version: u16) -> Vec<u8> {
    let mut dump = vec![NO_TYPE];
    seal(&mut dump, version);
    dump
}

/// Returns the dump of a string in a version that all servers read. Other types have no such form.
pub(crate) fn portable_string(dump: &[u8]) -> Option<Vec<u8>> {
    const STRING: u8 = 0;
    const OLDEST: u16 = 6;
    let (value @ [STRING, ..], _) = dump.split_last_chunk::<10>()? else {
        return None;
    };
    let mut dump = value.to_vec();
    seal(&mut dump, OLDEST);
    Some(dump)
}
