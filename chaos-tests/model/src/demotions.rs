//! The orders that make a server a replica of a sentinel's master.

use codis_core::in_sync;
use codis_sentinel_proto::rules::sets::{self, Set};
use codis_sentinel_proto::rules::{Objections, epochs};

use crate::state::{Course, Recovery, SENTINELS, Sentinel, State};
use crate::step::SentinelStep;
use crate::{Assumption, Check, Safeguard};

impl Check {
    pub(crate) fn list_demotions(
        &self,
        state: &State,
        index: usize,
        mut add: impl FnMut(SentinelStep),
    ) {
        let master = Some(state.sentinels[index].view.master);
        let is_astray = |it: &u8| Some(*it) != master && state.server(*it).follows != master;
        for server in (0..self.bound.servers).filter(is_astray) {
            add(SentinelStep::Demote(server));
            add(SentinelStep::Reconfigure(server));
            add(SentinelStep::Replicate(server));
            if state.server(server).is_master() {
                add(SentinelStep::DemoteFormer(server));
            }
        }
    }

    pub(crate) fn demote(&self, state: &mut State, index: usize, server: u8) -> Option<()> {
        let voter = state.sentinels[index].voter();
        let objections = epochs::may_demote(voter, self.agreeing(state, index), SENTINELS.len());
        self.demote_unless(objections, state, index, server)
    }

    /// Any server with the master role may count as a former master, so no state records them.
    pub(crate) fn demote_former(&self, state: &mut State, index: usize, server: u8) -> Option<()> {
        let sentinel = &state.sentinels[index];
        let expects_switch = sentinel.course != Course::Idle
            || self.awaits_result(state, sentinel, sentinel.view.epoch);
        let objections = epochs::may_demote_former(
            sentinel.voter(),
            self.agreeing(state, index),
            SENTINELS.len(),
            expects_switch,
            sets::has_succeeded(state.report(server)?, state.report(sentinel.view.master)?),
        );
        self.demote_unless(objections, state, index, server)
    }

    /// After a promotion, its leader orders the servers outside the new set to follow, whatever
    /// their role and the state of the master. Any of its voters may count as that leader.
    pub(crate) fn reconfigure(&self, state: &mut State, index: usize, server: u8) -> Option<()> {
        let Sentinel { view, voted, .. } = state.sentinels[index];
        let mut earlier = state.decided().filter(|(epoch, _)| *epoch < view.epoch);
        let has_promoted = voted >= view.epoch && earlier.any(|(_, it)| it.master != view.master);
        let is_outside = !state.set(view.set)?.contains(state.server(server).run_id);
        (has_promoted && is_outside && self.may_redirect(state, view.epoch)).then_some(())?;
        order_to_follow(state, server, view.master)
    }

    /// The dashboard counts each sentinel that names the master and does not abstain.
    pub(crate) fn replicate(&self, state: &mut State, index: usize, server: u8) -> Option<()> {
        let view = state.sentinels[index].view;
        let confirms = |it: &&Sentinel| {
            it.recovery != Recovery::Blank
                && self.allows(epochs::may_testify(it.voter().is_abstaining))
                && it.view.master == view.master
                && it.view.epoch <= view.epoch
                && !self.awaits_result(state, it, view.epoch)
        };
        let is_confirmed = state.sentinels.iter().filter(confirms).count() > SENTINELS.len() / 2;
        let (set, report) = (state.set(view.set)?, state.report(server)?);
        let is_safe = in_sync::may_replicate(
            set.history(),
            state.report(view.master).map(|it| it.history),
            Some(report.history_before),
        );
        (is_confirmed && (is_safe || !self.has(Safeguard::DashboardCompares))).then_some(())?;
        order_to_follow(state, server, view.master)
    }

    /// Returns true if the leader of `epoch` may still be within its time.
    pub(crate) fn is_timely(&self, state: &State, epoch: u8) -> bool {
        state.led == epoch || !self.assumes(Assumption::TimelyOrders)
    }

    pub(crate) fn may_redirect(&self, state: &State, epoch: u8) -> bool {
        self.allows(epochs::may_redirect(self.is_timely(state, epoch)))
    }

    fn demote_unless(
        &self,
        objections: Objections,
        state: &mut State,
        index: usize,
        server: u8,
    ) -> Option<()> {
        let view = state.sentinels[index].view;
        let master = state.report(view.master).filter(|it| it.is_master)?;
        let is_allowed = self.allows(objections)
            && self.allows(epochs::may_testify(view.set == 0))
            && !self.must_yield(state, index, master);
        is_allowed.then_some(())?;
        order_to_follow(state, server, view.master)
    }

    /// Counts the other sentinels whose hellos justify an order of this one.
    fn agreeing(&self, state: &State, index: usize) -> usize {
        let epoch = state.sentinels[index].view.epoch;
        let agrees = |it: &usize| {
            let other = &state.sentinels[*it];
            other.recovery != Recovery::Blank
                && other.view.epoch <= epoch
                && !self.awaits_result(state, other, epoch)
                && self.allows(epochs::may_testify(other.voter().is_abstaining))
        };
        SENTINELS.filter(|it| *it != index).filter(agrees).count()
    }

    /// Returns true if the result of an election above `known` will reach a voter before any order.
    fn awaits_result(&self, state: &State, voter: &Sentinel, known: u8) -> bool {
        self.assumes(Assumption::TimelyResults)
            && (known + 1..=voter.voted).any(|epoch| state.has_result(epoch))
    }
}

/// Makes a server a replica; `None` if it is down.
pub(crate) fn order_to_follow(state: &mut State, server: u8, master: u8) -> Option<()> {
    let server = &mut state.servers[usize::from(server)];
    server.follows = Some(master);
    server.is_up().then_some(())
}
