//! The released names of [`Condition`].

use crate::rules::{Condition, Objections};

/// A condition that the invariants depend on.
#[allow(missing_docs, reason = "`Condition` describes them")]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule {
    OneVote,
    Abstain,
    Rejoin,
    VoteOnDisk,
    VoteAfterLeases,
    VoteAfterRestart,
    VotersSet,
    Majority,
    Withdraw,
    HigherEpoch,
    Floor,
    LeaseEpoch,
    LeaseAfterVote,
    LeaseOnDisk,
    LeaseWithSet,
    MasterYields,
    CaughtUp,
    MemberProcess,
    MemberStream,
    MemberIntact,
    MembersOnly,
    StillMember,
    Testify,
    Demote,
    SealedRun,
    SealedData,
}

impl Rule {
    /// The rules without those of seals. Its length is part of the API, so prefer [`Rule::all`].
    pub const ALL: [Self; 24] = [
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
    ];

    /// Returns all variants. [`AnyRule::all`] has the other rules too.
    pub fn all() -> impl Iterator<Item = Self> {
        let of_seals = [Self::SealedRun, Self::SealedData];
        Self::ALL.into_iter().chain(of_seals)
    }
}

/// A condition that the invariants depend on. Unlike [`Rule`], this type can gain variants.
#[allow(missing_docs, reason = "`Condition` describes them")]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum AnyRule {
    Base(Rule),
    Marked,
    Promised,
    OrdersClosed,
    LaterReport,
    InPlace,
    MasterIntact,
}

impl AnyRule {
    /// Returns all rules.
    pub fn all() -> impl Iterator<Item = Self> {
        Rule::all().map(Self::Base).chain([
            Self::Marked,
            Self::Promised,
            Self::OrdersClosed,
            Self::LaterReport,
            Self::InPlace,
            Self::MasterIntact,
        ])
    }

    const fn condition(self) -> Condition {
        match self {
            Self::Base(rule) => Condition::ALL[rule as usize],
            Self::Marked => Condition::Marked,
            Self::Promised => Condition::Promised,
            Self::OrdersClosed => Condition::OrdersClosed,
            Self::LaterReport => Condition::LaterReport,
            Self::InPlace => Condition::InPlace,
            Self::MasterIntact => Condition::MasterIntact,
        }
    }
}

impl Objections {
    /// Returns true if `rule` objects.
    pub const fn contains(self, rule: Rule) -> bool {
        self.contains_any(AnyRule::Base(rule))
    }

    /// Like [`Objections::contains`], for any rule.
    pub const fn contains_any(self, rule: AnyRule) -> bool {
        self.has(rule.condition())
    }

    /// Returns the objections of the other rules.
    pub const fn without(self, rule: Rule) -> Self {
        self.without_any(AnyRule::Base(rule))
    }

    /// Like [`Objections::without`], for any rule.
    pub const fn without_any(self, rule: AnyRule) -> Self {
        self.except(rule.condition())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_rule_is_the_condition_of_its_name() {
        for rule in AnyRule::all() {
            let (name, condition) = (format!("{rule:?}"), format!("{:?}", rule.condition()));
            assert!(name == condition || name == format!("Base({condition})"));
        }
    }
}
