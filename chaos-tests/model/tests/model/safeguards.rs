//! Without any one safeguard, some run breaks an invariant.

use codis_model::Fault::{CleanStop, ReplicaDamage, SentinelLoss, SentinelRestart, ServerCrash};
use codis_model::{Bound, Check, Safeguard};
use codis_sentinel_proto::rules::{AnyRule, Rule};

use crate::checks::{CRASH, NO_FAULT, SILENT_START, bound, counterexample, loses, without};

/// Returns a small bound in which a rule is needed.
const fn bound_for(rule: Rule) -> Bound {
    match rule {
        Rule::OneVote
        | Rule::VoteAfterLeases
        | Rule::Majority
        | Rule::Withdraw
        | Rule::LeaseEpoch
        | Rule::LeaseAfterVote
        | Rule::MemberProcess
        | Rule::MembersOnly
        | Rule::Demote => NO_FAULT,
        Rule::VotersSet | Rule::HigherEpoch => bound(2, 2, 0, &[]),
        Rule::Abstain | Rule::Rejoin | Rule::Floor | Rule::Testify => {
            bound(2, 1, 1, &[SentinelLoss])
        }
        Rule::VoteOnDisk | Rule::VoteAfterRestart => bound(2, 1, 1, &[SentinelRestart]),
        Rule::LeaseOnDisk => bound(2, 2, 1, &[SentinelRestart]),
        Rule::LeaseWithSet => bound(2, 1, 2, &[SentinelLoss, ServerCrash]),
        Rule::MasterYields => SILENT_START,
        Rule::SealedRun => bound(2, 1, 1, &[CleanStop]),
        Rule::SealedData => bound(2, 1, 2, &[CleanStop, ReplicaDamage]),
        Rule::CaughtUp => CRASH,
        Rule::StillMember | Rule::MemberStream | Rule::MemberIntact => {
            bound(2, 1, 1, &[ReplicaDamage])
        }
    }
}

#[test]
fn each_rule_of_the_sentinel_is_needed() {
    for rule in Rule::all() {
        counterexample(Check {
            // The fence also stops the orders that these two forbid.
            has_fence: !matches!(rule, Rule::Demote | Rule::Testify),
            ..without(Safeguard::Rule(AnyRule::Base(rule)), bound_for(rule))
        });
    }
}

#[test]
#[ignore = "needs three servers, two elections and a fault: make model-long"]
fn a_write_is_lost_if_a_member_may_follow_another_server() {
    let bound = bound(3, 2, 1, &[ServerCrash]);
    loses(
        Safeguard::Rule(AnyRule::InPlace),
        bound,
        "which erases the write",
    );
}

#[test]
#[ignore = "needs two elections: make model-long"]
fn a_master_without_members_must_answer_after_an_election() {
    counterexample(without(
        Safeguard::MasterAnswers,
        bound(2, 2, 1, &[CleanStop]),
    ));
}
