//! The decisions of a copier: which slots it follows, what it reads next, and when a copy is done.
//!
//! The machine has no socket and reads no clock. The [`Copier`](super::Copier) passes it the time
//! and what the servers replied, and executes its [`Effect`]s after each input.
//!
//! Invariants: each copy request is answered exactly once. It succeeds only after a pass that began
//! after the request has found all keys of its slots, and their reads have returned.

mod doubts;
mod pass;
mod phase;
mod reads;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use codis_core::pins::Pins;
use codis_core::slot::SlotId;
use codis_core::time::Time;

use crate::error::PINS_CHANGED;
use crate::ledger::{Ledger, Routes};
use crate::read::Read;
use crate::request::Failure;
use crate::slots::Slots;
pub(crate) use doubts::FLUSHED;
pub(crate) use pass::{Ending, Overloaded, snapshot_pays};
use pass::{Pass, Waiting};
pub(crate) use phase::Goals;
use reads::InFlight;

/// How long a copier waits for its first slot, and for another one after its last.
const FIRST_SLOT_MAX: Duration = Duration::from_secs(10);
const NEXT_SLOT_MAX: Duration = Duration::from_secs(1);

/// What the copier must do. `T` identifies a copy request.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Effect<T> {
    /// Answer a copy request.
    Answer(T, Result<(), Failure>),
    /// Close the connection of the snapshot, which ends the child process of the source.
    CloseSnapshot,
    /// Report that a scan replaces the snapshot, for this reason.
    ReportRescan(String),
    /// Report that the scan has reached this cursor.
    ReportCursor(String),
    /// Report that all keys of the pass are copied.
    ReportCopied,
    /// Report the number of stale keys that block the pass, or 0.
    ReportBacklog(usize),
    /// Warn that clients write keys faster than they are copied; this many are stale.
    ReportOvertaken(usize),
}

/// The state of the copies of one source. Targets are identified by their index.
#[derive(Debug)]
pub(crate) struct Machine<T> {
    /// The target of each slot, and the state of the written keys.
    pub ledger: Ledger,
    /// Reads that are not sent yet.
    pub todo: VecDeque<Read>,
    in_flight: InFlight,
    /// Values may be read: the replication stream is followed, or the source is idle.
    may_read: bool,
    /// A pass ends only after the replicas of its targets have caught up.
    waits_for_replicas: bool,
    /// The ledger has keys of slots that are no longer followed.
    has_garbage: bool,
    /// Slots whose copies were lost with their target, and why.
    lost: BTreeMap<SlotId, Failure>,
    /// The pass in progress.
    pass: Option<Pass<T>>,
    /// The pass that gathers requests.
    next: Pass<T>,
    /// The databases of the last pass that had keys when it began, and whether any had a TTL.
    databases: BTreeMap<u32, bool>,
    /// When the copier ends, unless a slot is followed by then.
    ends: Time,
    effects: VecDeque<Effect<T>>,
}

impl<T> Machine<T> {
    /// Creates a machine that follows no slot.
    pub(super) fn new(now: Time) -> Self {
        Self {
            ledger: Ledger::default(),
            todo: VecDeque::new(),
            in_flight: InFlight::default(),
            may_read: false,
            waits_for_replicas: true,
            has_garbage: false,
            lost: BTreeMap::new(),
            pass: None,
            next: Pass::new(&Pins::default()),
            databases: BTreeMap::new(),
            ends: now + FIRST_SLOT_MAX,
            effects: VecDeque::new(),
        }
    }

    /// Allows reads without a replication stream, because no client writes to the source.
    pub(super) const fn assume_idle(&mut self) {
        self.may_read = true;
    }

    /// Ends passes without waiting for the replicas of the targets.
    pub(crate) const fn skip_replicas(&mut self) {
        self.waits_for_replicas = false;
    }

    /// Returns the next effect.
    pub(super) fn poll_effect(&mut self) -> Option<Effect<T>> {
        self.effects.pop_front()
    }

    /// Returns when the next pass is due, or the replicas must be checked.
    pub(super) fn poll_timeout(&self) -> Option<Time> {
        self.pass.as_ref().unwrap_or(&self.next).deadline()
    }

    /// Returns true if no slot has been followed for so long that the copier ends.
    pub(crate) fn poll_finished(&mut self, now: Time) -> bool {
        if !self.ledger.routes.is_empty() {
            self.ends = now + NEXT_SLOT_MAX;
        }
        self.ends <= now
    }

    /// Adopts the current pins of the product. If they have changed, all copies end: they have
    /// picked their keys by the old ones.
    pub(crate) fn handle_pins(&mut self, pins: Pins) {
        if *self.ledger.routes.pins() == pins {
            return;
        }
        let followed: Vec<SlotId> = self.ledger.routes.followed().iter().collect();
        self.fail(&followed, &Failure::Lost(PINS_CHANGED.to_owned()));
        self.collect_garbage();
        self.next.slots = Slots::new(&pins, []);
        self.ledger.routes = Routes::new(pins);
    }

    /// Adds slots to the next pass. `queued` is the number of all slots that will be requested.
    pub(crate) fn handle_copy(
        &mut self,
        now: Time,
        slots: Vec<SlotId>,
        target: usize,
        queued: Option<usize>,
        request: T,
    ) {
        // Keys in sync at another target are missing at this one.
        if slots.iter().any(|it| self.ledger.routes.get(*it).is_some()) {
            self.unfollow(&slots);
        }
        self.collect_garbage();
        for slot in &slots {
            self.ledger.routes.set(*slot, Some(target));
            self.next.slots.set(*slot, true);
            self.lost.remove(slot);
        }
        self.next.gather(now, queued);
        self.next.waiting.push(Waiting { slots, request });
    }

    /// Checks that slots are copied and followed, so that they can be completed.
    pub(crate) fn check_copied(&self, slots: &[SlotId]) -> Result<(), Failure> {
        let is_copied = |slot: &SlotId| {
            let is_in_pass = self.passes().any(|pass| pass.slots.contains(*slot));
            self.ledger.routes.get(*slot).is_some() && !is_in_pass
        };
        if slots.iter().all(is_copied) {
            Ok(())
        } else {
            Err(self.why_lost(slots))
        }
    }

    /// Returns the answer to a completion whose last changes were copied. `failures` has the
    /// targets that did not confirm them. The slots stay followed if the request was cancelled.
    pub(crate) fn handle_completed(
        &mut self,
        slots: &[SlotId],
        failures: &BTreeMap<usize, Failure>,
        is_cancelled: bool,
    ) -> Result<(), Failure> {
        let failure = |slot: &SlotId| failures.get(&self.ledger.routes.get(*slot)?);
        if let Some(failure) = slots.iter().find_map(failure) {
            return Err(failure.clone());
        }
        // Another request of the same batch may have ended the copy since it was checked.
        self.check_copied(slots)?;
        // After this answer the owner changes, and the old one deletes its keys. The deletion
        // must not be forwarded, so the slots are removed first.
        if !is_cancelled {
            self.unfollow(slots);
        }
        Ok(())
    }

    /// Ends the copies at a target that failed. Returns true if it had any.
    pub(crate) fn handle_target_failure(&mut self, target: usize, failure: &Failure) -> bool {
        let is_affected = |slot: &SlotId| self.ledger.routes.get(*slot) == Some(target);
        let slots: Vec<SlotId> = SlotId::all().filter(is_affected).collect();
        if slots.is_empty() {
            return false;
        }
        self.fail(&slots, failure);
        self.collect_garbage();
        true
    }

    /// Ends the copies whose requests were cancelled before their answer, and frees the ledger's
    /// entries of all slots that are no longer followed.
    pub(crate) fn handle_cancelled(&mut self, is_cancelled: impl Fn(&T) -> bool) {
        let waiting = self.passes().flat_map(|pass| &pass.waiting);
        let cancelled = waiting.filter(|it| is_cancelled(&it.request));
        let slots: Vec<SlotId> = cancelled.flat_map(|it| it.slots.clone()).collect();
        if !slots.is_empty() {
            self.unfollow(&slots);
        }
        self.collect_garbage();
    }

    /// Ends the copies of slots, and records the reason for later requests.
    pub(super) fn fail(&mut self, slots: &[SlotId], failure: &Failure) {
        self.lost
            .extend(slots.iter().map(|slot| (*slot, failure.clone())));
        self.unfollow(slots);
    }

    /// Stops following slots, and fails the copy requests that include one of them.
    pub(crate) fn unfollow(&mut self, slots: &[SlotId]) {
        for slot in slots {
            self.ledger.routes.set(*slot, None);
            self.next.slots.set(*slot, false);
            if let Some(pass) = &mut self.pass {
                pass.slots.set(*slot, false);
            }
        }
        if self.pass.as_ref().is_some_and(|it| it.slots.is_empty()) {
            self.stop_searching();
        }
        self.has_garbage = true;
        let routes = &self.ledger.routes;
        let is_affected = |waiting: &mut Waiting<T>| {
            let mut slots = waiting.slots.iter();
            slots.any(|slot| routes.get(*slot).is_none())
        };
        let mut failed: Vec<_> = self.next.waiting.extract_if(.., is_affected).collect();
        if let Some(pass) = &mut self.pass {
            failed.extend(pass.waiting.extract_if(.., is_affected));
        }
        for Waiting { slots, request } in failed {
            let failure = self.why_lost(&slots);
            self.effects
                .push_back(Effect::Answer(request, Err(failure)));
        }
    }

    /// Returns the slots of the next pass.
    pub(super) const fn requested(&self) -> &Slots {
        &self.next.slots
    }

    /// Groups the followed ones of these slots by their target.
    pub(crate) fn by_target(
        &self,
        slots: impl Iterator<Item = SlotId>,
    ) -> BTreeMap<usize, Vec<SlotId>> {
        let mut by_target: BTreeMap<usize, Vec<SlotId>> = BTreeMap::new();
        for slot in slots {
            if let Some(target) = self.ledger.routes.get(slot) {
                by_target.entry(target).or_default().push(slot);
            }
        }
        by_target
    }

    fn passes(&self) -> impl Iterator<Item = &Pass<T>> {
        self.pass.iter().chain([&self.next])
    }

    /// Returns why one of these slots has no copy.
    fn why_lost(&self, slots: &[SlotId]) -> Failure {
        let why = slots.iter().find_map(|slot| self.lost.get(slot)).cloned();
        why.unwrap_or_else(|| Failure::Lost("the slot has no copy; restarting".to_owned()))
    }

    /// Drops the ledger's entries of slots that are no longer followed. This must precede a new
    /// copy of such a slot. It visits every written key, which is too slow to do after each hold.
    fn collect_garbage(&mut self) {
        if std::mem::take(&mut self.has_garbage) {
            self.ledger.forget();
        }
    }
}

/// Slots whose clients wait for a completion; `None` outside a completion.
pub(crate) type Held<'a> = Option<&'a Slots>;

#[cfg(test)]
mod tests;
