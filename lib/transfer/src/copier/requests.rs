//! Handles requests: connects to targets, and completes copies.

use std::collections::BTreeMap;

use codis_core::slot::SlotId;

use super::Copier;
use crate::error::Error;
use crate::functions;
use crate::link::{broken, field};
use crate::replication::Position;
use crate::request::{Done, Failure, Request};
use crate::slots::Slots;
use crate::target::Target;

impl Copier {
    /// Handles requests. Slots that are completed together share one wait.
    pub(super) async fn handle(&mut self, requests: Vec<Request>) -> Result<(), Error> {
        if requests.is_empty() {
            return Ok(());
        }
        self.adopt_pins();
        let mut complete = Vec::new();
        for request in requests {
            match request {
                Request::Copy {
                    slots,
                    target,
                    queued,
                    done,
                } => self.copy(slots, &target, queued, done).await,
                Request::Complete { slots, done } => match self.machine.check_copied(&slots) {
                    Ok(()) => complete.push((slots, done)),
                    Err(failure) => drop(done.send(Err(failure))),
                },
                Request::Reread { db, keys, done } => {
                    for key in &keys {
                        self.machine.ledger.mark_stale(db, key);
                    }
                    let _gone = done.send(Ok(()));
                }
                Request::Leave { slots, done } => {
                    self.machine.unfollow(&slots);
                    self.execute_effects();
                    for target in &mut self.targets {
                        target.settle().await;
                    }
                    let _gone = done.send(Ok(()));
                }
            }
        }
        if complete.is_empty() {
            return Ok(());
        }
        let slots = complete.iter().flat_map(|(slots, _)| slots).copied();
        let slots = self.machine.ledger.routes.slots(slots);
        let failures = self.complete(&slots).await?;
        self.adopt_pins();
        for (slots, done) in complete {
            let outcome = self
                .machine
                .handle_completed(&slots, &failures, done.is_closed());
            self.execute_effects();
            let _gone = done.send(outcome);
        }
        Ok(())
    }

    fn adopt_pins(&mut self) {
        self.machine.handle_pins((self.pins.0)());
        self.execute_effects();
    }

    async fn copy(&mut self, slots: Vec<SlotId>, addr: &str, queued: Option<usize>, done: Done) {
        match self.target(addr).await {
            Ok(target) => {
                self.machine
                    .handle_copy(self.now(), slots, target, queued, done);
                self.execute_effects();
            }
            Err(error) => drop(done.send(Err(Failure::of(&error)))),
        }
    }

    /// Ends the copies at targets that failed.
    pub(super) fn unfollow_failed_targets(&mut self) {
        for (number, target) in self.targets.iter().enumerate() {
            // The obstacle is recorded before the requests are answered, so a retry finds it.
            if let Some(failure) = target.failure()
                && self.machine.handle_target_failure(number, failure)
                && let (Failure::Stopped(obstacle), Some((records, _))) = (failure, &self.records)
            {
                records.stopped(target.addr(), obstacle);
            }
        }
        self.execute_effects();
    }

    /// Returns the index of the target with this address. Connects if necessary.
    async fn target(&mut self, addr: &str) -> Result<usize, Error> {
        let known = self.targets.iter().position(|it| it.addr() == addr);
        if let Some(number) = known
            && self.targets[number].failure().is_none()
        {
            return Ok(number);
        }
        self.unfollow_failed_targets();
        let login = &self.route.target_login;
        let target = Target::open(addr, login, &self.name, self.may_evict).await?;
        let source = (self.source.addr(), &self.route.login);
        functions::copy(source, (addr, login)).await?;
        self.machine.ledger.reads_first |= !target.features.has_redis_6_2();
        match known {
            Some(number) => {
                self.targets[number] = target;
                Ok(number)
            }
            None => {
                self.targets.push(target);
                Ok(self.targets.len() - 1)
            }
        }
    }

    /// Copies the last changes of slots that no client writes. Returns the targets that failed.
    ///
    /// # Errors
    /// The source fails, and all copies with it.
    async fn complete(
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
        let by_target = self.machine.by_target(slots.iter());
        for number in by_target.keys() {
            self.targets[*number].settle().await;
            self.machine.ledger.confirm(self.now(), *number);
        }
        while self.step(Some(slots)).await? {}
        let mut failures = BTreeMap::new();
        for (number, own) in by_target {
            let target = &mut self.targets[number];
            let replicated = match &mut self.records {
                Some((records, witness)) => {
                    let mark = target.confirm(witness, &**records).await;
                    mark.map(|mark| records.completed(&own, &mark))
                }
                None => target.replicate().await,
            };
            failures.extend(replicated.err().map(|failure| (number, failure)));
        }
        Ok(failures)
    }
}
