//! Products with the default settings, whose masters sync each write.

use codis_sim::check::Rule;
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
