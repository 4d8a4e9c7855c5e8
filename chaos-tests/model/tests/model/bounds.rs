//! With all rules and assumptions, no reachable state breaks an invariant.

use codis_model::Check;
use codis_model::Fault::{
    self, CleanStop, ForcedPromotion, OldDisk, PowerCut, ReplicaDamage, ServerCrash, SilentStart,
};

use crate::checks::{bound, holds, passes, unfenced};

const NOT_OF_SENTINELS: &[Fault] = &[ServerCrash, SilentStart, ReplicaDamage, ForcedPromotion];
const WITH_SEALS: &[Fault] = &[CleanStop, OldDisk, ServerCrash, ReplicaDamage];

#[test]
fn two_faults_of_any_kind_break_no_invariant() {
    holds(bound(2, 1, 2, Fault::ALL), 1);
}

#[test]
fn three_servers_and_any_fault_break_no_invariant() {
    holds(bound(3, 1, 1, Fault::ALL), 1);
}

#[test]
fn two_elections_and_a_fault_of_a_server_break_no_invariant() {
    holds(bound(2, 2, 1, NOT_OF_SENTINELS), 1);
}

#[test]
fn clean_stops_and_old_disks_break_no_invariant() {
    holds(bound(2, 1, 2, WITH_SEALS), 1);
}

#[test]
fn a_power_cut_breaks_no_invariant() {
    holds(bound(2, 1, 1, &[PowerCut]), 1);
}

#[test]
#[ignore = "takes minutes: make model-long"]
fn power_cuts_break_no_invariant_in_the_large_bounds() {
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    holds(bound(2, 1, 2, &[PowerCut, ServerCrash]), threads);
    holds(bound(3, 1, 1, &[PowerCut]), threads);
    holds(bound(2, 2, 1, &[PowerCut]), threads);
}

#[test]
fn timers_protect_a_group_without_the_fence() {
    for bound in [bound(2, 1, 1, Fault::ALL), bound(2, 2, 0, &[])] {
        passes(unfenced(Check::of(bound)), 1);
    }
}

#[test]
#[ignore = "takes a minute: make model-long"]
fn timers_protect_a_group_without_the_fence_in_larger_bounds() {
    for bound in [
        bound(2, 1, 2, Fault::ALL),
        bound(3, 1, 1, Fault::ALL),
        bound(2, 2, 1, NOT_OF_SENTINELS),
        bound(2, 1, 2, WITH_SEALS),
    ] {
        passes(unfenced(Check::of(bound)), 1);
    }
}

#[test]
#[ignore = "takes minutes: make model-long"]
fn clean_stops_break_no_invariant_in_the_large_bounds() {
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    holds(bound(2, 1, 3, WITH_SEALS), threads);
    holds(bound(2, 2, 2, &[CleanStop, OldDisk]), threads);
    holds(bound(3, 1, 3, &[CleanStop, OldDisk]), threads);
}

#[test]
#[ignore = "takes minutes: make model-long"]
fn the_large_bounds_break_no_invariant() {
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    for bound in [
        bound(2, 2, 2, NOT_OF_SENTINELS),
        bound(3, 2, 0, &[]),
        bound(2, 1, 3, Fault::ALL),
        bound(3, 1, 2, Fault::ALL),
        bound(2, 2, 1, Fault::ALL),
    ] {
        holds(bound, threads);
    }
}
