//! Votes: at most one per epoch and master, written to disk before it is sent.
//!
//! A vote goes to the first candidate that asks at an epoch above both our last vote about this
//! master and its config epoch. Redis Sentinel also requires that it has seen no higher epoch for
//! any master. That makes the elections of masters that fail together disturb each other, and adds
//! no safety: only the leader of one master in one epoch must be unique.

use codis_core::epoch::Epoch;
use codis_core::time::Time;

use crate::core::Core;
use crate::disk::PendingVote;
use crate::effect::Effect;
use crate::election::rejoin;
use crate::ids::{RequestId, SentinelId};
use crate::input::{Configuration, Opinion};
use crate::master::Master;
use crate::master::course::Course;
use crate::rules::Objections;
use crate::rules::epochs::{self, CastVote, Voter};
use crate::schedule::{Key, Who};

impl Core {
    /// Adopts a higher epoch seen elsewhere, in the context of a master.
    pub(crate) fn see_epoch(&mut self, master: &Master, epoch: Epoch) {
        if self.rise(epoch) {
            self.disk.want();
            master.emit(self, "+new-epoch", epoch.to_string());
        }
    }

    /// Answers a peer, once our vote about a master is durable.
    pub(crate) fn answer_with(&mut self, request: RequestId, master: &Master, opinion: Opinion) {
        let pending = PendingVote {
            master: master.id,
            until: master.votes.durable_with(),
            request,
            opinion,
        };
        let refused = if self.disk.is_durable(pending.until) {
            return self.answer(request, Some(pending.opinion));
        } else if self.disk.refuses() {
            Some(pending)
        } else {
            self.disk.hold(pending)
        };
        if let Some(pending) = refused {
            self.answer(pending.request, None);
        }
    }

    pub(crate) fn answer(&mut self, request: RequestId, opinion: Option<Opinion>) {
        self.out.push(Effect::Answer { request, opinion });
    }
}

impl Master {
    /// Returns what this sentinel has promised about the master.
    pub(crate) fn voter(&self, core: &Core) -> Voter {
        Voter {
            config: self.config.epoch(),
            voted: self.votes.epoch(),
            binding: self.votes.binding_epoch(core, &self.course),
            is_abstaining: self.votes.is_abstaining(),
        }
    }

    /// Returns the rules that keep our last vote from counting now.
    pub(crate) fn vote_objections(&self, core: &Core) -> Objections {
        let binding = self.votes.binding_epoch(core, &self.course);
        epochs::may_release(CastVote {
            is_stored: !self.is_writing_vote(core),
            has_older_lease: self.leases.has_below(core.now, binding),
            may_have_forgotten_lease: self.leases.may_have_forgotten(core.now),
        })
    }

    /// Handles a peer's question about this master, which may request our vote.
    pub(crate) fn handle_question(
        &mut self,
        core: &mut Core,
        request: RequestId,
        epoch: Epoch,
        candidate: Option<SentinelId>,
    ) {
        let down = self.reports_down(core);
        let Some(candidate) = candidate.filter(|id| !core.is_me(id)) else {
            let opinion = Opinion {
                down,
                leader: None,
                leader_epoch: Epoch::ZERO,
                configuration: None,
            };
            if down && !self.o_down.is_down() {
                self.peers.note_prompt(core.now);
                core.touch(Key::Master(self.id));
            }
            return core.answer(request, Some(opinion));
        };
        core.see_epoch(self, epoch);
        let wanted = epochs::may_vote(self.voter(core), epoch).is_empty();
        if wanted && core.disk.refuses() {
            return core.answer(request, None);
        }
        let is_forgotten =
            self.peers.forgotten().contains(&candidate) || self.is_removed(&candidate);
        let free = !self.course.is_leading() && !self.is_bound(core, &candidate);
        if wanted && free && !is_forgotten {
            self.vote_for(core, candidate, epoch);
            self.defer_to_candidate(core, epoch);
        } else if epoch == self.votes.epoch() && self.votes.leader() == Some(&candidate) {
            // Only without leases can it be a stock sentinel, which also asks after it has lost.
            if !self.settings.lease.is_zero() {
                self.prolong_vote(core);
            }
        }
        let opinion = Opinion {
            down,
            leader: self.votes.leader().cloned(),
            leader_epoch: self.votes.epoch(),
            configuration: self.policy().uses_set().then(|| Configuration {
                epoch: self.config.epoch(),
                set: self.in_sync.set().cloned(),
            }),
        };
        self.answer_candidate(core, request, opinion);
    }

    /// Returns true if our last vote went to another sentinel so recently that it may be promoting
    /// a replica now. A candidate that is unaware of that would promote a second one.
    fn is_bound(&self, core: &Core, candidate: &SentinelId) -> bool {
        // If every vote is needed, the active leader can refuse its own.
        let is_unanimous = self.votes_needed() >= self.peers.voters();
        self.votes.excludes(core, candidate)
            && !is_unanimous
            && self.config.epoch() < self.votes.epoch()
    }

    /// Casts our vote of `epoch`.
    pub(crate) fn vote_for(&mut self, core: &mut Core, leader: SentinelId, epoch: Epoch) {
        let payload = format!("{leader} {epoch}");
        self.votes.cast(core, &self.course, leader, epoch);
        self.emit(core, "+vote-for-leader", payload);
        core.touch(Key::Master(self.id));
    }

    /// Resumes voting after a lost state, once that is safe. Returns when to check again.
    pub(crate) fn rejoin_if_due(&mut self, core: &mut Core) -> Option<Time> {
        if !self.votes.is_abstaining() {
            return None;
        }
        let mut due = rejoin::elections_end_at(core);
        if self.settings.product_sentinels == 0 {
            due = due.max(self.votes.count_due());
        }
        if core.now < due {
            return Some(due);
        }
        if rejoin::has_enough_hellos(core, self) {
            self.votes.stop_abstaining(core.current_epoch);
            core.disk.want();
            self.emit_for(core, "+rejoined", &Who::Master);
        }
        None
    }

    /// After a vote for a peer, aborts our own attempt and waits for that peer's failover.
    fn defer_to_candidate(&mut self, core: &mut Core, epoch: Epoch) {
        match &self.course {
            Course::Idle => {}
            Course::Candidate { .. } => self.course = Course::Idle,
            Course::Failover(failover) => {
                let awaits_votes = failover.awaits_votes();
                assert!(failover.epoch < epoch, "no second vote in our own epoch");
                if awaits_votes {
                    self.abort(core, "-failover-abort-not-elected");
                }
            }
        }
        self.prolong_vote(core);
    }

    /// Restarts the time that the peer with our open vote has to complete its failover.
    pub(crate) fn prolong_vote(&mut self, core: &Core) {
        let is_for_peer = self.votes.leader().is_some() && !self.votes.is_for_us(core);
        if is_for_peer && self.votes.epoch() > self.config.epoch() {
            self.candidacy.defer_to_peer(core);
            self.leases
                .postpone_confirmation(self.candidacy.passive_until());
        }
    }
}
