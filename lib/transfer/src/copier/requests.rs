//! Handles requests.

use std::collections::{BTreeMap, BTreeSet};

use codis_core::slot::SlotId;

use super::{Copier, Waiting};
use crate::error::Error;
use crate::functions;
use crate::link::{broken, field};
use crate::replication::Position;
use crate::request::{Done, Failure, Request};
use crate::target::Target;

impl Copier {
    /// Handles requests. Slots that are completed together share one wait.
    pub(super) async fn handle(&mut self, requests: Vec<Request>) -> Result<(), Error> {
        let mut complete = Vec::new();
        for request in requests {
            match request {
                Request::Copy {
                    slots,
                    target,
                    queued,
                    done,
                } => self.copy(slots, &target, queued, done).await,
                Request::Complete { slots, done } => {
                    if slots.iter().all(|slot| self.is_copied(*slot)) {
                        complete.push((slots, done));
                    } else {
                        let _gone = done.send(Err(self.why_lost(&slots)));
                    }
                }
                Request::Reread { db, keys, done } => {
                    keys.iter().for_each(|key| self.ledger.mark_stale(db, key));
                    let _gone = done.send(Ok(()));
                }
                Request::Leave { slots, done } => {
                    self.unfollow(&slots);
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
        let failures = self.complete(&slots.collect()).await?;
        for (slots, done) in complete {
            let failure = |slot: &SlotId| failures.get(&self.ledger.routes.get(*slot)?);
            let failure = slots.iter().find_map(failure);
            // After this answer the owner changes, and the old one deletes its keys. The deletion
            // must not be forwarded, so the slots are removed first.
            if failure.is_none() && !done.is_closed() {
                self.unfollow(&slots);
            }
            let _gone = done.send(failure.cloned().map_or(Ok(()), Err));
        }
        Ok(())
    }

    async fn copy(&mut self, slots: Vec<SlotId>, addr: &str, queued: Option<usize>, done: Done) {
        let target = match self.target(addr).await {
            Ok(target) => target,
            Err(error) => {
                let _gone = done.send(Err(Failure::of(&error)));
                return;
            }
        };
        // Keys in sync at another target are missing at this one.
        if slots.iter().any(|it| self.ledger.routes.get(*it).is_some()) {
            self.unfollow(&slots);
        }
        self.forget_left();
        for slot in &slots {
            self.ledger.routes.set(*slot, Some(target));
            self.next.slots.set(*slot, true);
            self.lost.remove(slot);
        }
        self.next.gather(queued);
        self.next.waiting.push(Waiting { slots, done });
    }

    /// Whether a slot is copied and followed.
    fn is_copied(&self, slot: SlotId) -> bool {
        let is_scanned = self.pass.iter().any(|pass| pass.slots.contains(slot));
        let is_requested = self.next.slots.contains(slot);
        self.ledger.routes.get(slot).is_some() && !is_scanned && !is_requested
    }

    /// Why one of these slots has no copy.
    fn why_lost(&self, slots: &[SlotId]) -> Failure {
        let why = slots.iter().find_map(|slot| self.lost.get(slot)).cloned();
        why.unwrap_or_else(|| Failure::Lost("the slot has no copy; restarting".to_owned()))
    }

    /// Forgets the keys of slots that are not followed any more, before one of them is again. That
    /// visits every written key, which is too slow to follow each hold.
    pub(super) fn forget_left(&mut self) {
        if std::mem::take(&mut self.has_left) {
            self.ledger.forget();
        }
    }

    pub(super) fn unfollow(&mut self, slots: &[SlotId]) {
        for slot in slots {
            self.ledger.routes.set(*slot, None);
            self.next.slots.set(*slot, false);
            if let Some(pass) = &mut self.pass {
                pass.slots.set(*slot, false);
            }
        }
        if let Some(pass) = &mut self.pass
            && pass.slots.is_empty()
        {
            pass.stop();
        }
        self.has_left = true;
        let routes = &self.ledger.routes;
        let is_left = |waiting: &mut Waiting| {
            let mut slots = waiting.slots.iter();
            slots.any(|slot| routes.get(*slot).is_none())
        };
        let mut left: Vec<Waiting> = self.next.waiting.extract_if(.., is_left).collect();
        if let Some(pass) = &mut self.pass {
            left.extend(pass.waiting.extract_if(.., is_left));
        }
        for Waiting { slots, done } in left {
            let _gone = done.send(Err(self.why_lost(&slots)));
        }
    }

    /// Ends the copies whose requests were dropped before their answer.
    pub(super) fn unfollow_abandoned(&mut self) {
        let passes = self.pass.iter().chain([&self.next]);
        let waiting = passes.flat_map(|pass| &pass.waiting);
        let abandoned = waiting.filter(|it| it.done.is_closed());
        let slots: Vec<SlotId> = abandoned.flat_map(|it| it.slots.clone()).collect();
        if !slots.is_empty() {
            self.unfollow(&slots);
        }
    }

    /// Ends the copies at targets that failed.
    pub(super) fn unfollow_failed_targets(&mut self) {
        if self.targets.iter().all(|it| it.failure().is_none()) {
            return;
        }
        let routes = &self.ledger.routes;
        let failure = |slot: SlotId| {
            let why = self.targets[routes.get(slot)?].failure()?;
            Some((slot, why.clone()))
        };
        let lost: Vec<_> = SlotId::all().filter_map(failure).collect();
        if lost.is_empty() {
            return;
        }
        for (number, target) in self.targets.iter().enumerate() {
            if let (Some(Failure::Stopped(obstacle)), Some((records, _))) =
                (target.failure(), &self.records)
                && lost.iter().any(|(it, _)| routes.get(*it) == Some(number))
            {
                records.stopped(target.addr(), obstacle);
            }
        }
        let slots: Vec<SlotId> = lost.iter().map(|(slot, _)| *slot).collect();
        self.lost.extend(lost);
        self.unfollow(&slots);
        self.forget_left();
    }

    /// The index of the target with this address. Connects if necessary.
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
        self.ledger.reads_first |= !target.features.has_redis_6_2();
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
        slots: &BTreeSet<SlotId>,
    ) -> Result<BTreeMap<usize, Failure>, Error> {
        let position = Position::of(&mut self.master).await?;
        let followed = self.stream.as_ref().map(|stream| &stream.position().id);
        if !self.is_idle && followed != Some(&position.id) {
            let why = "its replication history changed during the copy";
            return Err(broken(&self.route.master, &why));
        }
        // A former master keeps its own log until it has synchronised with the new one.
        let info = self.master.info("replication").await?;
        if field(&info, "role") != Some("master") {
            return Err(broken(&self.route.master, &"it is a replica by now"));
        }
        self.finish_reads().await?;
        self.follow(Some(position.offset), |_| ()).await?;
        let numbers: BTreeSet<usize> = slots
            .iter()
            .filter_map(|slot| self.ledger.routes.get(*slot))
            .collect();
        for number in &numbers {
            self.targets[*number].settle().await;
            self.ledger.confirm(self.clock().now, *number);
        }
        while self.step(Some(slots)).await? {}
        let mut failures = BTreeMap::new();
        for number in numbers {
            let (target, routes) = (&mut self.targets[number], &self.ledger.routes);
            let replicated = match &mut self.records {
                Some((records, witness)) => {
                    let own = slots.iter().filter(|it| routes.get(**it) == Some(number));
                    let own: Vec<SlotId> = own.copied().collect();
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
