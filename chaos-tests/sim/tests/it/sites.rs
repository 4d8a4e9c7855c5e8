//! A standby zone: switches, takeovers, and takeovers that must be refused.

use codis_sim::check::Rule;
use codis_sim::profile::Profile;
use codis_sim::sabotage::Sabotage;

use crate::runs;

const SEEDS: u64 = 20;

#[test]
fn switches_lose_no_write_and_takeovers_only_those_that_they_announce() {
    let sum = runs::hold(Profile::Sites, SEEDS);
    let takeovers = [sum.takeovers, sum.timed_losses, sum.refused_takeovers];
    assert!(!takeovers.contains(&0), "{sum:?}");
    assert!(sum.switches > 0 && sum.flips > 0, "{sum:?}");
}

#[test]
fn a_takeover_that_understates_its_loss_is_caught() {
    let rules = [Rule::Takeover];
    runs::caught_from(21, Sabotage::LevelStandby, Profile::Sites, &rules, 100);
}

#[test]
fn a_member_in_the_standby_zone_is_caught() {
    runs::caught(Sabotage::NoSites, Profile::Sites, &[Rule::Standby], SEEDS);
}

#[test]
fn an_unclean_promotion_that_overwrites_the_standby_is_caught() {
    let rules = [Rule::LostWrite];
    runs::caught_from(5, Sabotage::HiddenStandby, Profile::Sites, &rules, 6);
}
