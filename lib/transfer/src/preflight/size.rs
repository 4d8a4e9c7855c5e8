//! Estimates the memory that the keys of a source will take at a target.

use bytes::Bytes;
use codis_runtime::peer::Login;

use super::{Memory, Survey};
use crate::error::Error;
use crate::link::Link;
use crate::scan::Page;
use crate::slots::Slots;
use crate::sweep;
use codis_core::pins::Pins;
use codis_core::slot::SlotId;

/// Keys that are sampled in each database. `SCAN` returns them in the order of their hashes.
const SAMPLE_KEYS: u64 = 10_000;
const SCAN_COUNT: &str = "500";
/// The bytes of a key in the hash tables of a server, which `MEMORY USAGE` leaves out.
const TABLE_BYTES: u64 = 32;

impl Survey {
    /// Counts the keys with a TTL as free memory, if this target evicts only those.
    ///
    /// # Errors
    /// The server cannot be reached, or refuses `SCAN`.
    pub async fn discount_evictable(&mut self, login: &Login) -> Result<(), Error> {
        if self.memory.is_cache() && !self.memory.may_evict(false) {
            let all = Slots::new(&Pins::default(), SlotId::all());
            let bytes = estimate((&self.addr, login), None, &all, Some(true)).await?;
            self.memory.used = self.memory.used.saturating_sub(bytes);
        }
        Ok(())
    }

    /// Returns the bytes by which this target grows when it receives the keys of `slots`. Keys that
    /// it has already count with the difference, and those that it may evict do not count. Returns
    /// `None` if it takes any amount.
    ///
    /// # Errors
    /// A server cannot be reached, or the source refuses `SCAN`.
    pub async fn needed_room(
        &self,
        login: &Login,
        (source, slots): ((&str, &Login), &Slots),
        may_evict: bool,
    ) -> Result<Option<u64>, Error> {
        if self.memory.limit == 0 || may_evict && self.memory.may_evict(false) {
            return Ok(None);
        }
        let has_ttl = (may_evict && self.memory.is_cache()).then_some(false);
        estimate(source, Some((&self.addr, login)), slots, has_ttl)
            .await
            .map(Some)
    }
}

/// Returns the bytes of keys beyond those at `target`. `has_ttl` selects some of them.
async fn estimate(
    (source, login): (&str, &Login),
    target: Option<(&str, &Login)>,
    slots: &Slots,
    has_ttl: Option<bool>,
) -> Result<u64, Error> {
    let mut source = Link::open(source, login).await?;
    let mut target = match target {
        Some((addr, login)) => Some(Link::open(addr, login).await?),
        None => None,
    };
    let info = source.info("default").await?;
    // For servers without `MEMORY USAGE`.
    let average = Memory::of(&info).used / sweep::keys(&info).max(1);
    let mut needed = 0_u64;
    for (db, keys) in sweep::keys_by_database(&info) {
        if !slots.has_database(db) {
            continue;
        }
        let is_wanted = |key: &[u8]| slots.has_key(db, key);
        let select = ["SELECT", &db.to_string()];
        if db > 0 {
            source.call(&select).await?;
        }
        if let Some(target) = target.as_mut().filter(|_| db > 0) {
            match target.call(&select).await {
                // The missing database is an obstacle of its own.
                Err(Error::Refused { .. }) => continue,
                outcome => outcome?,
            };
        }
        let (mut cursor, mut seen, mut bytes) = ("0".to_owned(), 0_u64, 0_u64);
        loop {
            let mut page = Page::call(&mut source, (&cursor, SCAN_COUNT), is_wanted).await?;
            if let Some(has_ttl) = has_ttl {
                let mut ttls = source
                    .ask_each(&page.keys, &[&[b"PTTL"]])
                    .await?
                    .into_iter();
                page.keys
                    .retain(|_| (ttls.next().and_then(|it| it.as_int()) != Some(-1)) == has_ttl);
            }
            let here = sizes(&mut source, &page.keys, average).await?;
            let there = match &mut target {
                Some(target) => sizes(target, &page.keys, 0).await?,
                None => vec![0; here.len()],
            };
            let growth = here.iter().zip(there).map(|(a, b)| a.saturating_sub(b));
            bytes += growth.sum::<u64>();
            seen += page.found as u64;
            cursor = page.cursor;
            if cursor == "0" {
                break;
            }
            if seen >= SAMPLE_KEYS {
                let scaled = u128::from(bytes) * u128::from(keys) / u128::from(seen);
                bytes = u64::try_from(scaled).unwrap_or(u64::MAX);
                break;
            }
        }
        needed = needed.saturating_add(bytes);
    }
    Ok(needed)
}

/// Returns the memory of each key: 0 if it is absent, and `unknown` if the server does not say.
async fn sizes(link: &mut Link, keys: &[Bytes], unknown: u64) -> Result<Vec<u64>, Error> {
    for key in keys {
        link.push(&[&b"MEMORY"[..], b"USAGE", key]);
    }
    link.flush().await?;
    let mut sizes = Vec::with_capacity(keys.len());
    for _ in keys {
        let reply = link.receive().await?;
        sizes.push(match reply.as_int() {
            Some(size) => size.unsigned_abs() + TABLE_BYTES,
            None if reply.as_error().is_some() => unknown,
            None => 0,
        });
    }
    Ok(sizes)
}
