//! Without any one safeguard, some run breaks an invariant.

use codis_model::Fault::{
    CleanStop, ReplicaDamage, SentinelLoss, SentinelRestart, ServerCrash, SilentStart,
};
use codis_model::{Bound, Check, Safeguard};
use codis_sentinel_proto::rules::Rule;

use crate::{bound, counterexample};

const NO_FAULT: Bound = bound(2, 1, 0, &[]);
const CRASH: Bound = bound(2, 1, 1, &[ServerCrash]);

fn without(safeguard: Safeguard, bound: Bound) -> Check {
    Check {
        removed: Some(safeguard),
        ..Check::of(bound)
    }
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
        Rule::MasterYields => bound(2, 1, 1, &[ServerCrash, SilentStart]),
        Rule::SealedRun => bound(2, 1, 1, &[CleanStop]),
        Rule::SealedData => bound(2, 1, 2, &[CleanStop, ReplicaDamage]),
        Rule::CaughtUp | Rule::StillMember => CRASH,
        Rule::MemberStream | Rule::MemberIntact => bound(2, 1, 1, &[ReplicaDamage]),
    }
}

#[test]
fn each_rule_of_the_sentinel_is_needed() {
    for rule in Rule::all() {
        counterexample(without(Safeguard::Rule(rule), bound_for(rule)));
    }
}

#[test]
fn each_rule_of_proxies_and_servers_is_needed() {
    counterexample(without(Safeguard::ProxyLease, NO_FAULT));
    counterexample(without(Safeguard::ProxyWaits, NO_FAULT));
    counterexample(without(Safeguard::ServerWaits, CRASH));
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
    counterexample(without(
        Safeguard::DashboardCompares,
        bound(2, 1, 1, &[ServerCrash, SilentStart]),
    ));
}

#[test]
fn a_counterexample_is_printed_as_its_page_shows() {
    let found = counterexample(without(Safeguard::Rule(Rule::LeaseAfterVote), NO_FAULT));
    let page = include_str!("../../../../docs/internals/model.md");
    assert!(page.contains(&format!("```\n{found}\n```")));
}

#[test]
fn the_protocol_page_has_each_rule() {
    let page = include_str!("../../../../docs/internals/protocol.md");
    for rule in Rule::all() {
        assert!(page.contains(&format!("| `{rule:?}` |")), "{rule:?}");
    }
}
