//! Asks the other sentinels whether a master is down, and for their votes.
//!
//! They are asked at once, and every 50 ms until they agree or the master recovers, because each
//! detects the failure at a slightly different time. A question from a peer shortens the wait,
//! since that peer has probably detected it. It does not count as an opinion: the peer may want
//! votes for a failover that an operator requested. Later questions only keep the answers fresh.

use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::epoch::Epoch;
use codis_core::time::Time;

use super::{Peer, Peers};
use crate::core::Core;
use crate::effect::Command;
use crate::ids::{CommandId, LinkId, SentinelId};
use crate::input::Opinion;
use crate::link::{Purpose, Question};
use crate::schedule::sooner;

/// The time between two questions while the result is undecided.
const ASK_PERIOD_OPEN: Duration = Duration::from_millis(50);
/// The same after a peer has asked: it may have detected the failure just after us.
const ASK_PERIOD_PROMPTED: Duration = Duration::from_millis(2);

/// A question for all peers, and the local state that sets its pace.
pub(crate) struct Poll<'a> {
    pub(crate) question: Question,
    pub(crate) master: &'a Addr,
    pub(crate) s_down: Option<Time>,
    /// Our own vote is not on disk yet.
    pub(crate) is_writing_vote: bool,
    pub(crate) is_o_down: bool,
    /// S_DOWN precedes down-after, so peers may still retract their opinions.
    pub(crate) is_early: bool,
}

/// What a peer was asked about the master's current address, and what it answered.
#[derive(Debug, Default)]
pub(super) struct Answers {
    opinion: Option<(Time, Opinion)>,
    /// It reported the master as down, and then as up.
    has_retracted: bool,
    /// Its last reply was an error, as when its disk is full.
    has_failed: bool,
    ballot: Option<Ballot>,
    asked_at: Option<Time>,
    in_flight: Option<CommandId>,
    /// The last question requested a vote in this epoch.
    asked_vote: Option<Epoch>,
}

/// A peer's answer to a vote request.
#[derive(Debug)]
struct Ballot {
    epoch: Epoch,
    /// The candidate that it voted for in that epoch, if any.
    leader: Option<SentinelId>,
}

impl Peers {
    /// Asks each peer that is due. Returns when the next one is.
    pub(crate) fn ask(&mut self, core: &mut Core, poll: &Poll<'_>) -> Option<Time> {
        let mut next = None;
        for peer in self.known.values_mut() {
            next = sooner(next, peer.ask(core, poll, self.prompted_at));
        }
        next
    }

    /// Records that a peer has asked whether the master is down.
    pub(crate) const fn note_prompt(&mut self, now: Time) {
        self.prompted_at = Some(now);
    }

    /// Records that a question is no longer in flight.
    pub(crate) fn note_reply(&mut self, link: LinkId, command: CommandId, is_error: bool) {
        if let Some(answers) = self.answers_of(link)
            && answers.in_flight == Some(command)
        {
            (answers.in_flight, answers.has_failed) = (None, is_error);
        }
    }

    /// Records the answer to a request for a vote in `epoch`.
    pub(crate) fn note_ballot(&mut self, link: LinkId, epoch: Epoch, leader: Option<SentinelId>) {
        if let Some(answers) = self.answers_of(link) {
            answers.ballot = Some(Ballot { epoch, leader });
        }
    }

    /// Records a peer's opinion. `s_down` is when the master became S_DOWN here.
    pub(crate) fn note_opinion(
        &mut self,
        now: Time,
        link: LinkId,
        mut opinion: Opinion,
        s_down: Option<Time>,
    ) {
        let Some(answers) = self.answers_of(link) else {
            return;
        };
        let did_agree = answers.has_retracted || answers.is_down_since(s_down);
        answers.has_retracted = !opinion.down && did_agree;
        // An answer without a leader keeps the last known vote.
        if let (None, Some(before)) = (&opinion.leader, answers.opinion()) {
            opinion.leader.clone_from(&before.leader);
            opinion.leader_epoch = before.leader_epoch;
        }
        answers.opinion = Some((now, opinion));
    }

    /// Returns the expiry of each valid opinion that the master is down. Only those since our own
    /// `s_down` count: an earlier one is about an outage that has ended. A peer cannot renew its
    /// opinion while it writes its vote in our `election`.
    pub(crate) fn agreeing(
        &self,
        core: &Core,
        s_down: Option<Time>,
        election: Option<Epoch>,
    ) -> Vec<Time> {
        let expiry = |peer: &Peer| {
            let usual = peer.answers.down_at()? + core.timing.opinion_age_max();
            Some(usual).max(election.and_then(|epoch| peer.writes_until(core, epoch)))
        };
        self.known
            .values()
            .filter(|peer| peer.answers.is_down_since(s_down))
            .filter_map(expiry)
            .filter(|expiry| *expiry > core.now)
            .collect()
    }

    /// Returns true if a peer has reported the master as down, and then as up.
    pub(crate) fn has_retraction(&self) -> bool {
        self.known.values().any(|peer| peer.answers.has_retracted)
    }

    /// Returns true if a voter of `epoch` reaches the master, and the `quorum` needs an opinion
    /// from before that election. The vote that its sentinel is writing will have a newer one.
    pub(crate) fn awaits_newer_opinion(&self, core: &Core, epoch: Epoch, quorum: usize) -> bool {
        let peers = self.known.values();
        let voters = peers
            .clone()
            .filter(|it| it.answers.ballot(epoch).is_some());
        let is_down = |peer: &&Peer| peer.answers.down_at().is_some();
        let agreeing = voters.clone().filter(is_down).count();
        let mut supporters = peers.filter(is_down);
        agreeing < voters.count()
            && agreeing + 1 < quorum
            && supporters.any(|it| it.writes_until(core, epoch).is_some())
    }

    pub(crate) fn clear_retractions(&mut self) {
        for peer in self.known.values_mut() {
            peer.answers.has_retracted = false;
        }
    }

    /// Discards all answers, because the master's address has changed.
    pub(crate) fn clear_answers(&mut self) {
        for peer in self.known.values_mut() {
            peer.answers = Answers::default();
        }
    }

    /// Returns the known votes of `epoch`, as voter and candidate.
    pub(crate) fn votes(&self, epoch: Epoch) -> impl Iterator<Item = (&SentinelId, &SentinelId)> {
        self.iter()
            .filter_map(move |(id, peer)| Some((id, peer.answers.ballot(epoch)?.leader.as_ref()?)))
    }

    /// Returns the peers that have not answered the vote request of `epoch`.
    pub(crate) fn undecided(&self, epoch: Epoch) -> impl Iterator<Item = (&SentinelId, &Peer)> {
        self.iter()
            .filter(move |(_, peer)| peer.answers.ballot(epoch).is_none())
    }

    fn answers_of(&mut self, link: LinkId) -> Option<&mut Answers> {
        let peer = self
            .known
            .values_mut()
            .find(|peer| peer.node.link == link)?;
        Some(&mut peer.answers)
    }
}

impl Peer {
    /// Returns until when it is assumed to be writing its vote of `epoch`: it has not answered the
    /// request, and still sends hellos.
    pub(crate) fn writes_until(&self, core: &Core, epoch: Epoch) -> Option<Time> {
        let answers = &self.answers;
        let is_asked = answers.asked_vote == Some(epoch) && answers.ballot(epoch).is_none();
        let runs = core.link(self.node.link)?.is_up_or_reopening(core.awake());
        let until = self.last_hello_at()? + core.timing.publish_period.saturating_mul(2);
        (is_asked && runs && !answers.has_failed && until > core.now).then_some(until)
    }

    fn ask(&mut self, core: &mut Core, poll: &Poll<'_>, prompted_at: Option<Time>) -> Option<Time> {
        let link = core.link(self.node.link).filter(|link| link.is_up())?;
        let (answers, vote) = (&mut self.answers, poll.question.vote);
        let mut period = core.timing.ask_period;
        if vote.is_some() || !poll.is_o_down || poll.is_early {
            period = period.min(ASK_PERIOD_OPEN);
        }
        let has_voted = vote.is_some_and(|epoch| answers.ballot(epoch).is_some());
        let is_needed = !poll.is_o_down && !answers.is_down_since(poll.s_down);
        let due = answers.asked_at.map(|at| {
            at + if has_voted {
                core.timing.ask_period
            } else if is_needed && prompted_at >= Some(at) {
                ASK_PERIOD_PROMPTED.min(period)
            } else {
                period
            }
        });
        let is_new_election = vote.is_some() && answers.asked_vote != vote;
        if !is_new_election && link.waits_for(answers.in_flight) {
            return None;
        }
        if !is_new_election && due.is_some_and(|at| at > core.now) {
            return due;
        }
        // A repeated request keeps the voter passive, which must not depend on our disk.
        let vote = vote.filter(|_| !(has_voted && poll.is_writing_vote));
        let question = Question {
            vote,
            ..poll.question
        };
        let command = Command::IsMasterDown {
            master: core.hosts.announced(poll.master),
            epoch: vote.unwrap_or(core.current_epoch),
            candidate: vote.map(|_| core.settings.myid.clone()),
        };
        let sent = core.send(self.node.link, Purpose::Ask(question), command);
        if sent.is_some() {
            answers.asked_vote = poll.question.vote;
            answers.in_flight = sent;
        }
        answers.asked_at = Some(core.now);
        sent.is_none().then_some(core.now + period)
    }
}

impl Answers {
    pub(super) fn opinion(&self) -> Option<&Opinion> {
        self.opinion.as_ref().map(|(_, opinion)| opinion)
    }

    fn ballot(&self, epoch: Epoch) -> Option<&Ballot> {
        self.ballot.as_ref().filter(|ballot| ballot.epoch == epoch)
    }

    /// Returns the time of the last opinion, if it was that the master is down.
    fn down_at(&self) -> Option<Time> {
        let (at, opinion) = self.opinion.as_ref()?;
        opinion.down.then_some(*at)
    }

    fn is_down_since(&self, since: Option<Time>) -> bool {
        self.down_at()
            .zip(since)
            .is_some_and(|(at, since)| at >= since)
    }
}
