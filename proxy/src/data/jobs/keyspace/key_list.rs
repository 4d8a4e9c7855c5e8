//! The keys in a reply to `KEYS` or `SCAN`. They stay encoded, because a million decoded keys would
//! take ten times the memory.

use bytes::Bytes;
use codis_core::resp::{ReplyScanner, write_array, write_bulk};

use super::{accepted, bad_reply, parse, parse_number};
use crate::data::backend::link::REPLY_LIMITS;
use crate::data::jobs::{Answer, elements};
use crate::data::reply::Failure;

/// The elements of an array of keys.
#[derive(Debug, Default)]
pub(super) struct KeyList {
    len: usize,
    encoded: Vec<u8>,
}

impl KeyList {
    pub(super) const fn len(&self) -> usize {
        self.len
    }

    /// Appends the keys of an encoded array for which `keep` holds.
    pub(super) fn extend(
        &mut self,
        array: &[u8],
        keep: impl Fn(&[u8]) -> bool,
    ) -> Result<(), Failure> {
        let body = after_header(b'*', array).ok_or_else(bad_reply)?;
        for element in split(body) {
            let key = after_header(b'$', element).and_then(|it| it.strip_suffix(b"\r\n"));
            if keep(key.ok_or_else(bad_reply)?) {
                self.encoded.extend_from_slice(element);
                self.len += 1;
            }
        }
        Ok(())
    }

    /// Returns one key as a reply.
    pub(super) fn get(&self, index: usize) -> Option<Bytes> {
        split(&self.encoded).nth(index).map(Bytes::copy_from_slice)
    }

    /// Returns the reply to `KEYS`.
    pub(crate) fn into_array(self) -> Bytes {
        self.into_reply(Vec::new())
    }

    /// Returns the reply to `SCAN`.
    pub(crate) fn into_page(self, cursor: u64) -> Bytes {
        let mut start = Vec::new();
        write_array(&mut start, 2);
        write_bulk(&mut start, cursor.to_string().as_bytes());
        self.into_reply(start)
    }

    fn into_reply(mut self, mut start: Vec<u8>) -> Bytes {
        write_array(&mut start, self.len);
        self.encoded.splice(..0, start);
        self.encoded.into()
    }
}

/// Returns the cursor and the encoded array of keys in a server's reply to `SCAN`.
pub(super) fn split_page(answer: Answer) -> Result<(u64, Bytes), Failure> {
    let page = elements(&accepted(answer)?).unwrap_or_default();
    let [cursor, keys] = <[Bytes; 2]>::try_from(page).map_err(|_| bad_reply())?;
    let cursor = parse(Ok(cursor))?.as_bytes().and_then(parse_number);
    Ok((cursor.ok_or_else(bad_reply)?, keys))
}

/// Returns what follows the first line of a value of type `kind`.
fn after_header(kind: u8, value: &[u8]) -> Option<&[u8]> {
    let rest = value.strip_prefix(&[kind])?;
    Some(&rest[rest.iter().position(|byte| *byte == b'\n')? + 1..])
}

/// Iterates over consecutive encoded values.
fn split(mut values: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let len = ReplyScanner::new(REPLY_LIMITS).scan(values).ok()??;
        values.split_off(..len)
    })
}
