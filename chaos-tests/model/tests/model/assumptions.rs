//! The product does not enforce these assumptions, and each test shows what happens without one.
//! When the product closes such a gap, its assumption and its test go away.

use codis_model::Fault::{CleanStop, ReplicaDamage, SentinelLoss, SentinelRestart, ServerCrash};
use codis_model::{Assumption, Bound, Check, Invariant};

use crate::checks::{bound, counterexample, unfenced};

/// Asserts that a run erases the last copy of a write, with these steps in this order.
fn loses(assumption: Assumption, bound: Bound, expected: &[&str]) {
    loses_in(assumption, Check::of(bound), expected);
}

fn loses_in(assumption: Assumption, check: Check, expected: &[&str]) {
    let found = counterexample(Check {
        dropped: Some(assumption),
        invariants: &[Invariant::LastCopy],
        ..check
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
        "R follows M",
    ];
    let bound = bound(2, 1, 2, &[SentinelLoss]);
    loses(Assumption::NewestRecord, bound, &steps);
}

#[test]
fn a_member_that_was_cut_off_copies_a_blank_master_that_only_blank_sentinels_answer() {
    let steps = ["M crashes, and loses its disk", "starts as master"];
    let bound = bound(2, 1, 3, &[ServerCrash, SentinelLoss]);
    loses(Assumption::KnownGroup, bound, &steps);
}

#[test]
fn an_old_disk_undoes_a_failover() {
    let steps = ["restarts from a copy of its disk", "R follows M"];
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
    // To open a parked master takes one more election, and so a much larger bound.
    loses_in(Assumption::KnownParent, unfenced(Check::of(bound)), &steps);
}

#[test]
fn a_blank_master_that_crashes_before_it_is_confirmed_loses_a_write() {
    let steps = ["loses its disk", "acknowledges the write", "M crashes"];
    loses(
        Assumption::NamedMaster,
        bound(2, 1, 3, &[ServerCrash, ReplicaDamage]),
        &steps,
    );
}

#[test]
fn two_aborted_promotions_hide_a_member() {
    let steps = [
        "R is promoted",
        "R follows M",
        "R is promoted",
        "starts as master",
    ];
    loses_in(
        Assumption::OneAbortedPromotion,
        unfenced(Check::of(bound(2, 2, 1, &[ServerCrash]))),
        &steps,
    );
}

#[test]
#[ignore = "needs three servers: make model-long"]
fn an_accepted_loss_can_overlook_a_member_that_has_copied_a_reopened_master() {
    let steps = ["M is opened", "M stops cleanly", "chooses"];
    loses(
        Assumption::RankedCopies,
        bound(3, 1, 2, &[CleanStop]),
        &steps,
    );
}
