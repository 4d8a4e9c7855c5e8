//! Products with the default settings, whose masters sync each write.

use codis_sim::check::{Rule, Violation};
use codis_sim::profile::Profile;
use codis_sim::runner;
use codis_sim::sabotage::Sabotage;
use codis_sim::trace::Sink;

use crate::runs;

#[test]
fn a_power_cut_of_all_hosts_loses_no_acknowledged_write() {
    for seed in 0..12 {
        assert_eq!(
            runner::run(seed, Profile::Durable).violation,
            None,
            "{seed}"
        );
    }
}

#[test]
fn the_dashboard_relaxes_replicas() {
    runs::reaches(0, Profile::Durable, "gets appendfsync; relaxed: true");
}

#[test]
fn a_write_is_lost_if_a_leader_does_not_restore_its_master() {
    let run = |seed| runner::run_with(seed, Profile::Durable, Sabotage::NoRestore, Sink::Counted);
    let violation = (0..20).find_map(|seed| run(seed).violation);
    assert_eq!(violation.map(|it| it.rule), Some(Rule::LostWrite));
}

#[test]
fn a_promotion_that_only_the_dashboard_has_stored_needs_no_operator() {
    runs::reaches(40, Profile::Durable, "recorded-master 8@");
}

#[test]
fn an_old_snapshot_replaces_no_newer_copy() {
    for seed in 0..12 {
        let outcome = runner::run(seed, Profile::Snapshots);
        assert_eq!(outcome.violation, None, "{seed}");
    }
}

fn first_violation(sabotage: Sabotage, seeds: impl Iterator<Item = u64>) -> Violation {
    let run = |seed| runner::run_with(seed, Profile::Snapshots, sabotage, Sink::Counted);
    let mut violations = seeds.filter_map(|seed| run(seed).violation);
    violations.next().expect("a rule breaks")
}

#[test]
fn an_old_snapshot_wins_without_checkpoints() {
    let violation = first_violation(Sabotage::NoCheckpoints, 0..40);
    assert_eq!(violation.rule, Rule::LastCopy, "{violation}");
}

#[test]
fn a_rewrite_that_no_start_shows_is_taken_for_a_loss() {
    let violation = first_violation(Sabotage::UnseenRewrites, (0..80).step_by(4));
    assert!(violation.text.contains("bytes shorter"), "{violation}");
}
