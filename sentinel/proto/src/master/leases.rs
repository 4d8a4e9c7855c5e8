//! The leases that this sentinel has granted for one master. [`crate::safety::leases`] has the
//! rules.

use std::collections::BTreeMap;
use std::time::Duration;

use codis_core::epoch::Epoch;
use codis_core::lease::FenceVerdict;
use codis_core::table::Revision;
use codis_core::time::Time;

use crate::core::Core;
use crate::epochs::is_plausible;
use crate::holders::HolderId;
use crate::ids::{PersistId, RequestId};
use crate::input::Opinion;
use crate::master::candidacy::PASSIVE_AFTER_VOTE;
use crate::master::votes::Votes;

/// A lease lasts 1/20 longer here than for its holder, whose clock may be slower.
const DRIFT_DIVISOR: u32 = 20;
/// The most proxies that may hold leases for one master.
const HOLDERS_MAX: usize = 1024;
/// The most vote replies that may wait for leases to expire; further requests are refused.
const WAITING_MAX: usize = 1024;
/// The range of the random delay before the master is re-elected, in milliseconds. After a vote for
/// a peer the delay is at least [`PASSIVE_AFTER_VOTE`], by when that peer's attempt has ended.
const CONFIRM_MS_MIN: u64 = 5;
const CONFIRM_MS_MAX: u64 = 50;
/// The most consecutive re-elections that a sentinel attempts while it can still grant leases. Each
/// one pauses writes. A sentinel that is blocked by its own vote retries without a limit.
const CONFIRMATIONS_MAX: u32 = 3;

/// The leases of one master, and what waits for them.
#[derive(Debug, Default)]
pub(crate) struct Leases {
    held: BTreeMap<HolderId, Lease>,
    /// The unknown leases of the previous run have expired by this time.
    forgotten_until: Time,
    /// The last epoch for which a lease was requested.
    stored: Stored<Epoch>,
    /// The highest floor that a dashboard has waited for.
    fenced: Stored<Revision>,
    /// Vote replies that wait for leases to expire.
    waiting: Vec<(RequestId, Opinion)>,
    /// The highest epoch that a proxy has applied.
    applied: Epoch,
    /// When the master is re-elected, unless leases can be granted again by then.
    confirm_at: Option<Time>,
    /// Re-elections attempted since the last settled epoch.
    confirmations: u32,
}

/// One proxy's permit to write.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Lease {
    epoch: Epoch,
    /// The revision of the holder's slot table, if it sent one.
    revision: Option<Revision>,
    until: Time,
}

/// A value, and the snapshot that makes it durable.
#[derive(Debug, Default)]
struct Stored<T> {
    value: T,
    durable_with: PersistId,
}

impl Lease {
    pub(crate) fn new(
        now: Time,
        lasts: Duration,
        epoch: Epoch,
        revision: Option<Revision>,
    ) -> Self {
        Self {
            epoch,
            revision,
            until: now + with_drift(lasts),
        }
    }
}

impl Leases {
    /// Assumes that the previous run granted leases of this duration until now.
    ///
    /// They are not stored, and a vote must not be sent while a proxy may still use one.
    pub(crate) fn restore(&mut self, now: Time, lasts: Duration, config_epoch: Epoch) {
        self.forgotten_until = now + with_drift(lasts);
        self.stored.value = config_epoch;
    }

    /// Grants a lease if its epoch is durable and no other proxy holds one of a lower epoch.
    pub(crate) fn try_grant(
        &mut self,
        core: &Core,
        votes: &Votes,
        holder: HolderId,
        lease: Lease,
    ) -> bool {
        // A renewal skips the checks below. They have passed for this epoch, and no lower one is
        // granted afterwards.
        if self.renew(core.now, holder, lease) {
            return true;
        }
        self.held.retain(|_, held| held.until > core.now);
        let has_room = self.held.len() < HOLDERS_MAX || self.held.contains_key(&holder);
        let mut others = self.held.iter().filter(|(other, _)| **other != holder);
        // A lease that is not recorded could not delay a vote. And a proxy with a lower epoch may
        // still write to the previous master, so two masters would accept writes.
        if !has_room || others.any(|(_, held)| held.epoch < lease.epoch) {
            return false;
        }
        // The epoch must be on disk first. Otherwise we could restart with a lower one, and grant
        // leases for the previous master beside this one. Our stored vote in it prevents that too,
        // and saves a second write in a failover.
        if votes.epoch() == lease.epoch && core.disk.is_durable(votes.durable_with()) {
            self.stored.durable_with = votes.durable_with();
        } else if self.stored.value != lease.epoch {
            self.stored.durable_with = core.disk.last();
        }
        self.stored.value = lease.epoch;
        let is_durable = core.disk.is_durable(self.stored.durable_with);
        if is_durable {
            self.held.insert(holder, lease);
        }
        is_durable
    }

    /// Replaces a lease of the same epoch that has not ended. Returns false if there is none.
    pub(crate) fn renew(&mut self, now: Time, holder: HolderId, lease: Lease) -> bool {
        let held = self.held.get_mut(&holder);
        let held = held.filter(|held| held.until > now && held.epoch == lease.epoch);
        held.map(|held| *held = lease).is_some()
    }

    /// Drops a holder's lease if it is below `epoch`. Returns true in that case.
    ///
    /// The holder has reported that it stopped writing below that epoch. A later lease is still in
    /// use, and dropping it would let a vote leave too early.
    pub(crate) fn release_below(&mut self, holder: HolderId, epoch: Epoch) -> bool {
        let is_below = self
            .held
            .get(&holder)
            .is_some_and(|lease| lease.epoch < epoch);
        if is_below {
            self.held.remove(&holder);
        }
        is_below
    }

    /// Returns true if a known lease below `epoch` lasts.
    pub(crate) fn has_below(&self, now: Time, epoch: Epoch) -> bool {
        let mut held = self.held.values();
        held.any(|lease| lease.epoch < epoch && lease.until > now)
    }

    /// Returns true if a lease of the previous run may last.
    pub(crate) fn may_have_forgotten(&self, now: Time) -> bool {
        self.forgotten_until > now
    }

    /// Returns when the last lease below `epoch` expires.
    pub(crate) fn last_below(&self, now: Time, epoch: Epoch) -> Option<Time> {
        let below = self.held.values().filter(|lease| lease.epoch < epoch);
        let ends = below.map(|lease| lease.until).chain([self.forgotten_until]);
        ends.filter(|until| *until > now).max()
    }

    /// Stores a floor, and reports whether it is durable and all leases below it have expired.
    pub(crate) fn fence(&mut self, core: &mut Core, floor: Revision) -> FenceVerdict {
        if self.fenced.value < floor {
            self.fenced = Stored {
                value: floor,
                durable_with: core.disk.want(),
            };
        }
        if core.disk.has_refused(self.fenced.durable_with) {
            return FenceVerdict::Disk;
        }
        // `Done` lets the migration continue. A proxy with an older table can write to this group
        // for as long as its lease lasts, or again after a restart that loses the floor.
        let mut valid = self.held.values().filter(|lease| lease.until > core.now);
        let is_leased = self.may_have_forgotten(core.now)
            || valid.any(|lease| lease.revision.is_some_and(|revision| revision < floor));
        if is_leased || !core.disk.is_durable(self.fenced.durable_with) {
            FenceVerdict::Pending
        } else {
            FenceVerdict::Done
        }
    }

    /// Returns the highest epoch that a proxy has applied.
    pub(crate) const fn applied(&self) -> Epoch {
        self.applied
    }

    /// Records a lease request for `epoch`.
    pub(crate) fn note_request(&mut self, core: &Core, epoch: Epoch, has_open_vote: bool) {
        // One absurd epoch would otherwise block all leases, and exhaust the epochs.
        if is_plausible(epoch, core.current_epoch) {
            self.applied = self.applied.max(epoch);
        }
        if !has_open_vote {
            self.confirmations = 0;
        }
    }

    /// Queues a vote reply. Returns false if the queue is full.
    pub(crate) fn queue_reply(&mut self, request: RequestId, opinion: Opinion) -> bool {
        let has_room = self.waiting.len() < WAITING_MAX;
        if has_room {
            self.waiting.push((request, opinion));
        }
        has_room
    }

    pub(crate) const fn has_queued_replies(&self) -> bool {
        !self.waiting.is_empty()
    }

    pub(crate) fn take_queued_replies(&mut self) -> Vec<(RequestId, Opinion)> {
        std::mem::take(&mut self.waiting)
    }

    /// Returns when the master is to be re-elected.
    pub(crate) const fn confirm_at(&self) -> Option<Time> {
        self.confirm_at
    }

    pub(crate) const fn has_confirmations_left(&self) -> bool {
        self.confirmations < CONFIRMATIONS_MAX
    }

    /// Schedules a re-election of the master. Returns false if one is already scheduled.
    pub(crate) fn plan_confirmation(
        &mut self,
        core: &mut Core,
        votes: &Votes,
        config_epoch: Epoch,
    ) -> bool {
        if self.confirm_at.is_some() {
            return false;
        }
        // The random delay keeps the sentinels from splitting their votes.
        let mut at = core.now + core.random_ms(CONFIRM_MS_MIN, CONFIRM_MS_MAX);
        // The peer that we have voted for may still be promoting a replica.
        if let Some(cast_at) = votes.cast_at().filter(|_| !votes.is_for_us(core)) {
            at = at.max(cast_at + PASSIVE_AFTER_VOTE);
        }
        if self.applied > votes.epoch().max(config_epoch) {
            // A hello with that epoch may be in flight.
            at += 2 * core.timing.publish_period;
        }
        self.confirm_at = Some(at);
        true
    }

    /// Delays a scheduled re-election at least until `until`.
    pub(crate) fn postpone_confirmation(&mut self, until: Time) {
        self.confirm_at = self.confirm_at.map(|at| at.max(until));
    }

    pub(crate) const fn cancel_confirmation(&mut self) {
        self.confirm_at = None;
    }

    pub(crate) const fn count_confirmation(&mut self) {
        self.confirmations = self.confirmations.saturating_add(1);
    }
}

fn with_drift(lasts: Duration) -> Duration {
    lasts + lasts / DRIFT_DIVISOR
}
