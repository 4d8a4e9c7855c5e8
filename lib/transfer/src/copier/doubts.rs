//! Lists the keys of databases that were flushed or swapped, at the source and at the targets.

use bytes::Bytes;

use super::Copier;
use super::machine::{FLUSHED, Held};
use crate::error::Error;
use crate::scan;
use crate::target::Target;

/// The largest database that is listed at one server. The copier does nothing else meanwhile, and
/// a hold may have to read all of these keys.
const LISTED_MAX: usize = 100_000;

impl Copier {
    /// Returns true if a database is in doubt; during a completion, one of the held slots.
    pub(super) fn has_doubts(&mut self, held: Held<'_>) -> bool {
        for target in &mut self.targets {
            self.machine.ledger.doubts.add(target.take_flushed());
        }
        self.machine.has_doubts(held)
    }

    /// Marks all keys of the databases in doubt as stale, or ends the copies that have them.
    pub(super) async fn resolve_doubts(&mut self, held: Held<'_>) -> Result<(), Error> {
        if !self.has_doubts(held) {
            return Ok(());
        }
        self.finish_reads().await?;
        let written = self.targets.iter().flat_map(Target::written);
        for db in self.machine.take_doubts(held, written) {
            let keys = self.list(db).await?;
            // An import needs all slots, so it restarts at once.
            if keys.is_none() && self.manifest.is_some() {
                let (addr, cause) = (self.route.master.clone(), FLUSHED);
                return Err(Error::Invalidated { addr, cause });
            }
            self.machine.handle_listed(db, keys);
        }
        self.execute_effects();
        Ok(())
    }

    /// Returns the keys of followed slots that any server has in a database, unless it is large.
    async fn list(&mut self, db: u32) -> Result<Option<Vec<Bytes>>, Error> {
        self.source.call(&["SELECT", &db.to_string()]).await?;
        self.selected = db;
        let (routes, manifest) = (&self.machine.ledger.routes, self.manifest.as_deref());
        let is_followed = |key: &[u8]| routes.of(db, key).is_some();
        let Some(mut keys) = scan::collect(&mut self.source, LISTED_MAX, is_followed).await? else {
            return Ok(None);
        };
        for (number, target) in self.targets.iter_mut().enumerate() {
            let is_copy = |key: &[u8]| {
                routes.of(db, key) == Some(number) && manifest.is_none_or(|it| it.has(db, key))
            };
            match target.list(db, LISTED_MAX, is_copy).await {
                Some(copies) => keys.extend(copies),
                None => return Ok(None),
            }
        }
        Ok(Some(keys))
    }
}
