//! Products with `proxy_write_ack = "sync"`. The invariant is checked after every step.

use codis_sim::check::Rule;
use codis_sim::profile::Profile;
use codis_sim::runner;
use codis_sim::sabotage::Sabotage;
use codis_sim::trace::Sink;

use crate::runs;

const SEEDS: u64 = 40;
/// Seeds that a product without one of its safeguards may survive.
const SEARCH: u64 = 2_000;

/// Each safeguard, and a seed that breaks the invariant without it. The ignored test prints them.
const SAFEGUARDS: [(Sabotage, u64); 6] = [
    (Sabotage::AnyMember, 1),
    (Sabotage::EarlyJoin, 1),
    (Sabotage::LoneRemoval, 0),
    (Sabotage::SameRunId, 2),
    (Sabotage::BlindKeep, 29),
    (Sabotage::BlindVouch, 1),
];

/// The profiles without applications, in turn.
fn profile(seed: u64) -> Profile {
    let all = [
        Profile::Sync,
        Profile::Members,
        Profile::Outage,
        Profile::Quorum,
    ];
    all[seed as usize % all.len()]
}

fn shows(seed: u64, sabotage: Sabotage) -> bool {
    let broken = runner::run_with(seed, profile(seed), sabotage, Sink::Counted).violation;
    broken.is_some_and(|it| it.rule == Rule::InSync)
        && runner::run(seed, profile(seed)).violation.is_none()
}

#[test]
fn members_have_every_acknowledged_write() {
    for seed in 0..SEEDS {
        let violation = runner::run(seed, profile(seed)).violation;
        assert!(violation.is_none(), "seed {seed}: {violation:?}");
    }
}

#[test]
fn healthy_replicas_join_and_stay_despite_slow_commands_links_and_disks() {
    for (seed, profile) in (0..12).flat_map(|it| [(it, Profile::Unkind), (it, Profile::Slow)]) {
        let violation = runner::run(seed, profile).violation;
        assert!(violation.is_none(), "{profile} {seed}: {violation:?}");
    }
    let run = |seed| runner::run_with(seed, Profile::Unkind, Sabotage::NoExcuses, Sink::Counted);
    let violation = (0..12).find_map(|seed| run(seed).violation);
    assert_eq!(violation.map(|it| it.rule), Some(Rule::Redundancy));
}

#[test]
fn a_known_seed_fails_without_each_safeguard() {
    for (sabotage, seed) in SAFEGUARDS {
        assert!(shows(seed, sabotage), "{sabotage:?} at seed {seed}");
    }
}

#[test]
#[ignore = "searches up to 2,000 seeds for each safeguard"]
fn a_search_finds_the_fault_without_each_safeguard() {
    let found = SAFEGUARDS.map(|(sabotage, _)| {
        let seed = (0..SEARCH).find(|seed| shows(*seed, sabotage));
        println!("{sabotage:?} breaks the invariant at seed {seed:?}");
        seed
    });
    assert!(!found.contains(&None), "{found:?}");
}

/// The checker and the model of copies must allow these sequences.
#[test]
fn rare_sequences_break_no_rule() {
    for (seed, profile, line) in [
        // The list of sentinels changes back while a call with another one is unanswered.
        (2265, Profile::Repairs, "the step Remove(1) is complete"),
        // A new sentinel reaches only the one that has missed a failover.
        (4965, Profile::Repairs, "the step Add(3) is complete"),
        // A dashboard with older records reaches only a proxy that has no table.
        (12522, Profile::Rollback, "the records go from version"),
        // One sentinel is gone and one is wiped, so recovered records wait for the first one.
        (8010, Profile::Rollback, "only the silent sentinels know"),
        // A monitor that is still without settings sees the return of a former master first.
        (19436, Profile::Runbook, "+failover-loss"),
        // The old master returns with more writes while its successor is promoted.
        (8124, Profile::Fence, "has answered during the promotion"),
        // A sentinel reaches the master again while it writes its vote.
        (
            18656,
            Profile::Runbook,
            "-failover-abort-not-elected master demo-2",
        ),
        // Older records bring back the mark of a flip while its slot is copied back.
        (17450, Profile::Rollback, "the records go from version"),
        // After a power cut, the only two sentinels have floors but no version.
        (10692, Profile::Power, "leads under Some(Term(2))"),
        // A leader that is cut off demotes the master, which the others then confirm.
        (1558, Profile::Confirmed, "gives up a role change"),
        (95, Profile::Spares, "its group has just lost power"),
        (7485, Profile::Confirmed, "a sweep has ended the late copy"),
        (
            6995,
            Profile::Outage,
            "has lost its disk since its promotion",
        ),
    ] {
        runs::reaches(seed, profile, line);
    }
}

#[test]
fn nothing_reaches_the_heir_of_an_address_unless_a_check_is_missing() {
    let run = |seed, it| runner::run_with(seed, Profile::Addresses, it, Sink::Counted).violation;
    for seed in 0..20 {
        assert_eq!(run(seed, Sabotage::None), None, "seed {seed}");
    }
    for sabotage in [
        Sabotage::SentinelsSkipIds,
        Sabotage::ProxiesSkipIds,
        Sabotage::BoardsSkipIds,
        Sabotage::Unbound,
        Sabotage::StartsByAddress,
    ] {
        let is_caught = |seed| run(seed, sabotage).is_some_and(|it| it.rule == Rule::WrongServer);
        assert!((0..60).any(is_caught), "{sabotage:?}");
    }
}

#[test]
fn a_proxy_that_resends_without_a_proof_runs_a_write_twice() {
    // Half of its runs begin with a crash that meets unconfirmed writes.
    let profile = Profile::Confirmed;
    let run = |seed| runner::run_with(seed, profile, Sabotage::BlindResend, Sink::Counted);
    let violation = (0..SEARCH).find_map(|seed| run(seed).violation);
    assert_eq!(violation.map(|it| it.rule), Some(Rule::AtMostOnce));
}
