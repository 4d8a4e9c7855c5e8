//! Keeps one proxy's slot table up to date. A *row* compares the slots that the proxy should hold
//! with those that it is known to hold.
//!
//! The shell passes in the wanted forms, and the row returns two kinds of requests: a *look* reads
//! the proxy's slots, and a *fill* sends a *body* of slots. The proxy's table is unknown until one
//! of them succeeds. A fill always carries the newest form of each slot, so forms that were
//! replaced while an earlier fill was in flight are never sent.
//!
//! Several fills may be in flight, but never two with the same slot. A proxy answers a fill only
//! when no request for its slots is in flight on the old route, which takes seconds if a server
//! hangs. So slots that leave different groups are sent in different bodies, and those of a healthy
//! group are not delayed. A failed fill is retried after a pause. Rows are independent, so a hung
//! proxy delays no other proxy. Acknowledgements are tracked per slot, so a wait for one slot ends
//! while others still change.
//!
//! Periodic looks detect and correct a table that was changed without the dashboard. A look that
//! overlaps with a fill is ignored for the slots of that fill. If a look shows another form than
//! the wanted one:
//!
//! - With a higher epoch the slot counts as held: the proxy has learned of a failover first.
//! - With another group or lock it is never held, and is filled after each look. The same applies
//!   to a lower epoch at a proxy that keeps epochs, which is known once it has said so, or has
//!   shown an epoch or a digest.
//! - With only other masters it is left alone after two attempts, until another form is wanted.
//!   Otherwise each look would fill it again.
//!
//! A proxy may apply a form at any time until its fill is answered, and even later if the fill
//! timed out. So a slot does not count as held while another form of it is in flight. After a
//! timeout only the next successful fill establishes what the proxy holds, because a proxy applies
//! no body after a newer one.

mod bodies;
mod slot;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use codis_core::api::Slot;
use codis_core::backoff::Backoff;
use codis_core::epoch::Epoch;
use codis_core::time::Time;

use crate::proxies::form_cache::Wanted;
use slot::{Poll, SlotState};

/// The first pause after a failure.
const RETRY_MIN: Duration = Duration::from_millis(100);
/// The longest pause after a failure.
const RETRY_MAX: Duration = Duration::from_secs(2);
/// The interval between looks.
const LOOK_EVERY: Duration = Duration::from_secs(10);
/// The most fills in flight.
pub(crate) const FLIGHTS_MAX: usize = 8;
/// The most fills in flight to a proxy whose last call failed: enough to try new slots, and few
/// enough not to pile up at a stopped process.
pub(crate) const FLIGHTS_FAILING_MAX: usize = 2;

/// An action for the shell.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    /// Read the proxy's slots, then call [`Row::handle_seen`] or [`Row::handle_failure`]. If a
    /// digest shows that they equal [`Row::expected`], call [`Row::handle_unchanged`] instead.
    Look {
        /// Identifies the call; pass it to the handler.
        id: u64,
    },
    /// Send these slots, then call [`Row::handle_filled`] or [`Row::handle_failure`].
    Fill {
        /// Identifies the call; pass it to the handler.
        id: u64,
        /// The newest forms of slots that the proxy lacks.
        slots: Vec<Arc<Slot>>,
    },
}

/// How up to date a proxy is.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Status {
    /// The newest revision of the cluster that the proxy is known to have held in full.
    pub acked: u64,
    /// Increases whenever the proxy may hold more than before.
    pub progress: u64,
    /// The total number of failed calls.
    pub failures: u64,
    /// The error of the last call, if it failed. A look does not clear the error of a fill.
    pub failing: Option<String>,
}

/// The state machine that updates one proxy.
#[derive(Debug)]
pub(crate) struct Row {
    wanted: Wanted,
    revision: u64,
    states: Vec<SlotState>,
    /// The slots that the proxy is not known to hold as wanted.
    lacking: BTreeSet<u16>,
    flights: BTreeMap<u64, Vec<u16>>,
    looking: Option<u64>,
    look_at: Time,
    /// Whether fills may be sent: a look has succeeded, or a refill has made one unnecessary.
    known: bool,
    /// The proxy keeps epochs, unlike that of Codis 3.2.
    epochs: bool,
    open: bool,
    next_id: u64,
    backoff: Backoff,
    status: Status,
}

impl Row {
    /// Creates the row of a proxy whose table is unknown. Pass `open` as false while the masters
    /// are uncertain: the row then sends nothing until [`Row::handle_open`].
    pub(crate) fn new(now: Time, open: bool, seed: u64) -> Self {
        Self {
            wanted: Arc::new([]),
            revision: 0,
            states: Vec::new(),
            lacking: BTreeSet::new(),
            flights: BTreeMap::new(),
            looking: None,
            look_at: now,
            known: false,
            epochs: false,
            open,
            next_id: 0,
            backoff: Backoff::new(RETRY_MIN, RETRY_MAX, seed),
            status: Status::default(),
        }
    }

    /// Sets the forms that the proxy should hold at `revision`, indexed by slot id.
    pub(crate) fn handle_wanted(&mut self, revision: u64, wanted: Wanted) {
        let before = std::mem::replace(&mut self.wanted, wanted);
        self.states
            .resize_with(self.wanted.len(), SlotState::default);
        for id in 0..self.wanted.len() {
            let same = before
                .get(id)
                .is_some_and(|old| Arc::ptr_eq(old, &self.wanted[id]) || **old == *self.wanted[id]);
            if !same {
                self.states[id].handle_wanted(before.get(id), self.revision);
                self.judge(id as u16);
            }
        }
        self.revision = self.revision.max(revision);
        self.settle();
    }

    /// Allows the row to send, now that the masters are known.
    pub(crate) const fn handle_open(&mut self) {
        self.open = true;
    }

    /// Records that the proxy keeps epochs. If that was not known, schedules a look to judge its
    /// slots again, and returns true.
    pub(crate) fn handle_ours(&mut self, now: Time) -> bool {
        let news = !std::mem::replace(&mut self.epochs, true);
        if news {
            self.look_at = self.look_at.min(now);
        }
        news
    }

    /// Retries at once, because a caller is waiting for this row.
    pub(crate) fn handle_nudge(&mut self, now: Time) {
        for id in &self.lacking {
            self.states[usize::from(*id)].retry_at = None;
        }
        if !self.known {
            self.look_at = now;
        }
    }

    /// Sends these slots, or all, again at once, whatever the proxy is believed to hold.
    pub(crate) fn handle_refill(&mut self, now: Time, slots: Option<&[u16]>) {
        let all: Vec<u16> = match slots {
            Some(slots) => slots.to_vec(),
            None => (0..self.states.len() as u16).collect(),
        };
        for id in all {
            if let Some(state) = self.states.get_mut(usize::from(id)) {
                state.distrust();
                self.judge(id);
            }
        }
        self.handle_nudge(now);
        self.open = true;
        self.known = true;
        self.look_at = now + LOOK_EVERY;
        self.status.acked = 0;
        self.settle();
    }

    /// Handles the slots that a look has returned.
    pub(crate) fn handle_seen(&mut self, now: Time, id: u64, slots: Vec<Slot>) {
        if !self.land_look(id) {
            return;
        }
        self.look_succeeded(now);
        let first = !std::mem::replace(&mut self.known, true);
        let shows = |slot: &Slot| slot.backend_addr_epoch != Epoch::ZERO;
        self.epochs |= slots.iter().any(shows);
        for slot in slots {
            let at = slot.id;
            let (Some(state), Some(wanted)) = (
                self.states.get_mut(usize::from(at)),
                self.wanted.get(usize::from(at)),
            ) else {
                continue;
            };
            if state.is_newer_than(id) {
                continue;
            }
            let epochs = self.epochs;
            state.handle_seen(wanted, slot, Poll { first, epochs });
            self.judge(at);
        }
        self.settle();
    }

    /// Handles a look whose digest matched [`Row::expected`] as of the request. Codis 3.2 has no
    /// digest, so this proxy keeps epochs.
    pub(crate) fn handle_unchanged(&mut self, now: Time, id: u64) {
        self.epochs = true;
        if self.land_look(id) {
            self.look_succeeded(now);
            self.settle();
        }
    }

    /// Handles a fill that the proxy has accepted.
    pub(crate) fn handle_filled(&mut self, now: Time, id: u64) {
        let Some(slots) = self.flights.remove(&id) else {
            return;
        };
        self.succeed(now);
        let (landed, revision) = (self.next_id(), self.revision);
        for slot in slots {
            self.states[usize::from(slot)].handle_landed(landed, revision);
            self.judge(slot);
        }
        self.settle();
    }

    /// Handles a look or fill that the proxy refused or did not answer.
    pub(crate) fn handle_failure(&mut self, now: Time, id: u64, reason: String) {
        let looked = self.land_look(id);
        let filled = self.flights.remove(&id);
        if !looked && filled.is_none() {
            return;
        }
        let retry_at = now + self.backoff.next_delay();
        if looked {
            self.look_at = retry_at;
        }
        let landed = self.next_id();
        for slot in filled.unwrap_or_default() {
            self.states[usize::from(slot)].handle_lost(landed, retry_at);
            self.judge(slot);
        }
        self.status.failures += 1;
        self.status.failing = Some(reason);
        self.settle();
    }

    /// Returns the next effect. Call it until it returns `None`.
    pub(crate) fn poll_effect(&mut self, now: Time) -> Option<Effect> {
        if !self.open || self.wanted.is_empty() {
            return None;
        }
        if self.may_look() && self.look_at <= now {
            let id = self.next_id();
            self.looking = Some(id);
            return Some(Effect::Look { id });
        }
        if !self.may_fill() {
            return None;
        }
        let due = self.due(now);
        let slots = bodies::next(&due, &self.states, &self.wanted);
        if slots.is_empty() {
            return None;
        }
        let id = self.next_id();
        let take = |at: &u16| {
            let form = self.wanted[usize::from(*at)].clone();
            self.states[usize::from(*at)].handle_sent(id, form.clone());
            form
        };
        let forms = slots.iter().map(take).collect();
        self.flights.insert(id, slots);
        Some(Effect::Fill { id, slots: forms })
    }

    /// Returns when [`Row::poll_effect`] must be called next, unless an event comes first.
    pub(crate) fn poll_timeout(&self) -> Option<Time> {
        if !self.open || self.wanted.is_empty() {
            return None;
        }
        let look = self.may_look().then_some(self.look_at);
        let paused = self.lacking.iter().filter_map(|id| {
            let state = &self.states[usize::from(*id)];
            state.retry_at.filter(|_| !state.is_flying())
        });
        let fill = self.may_fill().then(|| paused.min()).flatten();
        look.into_iter().chain(fill).min()
    }

    /// Returns how up to date the proxy is.
    pub(crate) const fn status(&self) -> &Status {
        &self.status
    }

    /// Returns true if the proxy is known to have held these slots in their form at `revision`, or
    /// in a newer one.
    pub(crate) fn holds(&self, slots: &[u16], revision: u64) -> bool {
        // Fast path for the usual case: a hundred rows may be checked for a thousand slots each.
        if self.lacking.is_empty() {
            let is_known = |id: &u16| usize::from(*id) < self.states.len();
            return slots.is_empty() || (self.revision >= revision && slots.iter().all(is_known));
        }
        slots
            .iter()
            .all(|id| self.through(*id).is_some_and(|through| through >= revision))
    }

    /// Returns the wanted forms if the proxy is believed to hold exactly those.
    pub(crate) fn expected(&self) -> Option<&Wanted> {
        let as_wanted = |(state, wanted): (&SlotState, &Arc<Slot>)| state.is_exactly(wanted);
        let settled = self.lacking.is_empty() && self.flights.is_empty() && self.known;
        (settled && self.states.iter().zip(&*self.wanted).all(as_wanted)).then_some(&self.wanted)
    }

    /// Returns true if no look is in flight and, while the table is unknown, no fill either.
    fn may_look(&self) -> bool {
        self.looking.is_none() && (self.known || self.flights.is_empty())
    }

    fn may_fill(&self) -> bool {
        let max = if self.status.failing.is_some() {
            FLIGHTS_FAILING_MAX
        } else {
            FLIGHTS_MAX
        };
        self.known && self.flights.len() < max
    }

    /// Returns the slots to send now.
    fn due(&self, now: Time) -> Vec<u16> {
        let is_due = |id: &u16| {
            let state = &self.states[usize::from(*id)];
            !state.is_flying() && state.retry_at.is_none_or(|at| at <= now)
        };
        self.lacking.iter().copied().filter(is_due).collect()
    }

    /// Returns the newest revision at which the slot is known to have been held.
    fn through(&self, id: u16) -> Option<u64> {
        let state = self.states.get(usize::from(id))?;
        let newest = !self.lacking.contains(&id);
        Some(if newest { self.revision } else { state.through })
    }

    fn next_id(&mut self) -> u64 {
        self.next_id += 1;
        self.next_id
    }

    fn land_look(&mut self, id: u64) -> bool {
        self.looking.take_if(|look| *look == id).is_some()
    }

    /// A proxy that shows its slots may still refuse new ones, so the error of a fill stays.
    fn look_succeeded(&mut self, now: Time) {
        let has_failed = |id: &u16| self.states[usize::from(*id)].has_failed_fill();
        if self.lacking.iter().any(has_failed) {
            self.look_at = now + LOOK_EVERY;
        } else {
            self.succeed(now);
        }
    }

    fn succeed(&mut self, now: Time) {
        self.backoff.reset();
        self.look_at = now + LOOK_EVERY;
        self.status.failing = None;
    }

    fn judge(&mut self, id: u16) {
        let at = usize::from(id);
        if self.states[at].holds(&self.wanted[at]) {
            self.lacking.remove(&id);
        } else {
            self.lacking.insert(id);
        }
    }

    /// Raises the acknowledged revision to the newest one that all slots have reached.
    fn settle(&mut self) {
        if self.wanted.is_empty() {
            return;
        }
        let through = |id: &u16| self.states[usize::from(*id)].through;
        let held = self.lacking.iter().map(through).min();
        let acked = held.unwrap_or(self.revision);
        self.status.acked = self.status.acked.max(acked);
        self.status.progress += 1;
    }
}

#[cfg(test)]
mod tests;
