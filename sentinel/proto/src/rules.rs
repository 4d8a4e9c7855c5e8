//! The safety rules of a sentinel, as functions without timers (`docs/internals/protocol.md`).
//!
//! [`crate::Machine`] decides when to take a step, and asks these functions whether it may. The
//! model checker in `chaos-tests/model` asks the same functions. Each function returns the
//! conditions that the step would break, so the checker can also show what happens without one.

pub mod copies;
pub mod epochs;
pub mod fence;
pub mod files;
pub mod policy;
pub mod rivals;
pub mod seals;
pub mod sets;

/// A condition that the invariants depend on. The model checker finds a run that loses a write, or
/// has two writers, when any one of them is removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    /// A vote is cast only above the last vote and the config epoch.
    OneVote,
    /// A sentinel that has lost its state neither votes nor grants leases.
    Abstain,
    /// It resumes only when it has a hello from a voter of every possible election.
    Rejoin,
    /// A vote counts only once it is on disk.
    VoteOnDisk,
    /// A vote counts only once the voter's leases for lower epochs have ended.
    VoteAfterLeases,
    /// That includes the leases of its previous run, which are not stored.
    VoteAfterRestart,
    /// A vote counts only once the candidate knows the voter's configuration.
    VotersSet,
    /// A leader has the votes of a majority.
    Majority,
    /// A vote is withdrawn only if it has elected no leader.
    Withdraw,
    /// A configuration replaces only one of a lower epoch.
    HigherEpoch,
    /// An epoch floor never raises the epoch of an elected master.
    Floor,
    /// A lease is only for the config epoch.
    LeaseEpoch,
    /// No lease is granted while a vote at a higher epoch is open.
    LeaseAfterVote,
    /// No lease is granted before the set is on disk.
    LeaseOnDisk,
    /// No lease is granted by a sentinel that should know a set, and does not.
    LeaseWithSet,
    /// A restarted master gets no new set while a member may have more.
    MasterYields,
    /// A replica joins only with all that the master had.
    CaughtUp,
    /// A member is the process that the set names.
    MemberProcess,
    /// A member still has the replication stream of the set.
    MemberStream,
    /// A member has neither skipped a command nor been emptied.
    MemberIntact,
    /// Only a member is promoted, unless a loss is accepted.
    MembersOnly,
    /// A promotion proceeds only while the replica is still a member, or the loss is reported.
    StillMember,
    /// The configuration of a sentinel that abstains or lacks its set justifies no order.
    Testify,
    /// A server is made a replica only by a recent leader, or if a majority knows nothing newer.
    Demote,
    /// A seal counts only if the set names its run.
    SealedRun,
    /// It counts only while the process has the data that it has loaded.
    SealedData,
    /// An order is sent only on a connection whose mark the server has confirmed.
    Marked,
    /// After that confirmation, a majority has promised no epoch above the order's.
    Promised,
    /// A leader closes the other marked connections of each server that it names.
    OrdersClosed,
    /// It judges that server by a report that it has requested afterwards.
    LaterReport,
    /// A member stays only if it follows the master, or is the previous master with that role.
    InPlace,
    /// A master is reopened without a loss only with the process and the stream of its set.
    MasterIntact,
    /// A leader names a master only after that has synced its file, and syncs each further write.
    MasterSyncs,
}

impl Condition {
    /// All conditions, in the order of their declaration.
    pub const ALL: &[Self] = &[
        Self::OneVote,
        Self::Abstain,
        Self::Rejoin,
        Self::VoteOnDisk,
        Self::VoteAfterLeases,
        Self::VoteAfterRestart,
        Self::VotersSet,
        Self::Majority,
        Self::Withdraw,
        Self::HigherEpoch,
        Self::Floor,
        Self::LeaseEpoch,
        Self::LeaseAfterVote,
        Self::LeaseOnDisk,
        Self::LeaseWithSet,
        Self::MasterYields,
        Self::CaughtUp,
        Self::MemberProcess,
        Self::MemberStream,
        Self::MemberIntact,
        Self::MembersOnly,
        Self::StillMember,
        Self::Testify,
        Self::Demote,
        Self::SealedRun,
        Self::SealedData,
        Self::Marked,
        Self::Promised,
        Self::OrdersClosed,
        Self::LaterReport,
        Self::InPlace,
        Self::MasterIntact,
        Self::MasterSyncs,
    ];

    const fn bit(self) -> u64 {
        1 << self as u32
    }
}

/// The conditions that a step would break.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub struct Objections(u64);

impl Objections {
    /// No rule objects.
    pub const NONE: Self = Self(0);

    /// Returns true if the step is allowed.
    pub const fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// Returns true if the step would break `condition`.
    pub const fn has(self, condition: Condition) -> bool {
        self.0 & condition.bit() != 0
    }

    /// Returns the objections of the other conditions.
    pub const fn except(self, condition: Condition) -> Self {
        Self(self.0 & !condition.bit())
    }

    const fn require(self, condition: Condition, holds: bool) -> Self {
        Self(if holds {
            self.0
        } else {
            self.0 | condition.bit()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_list_has_each_condition_once() {
        let indexes = Condition::ALL.iter().map(|condition| *condition as u32);
        assert!(indexes.eq(0..=Condition::MasterSyncs as u32));
    }
}
