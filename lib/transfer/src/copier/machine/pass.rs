//! A pass finds all keys of the slots that were requested before it, by a scan or in a snapshot.
//!
//! If a snapshot fails for any reason, a scan replaces it and overwrites what was copied.

use std::collections::BTreeMap;
use std::time::Duration;

use codis_core::pins::Pins;
use codis_core::slot::SlotId;
use codis_core::time::Time;

use super::phase::{CatchUp, Goals, Phase, SPARSE_BELOW, Window};
use super::reads::STALE_MAX;
use super::{Effect, Machine};
use crate::ledger::Key;
use crate::scan::Page;
use crate::slots::Slots;
use crate::snapshot;

/// A pass can end with this many stale keys: a busy server always has some.
pub(crate) const STALE_FEW: usize = 100;
/// After this many consecutive ticks with a backlog of stale keys, a pass counts as overtaken.
pub(crate) const BEHIND_TICKS: u32 = 5;
/// A pass fails at this backlog, which takes a few hundred MiB.
const BACKLOG_MAX: usize = 2_000_000;
/// How long a pass waits for more slots after the last request, and after the first.
pub(crate) const GATHER: Duration = Duration::from_millis(60);
pub(crate) const GATHER_MAX: Duration = Duration::from_millis(1000);
/// How long a pass waits for the replicas of its targets: by default a master drops a replica that
/// is silent for this long. The wait is bounded because an import deletes nothing at its source.
pub(crate) const REPLICAS_MAX: Duration = Duration::from_secs(60);
pub(crate) const REPLICAS_POLL: Duration = Duration::from_millis(100);

/// A copy request that is not answered yet.
#[derive(Debug)]
pub(crate) struct Waiting<T> {
    pub slots: Vec<SlotId>,
    pub request: T,
}

/// One search of all keys, for all slots that were requested before it.
#[derive(Debug)]
pub(crate) struct Pass<T> {
    pub slots: Slots,
    pub waiting: Vec<Waiting<T>>,
    pub phase: Phase,
    /// Consecutive ticks at which it was paused for stale keys.
    behind: u32,
}

/// What the pass in progress needs in order to end.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Ending {
    /// More reads or more time; or there is no pass.
    NotYet,
    /// Check the replicas of these targets, and call [`Machine::handle_replicas`].
    CheckReplicas(Goals),
    /// Report the targets that failed, and call [`Machine::end_pass`].
    Ready,
}

/// Clients write so many keys that the ledger would exhaust the memory.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Overloaded;

impl<T> Pass<T> {
    /// Creates a pass without slots.
    pub(super) fn new(pins: &Pins) -> Self {
        Self {
            slots: Slots::new(pins, []),
            waiting: Vec::new(),
            phase: Phase::Gathering(None),
            behind: 0,
        }
    }

    /// Waits for more slots after a request, unless it has as many as are `queued`.
    pub(crate) fn gather(&mut self, now: Time, queued: Option<usize>) {
        let Phase::Gathering(window) = &mut self.phase else {
            return;
        };
        let opened = window.map_or(now, |it| it.opened);
        let closes = match queued {
            Some(queued) if queued <= self.slots.len() => now,
            _ => (now + GATHER).min(opened + GATHER_MAX),
        };
        *window = Some(Window { opened, closes });
    }

    /// Returns when the timer of the phase expires, if it has one.
    pub(super) fn deadline(&self) -> Option<Time> {
        match &self.phase {
            Phase::Gathering(window) => Some(window.filter(|_| !self.slots.is_empty())?.closes),
            Phase::CatchingUp(catch_up) => Some(catch_up.due),
            Phase::Snapshot { .. } | Phase::Scanning(_) | Phase::Draining => None,
        }
    }
}

impl<T> Machine<T> {
    /// Returns true if the next pass may begin.
    pub(crate) fn is_pass_due(&self, now: Time) -> bool {
        self.pass.is_none() && self.next.deadline().is_some_and(|at| at <= now)
    }

    /// Discards the next pass if none of its slots is left. Returns true if it did.
    pub(crate) fn discard_empty_pass(&mut self) -> bool {
        let is_empty = self.next.slots.is_empty();
        if is_empty {
            self.next = Pass::new(self.ledger.routes.pins());
        }
        is_empty
    }

    /// Returns true if a source with this `INFO` may fork for a snapshot. `memory_max` is `None`
    /// while the limits allow no snapshot.
    pub(crate) fn may_snapshot(&self, info: &str, memory_max: Option<u64>) -> bool {
        let fits = memory_max.is_some_and(|max| snapshot::has_right_size(info, max));
        fits && !snapshot::is_forked(info) && !self.ledger.has_forgotten
    }

    /// Begins the next pass. The replication stream must be followed by now, unless the source is
    /// idle. `databases` are those with keys, each with whether any key has a TTL.
    pub(crate) fn begin_pass(&mut self, databases: Vec<(u32, bool)>, has_snapshot: bool) {
        self.may_read = true;
        let next = Pass::new(self.ledger.routes.pins());
        let mut pass = std::mem::replace(&mut self.next, next);
        self.databases = databases.into_iter().collect();
        self.databases.retain(|db, _| pass.slots.has_database(*db));
        pass.phase = if has_snapshot {
            Phase::Snapshot { last: None }
        } else {
            self.scan()
        };
        self.pass = Some(pass);
    }

    /// Records a batch of the snapshot that ends with the key `last`. Returns the slots whose keys
    /// must be copied from it, or `None` if no snapshot is being read.
    pub(crate) fn handle_batch(&mut self, last: Option<Key>, is_final: bool) -> Option<Slots> {
        let pass = self.pass.as_mut()?;
        let Phase::Snapshot { last: known } = &mut pass.phase else {
            return None;
        };
        *known = last;
        let slots = pass.slots.clone();
        if is_final {
            self.stop_searching();
        }
        Some(slots)
    }

    /// Replaces the rest of the snapshot, if one is being read, by a scan of all keys.
    pub(crate) fn abandon_snapshot(&mut self, reason: &str) {
        let scan = self.scan();
        let Some(pass) = &mut self.pass else {
            return;
        };
        let Phase::Snapshot { last } = &mut pass.phase else {
            return;
        };
        if let Some((db, key)) = last.take() {
            self.ledger.mark_stale(db, &key);
        }
        pass.phase = scan;
        self.effects
            .extend([Effect::CloseSnapshot, Effect::ReportRescan(reason.into())]);
    }

    /// Detects a pass that makes no progress because clients write too many keys. Call it once a
    /// second.
    pub(crate) fn handle_tick(&mut self) -> Result<(), Overloaded> {
        let backlog = self.ledger.stale_len();
        let behind = self.pass.as_mut().map_or(0, |pass| {
            pass.behind = if backlog < STALE_MAX {
                0
            } else {
                pass.behind + 1
            };
            pass.behind
        });
        let reported = if behind < BEHIND_TICKS { 0 } else { backlog };
        self.effects.push_back(Effect::ReportBacklog(reported));
        if behind > 0 && backlog > BACKLOG_MAX {
            return Err(Overloaded);
        }
        if behind == BEHIND_TICKS {
            self.effects.push_back(Effect::ReportOvertaken(backlog));
            // Its child process would keep the memory of all pages that are written meanwhile.
            self.abandon_snapshot("the copy waits for written keys");
        }
        Ok(())
    }

    /// Returns what the pass in progress needs in order to end.
    pub(crate) fn poll_ending(&mut self, now: Time) -> Ending {
        let is_busy = self.has_scan_reads();
        let Some(pass) = self.pass.as_mut().filter(|it| !it.phase.is_searching()) else {
            return Ending::NotYet;
        };
        // Clients would wait for a large collection that is still to be read.
        if is_busy || self.ledger.stale_len() > STALE_FEW || self.ledger.has_interrupted() {
            return Ending::NotYet;
        }
        self.effects.push_back(Effect::ReportCopied);
        if matches!(pass.phase, Phase::Draining) && self.waits_for_replicas {
            pass.phase = Phase::CatchingUp(CatchUp {
                began: now,
                due: now,
                goals: Goals::new(),
            });
        }
        let Phase::CatchingUp(catch_up) = &pass.phase else {
            return Ending::Ready;
        };
        if now < catch_up.due {
            return Ending::NotYet;
        }
        let targets = pass
            .slots
            .iter()
            .filter_map(|it| self.ledger.routes.get(it));
        let goal = |target| (target, catch_up.goals.get(&target).copied().flatten());
        Ending::CheckReplicas(targets.map(goal).collect())
    }

    /// Records a check of the replicas. Returns true if the pass keeps waiting for them.
    pub(crate) fn handle_replicas(&mut self, now: Time, goals: Goals, is_any_late: bool) -> bool {
        let Some(Phase::CatchingUp(catch_up)) = self.pass.as_mut().map(|it| &mut it.phase) else {
            return false;
        };
        catch_up.goals.extend(goals);
        catch_up.due = now + REPLICAS_POLL;
        is_any_late && now.since(catch_up.began) < REPLICAS_MAX
    }

    /// Ends the pass in progress: its remaining requests succeed.
    pub(crate) fn end_pass(&mut self) {
        let waiting = self.pass.take().into_iter().flat_map(|pass| pass.waiting);
        self.effects
            .extend(waiting.map(|it| Effect::Answer(it.request, Ok(()))));
    }

    /// Ends the search for keys. The reads that are queued still run.
    pub(super) fn stop_searching(&mut self) {
        let Some(pass) = self.pass.as_mut().filter(|it| it.phase.is_searching()) else {
            return;
        };
        if matches!(pass.phase, Phase::Snapshot { .. }) {
            self.effects.push_back(Effect::CloseSnapshot);
        }
        pass.phase = Phase::Draining;
    }

    /// Returns the start of a scan of the databases of the pass.
    fn scan(&self) -> Phase {
        Phase::scan(self.databases.keys().copied().collect())
    }
}

/// Returns true if a snapshot costs less than a scan, because `slots` have a large share of the
/// source's keys. `keys` has the size of each database, and `sample` is from a sharded one.
pub(crate) fn snapshot_pays(
    slots: &Slots,
    keys: &BTreeMap<u32, u64>,
    sample: Option<&Page>,
) -> bool {
    let wanted = |(db, keys): (&u32, &u64)| match (slots.pin_of(*db), sample) {
        (Some(slot), _) if slots.contains(slot) => *keys,
        (None, Some(page)) => keys * page.keys.len() as u64 / page.found.max(1) as u64,
        (Some(_) | None, _) => 0,
    };
    let wanted: u64 = keys.iter().map(wanted).sum();
    wanted > 0 && wanted >= keys.values().sum::<u64>() / SPARSE_BELOW as u64
}
