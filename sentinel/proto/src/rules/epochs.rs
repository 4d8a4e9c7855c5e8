//! The rules for votes, configurations and leases. They allow one writer at a time.
//!
//! Each election has a new epoch, and its leader publishes a *configuration*: the master and the
//! in-sync set. A sentinel's *config epoch* is that of the last configuration that it knows. A
//! proxy writes only with leases for its master's epoch from a majority of the sentinels.
//!
//! All rules rest on one fact: any two majorities share a sentinel. That sentinel must never both
//! vote for a new leader and permit writes to the old master.
//!
//! Here a *leader* is the sentinel that has won an election. Sentinels announce their configuration
//! and the highest epoch that they have seen in *hellos*. A vote is *open* while its epoch is above
//! the voter's config epoch. An open vote is *binding* unless the voter has withdrawn it.

use codis_core::epoch::Epoch;

use super::{Condition, Objections};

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
///
/// A second vote in one epoch could complete two majorities, and so elect two leaders with two
/// masters. A vote at or below the config epoch could elect a leader for an epoch that is already
/// decided. A sentinel that has lost its disk does not know how it has voted, so it abstains.
pub fn may_vote(voter: Voter, epoch: Epoch) -> Objections {
    Objections::NONE
        .require(Condition::OneVote, epoch > voter.voted.max(voter.config))
        .require(Condition::Abstain, !voter.is_abstaining)
}

/// Judges whether a vote may be sent, or be counted by its own voter.
///
/// Why a vote waits for leases.
/// 1. Sentinels A and B grant proxy P a lease for master M. Then P and M are cut off.
/// 2. B and C elect C, which promotes replica R.
///
/// If B's vote left at once, P would still write to M, and R would never get those writes. So it
/// leaves when B's lease has ended. Leases are not stored, so after a restart B assumes that it
/// granted one just before. The vote itself must be on disk, or B could restart, forget it, and
/// vote or grant again.
pub const fn may_release(vote: CastVote) -> Objections {
    Objections::NONE
        .require(Condition::VoteOnDisk, vote.is_stored)
        .require(Condition::VoteAfterLeases, !vote.has_older_lease)
        .require(Condition::VoteAfterRestart, !vote.may_have_forgotten_lease)
}

/// Judges whether a candidate may count a vote. A stock sentinel sends no configuration, so it may
/// know a later set than the candidate.
///
/// Why the candidate must know the voter's configuration. It may have missed an election that
/// removed replica R from the set. By its own old set it would promote R, which lacks the writes
/// since then. A majority had that later set before any of those writes, so one voter has it. A
/// vote counts once the voter's configuration has nothing to add to the candidate's.
pub fn may_count(own: Known, voters: Option<Known>) -> Objections {
    let adds_nothing = |theirs| !may_adopt(own, theirs, true).is_empty();
    let is_known = voters.map_or(!own.has_set, adds_nothing);
    Objections::NONE.require(Condition::VotersSet, is_known)
}

/// Judges whether a candidate with so many votes is the leader.
///
/// The `quorum` is an operator's setting, and can only demand more. With fewer votes than a
/// majority, both sides of a partition could elect a leader.
pub fn may_lead(votes: usize, voters: usize, quorum: usize) -> Objections {
    assert!(voters > 0, "the candidate itself is a voter");
    Objections::NONE.require(Condition::Majority, votes >= majority(voters).max(quorum))
}

/// Judges whether the last vote stops being binding when the voter's own attempt ends.
///
/// A binding vote blocks the voter's leases until a configuration of that epoch arrives. After a
/// failed attempt none will, so a withdrawal lets writes resume. But only the candidate knows that
/// it has failed. A voter that withdrew for another candidate would grant leases for the old master
/// while that candidate promotes a replica.
pub const fn may_withdraw(is_for_itself: bool, was_elected: bool) -> Objections {
    Objections::NONE.require(Condition::Withdraw, is_for_itself && !was_elected)
}

/// Judges whether a sentinel that has lost its state may vote again. `heard` sentinels have sent a
/// hello since every election from before its start has ended.
///
/// Its forgotten vote may have elected a leader. Such an election needed other voters too, and
/// `others_needed` sentinels at most took no part in it. So if more than that have sent a hello,
/// one of them has announced that epoch. The caller takes the highest announced epoch as its last
/// vote, so [`may_vote`] refuses a second one. A lone sentinel has no rival that a second vote
/// could elect.
pub fn may_rejoin(heard: usize, voters: usize, quorum: usize) -> Objections {
    let is_alone = voters == 1 && quorum == 1;
    let others_needed = voters.saturating_sub(majority(voters).max(quorum));
    Objections::NONE.require(Condition::Rejoin, is_alone || heard > others_needed)
}

/// Judges whether `other` replaces `own`. At the same epoch it can only add the set of that master.
///
/// Messages can be late, so an older configuration would bring back a deposed master. A sentinel
/// can know a master without its set, from the dashboard's record. The set of another master at
/// that epoch would name the wrong members.
pub fn may_adopt(own: Known, other: Known, is_same_master: bool) -> Objections {
    let adds_set = other.epoch == own.epoch && is_same_master && other.has_set && !own.has_set;
    Objections::NONE.require(Condition::HigherEpoch, other.epoch > own.epoch || adds_set)
}

/// Judges whether the config epoch rises with the epoch floor.
///
/// The *floor* is the epoch of the dashboard's record, which a new sentinel receives. It belongs to
/// the master on record, so `is_from_operator` is true if the dashboard or an operator has named
/// the present master. A master that the sentinel has learned from a hello may be an older one.
/// With the floor as its epoch, it would pass for the latest and undo a failover.
pub const fn may_follow_floor(is_from_operator: bool) -> Objections {
    Objections::NONE.require(Condition::Floor, is_from_operator)
}

/// Judges a lease.
///
/// Each condition prevents writes that a later master would lack:
/// - A sentinel that abstains may have forgotten a vote, so it cannot check the third condition.
/// - A proxy with another epoch than ours may write to another master, or wait for other members.
/// - After a vote above our configuration, a leader may be promoting a replica at this moment.
/// - If the set is not on disk, a restart brings back an older one. A later leader could then learn
///   only that one, and promote a replica that has left it.
/// - Without a set to send along, the proxy would acknowledge writes that no replica has.
pub fn may_grant(voter: Voter, request: LeaseRequest) -> Objections {
    Objections::NONE
        .require(Condition::Abstain, !voter.is_abstaining)
        .require(Condition::LeaseEpoch, request.epoch == voter.config)
        .require(Condition::LeaseAfterVote, voter.binding <= voter.config)
        .require(Condition::LeaseOnDisk, request.is_stored)
        .require(
            Condition::LeaseWithSet,
            request.has_set || !request.wants_set,
        )
}

/// Judges whether a sentinel's configuration may justify an order to a server: its own, or with its
/// hello another sentinel's. One that abstains may have forgotten a failover. One that lacks its
/// set cannot tell whether the master has restarted, because only the set has the run id of its
/// process. The caller passes `is_incomplete` for each of these. [`may_demote`] covers only the
/// first.
///
/// Either could make the true master a replica of one that has less, which erases the difference.
pub const fn may_testify(is_incomplete: bool) -> Objections {
    Objections::NONE.require(Condition::Testify, !is_incomplete)
}

/// Judges an order to follow the master, outside a failover. Servers obey orders of any epoch.
/// `agreeing` other sentinels have announced no higher config epoch since its role changed.
///
/// Why a majority must agree. Sentinel A misses a failover from M to R. It then sees that R is a
/// master, and takes that for an error. Its order would make R copy M, and drop all writes since
/// the failover. A majority knew that failover before R took any write, because its leases need
/// that. So one of any majority announces its config epoch. An open vote of A's own shows that such
/// a failover may be in progress.
pub fn may_demote(voter: Voter, agreeing: usize, voters: usize) -> Objections {
    let is_current = voter.voted <= voter.config && agreeing + 1 >= majority(voters);
    may_testify(voter.is_abstaining).require(Condition::Demote, is_current)
}

/// Judges the order to a former master that still reports that role. An open vote does not object,
/// because an election without a result must not keep the server out of its group. Instead, no
/// promotion may be in progress, and the server must not have succeeded the master.
///
/// Either of those would mean that a later leader may have promoted that server again, and the
/// order would erase its new writes. `expects_switch` is true during an election and shortly after
/// it. `has_succeeded` is true if the server's replication id continues the master's.
pub const fn may_demote_former(
    voter: Voter,
    agreeing: usize,
    voters: usize,
    expects_switch: bool,
    has_succeeded: bool,
) -> Objections {
    let is_deposed = !expects_switch && !has_succeeded && agreeing + 1 >= majority(voters);
    may_testify(voter.is_abstaining).require(Condition::Demote, is_deposed)
}

/// Judges a leader's order to follow a master, which only its votes justify. After the leader's
/// time, a later one may have promoted that server, so the order needs [`may_demote`].
///
/// That time is a few seconds, and its voters start no election for longer. So no later leader
/// exists within it.
pub const fn may_redirect(is_in_time: bool) -> Objections {
    Objections::NONE.require(Condition::Demote, is_in_time)
}
