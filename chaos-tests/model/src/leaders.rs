//! What a candidate and a leader do. Any sentinel may believe at any time that the master is down,
//! that a member is late, or that an operator wants a switchover.

use codis_sentinel_proto::rules::policy::Policy;
use codis_sentinel_proto::rules::sets::{self, Consent, Report};
use codis_sentinel_proto::rules::{epochs, fence};

use crate::orders::{Closing, Order};
use crate::sentinels::{QUORUM, install};
use crate::state::{Choice, Course, Decision, Id, InSync, Life, SENTINELS, State, server_of};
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
                let sets = subsets_without(master)
                    .map(Some)
                    .chain((!self.has_fence).then_some(None));
                sets.map(LeaderStep::Confirm).for_each(&mut add);
                replicas.clone().map(LeaderStep::Choose).for_each(&mut add);
                if state.server(master).follows.is_some() {
                    add(LeaderStep::Open);
                }
                if self.can_inject(state, Fault::ForcedPromotion) {
                    replicas.map(LeaderStep::Force).for_each(&mut add);
                }
            }
            Course::Opening { .. } => {
                subsets_without(master).for_each(|it| add(LeaderStep::Confirm(Some(it))));
            }
            Course::Promoting(Choice { to, .. }) => {
                subsets_without(to).for_each(|it| add(LeaderStep::Publish(it)));
            }
        }
        add(LeaderStep::GiveUp);
    }

    pub(crate) fn lead(&self, state: &mut State, index: usize, step: LeaderStep) -> Option<()> {
        let epoch = state.sentinels[index].voted;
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
                if let Course::Promoting(choice) = course {
                    let old = state.set(view.set).zip(state.report(view.master));
                    if old.is_some_and(|(set, old)| sets::may_keep_master(set, old)) {
                        self.redirect(state, index, choice, view.master);
                    }
                }
                Some(())
            }
            (LeaderStep::Confirm(members), _) => self.confirm(state, index, members),
            (LeaderStep::Open, _) => self.open(state, index),
            (LeaderStep::Choose(to), _) => self.choose(state, index, to, false),
            (LeaderStep::Force(to), _) => self.choose(state, index, to, true),
            (LeaderStep::Publish(members), Course::Promoting(choice)) => {
                self.publish(state, index, choice, members)?;
                if self.may_redirect(state, epoch) {
                    state.send(view.master, Order::Follow(choice.to), epoch);
                }
                Some(())
            }
            _ => None,
        }
    }

    /// Points the other replicas at a member that this sentinel has promoted.
    pub(crate) fn send_redirections(&self, state: &mut State, index: usize) {
        if let Course::Promoting(choice) = state.sentinels[index].course {
            let promoted = state.report(choice.to).filter(|it| it.is_master);
            if promoted.is_some_and(|it| self.is_still_member(state, index, choice, it)) {
                self.redirect(state, index, choice, choice.to);
            }
        }
    }

    /// Orders the replicas that were not chosen to follow `master`.
    fn redirect(&self, state: &mut State, index: usize, choice: Choice, master: u8) {
        let leader = state.sentinels[index];
        let is_other = |it: &u8| ![choice.to, leader.view.master].contains(it);
        if !choice.reports_loss && self.may_redirect(state, leader.voted) {
            for other in (0..self.bound.servers).filter(is_other) {
                state.send(other, Order::Follow(master), leader.voted);
            }
        }
    }

    /// Orders the master to take that role, unless a member may have more.
    fn open(&self, state: &mut State, index: usize) -> Option<()> {
        let leader = state.sentinels[index];
        let (master, set) = (leader.view.master, state.set(leader.view.set));
        let report = state.report(master)?;
        let is_intact = set.is_some_and(|set| self.allows(fence::is_intact(set, report)));
        let has_all = is_intact || self.is_whole(state, index, master);
        let intact = is_intact.then_some(report.history);
        // After a clean stop, this leader may also act as the next one and promote a replica. That
        // run would otherwise need a bound with one more election.
        let server = state.server(master);
        if is_intact || !server.is_sealed() || server.follows != Some(master) {
            state.sentinels[index].course = Course::Opening { intact };
        }
        state.send(master, Order::Open, leader.voted);
        let objections = sets::may_replace_set(!has_all, self.has_holder(state, index));
        self.allows(objections).then_some(())
    }

    /// Returns true if a leader may keep this member in a re-election.
    fn may_stay(&self, state: &State, index: usize, set: InSync, server: u8) -> bool {
        let leader = &state.sentinels[index];
        let parent = state.set(leader.parent);
        let follows_master = state.server(server).follows == Some(leader.view.master);
        !self.has_fence
            || state.report(server).is_some_and(|report| {
                self.allows(sets::is_member(set, parent, report))
                    && self.allows(fence::is_in_place(parent, report, follows_master))
            })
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
        let is_reopened = match (state.sentinels[index].course, last) {
            (Course::Opening { intact: Some(id) }, Some(set)) => {
                self.allows(fence::is_reopened(set, id, report))
            }
            _ => false,
        };
        (is_reopened || !self.must_yield(state, index, report)).then_some(())?;
        let mut next = InSync::of(state.server(master));
        let continued = last.filter(|set| sets::continues(next, *set));
        for server in indexes(members) {
            let kept = continued.filter(|set| self.may_stay(state, index, *set, server));
            let mut staying = kept.into_iter().flat_map(InSync::members);
            let stays = staying.find(|it| server_of(*it) == usize::from(server));
            next.members |= 1 << self.joiner(state, server, report).or(stays)?;
        }
        let (servers, epoch) = (members | 1 << master, state.sentinels[index].voted);
        self.fence(state, Closing { servers, epoch });
        self.restore(state, master);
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
        let consent = if set.is_some_and(is_gone)
            && !self.is_whole(state, index, sentinel.view.master)
            && self.may_pass_over(state, sentinel.view.master, to)
        {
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
        });
        let order = if is_forced {
            Order::Force
        } else {
            Order::Promote
        };
        state.send(to, order, sentinel.voted);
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
                let follows_new = state.server(server).follows == Some(master);
                fence::may_keep_previous(set, old, follows_new).then_some(old.run_id)
            } else {
                self.joiner(state, server, promoted)
            };
            next.members |= 1 << run_id.filter(|_| is_member)?;
        }
        state.excuse_if_forced(choice.is_forced);
        let (servers, epoch) = (kept | 1 << master, state.sentinels[index].voted);
        self.fence(state, Closing { servers, epoch });
        self.restore(state, master);
        decide(state, index, master, Some(next));
        Some(())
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
