//! Answers to `SCAN`. Most keys of a scan may be dropped, so no value is built for them.

use bytes::Bytes;
use codis_core::resp::Value;

use crate::error::Error;
use crate::link::{Link, broken};

/// `COUNT` of a scan whose keys are collected.
const COLLECT_COUNT: &str = "1000";

/// One answer.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Page {
    /// The cursor of the next page; `0` after the last.
    pub cursor: String,
    /// The keys that are wanted.
    pub keys: Vec<Bytes>,
    /// The number of all its keys.
    pub found: usize,
}

impl Page {
    /// Scans `count` keys from a cursor.
    pub(crate) async fn call(
        link: &mut Link,
        (cursor, count): (&str, &str),
        is_wanted: impl Fn(&[u8]) -> bool,
    ) -> Result<Self, Error> {
        link.push(&["SCAN", cursor, "COUNT", count]);
        link.flush().await?;
        Self::receive(link, is_wanted).await
    }

    /// Reads the next reply. Anything but a page is an error, because treating it as an empty page
    /// would end the scan too early.
    pub(crate) async fn receive(
        link: &mut Link,
        is_wanted: impl Fn(&[u8]) -> bool,
    ) -> Result<Self, Error> {
        let reply = link.receive_encoded().await?;
        Self::parse(&reply, is_wanted).ok_or_else(|| {
            let value = Value::of_reply(&reply).ok().flatten();
            match value.as_ref().and_then(Value::as_error) {
                Some(text) => link.refused("SCAN", &text),
                None => broken(link.addr(), &"unexpected reply to SCAN"),
            }
        })
    }

    fn parse(reply: &Bytes, is_wanted: impl Fn(&[u8]) -> bool) -> Option<Self> {
        let mut rest = reply.strip_prefix(b"*2\r\n")?;
        let cursor = str::from_utf8(bulk(&mut rest)?).ok()?.to_owned();
        let (found, mut keys) = (length(&mut rest, b'*')?, Vec::new());
        for _ in 0..found {
            let key = bulk(&mut rest)?;
            if is_wanted(key) {
                keys.push(reply.slice_ref(key));
            }
        }
        Some(Self {
            cursor,
            keys,
            found,
        })
    }
}

/// Returns the wanted keys of the selected database, or `None` if it has more than `max` keys.
pub(crate) async fn collect(
    link: &mut Link,
    max: usize,
    is_wanted: impl Fn(&[u8]) -> bool,
) -> Result<Option<Vec<Bytes>>, Error> {
    let (mut cursor, mut keys, mut found) = ("0".to_owned(), Vec::new(), 0);
    while found <= max {
        let page = Page::call(link, (&cursor, COLLECT_COUNT), &is_wanted).await?;
        keys.extend(page.keys);
        if page.cursor == "0" {
            return Ok(Some(keys));
        }
        (cursor, found) = (page.cursor, found + page.found);
    }
    Ok(None)
}

fn length(rest: &mut &[u8], kind: u8) -> Option<usize> {
    let (mut digits, mut len) = (rest.strip_prefix(&[kind])?, 0_usize);
    while let [digit @ b'0'..=b'9', after @ ..] = digits {
        len = len.checked_mul(10)?.checked_add((digit - b'0').into())?;
        digits = after;
    }
    *rest = digits.strip_prefix(b"\r\n")?;
    Some(len)
}

fn bulk<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let len = length(rest, b'$')?;
    let (bytes, after) = rest.split_at_checked(len)?;
    *rest = after.strip_prefix(b"\r\n")?;
    Some(bytes)
}

#[cfg(test)]
mod tests {
    use codis_core::rng::SplitMix64;

    use super::*;

    #[test]
    fn a_page_has_the_wanted_keys_and_a_part_of_it_is_none() {
        for seed in 0..100 {
            let mut dice = SplitMix64::new(seed);
            let mut key = |len| {
                (0..len)
                    .map(|_| b"\r\n$*1"[dice.next_u64() as usize % 5])
                    .collect()
            };
            let mut keys: Vec<Bytes> = (0..seed % 15).map(&mut key).collect();
            let list = Value::array(keys.iter().cloned().map(Value::bulk));
            let (cursor, found) = (seed.to_string(), keys.len());
            let reply = Value::array([Value::bulk(cursor.clone()), list]).to_bytes();
            let is_wanted = |key: &[u8]| !key.starts_with(b"1");
            keys.retain(|key| is_wanted(key));
            assert_eq!(
                Page::parse(&reply, is_wanted),
                Some(Page {
                    cursor,
                    keys,
                    found
                })
            );
            for len in 0..reply.len() {
                assert_eq!(Page::parse(&reply.slice(..len), is_wanted), None);
            }
        }
    }
}
