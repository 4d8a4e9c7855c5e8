//! Compares the keys of a server with those of others.

mod hyperloglog;

use std::collections::BTreeMap;
use std::time::Instant;

use bytes::Bytes;
use codis_core::pins::Pins;
use codis_core::resp::Value;
use codis_core::slot::{SLOTS, SlotId};
use codis_runtime::peer::Login;

use crate::error::Error;
use crate::link::Link;
use crate::preflight::Memory;
use crate::read::command;
use crate::scan::Page;
use crate::slots::slot_of;
use crate::sweep::databases;

const SCAN_COUNT: &str = "1000";
/// Of larger values only the length is compared.
const WHOLE_MAX: i64 = 1024 * 1024;
/// Strings up to this length are compared together.
const SHORT_MAX: usize = 16 * 1024;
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

/// A comparison with targets that may evict keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// All keys.
    pub comparison: Comparison,
    /// The missing keys that the policy of their target may evict.
    pub evictable: u64,
}

/// How a key relates to its copy.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Likeness {
    Equal,
    Different,
    /// The copy has vanished since it was counted.
    Missing,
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
    source: (&str, &Login),
    targets: (&BTreeMap<SlotId, String>, &Login),
    pins: &Pins,
    every: u64,
    progress: impl FnMut(&Comparison),
) -> Result<Comparison, Error> {
    let tally = compare_filtered(source, |_, _| true, targets, pins, every, progress).await?;
    Ok(tally.comparison)
}

/// Like [`compare_pinned`], for the keys that pass a filter. That also receives their databases.
///
/// # Errors
/// A server cannot be reached.
pub async fn compare_filtered(
    (source, login): (&str, &Login),
    is_wanted: impl Fn(u32, &[u8]) -> bool,
    (targets, target_login): (&BTreeMap<SlotId, String>, &Login),
    pins: &Pins,
    every: u64,
    mut progress: impl FnMut(&Comparison),
) -> Result<Tally, Error> {
    let mut tally = Tally::default();
    let mut source = Link::open(source, login).await?;
    let (mut links, mut link_of) = (Vec::<Link>::new(), vec![None; SLOTS]);
    for (slot, addr) in targets {
        let known = links.iter().position(|it| it.addr() == addr);
        link_of[slot.index()] = known.or(Some(links.len()));
        if known.is_none() {
            links.push(Link::open(addr, target_login).await?);
        }
    }
    for (db, _) in databases(&mut source).await? {
        let select = ["SELECT", &db.to_string()];
        source.call(&select).await?;
        for link in &mut links {
            link.call(&select).await?;
        }
        let is_wanted = |key: &[u8]| is_wanted(db, key);
        let mut next = Some(Page::call(&mut source, ("0", SCAN_COUNT), is_wanted).await?);
        while let Some(page) = next.take() {
            let mut batches = vec![Vec::new(); links.len()];
            for key in page.keys {
                if let Some(number) = link_of[slot_of(pins, db, &key).index()] {
                    batches[number].push(key);
                }
            }
            // The source finds the next page while the targets count this one.
            for (link, keys) in links.iter_mut().zip(&batches).filter(|it| !it.1.is_empty()) {
                link.push(&command(&[b"EXISTS"], keys));
                link.flush().await?;
            }
            if page.cursor != "0" {
                next = Some(Page::call(&mut source, (&page.cursor, SCAN_COUNT), is_wanted).await?);
            }
            for (link, keys) in links.iter_mut().zip(batches).filter(|it| !it.1.is_empty()) {
                tally.check(&mut source, link, keys, every).await?;
            }
            progress(&tally.comparison);
        }
    }
    Ok(tally)
}

/// Drops the short strings that are equal at both servers. That takes three round trips for all.
async fn without_equal_strings(
    source: &mut Link,
    target: &mut Link,
    keys: Vec<Bytes>,
) -> Result<Vec<Bytes>, Error> {
    let mut types = source.ask_each(&keys, &[&[b"TYPE"]]).await?.into_iter();
    let is_string = |_: &Bytes| types.next().is_some_and(|it| it.as_str() == Some("string"));
    let (strings, mut rest): (Vec<_>, Vec<_>) = keys.into_iter().partition(is_string);
    let end = SHORT_MAX.to_string();
    let reads: [&[&[u8]]; 2] = [&[b"GETRANGE", b"0", end.as_bytes()], &[b"PTTL"]];
    let here = source.ask_each(&strings, &reads).await?;
    let there = target.ask_each(&strings, &reads).await?;
    for (key, pair) in strings.into_iter().zip(here.chunks(2).zip(there.chunks(2))) {
        match pair {
            (
                [Value::Bulk(Some(value)), Value::Integer(ttl)],
                [Value::Bulk(Some(copy)), Value::Integer(copy_ttl)],
            ) if value.len() <= SHORT_MAX
                && value == copy
                && are_close(*ttl, *copy_ttl, CLOCK_SKEW_MAX) => {}
            _ => rest.push(key),
        }
    }
    Ok(rest)
}

impl Tally {
    /// Compares keys whose `EXISTS` is in flight at the target.
    async fn check(
        &mut self,
        source: &mut Link,
        target: &mut Link,
        mut keys: Vec<Bytes>,
        every: u64,
    ) -> Result<(), Error> {
        let (all, mut missing) = (&mut self.comparison, Vec::new());
        if target.reply().await?.as_int() != keys.len().try_into().ok() {
            let replies = target.ask_each(&keys, &[&[b"EXISTS"]]).await?;
            for (key, reply) in std::mem::take(&mut keys).into_iter().zip(replies) {
                if let Some(text) = reply.as_error() {
                    return Err(target.refused("EXISTS", &text));
                } else if reply.as_int() == Some(1) {
                    keys.push(key);
                } else {
                    missing.push(key);
                }
            }
        }
        all.keys += keys.len() as u64;
        keys.retain(|_| {
            all.found += 1;
            all.found.is_multiple_of(every.max(1))
        });
        all.compared += keys.len() as u64;
        for key in without_equal_strings(source, target, keys).await? {
            // A field of a hash may expire between the two reads, so a difference is confirmed.
            if likeness(source, target, &key).await? == Likeness::Equal {
                continue;
            }
            match likeness(source, target, &key).await? {
                Likeness::Equal => {}
                Likeness::Different => {
                    all.different += 1;
                    all.name(&key, "differs");
                }
                Likeness::Missing => {
                    (all.keys, all.found) = (all.keys - 1, all.found - 1);
                    missing.push(key);
                }
            }
        }
        self.add_missing(source, target, &missing).await
    }

    async fn add_missing(
        &mut self,
        source: &mut Link,
        target: &mut Link,
        keys: &[Bytes],
    ) -> Result<(), Error> {
        if keys.is_empty() {
            return Ok(());
        }
        let memory = Memory::of(&target.info("memory").await?);
        for (key, ttl) in keys.iter().zip(source.ask_each(keys, &[&[b"PTTL"]]).await?) {
            let ttl = ttl.as_int().unwrap_or(PERSISTENT);
            if !is_expiring(ttl, CLOCK_SKEW_MAX) {
                self.evictable += u64::from(memory.may_evict(ttl != PERSISTENT));
                self.comparison.keys += 1;
                self.comparison.name(key, "is missing");
            }
        }
        Ok(())
    }
}

impl Comparison {
    fn name(&mut self, key: &[u8], how: &str) {
        if self.named.len() < NAMED_MAX {
            self.named.push(format!("{} {how}", key.escape_ascii()));
        }
    }
}

/// Compares the value and the TTL. A key that is about to expire counts as equal.
async fn likeness(source: &mut Link, target: &mut Link, key: &[u8]) -> Result<Likeness, Error> {
    // Redis 3.2 cannot say how large a key is.
    let is_large = size(source, key).await?.max(size(target, key).await?) > WHOLE_MAX;
    let began = Instant::now();
    let (value, ttl) = content(source, key, is_large).await?;
    let (copy, copy_ttl) = content(target, key, is_large).await?;
    // The TTLs were read at most this far apart.
    let elapsed = i64::try_from(began.elapsed().as_millis()).unwrap_or(i64::MAX);
    let slack = CLOCK_SKEW_MAX.saturating_add(elapsed);
    let is_close = match (ttl, copy_ttl) {
        (MISSING, _) => return Ok(Likeness::Equal),
        (_, MISSING) if is_expiring(ttl, slack) => return Ok(Likeness::Equal),
        (_, MISSING) => return Ok(Likeness::Missing),
        _ => are_close(ttl, copy_ttl, slack),
    };
    let registers = |value: &[Value]| hyperloglog::registers(value.first()?.as_bytes()?);
    let is_same_log = || registers(&value).is_some_and(|it| Some(it) == registers(&copy));
    Ok(match is_close && (value == copy || is_same_log()) {
        true => Likeness::Equal,
        false => Likeness::Different,
    })
}

/// Returns true if a key and its copy expire at about the same time, or never.
fn are_close(ttl: i64, copy_ttl: i64, slack: i64) -> bool {
    match ttl.min(copy_ttl) {
        ..0 => ttl == copy_ttl,
        _ => (-slack..=COPY_DELAY_MAX).contains(&(copy_ttl - ttl)),
    }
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
