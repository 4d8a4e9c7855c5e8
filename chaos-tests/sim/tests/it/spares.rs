//! Spares replace lost servers, amid partitions, changes of the leader and hosts that return.

use codis_sim::check::Rule;
use codis_sim::profile::Profile;
use codis_sim::sabotage::Sabotage;

use crate::runs;

const SEEDS: u64 = 30;

#[test]
fn no_replacement_loses_a_last_copy_or_uses_a_spare_twice() {
    let sum = runs::hold(Profile::Spares, SEEDS);
    let done = [sum.replacements, sum.retired, sum.reused];
    assert!(!done.contains(&0), "{sum:?}");
}

/// The sentinels still list that spare in the first group.
#[test]
fn a_withdrawn_spare_joins_another_group_at_once() {
    runs::reaches(1273, Profile::Spares, "n5 moves from group 999 to 0");
}

#[test]
fn a_dashboard_that_replaces_what_only_it_misses_is_caught() {
    let rules = [Rule::Replacement];
    runs::caught(Sabotage::OwnEyes, Profile::Spares, &rules, 100);
}
