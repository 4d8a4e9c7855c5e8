//! Detects which databases of a target were flushed during a copy.
//!
//! A server counts its flushes, but not by database. So a migration puts one *canary* key into each
//! database before its first write there, and looks for the canaries when the count has changed.
//! A canary belongs to a slot that is being copied: no client can reach it, and a sweep deletes it
//! with the rest of an unfinished copy. It is removed before its slot changes its owner.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use codis_core::resp::Value;
use codis_core::slot::SlotId;

use super::Target;
use crate::error::Error;
use crate::link::{Link, broken, field};
use crate::scan;
use crate::slots::Slots;

/// The name of a canary, before the number that selects its slot.
const PREFIX: &str = "codis:tmp:copy:";

/// The databases that were written at a target.
#[derive(Debug)]
pub(crate) struct Canaries {
    /// The slots that may have a canary. `None` for a target that serves its slots, and gets none.
    homes: Option<Slots>,
    by_database: BTreeMap<u32, Canary>,
    /// The counts at the last check.
    counts: Counts,
    flushed: BTreeSet<u32>,
}

#[derive(Clone, Debug)]
struct Canary {
    /// `None` while the database has no slot for one.
    key: Option<String>,
    /// The database had no canary at some time since the last check.
    has_gap: bool,
}

/// How often a server has run the commands that remove all keys from a database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Counts {
    flushes: u64,
    swaps: u64,
}

impl Canaries {
    /// Starts to watch a server.
    pub(super) async fn new(link: &mut Link) -> Result<Self, Error> {
        Ok(Self {
            homes: None,
            by_database: BTreeMap::new(),
            counts: Counts::of(link).await?,
            flushed: BTreeSet::new(),
        })
    }

    /// Records a write to a database. Returns the canary that must be written before it, if any.
    pub(crate) fn before_write(&mut self, db: u32) -> Option<String> {
        if self.by_database.contains_key(&db) {
            return None;
        }
        let key = self.homes.as_ref().and_then(|homes| name(homes, db));
        let canary = Canary {
            has_gap: key.is_none(),
            key: key.clone(),
        };
        self.by_database.insert(db, canary);
        key
    }
}

impl Counts {
    async fn of(link: &mut Link) -> Result<Self, Error> {
        let stats = link.info("commandstats").await?;
        let calls = |name| {
            let calls = field(&stats, name)?.strip_prefix("calls=")?;
            calls.split(',').next()?.parse::<u64>().ok()
        };
        let calls = |name| calls(name).unwrap_or(0);
        Ok(Self {
            flushes: calls("cmdstat_flushdb") + calls("cmdstat_flushall"),
            swaps: calls("cmdstat_swapdb"),
        })
    }
}

impl Target {
    /// Returns the databases that were written.
    pub(crate) fn written(&self) -> impl Iterator<Item = u32> {
        self.canaries.by_database.keys().copied()
    }

    /// Takes the written databases that may have been flushed.
    pub(crate) fn take_flushed(&mut self) -> BTreeSet<u32> {
        std::mem::take(&mut self.canaries.flushed)
    }

    /// Returns the wanted keys of a database, or `None` if it has more than `max` keys. A target
    /// that has failed, or was never written there, has none.
    pub(crate) async fn list(
        &mut self,
        db: u32,
        max: usize,
        is_wanted: impl Fn(&[u8]) -> bool,
    ) -> Option<Vec<Bytes>> {
        let canary = self.canaries.by_database.get(&db).cloned();
        if let Some(Canary { key: canary, .. }) = canary
            && self.enter(db).await
        {
            let canary = canary.as_deref().map(str::as_bytes);
            let is_wanted = |key: &[u8]| Some(key) != canary && is_wanted(key);
            match scan::collect(&mut self.link, max, is_wanted).await {
                Ok(keys) => return keys,
                Err(error) => self.note(Err(error)),
            }
        }
        Some(Vec::new())
    }

    /// Moves the canaries into the `followed` slots that are not `leaving`.
    pub(crate) async fn place_canaries(&mut self, followed: Slots, leaving: Option<&Slots>) {
        let mut homes = followed.clone();
        for slot in leaving.into_iter().flat_map(Slots::iter) {
            homes.set(slot, false);
        }
        for (db, Canary { key: old, has_gap }) in self.canaries.by_database.clone() {
            let is_home = |key: &String| homes.has_key(db, key.as_bytes());
            if old.as_ref().is_some_and(is_home) {
                continue;
            }
            let key = name(&homes, db);
            match (&old, &key) {
                (Some(old), Some(new)) => self.rename(db, old, new).await,
                (Some(old), None) => self.push(db, &["DEL", old]),
                (None, Some(new)) => self.push(db, &["SET", new, ""]),
                (None, None) => {}
            }
            let has_gap = has_gap || key.is_none();
            let canaries = &mut self.canaries.by_database;
            canaries.insert(db, Canary { key, has_gap });
            if !followed.has_database(db) {
                canaries.remove(&db);
            }
        }
        self.canaries.homes = Some(homes);
    }

    /// Renames a canary. One that a flush has removed stays missing.
    async fn rename(&mut self, db: u32, old: &str, new: &str) {
        if !self.enter(db).await {
            return;
        }
        match self.link.call(&["RENAME", old, new]).await {
            // The old key must not stay even if the server forbids the command.
            Err(Error::Refused { .. }) => self.push(db, &["DEL", old]),
            outcome => self.note(outcome.map(drop)),
        }
    }

    /// Keeps a cache from evicting the canaries, and replaces those that it has evicted.
    pub(super) async fn renew_canaries(&mut self) {
        for (db, mut canary) in self.canaries.by_database.clone() {
            if let Some(key) = &canary.key
                && self.enter(db).await
            {
                match self.link.call(&["GETSET", key, ""]).await {
                    Ok(old) => canary.has_gap |= old.is_null(),
                    Err(Error::Refused { .. }) => {}
                    Err(error) => self.note(Err(error)),
                }
                self.canaries.by_database.insert(db, canary);
            }
        }
    }

    /// Finds the databases that were flushed since the last check. All commands must be answered.
    ///
    /// # Errors
    /// The connection fails, or the damage cannot be narrowed down to databases.
    pub(super) async fn check_canaries(&mut self) -> Result<(), Error> {
        let now = Counts::of(&mut self.link).await?;
        let before = std::mem::replace(&mut self.canaries.counts, now);
        let suspects = self.canaries.by_database.clone().into_iter();
        for (db, Canary { key, has_gap }) in suspects.filter(|_| now != before) {
            let mut is_intact = false;
            if let Some(key) = key
                && self.enter(db).await
            {
                // This also replaces a canary that is missing.
                let old = self.link.call(&["GETSET", &key, ""]).await?;
                is_intact = !has_gap && matches!(old, Value::Bulk(Some(_)));
            }
            // A swap may have put the copies into any other database.
            if !is_intact && (self.canaries.homes.is_none() || now.swaps != before.swaps) {
                let why = "a client flushed or swapped a database during the copy";
                return Err(broken(self.addr(), &why));
            }
            self.canaries.flushed.extend((!is_intact).then_some(db));
        }
        for canary in self.canaries.by_database.values_mut() {
            canary.has_gap = canary.key.is_none();
        }
        Ok(())
    }
}

/// Returns the name of a canary in one of `homes`. Slots complete in ascending order, so the
/// highest one is taken.
fn name(homes: &Slots, db: u32) -> Option<String> {
    let home: SlotId = homes.in_database(db).last()?;
    let mut names = (0..u32::MAX).map(|number| format!("{PREFIX}{number}"));
    names.find(|name| homes.slot_of(db, name.as_bytes()) == home)
}

#[cfg(test)]
mod tests {
    use codis_core::pins::Pins;
    use codis_core::slot::SLOTS;

    use super::*;

    #[test]
    fn every_slot_has_a_name_and_a_database_without_a_home_has_none() {
        let slot = |number| SlotId::of_key(format!("{PREFIX}{number}").as_bytes());
        assert_eq!((0..30_000).map(slot).collect::<BTreeSet<_>>().len(), SLOTS);
        let (a, b) = (SlotId::of_key(b"a"), SlotId::of_key(b"b"));
        let homes = Slots::new(&Pins::from_iter([(1, b)]), [a]);
        assert_eq!(SlotId::of_key(name(&homes, 0).unwrap().as_bytes()), a);
        assert_eq!(name(&homes, 1), None);
    }
}
