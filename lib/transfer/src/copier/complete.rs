//! Completes the copies of slots while their clients wait.

use std::collections::BTreeMap;

use codis_core::slot::SlotId;

use super::Copier;
use super::machine::FLUSHED;
use crate::error::Error;
use crate::functions::{self, Library};
use crate::link::{broken, field};
use crate::replication::Position;
use crate::request::Failure;
use crate::slots::Slots;

/// How often one completion reads the stale keys, if databases keep being flushed meanwhile.
const ROUNDS_MAX: usize = 3;

impl Copier {
    /// Copies the last changes of slots that no client writes. Returns the targets that failed.
    ///
    /// # Errors
    /// The source fails, and all copies with it.
    pub(super) async fn complete(
        &mut self,
        slots: &Slots,
    ) -> Result<BTreeMap<usize, Failure>, Error> {
        let position = Position::of(&mut self.master).await?;
        let followed = self.stream.as_ref().map(|stream| &stream.position().id);
        if !self.is_idle && followed != Some(&position.id) {
            let why = "its replication history changed during the copy";
            return Err(broken(&self.route.master, &why));
        }
        // A former master keeps its replication id until it has synchronised with the new one.
        let info = self.master.info("replication").await?;
        if field(&info, "role") != Some("master") {
            return Err(broken(&self.route.master, &"it has become a replica"));
        }
        self.finish_reads().await?;
        self.follow(Some(position.offset), |_| ()).await?;
        let is_in_sync = self.read_stale(slots).await?;
        let by_target = self.machine.by_target(slots.iter());
        if !is_in_sync {
            let late =
                || Failure::Late(format!("{FLUSHED}, or a key evicted, repeatedly; retrying"));
            return Ok(by_target.into_keys().map(|it| (it, late())).collect());
        }
        let libraries = functions::libraries(&mut self.master).await?;
        self.place_canaries(Some(slots)).await;
        let mut failures = BTreeMap::new();
        for (number, own) in by_target {
            let outcome = self.hand_over(number, &own, &libraries).await;
            failures.extend(outcome.err().map(|failure| (number, failure)));
        }
        Ok(failures)
    }

    /// Copies the stale keys of slots, and checks that the targets have dropped no key. Returns
    /// false if a database of the slots is still in doubt, or a key is a fragment.
    async fn read_stale(&mut self, slots: &Slots) -> Result<bool, Error> {
        let targets: Vec<usize> = self.machine.by_target(slots.iter()).into_keys().collect();
        for number in &targets {
            self.targets[*number].settle().await;
            self.machine.ledger.confirm(self.now(), *number);
        }
        for _ in 0..ROUNDS_MAX {
            self.resolve_doubts(Some(slots)).await?;
            while self.step(Some(slots)).await? {}
            self.copy_counters(slots).await?;
            for number in &targets {
                self.targets[*number].check_memory().await;
            }
            if !self.mark_fragments() && !self.has_doubts(Some(slots)) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Updates the libraries of a target, and waits until its replicas have the copy of `slots`.
    async fn hand_over(
        &mut self,
        number: usize,
        slots: &[SlotId],
        libraries: &[Library],
    ) -> Result<(), Failure> {
        let target = &mut self.targets[number];
        let updated = target.copy_libraries(libraries, false).await;
        let Some((records, witness)) = &mut self.records else {
            updated.map_err(|error| Failure::of(&error))?;
            return target.replicate().await;
        };
        // A proxy may have replaced a library at only one of the two groups so far.
        if let (Err(error), None) = (updated, target.failure()) {
            return Err(Failure::Late(error.to_string()));
        }
        let mark = target.confirm(witness, &**records).await?;
        target.announce(slots).await?;
        records.completed(slots, &mark);
        Ok(())
    }
}
