//! Queues, scripts, scans, pub/sub, caches and confirmed reads, under the rules of
//! `codis_core::guard`.

use codis_sim::check::Rule;
use codis_sim::profile::Profile;
use codis_sim::runner;
use codis_sim::sabotage::Sabotage;
use codis_sim::trace::Sink;

use crate::runs;

/// Seeds of each profile.
const SEEDS: u64 = 10;
/// Seeds that a product without one of its safeguards may survive.
const SEARCH: u64 = 2_000;

/// Each safeguard, the rule that breaks without it, and a seed that shows it. The ignored test
/// prints the seeds.
const SAFEGUARDS: [(Sabotage, Rule, Profile, u64); 13] = [
    (Sabotage::PopsAtServer, Rule::LostJob, Profile::Apps, 36),
    (Sabotage::ClaimsAsPops, Rule::DoubleClaim, Profile::Apps, 8),
    (Sabotage::NoProbes, Rule::SilentGap, Profile::Apps, 54),
    (Sabotage::AnyMarker, Rule::SilentGap, Profile::Apps, 15148),
    (Sabotage::SilentSwitch, Rule::SilentGap, Profile::Apps, 100),
    (
        Sabotage::UnleasedSubscribers,
        Rule::SilentGap,
        Profile::Apps,
        53,
    ),
    (
        Sabotage::UncheckedCalls,
        Rule::HalfTransaction,
        Profile::Apps,
        0,
    ),
    (
        Sabotage::UnboundCalls,
        Rule::HalfTransaction,
        Profile::Apps,
        14,
    ),
    (Sabotage::PlainCursors, Rule::ShortScan, Profile::Apps, 0),
    (
        Sabotage::UnleasedCaches,
        Rule::StaleCache,
        Profile::Apps,
        11,
    ),
    (Sabotage::UnleasedReads, Rule::StaleRead, Profile::Apps, 7),
    (
        Sabotage::UnconfirmedReads,
        Rule::TakenBack,
        Profile::Confirmed,
        9,
    ),
    (
        Sabotage::NeverOvertaken,
        Rule::Reordered,
        Profile::Confirmed,
        8,
    ),
];

/// Whether a seed breaks the rule with the sabotage, and none without it.
fn shows((sabotage, rule, profile, seed): (Sabotage, Rule, Profile, u64)) -> bool {
    let broken = runner::run_with(seed, profile, sabotage, Sink::Counted).violation;
    broken.is_some_and(|it| it.rule == rule) && runner::run(seed, profile).violation.is_none()
}

#[test]
fn every_command_keeps_the_promises() {
    for profile in [Profile::Apps, Profile::Confirmed] {
        let sum = runs::hold(profile, SEEDS);
        let done = [sum.jobs, sum.received, sum.checked_calls, sum.scans];
        assert!(done.iter().all(|count| *count > SEEDS), "{sum:?}");
        assert!(sum.flips > SEEDS && sum.failovers > 0, "{sum:?}");
    }
}

#[test]
fn a_known_seed_fails_without_each_safeguard() {
    for safeguard in SAFEGUARDS {
        assert!(shows(safeguard), "{safeguard:?}");
    }
}

#[test]
#[ignore = "searches up to 2,000 seeds for each safeguard"]
fn a_search_finds_the_fault_without_each_safeguard() {
    let found = SAFEGUARDS.map(|(sabotage, rule, profile, known)| {
        // A rare fault is searched for in the block of its known seed.
        let first = known - known % SEARCH;
        let seed = (first..first + SEARCH).find(|seed| shows((sabotage, rule, profile, *seed)));
        println!("{sabotage:?} breaks {rule:?} at seed {seed:?}");
        seed
    });
    assert!(!found.contains(&None), "{found:?}");
}
