//! What a candidate and a leader do. Any sentinel may believe at any time that the master is down,
//! that a member is late, or that an operator wants a switchover.

use codis_sentinel_proto::rules::epochs;
use codis_sentinel_proto::rules::policy::Policy;
use codis_sentinel_proto::rules::sets::{self, Consent, Report};

use crate::demotions::order_to_follow;
use crate::sentinels::{QUORUM, install};
use crate::state::{
    Choice, Course, Decision, Id, InSync, Life, PROMOTED, SENTINELS, State, Write, server_of,
};
use crate::step::{LeaderStep, Step, Subset, indexes};
use crate::{Assumption, Check, Fault};

impl Check {
    pub(crate) fn list_leader(&self, state: &State, index: usize, steps: &mut Vec<Step>) {
        let sentinel = &state.sentinels[index];
        let mut add = |step| steps.push(Step::Leader(index, step));
        let master = sentinel.view.master;
        let replicas = (0..self.bound.servers).filter(|it| *it != master);
        let subsets_without = |master: u8| {
            (0..1 << self.bound.servers).filter(move |it: &Subset| it >> master & 1 == 0)
        };
        match sentinel.course {
            Course::Idle => return,
            Course::Candidate { .. } => add(LeaderStep::Win),
            Course::Leader => {
                let sets = subsets_without(master).map(Some).chain([None]);
                sets.map(LeaderStep::Confirm).for_each(&mut add);
                replicas.clone().map(LeaderStep::Choose).for_each(&mut add);
                if state.server(master).is_sealed() {
                    add(LeaderStep::Open);
                }
                if self.can_inject(state, Fault::ForcedPromotion) {
                    replicas.map(LeaderStep::Force).for_each(&mut add);
                }
            }
            Course::Promoting(Choice { to, .. }) => {
                add(LeaderStep::Promote);
                for other in replicas.filter(|it| *it != to) {
                    add(LeaderStep::Redirect(other));
                    add(LeaderStep::Revert(other));
                }
                for members in subsets_without(to) {
                    add(LeaderStep::Publish(members));
                    add(LeaderStep::PublishAndDemote(members));
                }
            }
        }
        add(LeaderStep::GiveUp);
    }

    pub(crate) fn lead(&self, state: &mut State, index: usize, step: LeaderStep) -> Option<()> {
        let epoch = state.sentinels[index].voted;
        let is_timely = self.is_timely(state, epoch);
        let may_redirect = self.may_redirect(state, epoch);
        let sentinel = &mut state.sentinels[index];
        let (view, course) = (sentinel.view, sentinel.course);
        match (step, course) {
            (LeaderStep::Win, Course::Candidate { votes, .. }) => {
                self.release_vote(sentinel);
                (sentinel.course, state.led) = (Course::Leader, state.led.max(epoch));
                let objections = epochs::may_lead(votes.into(), SENTINELS.len(), QUORUM);
                self.allows(objections).then_some(())
            }
            (LeaderStep::GiveUp, _) => {
                let (was_elected, earlier) = match course {
                    Course::Candidate { earlier, .. } => (false, earlier),
                    _ => (true, sentinel.view.epoch),
                };
                if self.allows(epochs::may_withdraw(true, was_elected)) {
                    sentinel.binding = earlier;
                }
                sentinel.course = Course::Idle;
                Some(())
            }
            (LeaderStep::Confirm(members), _) => self.confirm(state, index, members),
            (LeaderStep::Open, _) if is_timely => self.open(state, index),
            (LeaderStep::Choose(to), _) => self.choose(state, index, to, false),
            (LeaderStep::Force(to), _) => self.choose(state, index, to, true),
            (LeaderStep::Promote, Course::Promoting(choice)) if is_timely && !choice.is_keeping => {
                let is_member =
                    self.is_still_member(state, index, choice, state.report(choice.to)?);
                self.allows(sets::may_proceed(is_member, choice.reports_loss))
                    .then_some(())?;
                let server = &mut state.servers[usize::from(choice.to)];
                server.follows.take()?;
                (server.history, server.history_before) = (PROMOTED + epoch, server.history);
                self.excuse_if_set_is_lost(state);
                // Replicas that already follow it copy it before the promotion is published.
                excuse_if_forced(state, choice);
                Some(())
            }
            (LeaderStep::Redirect(other), Course::Promoting(mut choice)) if may_redirect => {
                choice.is_keeping = true;
                sentinel.course = Course::Promoting(choice);
                order_to_follow(state, other, choice.to)?;
                let promoted = state.report(choice.to).filter(|it| it.is_master)?;
                let is_member = self.is_still_member(state, index, choice, promoted);
                is_member.then_some(())
            }
            (LeaderStep::Publish(members), Course::Promoting(choice)) => {
                self.publish(state, index, choice, members)
            }
            (LeaderStep::PublishAndDemote(members), Course::Promoting(choice)) if may_redirect => {
                self.publish(state, index, choice, members)?;
                order_to_follow(state, view.master, choice.to)
            }
            (LeaderStep::Revert(other), Course::Promoting(choice)) if may_redirect => {
                let (set, old) = state.set(view.set).zip(state.report(view.master))?;
                (choice.is_keeping && sets::may_keep_master(set, old)).then_some(())?;
                order_to_follow(state, other, view.master)?;
                self.lead(state, index, LeaderStep::GiveUp)
            }
            _ => None,
        }
    }

    /// Returns the run id of a replica that may join the set of `master` now.
    fn joiner(&self, state: &State, replica: u8, master: Report<Id>) -> Option<Id> {
        let replica = state.report(replica)?;
        let objections = sets::has_caught_up(replica, master, master.offset);
        self.allows(objections).then_some(replica.run_id)
    }

    fn confirm(&self, state: &mut State, index: usize, members: Option<Subset>) -> Option<()> {
        let view = state.sentinels[index].view;
        let (master, last) = (view.master, state.set(view.set));
        let Some(members) = members else {
            decide(state, index, master, last);
            return Some(());
        };
        let report = state.report(master).filter(|it| it.is_master)?;
        (!self.must_yield(state, index, report)).then_some(())?;
        let mut next = InSync::of(state.server(master));
        let continued = last.filter(|set| sets::continues(next, *set));
        for server in indexes(members) {
            let mut staying = continued.into_iter().flat_map(InSync::members);
            let stays = staying.find(|it| server_of(*it) == usize::from(server));
            next.members |= 1 << self.joiner(state, server, report).or(stays)?;
        }
        decide(state, index, master, Some(next));
        Some(())
    }

    fn choose(&self, state: &mut State, index: usize, to: u8, is_forced: bool) -> Option<()> {
        let sentinel = state.sentinels[index];
        let (set, parent) = (state.set(sentinel.view.set), state.set(sentinel.parent));
        let member = |server: u8| {
            let (set, report) = set.zip(state.report(server))?;
            let is_member = self.allows(sets::is_member(set, parent, report));
            is_member.then_some(report.history)
        };
        let is_member = member(to).is_some() || self.is_whole(state, index, to);
        let master = state.report(sentinel.view.master);
        // While the master is down, `ha_unclean_after` may pass at any time.
        let is_gone = |set| master.is_none_or(|it| sets::has_master_changed(set, it));
        let consent =
            if set.is_some_and(is_gone) && !self.is_whole(state, index, sentinel.view.master) {
                let has_holder = self.has_holder(state, index);
                Consent::LastResort { has_holder }
            } else {
                Consent::None
            };
        let objections = sets::may_promote(Policy::InSyncSet, is_member, consent);
        let is_allowed = match is_forced {
            true => !is_member && sets::may_force(is_forced, true),
            false => self.allows(objections),
        };
        state.sentinels[index].course = Course::Promoting(Choice {
            to,
            histories: [0, 1, 2].map(|it| member(it).unwrap_or_default()),
            reports_loss: !is_member,
            is_forced,
            is_keeping: false,
        });
        state.faults += u8::from(is_forced);
        let stopped = &mut state.servers[usize::from(sentinel.view.master)];
        if !is_member && !stopped.is_up() && stopped.kept_run() != 0 {
            stopped.outstay();
            self.excuse_if_set_is_lost(state);
        }
        let has_stopped = state.server(sentinel.view.master).files.is_some();
        if !is_member && has_stopped && self.assumes(Assumption::RankedCopies) {
            self.excuse_if_struck(state, |it, set| it.has_copied_later_run(set.master));
        }
        (is_allowed && state.server(to).is_up()).then_some(())
    }

    fn is_still_member(&self, state: &State, index: usize, choice: Choice, it: Report<Id>) -> bool {
        let histories = choice.histories.into_iter().filter(|it| *it != 0);
        let set = state.set(state.sentinels[index].view.set);
        !choice.reports_loss
            && (self.is_whole(state, index, choice.to)
                || set.is_some_and(|set| self.allows(sets::is_still_member(set, histories, it))))
    }

    fn publish(&self, state: &mut State, index: usize, choice: Choice, kept: Subset) -> Option<()> {
        let (view, master) = (state.sentinels[index].view, choice.to);
        let promoted = state.report(master).filter(|it| it.is_master)?;
        let is_member = self.is_still_member(state, index, choice, promoted);
        let objections = sets::may_proceed(is_member, choice.reports_loss);
        self.allows(objections).then_some(())?;
        let mut next = InSync::of(state.server(master));
        for server in indexes(kept) {
            let run_id = if server == view.master {
                let (set, old) = state.set(view.set).zip(state.report(server))?;
                sets::may_keep_master(set, old).then_some(old.run_id)
            } else {
                self.joiner(state, server, promoted)
            };
            next.members |= 1 << run_id.filter(|_| is_member)?;
        }
        excuse_if_forced(state, choice);
        decide(state, index, master, Some(next));
        Some(())
    }
}

/// Excuses the write if an operator has forced this promotion. A loss that the rules accept is no
/// excuse, or a wrong rule would excuse itself: it needs [`Check::excuse_if_set_is_lost`].
fn excuse_if_forced(state: &mut State, choice: Choice) {
    if choice.is_forced && state.write != Write::Unsent {
        state.write = Write::Excused;
    }
}

/// Publishes the decision of a leader's epoch. No other sentinel knows it yet.
fn decide(state: &mut State, index: usize, master: u8, set: Option<InSync>) {
    let (epoch, parent) = (state.sentinels[index].voted, 0);
    let decision = Decision {
        master,
        set,
        parent,
    };
    let earlier = state.decisions[usize::from(epoch)].replace(decision);
    state.is_split |= earlier.is_some_and(|it| (it.master, it.set) != (master, set));
    let server = &mut state.servers[usize::from(master)];
    let is_named = set.is_some_and(|it| (it.master, it.history) == (server.run_id, server.history));
    if server.is_master() && is_named && epoch == state.led {
        server.life = Life::Up;
    }
    if let Some(view) = state.view_of(epoch) {
        install(state, index, view);
    }
    let parent = state.sentinels[index].parent;
    state.decisions[usize::from(epoch)] = Some(Decision { parent, ..decision });
}
