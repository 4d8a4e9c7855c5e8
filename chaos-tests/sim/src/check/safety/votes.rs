//! Checks votes and leaders: one vote per (sentinel, master, epoch), written to disk before it is
//! sent, and one leader with the votes of a majority.

use codis_core::addr::Addr;
use codis_core::epoch::Epoch;
use codis_sentinel_proto::Opinion;
use codis_sentinel_proto::persist::Snapshot;

use super::{Safety, Term};
use crate::check::Rule;
use crate::moment::Moment;

impl Safety {
    /// A dashboard sets the number of sentinels on record. A leader needs a majority of them.
    pub(crate) fn on_count(&mut self, who: usize, group: usize, count: u32) {
        self.watched[who].counts.insert(group, count);
    }

    /// The last epoch of a group in which a candidate had enough votes.
    pub(crate) fn last_led(&self, group: usize) -> Option<Epoch> {
        let won = self
            .votes
            .iter()
            .filter(|((_, term), leader)| term.0 == group && self.has_votes(**leader, *term));
        won.map(|((_, (_, epoch)), _)| *epoch).max()
    }

    /// A sentinel requests a vote. Only this shows a re-election, which emits no events.
    pub(super) fn on_candidacy(&mut self, who: usize, master: &Addr, epoch: Epoch) {
        if let Some(group) = self.groups.get(master) {
            self.watched[who]
                .candidacy
                .insert(*group, (epoch, master.clone()));
        }
    }

    /// Returns true if a sentinel has won the re-election of this master, and so may open it.
    pub(super) fn may_open(&self, who: usize, group: usize, target: &Addr) -> bool {
        let candidacy = self.watched[who].candidacy.get(&group);
        candidacy.is_some_and(|(epoch, master)| {
            master == target
                && self.watched[who].attempt.get(&group) < Some(epoch)
                && self.has_votes(who, (group, *epoch))
        })
    }

    /// A sentinel answers a peer.
    pub(crate) fn on_answer(
        &mut self,
        at: Moment,
        who: usize,
        master: &Addr,
        opinion: &Opinion,
        confirmed: &Snapshot,
    ) {
        let (Some(leader), Some(group)) = (&opinion.leader, self.groups.get(master).copied())
        else {
            return;
        };
        let Some(leader) = self.ids.get(leader).copied() else {
            let text = format!("s{} voted for {leader}, which is not a sentinel", who + 1);
            return self.broken(at, Rule::OneVote, text);
        };
        let term = (group, opinion.leader_epoch);
        self.record_vote(at, who, term, leader);
        self.require_durable(at, who, term, confirmed);
    }

    fn record_vote(&mut self, at: Moment, who: usize, term: Term, leader: usize) {
        let first = *self.votes.entry((who, term)).or_insert(leader);
        if first != leader {
            let (name, epoch) = (&self.names[term.0], term.1);
            let text = format!(
                "s{} voted for s{} and then for s{} in {name} epoch {epoch}",
                who + 1,
                first + 1,
                leader + 1
            );
            self.broken(at, Rule::OneVote, text);
        }
    }

    fn require_durable(&mut self, at: Moment, who: usize, term: Term, confirmed: &Snapshot) {
        let name = &self.names[term.0];
        let durable = match confirmed.masters.get(name) {
            Some(master) => Some(master.leader_epoch),
            // The master was removed meanwhile. If it is monitored again, votes start above this
            // epoch.
            None => confirmed
                .epoch_floors
                .get(name)
                .map(|_| confirmed.current_epoch),
        };
        if durable.is_none_or(|epoch| epoch < term.1) {
            let text = format!(
                "s{}: vote of epoch {} for {name}, the disk has {durable:?}",
                who + 1,
                term.1
            );
            self.broken(at, Rule::DurableVote, text);
        }
    }

    pub(super) fn on_elected(
        &mut self,
        at: Moment,
        who: usize,
        group: usize,
        confirmed: &Snapshot,
    ) {
        let name = self.names[group].clone();
        let Some(epoch) = self.watched[who].attempt.get(&group).copied() else {
            let text = format!(
                "s{} is elected for {name} without starting an election",
                who + 1
            );
            return self.broken(at, Rule::Majority, text);
        };
        let term = (group, epoch);
        if self.stock[who] && !self.has_votes(who, term) {
            self.forked.insert(term);
            return;
        }
        let first = *self.leaders.entry(term).or_insert(who);
        if first != who {
            let text = format!("s{} and s{} lead {name} epoch {epoch}", first + 1, who + 1);
            return self.broken(at, Rule::OneLeader, text);
        }
        let count = self.watched[who].counts.get(&group).copied().unwrap_or(0);
        let needed = self.needed[group].max(count as usize / 2 + 1);
        let peers = self.votes_of_peers(who, term);
        if peers >= needed {
            return;
        }
        if peers + 1 < needed {
            let text = format!(
                "s{} leads {name} epoch {epoch} with {} votes",
                who + 1,
                peers + 1
            );
            return self.broken(at, Rule::Majority, text);
        }
        self.record_vote(at, who, term, who);
        self.require_durable(at, who, term, confirmed);
    }

    fn votes_of_peers(&self, who: usize, term: Term) -> usize {
        let given = self
            .votes
            .iter()
            .filter(|((voter, voted), leader)| *voter != who && *voted == term && **leader == who);
        given.count()
    }

    /// Returns true if a sentinel has enough votes in an epoch, counting its own unless it voted
    /// for another.
    fn has_votes(&self, who: usize, term: Term) -> bool {
        let own = self
            .votes
            .get(&(who, term))
            .is_none_or(|leader| *leader == who);
        self.votes_of_peers(who, term) + usize::from(own) >= self.needed[term.0]
    }

    /// Returns the number of epochs that a stock sentinel claimed without enough votes, or assigned
    /// to a second address.
    pub(crate) fn forked(&self) -> u64 {
        self.forked.len() as u64
    }
}
