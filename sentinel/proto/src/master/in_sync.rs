//! The stored in-sync set of one master, and the progress of replicas that want to join it.
//! [`crate::safety::in_sync`] has the rules.

use std::collections::BTreeSet;
use std::time::Duration;

use codis_core::in_sync::{InSyncSet, Member};
use codis_core::time::Time;

use crate::core::Core;
use crate::ids::{CommandId, PersistId};
use crate::info::{Info, Role};
use crate::instance::{Replica, Server};
use crate::master::replicas::Replicas;

/// How long a replica must be in sync before it joins for the first time.
const FIRST_JOIN: Duration = Duration::from_secs(1);
/// The same after a removal or a failed join. It doubles each time, because each election pauses
/// writes.
const REJOIN: Duration = Duration::from_secs(5);
const DOUBLINGS_MAX: u32 = 4;
/// A member that has stayed this long starts again at [`REJOIN`].
const STABLE_AFTER: Duration = Duration::from_secs(30);
/// The lag of a new member counts after this time: older samples may still show it as behind.
const LAG_COUNTS_AFTER: Duration = Duration::from_secs(3);
/// The backoff after an election without a result; it doubles with each further one.
const RETRY_MIN: Duration = Duration::from_millis(25);
const RETRY_DOUBLINGS_MAX: u32 = 7;

/// The set of the current config epoch, and what this sentinel has observed since its adoption.
#[derive(Debug, Default)]
pub(crate) struct InSync {
    /// `None` if writes are acknowledged without a set.
    set: Option<InSyncSet>,
    /// The snapshot that holds it.
    durable_with: PersistId,
    adopted_at: Time,
    /// The last command before its adoption. Replies up to this one may predate the members.
    adopted_after: CommandId,
    /// Since when it has had no member.
    empty_since: Option<Time>,
    /// The run ids of the members that a proxy has reported as late.
    late: BTreeSet<String>,
    /// `unclean-after-milliseconds` has passed.
    is_waived: bool,
    planned: Option<PlannedChange>,
    /// Elections that this sentinel has opened since the adoption.
    attempts: u32,
}

/// An election that is planned to change the set.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PlannedChange {
    /// Its earliest time.
    pub(crate) at: Time,
    /// The last command before it was planned.
    pub(crate) after: CommandId,
}

/// The progress of a replica process towards membership.
#[derive(Debug, Default)]
pub(crate) struct Joining {
    run_id: String,
    /// Since when it has been in sync without being a member.
    fit_since: Option<Time>,
    joined_at: Option<Time>,
    /// Its removals and failed joins.
    strikes: u32,
}

impl InSync {
    pub(crate) const fn set(&self) -> Option<&InSyncSet> {
        self.set.as_ref()
    }

    pub(crate) const fn empty_since(&self) -> Option<Time> {
        self.empty_since
    }

    /// Returns true if `unclean-after-milliseconds` has passed.
    pub(crate) const fn is_waived(&self) -> bool {
        self.is_waived
    }

    pub(crate) fn is_durable(&self, core: &Core) -> bool {
        core.disk.is_durable(self.durable_with)
    }

    /// Replaces the set, and discards what was observed about the previous one.
    pub(crate) fn replace(&mut self, core: &Core, set: Option<InSyncSet>) {
        let is_empty = set.as_ref().is_some_and(|set| set.members.is_empty());
        *self = Self {
            set,
            adopted_at: core.now,
            adopted_after: core.out.last_command(),
            empty_since: is_empty.then(|| self.empty_since.unwrap_or(core.now)),
            ..Self::default()
        };
    }

    /// Requests the snapshot that makes the set durable.
    pub(crate) fn persist(&mut self, core: &mut Core) {
        self.durable_with = core.disk.want();
    }

    /// Returns what a server has reported since the set was adopted.
    pub(crate) fn report<'a>(&self, server: &'a Server) -> Option<&'a Info> {
        server.info_after(self.adopted_after)
    }

    /// Returns true if a replica's last report shows that it has all acknowledged writes.
    pub(crate) fn is_member(&self, replica: &Replica) -> bool {
        let both = self.set().zip(replica.info());
        both.is_some_and(|(set, info)| set.has(&info.run_id) && has_stream(set, info))
    }

    /// Returns true if there is a set, and no member had this replica's address. It may then be
    /// behind, whatever this sentinel has measured.
    pub(crate) fn excludes(&self, replica: &Replica) -> bool {
        let addr = &replica.server.node.shown;
        self.set()
            .is_some_and(|set| set.members.iter().all(|it| it.addr != *addr))
    }

    /// Returns true if a replica has reported another replication stream than that of the set.
    pub(crate) fn has_diverged(&self, replica: &Replica) -> bool {
        let both = self.set().zip(self.report(&replica.server));
        both.is_some_and(|(set, info)| !info.loading && !has_stream(set, info))
    }

    /// Returns true if the master is another process than the set names, or has another stream.
    pub(crate) fn has_master_changed(&self, master: &Server) -> bool {
        self.set()
            .zip(self.report(master))
            .is_some_and(|(set, info)| {
                let is_forked = info.role == Role::Master && info.data.history != set.history;
                info.run_id != set.master || is_forked
            })
    }

    /// Returns true if a member delays writes, or can no longer be promoted.
    pub(crate) fn is_unfit_member(&self, now: Time, member: &Member, replica: &Replica) -> bool {
        let is_behind = replica.lag.bytes() > 0 && now.since(self.adopted_at) >= LAG_COUNTS_AFTER;
        is_behind
            || self
                .report(&replica.server)
                .is_some_and(|info| info.priority == 0)
            || self.late.contains(&member.run_id)
    }

    /// Records that a proxy's writes wait for a member. Returns false if there is no such member.
    pub(crate) fn note_late(&mut self, index: u8) -> bool {
        let member = self
            .set
            .as_ref()
            .and_then(|set| set.members.get(usize::from(index)));
        self.late.extend(member.map(|member| member.run_id.clone()));
        member.is_some()
    }

    /// Sets whether `unclean-after-milliseconds` has passed. A waiver stays while the master is not
    /// the one of the set. Returns true if the state changed.
    pub(crate) fn update_waiver(&mut self, master: &Server, has_passed: bool) -> bool {
        let is_waived = has_passed || (self.is_waived && self.has_master_changed(master));
        std::mem::replace(&mut self.is_waived, is_waived) != is_waived
    }

    /// Delays the next join of the replicas that `next` drops, or that were due and did not join.
    pub(crate) fn count_strikes(
        &self,
        now: Time,
        replicas: &mut Replicas,
        next: Option<&InSyncSet>,
    ) {
        let both = self.set().zip(next);
        let Some((set, next)) = both.filter(|(set, next)| set.master == next.master) else {
            return;
        };
        for joining in replicas.values_mut().map(|it| &mut it.joining) {
            if next.has(&joining.run_id) {
                joining.joined_at.get_or_insert(now);
            } else if set.has(&joining.run_id) || joining.is_due(now) {
                let is_stable = |at: Time| now.since(at) >= STABLE_AFTER;
                let was_stable = joining.joined_at.take().is_some_and(is_stable);
                joining.strikes = if was_stable { 1 } else { joining.strikes + 1 };
                joining.fit_since = None;
            }
        }
    }

    pub(crate) const fn planned_change(&self) -> Option<PlannedChange> {
        self.planned
    }

    /// Plans an election after `delay` and the backoff of earlier attempts.
    pub(crate) fn plan_change(&mut self, core: &Core, delay: Duration) -> PlannedChange {
        let backoff = RETRY_MIN * (2_u32.pow(self.attempts.min(RETRY_DOUBLINGS_MAX)) - 1);
        *self.planned.insert(PlannedChange {
            at: core.now + (backoff + delay),
            after: core.out.last_command(),
        })
    }

    pub(crate) const fn cancel_change(&mut self) {
        self.planned = None;
    }

    /// Records that the planned election starts.
    pub(crate) const fn count_attempt(&mut self) {
        self.planned = None;
        self.attempts += 1;
    }

    pub(crate) const fn clear_attempts(&mut self) {
        self.attempts = 0;
    }
}

impl Joining {
    /// Records whether the process `run_id` could join now.
    pub(crate) fn update(&mut self, now: Time, run_id: &str, is_fit: bool) {
        if self.run_id != run_id {
            *self = Self::default();
            run_id.clone_into(&mut self.run_id);
        }
        self.fit_since = is_fit.then(|| self.fit_since.unwrap_or(now));
    }

    /// Returns when it may join.
    pub(crate) fn due(&self) -> Option<Time> {
        let delay = match self.strikes.checked_sub(1) {
            None => FIRST_JOIN,
            Some(doublings) => REJOIN * 2_u32.pow(doublings.min(DOUBLINGS_MAX)),
        };
        self.fit_since.map(|since| since + delay)
    }

    pub(crate) fn is_due(&self, now: Time) -> bool {
        self.due().is_some_and(|at| at <= now)
    }
}

/// Returns true if a server has the stream that the set was decided for: it still follows it, or
/// its own continues it.
fn has_stream(set: &InSyncSet, info: &Info) -> bool {
    info.data.history == set.history || info.data.history_before == set.history
}
