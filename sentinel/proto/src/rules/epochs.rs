//! The rules for votes, configurations and leases. They allow one writer at a time.

use codis_core::epoch::Epoch;

use super::{Objections, Rule};

/// What a sentinel has promised about one master.
#[derive(Clone, Copy, Debug)]
pub struct Voter {
    /// The epoch of its configuration.
    pub config: Epoch,
    /// The epoch of its last vote.
    pub voted: Epoch,
    /// The highest epoch at which one of its votes may elect, or have elected, a leader.
    pub binding: Epoch,
    /// It may have lost votes with its state.
    pub is_abstaining: bool,
}

/// What can delay a vote that has been cast.
#[derive(Clone, Copy, Debug)]
pub struct CastVote {
    /// It is on disk.
    pub is_stored: bool,
    /// A lease for a lower epoch has not ended.
    pub has_older_lease: bool,
    /// A lease of the previous run may not have ended.
    pub may_have_forgotten_lease: bool,
}

/// The version of a configuration.
#[derive(Clone, Copy, Debug)]
pub struct Known {
    /// Its config epoch.
    pub epoch: Epoch,
    /// It includes an in-sync set.
    pub has_set: bool,
}

/// A proxy's request for a lease, and what the sentinel knows of the set.
#[derive(Clone, Copy, Debug)]
pub struct LeaseRequest {
    /// The epoch of the proxy's master.
    pub epoch: Epoch,
    /// The sentinel is configured for an in-sync set.
    pub wants_set: bool,
    /// It knows the set of its config epoch.
    pub has_set: bool,
    /// That set is on disk.
    pub is_stored: bool,
}

/// Returns the size of a majority.
pub const fn majority(voters: usize) -> usize {
    voters / 2 + 1
}

/// Judges a vote at `epoch`, for another sentinel or for the voter itself.
pub fn may_vote(voter: Voter, epoch: Epoch) -> Objections {
    Objections::NONE
        .require(Rule::OneVote, epoch > voter.voted.max(voter.config))
        .require(Rule::Abstain, !voter.is_abstaining)
}

/// Judges whether a vote may be sent, or be counted by its own voter.
pub const fn may_release(vote: CastVote) -> Objections {
    Objections::NONE
        .require(Rule::VoteOnDisk, vote.is_stored)
        .require(Rule::VoteAfterLeases, !vote.has_older_lease)
        .require(Rule::VoteAfterRestart, !vote.may_have_forgotten_lease)
}

/// Judges whether a candidate may count a vote. A stock sentinel sends no configuration, so it may
/// know a later set than the candidate.
pub fn may_count(own: Known, voters: Option<Known>) -> Objections {
    let is_known = voters.map_or(!own.has_set, |it| !may_adopt(own, it, true).is_empty());
    Objections::NONE.require(Rule::VotersSet, is_known)
}

/// Judges whether a candidate with so many votes is the leader.
pub fn may_lead(votes: usize, voters: usize, quorum: usize) -> Objections {
    Objections::NONE.require(Rule::Majority, votes >= majority(voters).max(quorum))
}

/// Judges whether the last vote stops being binding when the voter's own attempt ends.
pub const fn may_withdraw(is_for_itself: bool, was_elected: bool) -> Objections {
    Objections::NONE.require(Rule::Withdraw, is_for_itself && !was_elected)
}

/// Judges whether a sentinel that has lost its state may vote again. `heard` sentinels have sent a
/// hello since every election from before its start has ended.
pub fn may_rejoin(heard: usize, voters: usize, quorum: usize) -> Objections {
    let is_alone = voters == 1 && quorum == 1;
    let others_needed = voters.saturating_sub(majority(voters).max(quorum));
    Objections::NONE.require(Rule::Rejoin, is_alone || heard > others_needed)
}

/// Judges whether `other` replaces `own`. At the same epoch it can only add the set of that master.
pub fn may_adopt(own: Known, other: Known, is_same_master: bool) -> Objections {
    let adds_set = other.epoch == own.epoch && is_same_master && other.has_set && !own.has_set;
    Objections::NONE.require(Rule::HigherEpoch, other.epoch > own.epoch || adds_set)
}

/// Judges whether the config epoch rises with the epoch floor.
pub const fn may_follow_floor(is_from_operator: bool) -> Objections {
    Objections::NONE.require(Rule::Floor, is_from_operator)
}

/// Judges a lease.
pub fn may_grant(voter: Voter, request: LeaseRequest) -> Objections {
    Objections::NONE
        .require(Rule::Abstain, !voter.is_abstaining)
        .require(Rule::LeaseEpoch, request.epoch == voter.config)
        .require(Rule::LeaseAfterVote, voter.binding <= voter.config)
        .require(Rule::LeaseOnDisk, request.is_stored)
        .require(Rule::LeaseWithSet, request.has_set || !request.wants_set)
}

/// Judges whether a sentinel's configuration may justify an order to a server: its own, or with its
/// hello another sentinel's. One that abstains may have forgotten a failover. One that lacks its
/// set cannot tell whether the master has restarted.
pub const fn may_testify(is_incomplete: bool) -> Objections {
    Objections::NONE.require(Rule::Testify, !is_incomplete)
}

/// Judges an order to follow the master, outside a failover. Servers obey orders of any epoch.
/// `agreeing` other sentinels have announced no higher config epoch since its role changed.
pub fn may_demote(voter: Voter, agreeing: usize, voters: usize) -> Objections {
    let is_current = voter.voted <= voter.config && agreeing + 1 >= majority(voters);
    may_testify(voter.is_abstaining).require(Rule::Demote, is_current)
}

/// Judges the order to a former master that still reports that role. An open vote does not object,
/// because an election without a result must not keep the server out of its group. Instead, no
/// promotion may be in progress, and the server must not have succeeded the master.
pub const fn may_demote_former(
    voter: Voter,
    agreeing: usize,
    voters: usize,
    expects_switch: bool,
    has_succeeded: bool,
) -> Objections {
    let is_deposed = !expects_switch && !has_succeeded && agreeing + 1 >= majority(voters);
    may_testify(voter.is_abstaining).require(Rule::Demote, is_deposed)
}

/// Judges a leader's order to follow a master, which only its votes justify. After the leader's
/// time, a later one may have promoted that server, so the order needs [`may_demote`].
pub const fn may_redirect(is_in_time: bool) -> Objections {
    Objections::NONE.require(Rule::Demote, is_in_time)
}
