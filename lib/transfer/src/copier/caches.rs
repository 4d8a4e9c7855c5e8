//! What a copier does for targets that evict keys.

use std::time::Duration;

use codis_core::command::Args as _;

use super::Copier;
use crate::ages::Measure;
use crate::error::Error;
use crate::link::Link;
use crate::meaning::{self, Meaning};
use crate::preflight::Memory;
use crate::read::{Aspect, Read};
use crate::replication::Entry;
use crate::target::{Target, Write};

/// The part of each tick that hot keys may take.
const REFRESH_MAX: Duration = Duration::from_millis(100);

impl Copier {
    /// Prepares for a target that is a cache.
    pub(super) async fn expect_evictions(&mut self, master: &mut Link) -> Result<(), Error> {
        let measure = Measure::of(&Memory::of(&master.info("memory").await?).policy);
        self.measure = Some(measure).filter(|_| !self.is_private);
        self.machine.ledger.has_cache = true;
        // `SET` keeps the frequency of a key that exists.
        self.machine.ledger.reads_first |= self.measure == Some(Measure::Frequency);
        Ok(())
    }

    /// Adds the ages to a read of sizes. The read of the values may change them.
    pub(super) async fn add_ages(&mut self, read: &mut Read) -> Result<(), Error> {
        if let (Read::Keys(keys, Aspect::Size), Some(measure)) = (read, self.measure) {
            let ages = measure.read(&mut self.master, keys.db, &keys.keys).await?;
            if keys.is_found {
                self.hot.add(self.now(), keys.db, &ages);
            }
            keys.ages = Some(ages.into());
        }
        Ok(())
    }

    /// Passes on which keys clients have read since their copy. Evicted ones are copied again.
    pub(super) async fn refresh_hot_keys(&mut self) -> Result<(), Error> {
        let end = self.now() + REFRESH_MAX;
        while self.now() < end
            && let Some(mut batch) = self.hot.take_due(self.now())
        {
            let (db, now, ledger) = (batch.db, self.now(), &mut self.machine.ledger);
            batch.keys.retain(|key| ledger.routes.of(db, key).is_some());
            let mut ages = Measure::IdleTime
                .read(&mut self.master, db, &batch.keys)
                .await?;
            self.hot.add(now, db, &ages);
            ages.retain(|_, age| batch.is_used(now, *age));
            for (number, target) in self.targets.iter_mut().enumerate() {
                let own = ages
                    .keys()
                    .filter(|key| ledger.routes.of(db, key) == Some(number));
                let own = Vec::from_iter(own.cloned());
                for key in target.touch(db, own).await {
                    ledger.mark_stale(db, &key);
                }
            }
        }
        Ok(())
    }

    /// Returns the key on which a forwarded command builds, if a cache may have evicted it.
    pub(super) fn basis<'a>(&mut self, db: u32, entry: &'a Entry) -> Option<(&'a [u8], Write)> {
        let ledger = &mut self.machine.ledger;
        if !ledger.has_cache || meaning::overwrites(entry) {
            return None;
        }
        let Meaning::Keys(keys) = meaning::of(entry) else {
            return None;
        };
        let key = entry.get(*keys.first()?);
        Some((
            key,
            ledger
                .pieces(db, key)
                .map_or(Write::Change, |_| Write::Extend),
        ))
    }

    /// Marks the fragments at all targets as stale. Returns true if there were any.
    pub(super) fn mark_fragments(&mut self) -> bool {
        let mut has_any = false;
        for (key, write) in self.targets.iter_mut().flat_map(Target::take_fragments) {
            self.machine.ledger.mark_stale(key.0, &key.1);
            if write == Write::Extend {
                self.machine.ledger.count_eviction(key);
            }
            has_any = true;
        }
        has_any
    }
}
