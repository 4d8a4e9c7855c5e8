//! Compares the keys of a server with those of others.

mod hyperloglog;

use std::collections::BTreeMap;
use std::time::Instant;

use bytes::Bytes;
use codis_core::pins::Pins;
use codis_core::resp::Value;
use codis_core::slot::SlotId;
use codis_runtime::peer::Login;

use crate::error::Error;
use crate::link::Link;
use crate::scan::Page;
use crate::slots::slot_of;
use crate::sweep::databases;

const SCAN_COUNT: &str = "1000";
/// Of larger values only the length is compared.
const WHOLE_MAX: i64 = 1024 * 1024;
/// Milliseconds by which the clocks of two servers, and so the TTLs of a key, may differ.
const CLOCK_SKEW_MAX: i64 = 1000;
/// Milliseconds by which a copy may outlive its key: its TTL starts when the target runs the write,
/// and each of the reads in flight may wait for a slow target.
const COPY_DELAY_MAX: i64 = 30_000;
/// The replies to `PTTL` for a key without a TTL, and for a missing key.
const PERSISTENT: i64 = -1;
const MISSING: i64 = -2;
/// Keys that are listed by name.
const NAMED_MAX: usize = 10;

/// The result of a comparison.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Comparison {
    /// Keys of the source.
    pub keys: u64,
    /// Keys that the targets have as well.
    pub found: u64,
    /// Keys whose values were compared.
    pub compared: u64,
    /// How many of these differ.
    pub different: u64,
    /// Examples of keys that are missing or differ.
    pub named: Vec<String>,
}

/// [`compare_pinned`] for a product without pins.
///
/// # Errors
/// A server cannot be reached.
pub async fn compare(
    source: (&str, &Login),
    targets: (&BTreeMap<SlotId, String>, &Login),
    every: u64,
    progress: impl FnMut(&Comparison),
) -> Result<Comparison, Error> {
    compare_pinned(source, targets, &Pins::default(), every, progress).await
}

/// Compares all keys of a source with the targets of their slots, and the value of every
/// `every`-th key.
///
/// # Errors
/// A server cannot be reached.
pub async fn compare_pinned(
    (source, login): (&str, &Login),
    (targets, target_login): (&BTreeMap<SlotId, String>, &Login),
    pins: &Pins,
    every: u64,
    mut progress: impl FnMut(&Comparison),
) -> Result<Comparison, Error> {
    let mut comparison = Comparison::default();
    let mut source = Link::open(source, login).await?;
    let mut links = BTreeMap::new();
    for addr in targets.values() {
        if !links.contains_key(addr) {
            let link = Link::open(addr, target_login).await?;
            links.insert(addr.clone(), link);
        }
    }
    for (db, _) in databases(&mut source).await? {
        let select = ["SELECT", &db.to_string()];
        source.call(&select).await?;
        for link in links.values_mut() {
            link.call(&select).await?;
        }
        let mut cursor = "0".to_owned();
        loop {
            let page = Page::call(&mut source, (&cursor, SCAN_COUNT), |_| true).await?;
            let target = |key: Bytes| Some((targets.get(&slot_of(pins, db, &key))?, key));
            let keys = page.keys.into_iter().filter_map(target).collect();
            let keys = exist(&mut links, keys).await?;
            for (key, addr, is_there) in keys {
                if let Some(link) = links.get_mut(addr) {
                    let of = (&key[..], is_there);
                    comparison.look(&mut source, link, of, every).await?;
                }
            }
            progress(&comparison);
            cursor = page.cursor;
            if cursor == "0" {
                break;
            }
        }
    }
    Ok(comparison)
}

/// Keys with their targets, and whether these have them.
async fn exist<'a>(
    links: &mut BTreeMap<String, Link>,
    keys: Vec<(&'a String, Bytes)>,
) -> Result<Vec<(Bytes, &'a String, bool)>, Error> {
    for (addr, key) in &keys {
        if let Some(link) = links.get_mut(*addr) {
            link.push(&[&b"EXISTS"[..], key]);
        }
    }
    for link in links.values_mut() {
        link.flush().await?;
    }
    let mut found = Vec::with_capacity(keys.len());
    for (addr, key) in keys {
        if let Some(link) = links.get_mut(addr) {
            let is_there = link.reply().await?.as_int() == Some(1);
            found.push((key, addr, is_there));
        }
    }
    Ok(found)
}

impl Comparison {
    async fn look(
        &mut self,
        source: &mut Link,
        target: &mut Link,
        (key, is_there): (&[u8], bool),
        every: u64,
    ) -> Result<(), Error> {
        if !is_there {
            if !is_expiring(ttl(source, key).await?, CLOCK_SKEW_MAX) {
                self.keys += 1;
                self.name(key, "is missing");
            }
            return Ok(());
        }
        self.keys += 1;
        self.found += 1;
        if !self.keys.is_multiple_of(every.max(1)) {
            return Ok(());
        }
        self.compared += 1;
        // A field of a hash may expire between the two reads, so a difference is confirmed.
        if !is_equal(source, target, key).await? && !is_equal(source, target, key).await? {
            self.different += 1;
            self.name(key, "differs");
        }
        Ok(())
    }

    fn name(&mut self, key: &[u8], how: &str) {
        if self.named.len() < NAMED_MAX {
            self.named.push(format!("{} {how}", key.escape_ascii()));
        }
    }
}

/// Returns true if both servers have the same value and TTL, or the key is about to expire.
async fn is_equal(source: &mut Link, target: &mut Link, key: &[u8]) -> Result<bool, Error> {
    // Redis 3.2 cannot say how large a key is.
    let is_large = size(source, key).await?.max(size(target, key).await?) > WHOLE_MAX;
    let began = Instant::now();
    let (value, ttl) = content(source, key, is_large).await?;
    let (copy, copy_ttl) = content(target, key, is_large).await?;
    // The TTLs were read at most this far apart.
    let elapsed = i64::try_from(began.elapsed().as_millis()).unwrap_or(i64::MAX);
    let slack = CLOCK_SKEW_MAX.saturating_add(elapsed);
    let is_close = match (ttl, copy_ttl) {
        (MISSING, _) => return Ok(true),
        (_, MISSING) => return Ok(is_expiring(ttl, slack)),
        (PERSISTENT, _) | (_, PERSISTENT) => ttl == copy_ttl,
        _ => (-slack..=COPY_DELAY_MAX).contains(&(copy_ttl - ttl)),
    };
    let registers = |value: &[Value]| hyperloglog::registers(value.first()?.as_bytes()?);
    let is_same_log = || registers(&value).is_some_and(|it| Some(it) == registers(&copy));
    Ok(is_close && (value == copy || is_same_log()))
}

/// Returns true if a key with this TTL is gone within `millis`.
const fn is_expiring(ttl: i64, millis: i64) -> bool {
    ttl != PERSISTENT && ttl <= millis
}

async fn ttl(link: &mut Link, key: &[u8]) -> Result<i64, Error> {
    let reply = link.call(&[&b"PTTL"[..], key]).await?;
    Ok(reply.as_int().unwrap_or(PERSISTENT))
}

/// The memory that a key takes; 0 if the server has no command for that.
async fn size(link: &mut Link, key: &[u8]) -> Result<i64, Error> {
    let size = number(link, &[&b"MEMORY"[..], b"USAGE", key]).await?;
    Ok(size.unwrap_or(0))
}

/// The number that a command returns, unless the server refuses it.
async fn number(link: &mut Link, command: &[&[u8]]) -> Result<Option<i64>, Error> {
    match link.call(command).await {
        Ok(number) => Ok(number.as_int()),
        Err(Error::Refused { .. }) => Ok(None),
        Err(error) => Err(error),
    }
}

/// The value of a key, with unordered types sorted, or only its length, and its TTL.
async fn content(link: &mut Link, key: &[u8], is_large: bool) -> Result<(Vec<Value>, i64), Error> {
    let kind = link.call(&[&b"TYPE"[..], key]).await?;
    let (whole, len): (&[&[u8]], &[u8]) = match kind.as_str().unwrap_or_default() {
        "string" => (&[b"GET"], b"STRLEN"),
        "hash" => (&[b"HGETALL"], b"HLEN"),
        "set" => (&[b"SMEMBERS"], b"SCARD"),
        "zset" => (&[b"ZRANGE", b"0", b"-1", b"WITHSCORES"], b"ZCARD"),
        "list" => (&[b"LRANGE", b"0", b"-1"], b"LLEN"),
        "stream" => (&[b"XRANGE", b"-", b"+"], b"XLEN"),
        // A module: only the type can be compared.
        _ => (&[b"TYPE"], b"TYPE"),
    };
    let command = if is_large { &[len][..] } else { whole };
    let mut words = vec![command[0], key];
    words.extend(&command[1..]);
    let value = link.call(&words).await?;
    let left = ttl(link, key).await?;
    Ok((in_order(kind.as_str().unwrap_or_default(), value), left))
}

/// Rewrites the scores among members and scores: Redis 7.0 prints 0.1 as 0.10000000000000001.
fn with_exact_scores(mut elements: Vec<Value>) -> Vec<Value> {
    for score in elements.iter_mut().skip(1).step_by(2) {
        if let Some(number) = score.as_str().and_then(|it| it.parse::<f64>().ok()) {
            // The addition turns -0 into 0, as some encodings do.
            *score = Value::bulk((number + 0.0).to_string());
        }
    }
    elements
}

/// Sorts the members of a set and the pairs of a hash.
fn in_order(kind: &str, value: Value) -> Vec<Value> {
    let Value::Array(Some(elements)) = value else {
        return vec![value];
    };
    let step = match kind {
        "hash" => 2,
        "set" => 1,
        "zset" => return with_exact_scores(elements),
        _ => return elements,
    };
    let mut parts: Vec<&[Value]> = elements.chunks(step).collect();
    parts.sort_by_key(|part| part.first().and_then(Value::as_bytes).map(<[u8]>::to_vec));
    parts.concat()
}
