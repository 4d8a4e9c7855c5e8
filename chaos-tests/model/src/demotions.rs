//! The orders that make a server a replica of a sentinel's master.

use codis_core::in_sync;
use codis_sentinel_proto::rules::epochs;
use codis_sentinel_proto::rules::sets::{self, Set};

use crate::orders::Order;
use crate::state::{Course, Recovery, SENTINELS, Sentinel, State};
use crate::{Check, Safeguard};

impl Check {
    /// Sends each order that a sentinel may send, or a dashboard with its configuration. The server
    /// need not be astray, since the report that showed this can have any age.
    pub(crate) fn send_demotions(&self, state: &mut State, index: usize) {
        let view = state.sentinels[index].view;
        for server in (0..self.bound.servers).filter(|it| *it != view.master) {
            let is_new = state.inboxes[usize::from(server)].lacks(view.master, view.epoch)
                && (self.has_fence || state.server(server).follows != Some(view.master));
            if is_new
                && state.server(server).is_up()
                && (self.may_replicate(state, index, server)
                    || self.may_reconfigure(state, index, server)
                    || self.may_demote(state, index, server))
            {
                state.send(server, Order::Follow(view.master), view.epoch);
            }
        }
    }

    fn may_demote(&self, state: &State, index: usize, server: u8) -> bool {
        let sentinel = &state.sentinels[index];
        let master = state.report(sentinel.view.master).filter(|it| it.is_master);
        let Some((master, server)) = master.zip(state.report(server)) else {
            return false;
        };
        let (voter, agreeing) = (sentinel.voter(), self.agreeing(state, index));
        let expects_switch = sentinel.course != Course::Idle
            || self.awaits_result(state, sentinel, sentinel.view.epoch);
        let as_former = epochs::may_demote_former(
            voter,
            agreeing,
            SENTINELS.len(),
            expects_switch,
            sets::has_succeeded(server, master),
        );
        // Any server with the master role may count as a former master, so no state records them.
        let is_allowed = (server.is_master && self.allows(as_former))
            || self.allows(epochs::may_demote(voter, agreeing, SENTINELS.len()));
        is_allowed
            && self.allows(epochs::may_testify(sentinel.view.set == 0))
            && !self.must_yield(state, index, master)
    }

    /// After a promotion, its leader orders the servers outside the new set to follow, whatever
    /// their role and the state of the master. Any of its voters may count as that leader.
    fn may_reconfigure(&self, state: &State, index: usize, server: u8) -> bool {
        let Sentinel { view, voted, .. } = state.sentinels[index];
        let mut earlier = state.decided().filter(|(epoch, _)| *epoch < view.epoch);
        let has_promoted = voted >= view.epoch && earlier.any(|(_, it)| it.master != view.master);
        let run_id = state.server(server).run_id;
        let is_outside = state.set(view.set).is_some_and(|it| !it.contains(run_id));
        has_promoted && is_outside && self.may_redirect(state, view.epoch)
    }

    /// For `group replicate`, the dashboard counts each sentinel that names the master and does not
    /// abstain. With the fence, their answers may have any age.
    fn may_replicate(&self, state: &State, index: usize, server: u8) -> bool {
        let view = state.sentinels[index].view;
        let confirms = |it: &&Sentinel| {
            it.recovery != Recovery::Blank
                && self.allows(epochs::may_testify(it.voter().is_abstaining))
                && it.view.master == view.master
                && it.view.epoch <= view.epoch
                && !self.awaits_result(state, it, view.epoch)
        };
        let is_safe = state.set(view.set).is_some_and(|set| {
            in_sync::may_replicate(
                set.history(),
                state.report(view.master).map(|it| it.history),
                Some(state.server(server).history_before),
            ) || !self.has(Safeguard::DashboardCompares)
        });
        let confirming = state.sentinels.iter().filter(confirms);
        is_safe && (self.has_fence || confirming.count() > SENTINELS.len() / 2)
    }

    /// Returns true if the leader of `epoch` may believe that its time lasts.
    pub(crate) const fn is_timely(&self, state: &State, epoch: u8) -> bool {
        self.has_fence || state.led == epoch
    }

    pub(crate) fn may_redirect(&self, state: &State, epoch: u8) -> bool {
        self.allows(epochs::may_redirect(self.is_timely(state, epoch)))
    }

    /// Counts the other sentinels whose hellos justify an order of this one. With the fence, a
    /// hello may have any age.
    fn agreeing(&self, state: &State, index: usize) -> usize {
        let epoch = state.sentinels[index].view.epoch;
        let agrees = |it: &usize| {
            let other = &state.sentinels[*it];
            other.recovery != Recovery::Blank
                && other.view.epoch <= epoch
                && !self.awaits_result(state, other, epoch)
                && self.allows(epochs::may_testify(other.voter().is_abstaining))
        };
        SENTINELS
            .filter(|it| *it != index)
            .filter(|it| self.has_fence || agrees(it))
            .count()
    }

    /// Returns true if the result of an election above `known` will reach a voter before any order.
    fn awaits_result(&self, state: &State, voter: &Sentinel, known: u8) -> bool {
        !self.has_fence && (known + 1..=voter.voted).any(|epoch| state.has_result(epoch))
    }
}
