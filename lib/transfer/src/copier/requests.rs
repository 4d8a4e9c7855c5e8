//! Handles requests: starts and ends copies, and connects to targets.

use codis_core::slot::SlotId;

use super::Copier;
use crate::error::Error;
use crate::functions;
use crate::link::Link;
use crate::obstacle::Obstacle;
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
        if let Some((records, _)) = &self.records {
            self.accepted = records.accepted();
        }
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
                    // The slots are swept next, and their canaries would be deleted with them.
                    self.place_canaries(None).await;
                    for target in &mut self.targets {
                        target.settle().await;
                    }
                    let _gone = done.send(Ok(()));
                }
            }
        }
        self.place_canaries(None).await;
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
        self.place_canaries(None).await;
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
                // A retry finds a caveat again, until the operator has accepted it.
                && !matches!(obstacle, Obstacle::Caveat(_))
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
        let mut target = Target::open(addr, login, &self.name, self.may_evict).await?;
        if let Some(replacement) = &self.replacement {
            target.stage(replacement.clone());
        }
        let records = self.records.as_ref().map(|(records, _)| records);
        let is_unused = records.is_some_and(|it| !it.serves_slots(addr));
        // An error here fails only the request, so it must not leave `self.master` unusable.
        let mut master = Link::open(&self.route.master, &self.route.login).await?;
        let libraries = functions::libraries(&mut master).await?;
        target.copy_libraries(&libraries, is_unused).await?;
        self.machine.ledger.reads_first |= !target.features.has_redis_6_2();
        if target.is_cache() {
            self.expect_evictions(&mut master).await?;
        }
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

    /// Keeps the canaries of a migration in followed slots, and out of those that are `leaving`.
    pub(super) async fn place_canaries(&mut self, leaving: Option<&Slots>) {
        if self.records.is_none() {
            return;
        }
        let routes = &self.machine.ledger.routes;
        for (number, target) in self.targets.iter_mut().enumerate() {
            let own = SlotId::all().filter(|slot| routes.get(*slot) == Some(number));
            target.place_canaries(routes.slots(own), leaving).await;
        }
    }
}
