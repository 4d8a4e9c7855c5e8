//! What every sentinel does: hellos, leases, votes, and its own faults.

use codis_core::epoch::Epoch;
use codis_sentinel_proto::rules::Condition;
use codis_sentinel_proto::rules::epochs::{self, CastVote, LeaseRequest};
use codis_sentinel_proto::rules::sets::{self, Report};

use crate::state::{Course, Epochs, Id, Recovery, SENTINELS, Sentinel, State, View, server_of};
use crate::step::{SentinelStep, Step, Subset, indexes};
use crate::{Assumption, Check, Fault};

/// The configured quorum. It is the smallest, so that only the majority counts.
pub(crate) const QUORUM: usize = 1;

impl Check {
    /// Grants every lease, and sends every order to follow a master, that the rules allow. A lease
    /// lasts until a vote has to wait for it.
    pub(crate) fn settle(&self, mut state: State) -> State {
        // A write to disk is a step of its own only while a restart can tell the difference.
        let stores_at_once = !self.can_inject(&state, Fault::SentinelRestart)
            && !self.can_inject(&state, Fault::PowerCut);
        let decided: Epochs = state.decided().map(|(epoch, _)| 1 << epoch).sum();
        for sentinel in &mut state.sentinels {
            if stores_at_once {
                sentinel.store();
            }
            if self.assumes(Assumption::KnownParent) {
                let decision = state.decisions[usize::from(sentinel.view.set)];
                sentinel.parent = decision.map_or(0, |it| it.parent);
            }
            let missing = decided & !(sentinel.leases | sentinel.forgotten);
            for epoch in (0..=self.bound.last_epoch()).filter(|it| missing >> it & 1 == 1) {
                let has_set = sentinel.view.set != 0;
                let request = LeaseRequest {
                    epoch: Epoch(epoch.into()),
                    wants_set: true,
                    has_set,
                    is_stored: sentinel.stored.0 == sentinel.view,
                };
                if self.allows(epochs::may_grant(sentinel.voter(), request)) {
                    sentinel.leases |= 1 << epoch;
                    sentinel.without_set |= Epochs::from(!has_set) << epoch;
                }
            }
            sentinel.without_set &= sentinel.leases | sentinel.forgotten;
        }
        let mut later = (state.in_force..=state.led).rev();
        // Excuses depend on this epoch, so the proxy's code must not decide it.
        let granting = |epoch| {
            state
                .sentinels
                .iter()
                .filter(move |it| it.has_leased(epoch))
        };
        state.in_force = later
            .find(|it| 2 * granting(*it).count() > SENTINELS.len())
            .unwrap_or(state.in_force);
        for index in SENTINELS {
            self.send_demotions(&mut state, index);
            self.send_redirections(&mut state, index);
        }
        state
    }

    /// Returns true if a member of this sentinel's set may still have the acknowledged writes.
    pub(crate) fn has_holder(&self, state: &State, index: usize) -> bool {
        let sentinel = &state.sentinels[index];
        let parent = state.set(sentinel.parent);
        state.set(sentinel.view.set).is_some_and(|set| {
            let report = |run_id| state.report(server_of(run_id) as u8);
            set.members().any(|it| {
                sets::may_have_writes(set, parent, it, report(it))
                    || self.is_whole(state, index, server_of(it) as u8)
            })
        })
    }

    /// Returns true if this sentinel's master may lack acknowledged writes that a member has.
    pub(crate) fn must_yield(&self, state: &State, index: usize, master: Report<Id>) -> bool {
        let set = state.set(state.sentinels[index].view.set);
        let has_changed = set.is_some_and(|set| sets::has_master_changed(set, master))
            && !self.is_whole(state, index, server_of(master.run_id) as u8);
        !self.allows(sets::may_replace_set(
            has_changed,
            self.has_holder(state, index),
        ))
    }

    pub(crate) fn list_sentinel(&self, state: &State, index: usize, steps: &mut Vec<Step>) {
        let sentinel = &state.sentinels[index];
        let mut add = |step| steps.push(Step::Sentinel(index, step));
        let epochs = || state.decided().map(|(epoch, _)| epoch);
        match sentinel.recovery {
            Recovery::Blank => return epochs().map(SentinelStep::Monitor).for_each(add),
            Recovery::Monitoring(first) => {
                // The record may have changed since the monitor was added.
                let floors = epochs().filter(|it| *it >= first);
                floors.map(SentinelStep::RaiseFloor).for_each(&mut add);
            }
            Recovery::Rejoining => {
                let others = (0..8).filter(|it: &Subset| it >> index & 1 == 0);
                others.map(SentinelStep::Rejoin).for_each(&mut add);
            }
            Recovery::Complete => self.list_voter(state, index, &mut add),
        }
        let published = epochs().filter_map(|epoch| state.view_of(epoch));
        let without_set = state.sentinels.iter().map(|it| it.view);
        let hellos = published.chain(without_set.filter(|it| it.set == 0));
        let news = hellos.filter(|it| self.may_adopt(sentinel.view, *it));
        news.map(SentinelStep::Hear).for_each(&mut add);
        if sentinel.stored != (sentinel.view, sentinel.voted) {
            add(SentinelStep::Store);
        }
        let is_candidate =
            |it: &usize| matches!(state.sentinels[*it].course, Course::Candidate { .. });
        let candidates = SENTINELS.filter(|it| *it != index).filter(is_candidate);
        candidates.map(SentinelStep::Vote).for_each(&mut add);
    }

    /// Lists the steps that only a sentinel with its state can take.
    fn list_voter(&self, state: &State, index: usize, add: &mut impl FnMut(SentinelStep)) {
        let sentinel = &state.sentinels[index];
        if sentinel.course == Course::Idle {
            // It may or may not know the others' epochs.
            let current = state.sentinels.iter().map(Sentinel::current_epoch);
            let highest = current.fold(state.led, u8::max);
            let epochs = sentinel.current_epoch() + 1..=self.bound.last_epoch().min(highest + 1);
            epochs.map(SentinelStep::Stand).for_each(&mut *add);
        }
        if self.can_inject(state, Fault::SentinelRestart) {
            add(SentinelStep::Restart);
            if !self.assumes(Assumption::DurableDisks) {
                add(SentinelStep::RestartFromOldDisk);
            }
        }
        if self.can_inject(state, Fault::SentinelLoss) {
            add(SentinelStep::LoseState);
        }
    }

    pub(crate) fn watch(&self, state: &mut State, index: usize, step: SentinelStep) -> Option<()> {
        let first = state.first_sentinel();
        let sentinel = &mut state.sentinels[index];
        match step {
            SentinelStep::Hear(view) => self.adopt(state, index, view)?,
            SentinelStep::Store => sentinel.store(),
            SentinelStep::Stand(epoch) => {
                sentinel.course = Course::Candidate {
                    votes: 1,
                    earlier: sentinel.binding,
                    predates_loss: false,
                };
                (sentinel.voted, sentinel.binding) = (epoch, epoch);
            }
            SentinelStep::Vote(candidate) => self.vote(state, index, candidate)?,
            SentinelStep::Restart => {
                let stored = sentinel.stored;
                restart(state, index, stored, Recovery::Complete);
            }
            SentinelStep::RestartFromOldDisk => {
                restart(state, index, first.stored, Recovery::Complete);
            }
            SentinelStep::LoseState => {
                restart(state, index, Default::default(), Recovery::Blank);
                for other in &mut state.sentinels {
                    if let Course::Candidate {
                        votes,
                        predates_loss,
                        ..
                    } = &mut other.course
                    {
                        *predates_loss = *votes > 1;
                    }
                }
            }
            SentinelStep::Monitor(epoch) => self.monitor(state, index, epoch)?,
            SentinelStep::RaiseFloor(floor) => {
                (sentinel.floor, sentinel.recovery) = (floor, Recovery::Rejoining);
                // A recorded master has the epoch of its election, like that of a hello.
                if self.allows(epochs::may_follow_floor(false)) {
                    sentinel.view.epoch = sentinel.view.epoch.max(floor);
                }
            }
            SentinelStep::Rejoin(heard) => self.rejoin(state, index, heard)?,
        }
        Some(())
    }

    /// Adopts a configuration from a hello or a vote, if the rules allow that.
    fn adopt(&self, state: &mut State, index: usize, view: View) -> Option<()> {
        let is_allowed = self.may_adopt(state.sentinels[index].view, view);
        is_allowed.then(|| install(state, index, view))
    }

    fn may_adopt(&self, own: View, other: View) -> bool {
        let is_same_master = own.master == other.master;
        self.allows(epochs::may_adopt(
            own.version(),
            other.version(),
            is_same_master,
        ))
    }

    /// Waits for whatever keeps a sentinel's last vote from counting: its disk and its leases.
    pub(crate) fn release_vote(&self, sentinel: &mut Sentinel) {
        let older: Epochs = (1 << sentinel.binding) - 1;
        let objections = epochs::may_release(CastVote {
            is_stored: sentinel.stored.1 == sentinel.voted,
            has_older_lease: sentinel.leases & older != 0,
            may_have_forgotten_lease: sentinel.forgotten != 0,
        });
        if self.insists(objections, Condition::VoteOnDisk) {
            sentinel.store();
        }
        if self.insists(objections, Condition::VoteAfterLeases) {
            sentinel.leases &= !older;
        }
        if self.insists(objections, Condition::VoteAfterRestart) {
            sentinel.forgotten = 0;
        }
    }

    fn vote(&self, state: &mut State, index: usize, candidate: usize) -> Option<()> {
        let Sentinel { view, voted, .. } = state.sentinels[candidate];
        let voter = &mut state.sentinels[index];
        // A request names the group by its master. A leader has to give up before it votes.
        let is_free = matches!(voter.course, Course::Idle | Course::Candidate { .. });
        let objections = epochs::may_vote(voter.voter(), Epoch(voted.into()));
        (voter.view.master == view.master && is_free && self.allows(objections)).then_some(())?;
        (voter.voted, voter.binding, voter.course) = (voted, voted, Course::Idle);
        self.release_vote(voter);
        let known = voter.view;
        if !self.allows(epochs::may_count(view.version(), Some(known.version()))) {
            self.adopt(state, candidate, known)?;
        }
        if let Course::Candidate { votes, .. } = &mut state.sentinels[candidate].course {
            *votes = (*votes + 1).min(2);
        }
        Some(())
    }

    /// Adds a monitor at the epoch of the record, as `recorded-master` and `MONITOR` do.
    fn monitor(&self, state: &mut State, index: usize, epoch: u8) -> Option<()> {
        let lost = state.sentinels.iter();
        let lost = lost.filter(|it| it.recovery != Recovery::Complete).count();
        let is_allowed = lost == 1 || state.led <= epoch || !self.assumes(Assumption::NewestRecord);
        let master = state.decision(epoch)?.master;
        let sentinel = &mut state.sentinels[index];
        sentinel.recovery = Recovery::Monitoring(epoch);
        (sentinel.view.master, sentinel.view.epoch) = (master, epoch);
        is_allowed.then_some(())
    }

    fn rejoin(&self, state: &mut State, index: usize, heard: Subset) -> Option<()> {
        let heard = indexes(heard).map(usize::from);
        let objections = epochs::may_rejoin(heard.clone().count(), SENTINELS.len(), QUORUM);
        // It waits for the election timeout first. Its earlier leases end in that time too.
        let is_older = |it: &Sentinel| {
            matches!(
                it.course,
                Course::Candidate {
                    predates_loss: true,
                    ..
                }
            )
        };
        (self.allows(objections) && !state.sentinels.iter().any(is_older)).then_some(())?;
        let mut epoch = state.sentinels[index].current_epoch();
        for other in heard {
            let other = Some(state.sentinels[other]).filter(|it| it.recovery != Recovery::Blank)?;
            epoch = epoch.max(other.current_epoch());
            self.adopt(state, index, other.view);
        }
        let sentinel = &mut state.sentinels[index];
        (sentinel.voted, sentinel.binding, sentinel.floor) = (epoch, epoch, 0);
        (sentinel.recovery, sentinel.forgotten) = (Recovery::Complete, 0);
        sentinel.store();
        Some(())
    }
}

/// Replaces a sentinel's configuration. That ends its own attempt, unless that is a later one.
pub(crate) fn install(state: &mut State, index: usize, view: View) {
    let before = state.sentinels[index];
    let (next, last) = (state.set(view.set), state.set(before.view.set));
    let parent = next.zip(last);
    let parent =
        parent.and_then(|(next, last)| sets::next_parent(next, last, state.set(before.parent)));
    let sentinel = &mut state.sentinels[index];
    sentinel.parent = match parent {
        None => 0,
        Some(_) if parent == last => before.view.set,
        Some(_) => before.parent,
    };
    if view.master != before.view.master || view.epoch >= before.voted {
        sentinel.course = Course::Idle;
    }
    sentinel.view = view;
}

pub(crate) fn restart(state: &mut State, index: usize, stored: (View, u8), recovery: Recovery) {
    let before = state.sentinels[index];
    state.sentinels[index] = Sentinel {
        view: stored.0,
        voted: stored.1,
        binding: stored.1,
        stored,
        recovery,
        forgotten: before.leases | before.forgotten,
        without_set: before.without_set,
        ..Sentinel::default()
    };
    state.faults += 1;
}
