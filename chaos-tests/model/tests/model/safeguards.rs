//! Without any one safeguard, some run breaks an invariant.

use codis_model::Fault::{
    CleanStop, ReplicaDamage, SentinelLoss, SentinelRestart, ServerCrash, SilentStart,
};
use codis_model::{Bound, Check, Invariant, Safeguard};
use codis_sentinel_proto::rules::{AnyRule, Rule};

use crate::{bound, counterexample, unfenced};

const NO_FAULT: Bound = bound(2, 1, 0, &[]);
const CRASH: Bound = bound(2, 1, 1, &[ServerCrash]);
const SILENT_START: Bound = bound(2, 1, 1, &[ServerCrash, SilentStart]);

fn without(safeguard: Safeguard, bound: Bound) -> Check {
    Check {
        removed: Some(safeguard),
        ..Check::of(bound)
    }
}

/// Asserts that a run erases the last copy of a write, and has this step.
fn loses(safeguard: Safeguard, bound: Bound, step: &str) {
    let found = counterexample(Check {
        invariants: &[Invariant::LastCopy],
        ..without(safeguard, bound)
    });
    assert!(found.steps.iter().any(|it| it.contains(step)), "{step}");
}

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
fn a_write_is_lost_without_any_one_step_of_the_fence() {
    for rule in AnyRule::all() {
        let (bound, step) = match rule {
            // These have tests of their own.
            AnyRule::Base(_) | AnyRule::InPlace => continue,
            AnyRule::Marked | AnyRule::Promised | AnyRule::OrdersClosed => {
                (NO_FAULT, "R follows M by an order of epoch 1")
            }
            AnyRule::LaterReport => (bound(2, 2, 0, &[]), "M follows R by an order of epoch 2"),
            AnyRule::MasterIntact => (SILENT_START, "M is opened"),
            _ => panic!("{rule:?} needs a bound"),
        };
        loses(Safeguard::Rule(rule), bound, step);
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
fn a_write_is_lost_if_a_master_does_not_start_parked() {
    let step = "M reaches no sentinel, and starts as master";
    loses(Safeguard::MasterParks, SILENT_START, step);
}

#[test]
fn each_rule_of_proxies_and_servers_is_needed() {
    counterexample(without(Safeguard::ProxyLease, NO_FAULT));
    counterexample(without(Safeguard::ProxyWaits, NO_FAULT));
    counterexample(unfenced(without(Safeguard::ServerWaits, CRASH)));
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
fn the_rule_of_the_dashboard_is_needed() {
    counterexample(unfenced(without(
        Safeguard::DashboardCompares,
        SILENT_START,
    )));
}

#[test]
fn a_counterexample_is_printed_as_its_page_shows() {
    let rule = AnyRule::Base(Rule::LeaseAfterVote);
    let found = counterexample(without(Safeguard::Rule(rule), NO_FAULT));
    let page = include_str!("../../../../docs/internals/model.md");
    assert!(page.contains(&format!("```\n{found}\n```")));
}

#[test]
fn the_protocol_page_has_each_rule() {
    let page = include_str!("../../../../docs/internals/protocol.md");
    for rule in AnyRule::all() {
        let name = match rule {
            AnyRule::Base(rule) => format!("{rule:?}"),
            _ => format!("{rule:?}"),
        };
        assert!(page.contains(&format!("| `{name}` |")), "{name}");
    }
}
