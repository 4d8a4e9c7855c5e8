//! The whole product under combined faults, and the proof that each safeguard is needed.

use codis_sim::check::Rule;
use codis_sim::profile::Profile;
use codis_sim::runner;
use codis_sim::sabotage::Sabotage;
use codis_sim::trace::Sink;

use crate::runs;

/// Seeds of each profile.
const SEEDS: u64 = 15;
/// Seeds that a product without one of its safeguards may survive.
const SEARCH: u64 = 2_000;
/// The profiles of those seeds, in turn.
const PROFILES: [Profile; 4] = [
    Profile::Pairs,
    Profile::Fence,
    Profile::Behind,
    Profile::Power,
];

/// Each safeguard, the rule that breaks without it, and a seed that shows it. After a change of the
/// plans or the machines, the ignored test prints new seeds.
const SAFEGUARDS: [(Sabotage, Rule, u64); 8] = [
    (Sabotage::AnyRevision, Rule::OneWriter, 17),
    (Sabotage::ListedReplicas, Rule::LastCopy, 6),
    (Sabotage::UnprovenSweep, Rule::LastCopy, 151),
    (Sabotage::NeverEmpty, Rule::LastCopy, 2),
    (Sabotage::UnannouncedLeases, Rule::OneWriter, 21),
    (Sabotage::NoPatience, Rule::EarlyPromotion, 18),
    (Sabotage::AnySourceEpoch, Rule::LostWrite, 1),
    (Sabotage::HideLosses, Rule::SilentLoss, 1),
];

/// Whether a seed breaks the rule with the sabotage, and none without it.
fn shows(seed: u64, sabotage: Sabotage, rule: Rule) -> bool {
    let profile = PROFILES[seed as usize % PROFILES.len()];
    let broken = runner::run_with(seed, profile, sabotage, Sink::Counted).violation;
    broken.is_some_and(|it| it.rule == rule) && runner::run(seed, profile).violation.is_none()
}

#[test]
fn a_known_seed_fails_without_each_safeguard() {
    for (sabotage, rule, seed) in SAFEGUARDS {
        assert!(shows(seed, sabotage, rule), "{sabotage:?} at seed {seed}");
    }
}

#[test]
#[ignore = "searches up to 2,000 seeds for each safeguard"]
fn a_search_finds_the_fault_without_each_safeguard() {
    let found = SAFEGUARDS.map(|(sabotage, rule, _)| {
        let seed = (0..SEARCH).find(|seed| shows(*seed, sabotage, rule));
        println!("{sabotage:?} breaks {rule:?} at seed {seed:?}");
        seed
    });
    assert!(!found.contains(&None), "{found:?}");
}

#[test]
fn faults_of_any_kind_overlap_while_slots_move() {
    let sum = runs::hold(Profile::Pairs, SEEDS);
    assert!(sum.flips > SEEDS && sum.failovers > 0, "{sum:?}");
    assert_eq!(sum.tainted, 0);
}

#[test]
fn proxies_that_miss_a_move_acknowledge_no_write() {
    let sum = runs::hold(Profile::Fence, SEEDS);
    assert!(sum.flips > SEEDS && sum.writes > SEEDS * 50, "{sum:?}");
}

#[test]
fn replicas_that_are_behind_replace_no_master_that_returns() {
    let sum = runs::hold(Profile::Behind, SEEDS);
    assert!(sum.starts > SEEDS / 2, "{sum:?}");
}

#[test]
fn writes_resume_after_power_cuts() {
    let sum = runs::hold(Profile::Power, SEEDS);
    assert!(sum.starts > SEEDS, "{sum:?}");
}
