//! Forced promotions, changes of the list of sentinels, and outdated records.

use codis_sim::check::Rule;
use codis_sim::profile::Profile;
use codis_sim::sabotage::Sabotage;

use crate::runs;

/// Seeds of each profile.
const SEEDS: u64 = 11;

#[test]
fn promotions_are_forced_while_sentinels_are_added_and_removed() {
    for profile in [Profile::Runbook, Profile::Repairs] {
        let sum = runs::hold(profile, SEEDS);
        let done = [sum.forced, sum.large_losses, sum.added, sum.removed];
        assert!(!done.contains(&0), "{sum:?}");
    }
}

#[test]
fn a_forced_promotion_whose_loss_is_not_reported_is_caught() {
    runs::caught(
        Sabotage::HideLosses,
        Profile::Runbook,
        &[Rule::SilentLoss],
        SEEDS,
    );
    runs::caught(
        Sabotage::HideLosses,
        Profile::Repairs,
        &[Rule::InSync],
        SEEDS,
    );
}

#[test]
fn outdated_records_do_no_harm() {
    let sum = runs::hold(Profile::Rollback, SEEDS);
    assert!(sum.rollbacks > 0 && sum.recoveries > 0, "{sum:?}");
}

#[test]
fn a_dashboard_that_asks_no_witness_is_caught() {
    let rules = [Rule::LastCopy, Rule::LostWrite];
    runs::caught(Sabotage::NoWitnesses, Profile::Rollback, &rules, 100);
}
