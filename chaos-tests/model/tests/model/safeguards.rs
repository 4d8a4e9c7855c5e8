//! Without any one safeguard, some run breaks an invariant.

use codis_model::Fault::{
    CleanStop, PowerCut, ReplicaDamage, SentinelLoss, SentinelRestart, ServerCrash,
};
use codis_model::{Bound, Check, Safeguard};
use codis_sentinel_proto::rules::Condition;

use crate::checks::{CRASH, NO_FAULT, SILENT_START, bound, counterexample, loses, without};

/// Returns a small bound in which a rule is needed.
/// Returns `None` for the conditions of the fence, which have tests of their own.
const fn bound_for(rule: Condition) -> Option<Bound> {
    Some(match rule {
        Condition::Marked
        | Condition::Promised
        | Condition::OrdersClosed
        | Condition::LaterReport
        | Condition::InPlace
        | Condition::MasterIntact
        | Condition::MasterSyncs => return None,
        Condition::OneVote
        | Condition::VoteAfterLeases
        | Condition::Majority
        | Condition::Withdraw
        | Condition::LeaseEpoch
        | Condition::LeaseAfterVote
        | Condition::MemberProcess
        | Condition::MembersOnly
        | Condition::Demote => NO_FAULT,
        Condition::VotersSet | Condition::HigherEpoch => bound(2, 2, 0, &[]),
        Condition::Abstain | Condition::Rejoin | Condition::Floor | Condition::Testify => {
            bound(2, 1, 1, &[SentinelLoss])
        }
        Condition::VoteOnDisk | Condition::VoteAfterRestart => bound(2, 1, 1, &[SentinelRestart]),
        Condition::LeaseOnDisk => bound(2, 2, 1, &[SentinelRestart]),
        Condition::LeaseWithSet => bound(2, 1, 2, &[SentinelLoss, ServerCrash]),
        Condition::MasterYields => SILENT_START,
        Condition::SealedRun => bound(2, 1, 1, &[CleanStop]),
        Condition::SealedData => bound(2, 1, 2, &[CleanStop, ReplicaDamage]),
        Condition::CaughtUp => CRASH,
        Condition::StillMember | Condition::MemberStream | Condition::MemberIntact => {
            bound(2, 1, 1, &[ReplicaDamage])
        }
    })
}

#[test]
fn each_rule_of_the_sentinel_is_needed() {
    for rule in Condition::ALL.iter().copied() {
        let Some(bound) = bound_for(rule) else {
            continue;
        };
        counterexample(Check {
            // The fence also stops the orders that these two forbid.
            has_fence: !matches!(rule, Condition::Demote | Condition::Testify),
            ..without(Safeguard::Rule(rule), bound)
        });
    }
}

#[test]
#[ignore = "needs three servers, two elections and a fault: make model-long"]
fn a_write_is_lost_if_a_member_may_follow_another_server() {
    let bound = bound(3, 2, 1, &[ServerCrash]);
    loses(
        Safeguard::Rule(Condition::InPlace),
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

#[test]
fn a_power_cut_loses_a_write_without_any_one_rule_for_syncs() {
    let (rule, bound) = (Safeguard::Rule, bound(2, 1, 1, &[PowerCut]));
    loses(rule(Condition::MasterSyncs), bound, "R is relaxed");
    loses(Safeguard::SyncedMasterWins, bound, "A chooses R");
}
