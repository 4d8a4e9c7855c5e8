//! This sentinel's own votes about one master. [`crate::election::vote`] decides when one is cast.

use std::time::Duration;

use codis_core::epoch::Epoch;
use codis_core::time::Time;

use crate::core::Core;
use crate::ids::{PersistId, SentinelId};
use crate::master::course::{Course, Failover};
use crate::rules::epochs::may_withdraw;

/// How long a voter refuses all other candidates. A leader promotes within this time. It is short
/// because the voters of a split vote must be free for the next attempt.
pub(crate) const BOUND_AFTER_VOTE: Duration = Duration::from_millis(250);

/// The last vote, and what earlier ones still imply.
#[derive(Debug, Default)]
pub(crate) struct Votes {
    /// The candidate that received it; unknown after a restart or a switch.
    leader: Option<SentinelId>,
    epoch: Epoch,
    /// The snapshot that makes it durable.
    durable_with: PersistId,
    /// When it was cast, if that was in this run.
    cast_at: Option<Time>,
    /// The highest epoch at which an earlier vote may have elected a leader.
    earlier: Epoch,
    /// The epoch of our last attempt that ended without a majority.
    withdrawn: Epoch,
    /// Earlier votes may have been lost with the state, so none is cast
    /// ([`crate::election::rejoin`]).
    is_abstaining: bool,
    /// Until then, a dashboard that has just added this monitor may report the number of voters.
    count_due: Time,
}

impl Votes {
    pub(crate) fn new(is_abstaining: bool) -> Self {
        Self {
            is_abstaining,
            ..Self::default()
        }
    }

    pub(crate) const fn count_due(&self) -> Time {
        self.count_due
    }

    pub(crate) const fn expect_count_by(&mut self, time: Time) {
        self.count_due = time;
    }

    pub(crate) const fn leader(&self) -> Option<&SentinelId> {
        self.leader.as_ref()
    }

    pub(crate) const fn epoch(&self) -> Epoch {
        self.epoch
    }

    pub(crate) const fn durable_with(&self) -> PersistId {
        self.durable_with
    }

    pub(crate) const fn cast_at(&self) -> Option<Time> {
        self.cast_at
    }

    pub(crate) const fn is_abstaining(&self) -> bool {
        self.is_abstaining
    }

    /// Returns true if the last vote is known to be for this sentinel.
    pub(crate) fn is_for_us(&self, core: &Core) -> bool {
        self.leader().is_some_and(|id| core.is_me(id))
    }

    /// Returns true if the last vote was for another sentinel, less than `span` ago.
    pub(crate) fn is_for_peer_within(&self, core: &Core, span: Duration) -> bool {
        self.leader().is_some_and(|id| !core.is_me(id))
            && self.cast_at.is_some_and(|at| core.age(at) < span)
    }

    /// Returns true if the last vote was for a peer other than `candidate`, so recently that this
    /// peer may be promoting a replica now.
    pub(crate) fn excludes(&self, core: &Core, candidate: &SentinelId) -> bool {
        self.leader() != Some(candidate) && self.is_for_peer_within(core, BOUND_AFTER_VOTE)
    }

    /// Returns the highest epoch at which one of our votes may elect, or have elected, a leader.
    pub(crate) fn binding_epoch(&self, core: &Core, course: &Course) -> Epoch {
        let is_void = self.withdrawn == self.epoch || core.disk.has_refused(self.durable_with);
        let is_running = course.failover().is_some_and(|it| it.epoch == self.epoch);
        if is_void && !is_running {
            self.earlier
        } else {
            self.epoch
        }
    }

    /// Casts the vote of `epoch`, and requests the snapshot that makes it durable.
    pub(crate) fn cast(
        &mut self,
        core: &mut Core,
        course: &Course,
        leader: SentinelId,
        epoch: Epoch,
    ) {
        assert!(epoch > self.epoch, "one vote in each epoch");
        assert!(
            epoch <= core.current_epoch,
            "no vote above the current epoch"
        );
        self.earlier = self.binding_epoch(core, course);
        self.leader = Some(leader);
        self.epoch = epoch;
        self.durable_with = core.disk.want();
        self.cast_at = Some(core.now);
    }

    /// Records that our attempt ends without a majority, so our own vote elects no leader.
    pub(crate) fn withdraw_own(&mut self, core: &Core, course: &Course) {
        let was_elected = !course.failover().is_some_and(Failover::awaits_votes);
        if may_withdraw(self.is_for_us(core), was_elected).is_empty() {
            self.withdrawn = self.epoch;
        }
    }

    /// Prevents votes at or below `epoch`.
    pub(crate) fn skip_to(&mut self, epoch: Epoch) {
        self.epoch = self.epoch.max(epoch);
    }

    /// Allows votes again, above `epoch`.
    pub(crate) fn stop_abstaining(&mut self, epoch: Epoch) {
        self.is_abstaining = false;
        self.skip_to(epoch);
    }

    /// Records that the leader of the last vote no longer acts. The vote stays binding.
    pub(crate) fn note_resignation(&mut self) {
        (self.leader, self.cast_at) = (None, None);
    }

    pub(crate) fn forget_leader(&mut self) {
        self.leader = None;
    }
}
