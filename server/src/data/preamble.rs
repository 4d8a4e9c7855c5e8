//! Finds the end of the snapshot with which a single append-only file can begin.
//!
//! A snapshot does not state its size, and parsing it would need the format of each version and
//! module. But it ends with a mark and the checksum of all earlier bytes.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;

use super::{CHECKSUM, CRC};

const END: u8 = 0xff;
/// The start of the first command behind a snapshot.
const SELECT: &[u8] = b"*2\r\n$6\r\nSELECT\r\n";
const BLOCK: usize = 256 << 10;

/// Returns the offset of the first command, or `None` if the snapshot is damaged. From `written`
/// on, the file has only NUL bytes.
pub(super) fn end(file: &File, written: u64) -> io::Result<Option<u64>> {
    let len = file.metadata()?.len();
    let (mut digest, mut unchecked) = (CRC.digest(), None);
    let mut buffer = Vec::new();
    for start in (0..len).step_by(BLOCK) {
        let size = (len - start).min((BLOCK + CHECKSUM + SELECT.len()) as u64);
        buffer.resize(size as usize, 0);
        file.read_exact_at(&mut buffer, start)?;
        if start == 0 && !buffer.starts_with(b"REDIS") && !buffer.starts_with(b"VALKEY") {
            return Ok(Some(0));
        }
        let (block, mut digested) = (&buffer[..buffer.len().min(BLOCK)], 0);
        for after in memchr::memchr_iter(END, block).map(|it| it + 1) {
            let Some((stored, next)) = buffer[after..].split_first_chunk::<CHECKSUM>() else {
                break;
            };
            let end = start + (after + CHECKSUM) as u64;
            if end < written && !matches!(next, [b'*' | b'#', ..]) {
                continue;
            }
            digest.update(&block[digested..after]);
            digested = after;
            if digest.clone().finalize() == u64::from_le_bytes(*stored) {
                return Ok(Some(end));
            }
            // A server with `rdbchecksum no` writes 0.
            let shown = written.saturating_sub(end).min(SELECT.len() as u64);
            if *stored == [0; CHECKSUM] && next.starts_with(&SELECT[..shown as usize]) {
                unchecked.get_or_insert(end);
            }
        }
        digest.update(&block[digested..]);
    }
    Ok(unchecked.or((len == 0).then_some(0)))
}
