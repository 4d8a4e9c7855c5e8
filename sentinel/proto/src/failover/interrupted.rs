//! Completes a promotion whose leader has stopped before it published the result.
//!
//! The promoted member has a new replication id, so it could follow the old master only after a
//! full sync. A re-election would therefore leave the group with one copy. The old master needs no
//! sync to follow that member, as long as the first leader's pause keeps its stream from growing.
//! So a voter repeats the switchover within that pause. This is an ordinary election, and the order
//! fence makes it safe beside a leader that is only slow.

use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::time::Time;

use crate::core::Core;
use crate::info::{Info, Role};
use crate::master::Master;
use crate::master::instance::{Replica, can_follow};
use crate::master::votes::BOUND_AFTER_VOTE;
use crate::schedule::Who;

/// The longest wait for the result of a promotion, besides round trips and slow disks.
const PATIENCE_MAX: Duration = Duration::from_millis(750);
/// The round trips that a working leader may need after its promotion.
const ROUND_TRIPS: u32 = 8;
/// After this many elections without a result, the master is re-elected instead.
const ATTEMPTS_MAX: usize = 3;

/// Returns true if a member is promoted, and both servers still have the same data. During an
/// election, only the keys show that a member was detached and flushed by hand instead.
fn is_successor(old: &Info, new: &Info) -> bool {
    let lasting_keys = |info: &Info| {
        info.data
            .keys
            .map(|all| all.saturating_sub(info.data.expires))
    };
    let is_promoted = new.role == Role::Master && !new.is_detached;
    is_promoted && can_follow(old, new) && lasting_keys(old) == lasting_keys(new)
}

impl Master {
    /// Returns true if our failover completes the promotion of another leader.
    pub(crate) fn is_completing(&self) -> bool {
        let epoch = self.failover().map(|failover| failover.epoch);
        epoch.is_some_and(|epoch| self.in_sync.completions().contains(&epoch))
    }

    /// Returns true if the reports after the votes no longer justify that completion.
    pub(crate) fn is_completion_void(&self, core: &Core, to: &Addr) -> bool {
        let member = self.unpublished_master(core);
        self.is_completing()
            && !self.server.node.is_lost(core)
            && member.is_none_or(|member| member.server.node.addr != *to)
    }

    /// Returns the member that an election without a result has promoted, if the master can still
    /// follow it.
    pub(crate) fn unpublished_master(&self, core: &Core) -> Option<&Replica> {
        let is_open = self.voter(core).binding > self.config.epoch();
        if !(is_open && self.in_sync.is_fenced()) || self.has_missed_failover() {
            return None;
        }
        self.members().find(|member| {
            let old = self.keepable_master(core, &member.server.node.addr);
            old.zip(member.info())
                .is_some_and(|(old, new)| is_successor(old, new))
        })
    }

    /// Starts the switchover to that member when it is due. Returns that time, or `None` if other
    /// elections may start.
    pub(crate) fn complete_promotion(&mut self, core: &mut Core) -> Option<Time> {
        let member = self.unpublished_master(core)?;
        let can_succeed = self.in_sync.completions().len() < ATTEMPTS_MAX
            && self.server.node.s_down.is_none()
            && self.peers.reachable_voters(core) >= self.votes_needed()
            && self.refusal(core, member).is_none();
        if !can_succeed {
            return None;
        }
        // Only the leader that has promoted it is overtaken. Its successors get their usual time,
        // so that slow sentinels cannot keep interrupting each other.
        let since_vote = |raised: &Time| Some(*raised) >= self.votes.cast_at();
        let free_at = match member.server.raised.filter(since_vote) {
            Some(raised) => raised + self.patience(core, member),
            None => self.candidacy.passive_until(),
        };
        let to = member.server.node.addr.clone();
        let at = free_at.max(self.candidacy.yields_until())
            + self.peers.candidacy_delay(core, &self.name);
        if at <= core.now {
            let payload = format!("{} #{to}", self.describe(&Who::Master));
            self.emit(core, "+failover-resumed", payload);
            self.in_sync.note_completion(core.current_epoch.next());
            self.start_election(core, true, Some(to));
        }
        Some(at)
    }

    /// Returns how long a leader may take to publish the promotion of `member`.
    fn patience(&self, core: &Core, member: &Replica) -> Duration {
        (self.pause_time() / 2).clamp(BOUND_AFTER_VOTE, PATIENCE_MAX)
            + member.server.node.round_trip(core) * ROUND_TRIPS
            + core.disk.slowness()
    }
}
