//! The product does not enforce these assumptions, and each test shows what happens without one.
//! When the product closes such a gap, its assumption and its test go away.

use codis_model::Fault::{CleanStop, SentinelLoss, SentinelRestart, ServerCrash, SilentStart};
use codis_model::{Assumption, Bound, Check, Invariant};

use crate::{bound, counterexample};

/// Asserts that a run erases the last copy of a write, with these steps in this order.
fn loses(assumption: Assumption, bound: Bound, expected: &[&str]) {
    let found = counterexample(Check {
        dropped: Some(assumption),
        invariants: &[Invariant::LastCopy],
        ..Check::of(bound)
    });
    let mut steps = found.steps.iter();
    for text in expected.iter().chain(&["which erases the write"]) {
        assert!(
            steps.any(|step| step.contains(text)),
            "no step has `{text}`"
        );
    }
}

#[test]
fn a_failover_that_no_remaining_process_knows_is_undone() {
    let steps = [
        "publishes epoch 2: master R",
        "is replaced by a new sentinel",
        "is replaced by a new sentinel",
        "makes R a replica of M",
    ];
    let bound = bound(2, 1, 2, &[SentinelLoss]);
    loses(Assumption::NewestRecord, bound, &steps);
}

#[test]
fn a_member_that_was_cut_off_copies_a_master_that_started_without_the_sentinels() {
    let steps = [
        "acknowledges the write",
        "M crashes, and its disk lacks the write",
        "M reaches no sentinel, and starts as master",
    ];
    let bound = bound(2, 1, 1, &[ServerCrash, SilentStart]);
    loses(Assumption::ReachedByReplicas, bound, &steps);
}

#[test]
fn an_old_disk_undoes_a_failover() {
    let steps = ["restarts from a copy of its disk", "makes R a replica of M"];
    loses(
        Assumption::DurableDisks,
        bound(2, 1, 1, &[SentinelRestart]),
        &steps,
    );
}

#[test]
fn a_restarted_sentinel_overlooks_the_previous_master() {
    let steps = ["master R, M in the set", "restarts", "starts as master"];
    let bound = bound(2, 1, 2, &[SentinelRestart, ServerCrash]);
    loses(Assumption::KnownParent, bound, &steps);
}

#[test]
fn a_master_that_crashes_twice_before_it_is_confirmed_loses_a_write() {
    let steps = ["M crashes", "acknowledges the write", "M crashes"];
    loses(
        Assumption::NamedMaster,
        bound(2, 1, 2, &[ServerCrash]),
        &steps,
    );
}

#[test]
fn two_aborted_promotions_hide_a_member() {
    let steps = [
        "promotes R",
        "makes R a replica of M",
        "promotes R",
        "starts as master",
    ];
    loses(
        Assumption::OneAbortedPromotion,
        bound(2, 2, 1, &[ServerCrash]),
        &steps,
    );
}

#[test]
#[ignore = "needs three servers: make model-long"]
fn an_accepted_loss_can_overlook_a_member_that_has_copied_a_reopened_master() {
    let steps = ["opens the parked master", "M stops cleanly", "chooses"];
    loses(
        Assumption::RankedCopies,
        bound(3, 1, 2, &[CleanStop]),
        &steps,
    );
}

#[test]
fn a_late_order_overwrites_the_next_master() {
    let steps = ["is the leader of epoch 3", "as the leader of epoch 2"];
    loses(Assumption::TimelyOrders, bound(3, 2, 0, &[]), &steps);
}

#[test]
fn a_voter_that_has_missed_a_result_justifies_a_wrong_order() {
    let steps = ["publishes epoch 3", "a replica of"];
    loses(Assumption::TimelyResults, bound(2, 2, 0, &[]), &steps);
}
