//! Assertions about runs.

use std::io;

use codis_sim::check::Rule;
use codis_sim::outcome::{Outcome, Stats};
use codis_sim::profile::Profile;
use codis_sim::runner;
use codis_sim::sabotage::Sabotage;
use codis_sim::trace::Sink;

/// Asserts that none of the first seeds breaks a rule, and returns their combined statistics.
pub(crate) fn hold(profile: Profile, seeds: u64) -> Stats {
    let mut failures = Vec::new();
    let mut sum = Stats::default();
    runner::run_many(
        (0, seeds),
        1,
        |seed| runner::run(seed, profile),
        |outcome| {
            sum.add(&outcome.stats);
            if let Some(violation) = &outcome.violation {
                let (seed, replay) = (outcome.seed, outcome.replay());
                failures.push(format!("seed {seed}: {violation}\n  {replay}"));
            }
        },
    );
    let (number, list) = (failures.len(), failures.join("\n"));
    assert!(failures.is_empty(), "{number} seeds failed\n{list}");
    sum
}

/// Asserts that the run of one seed breaks no rule, and that a line of its trace contains `text`.
pub(crate) fn reaches(seed: u64, profile: Profile, text: &str) {
    let (outcome, is_found) = runner::search(seed, profile, Sabotage::None, text);
    assert_eq!(outcome.violation, None, "seed {seed} of {profile}");
    assert!(
        is_found,
        "seed {seed} of {profile} does not reach `{text}`: find another with `sim run --reaching`"
    );
}

/// Asserts that a run of the first seeds breaks one of the rules, because of what is broken.
pub(crate) fn caught(sabotage: Sabotage, profile: Profile, rules: &[Rule], seeds: u64) {
    caught_from(0, sabotage, profile, rules, seeds);
}

/// Like [`caught`], but starts with a seed that is known to break one.
pub(crate) fn caught_from(
    known: u64,
    sabotage: Sabotage,
    profile: Profile,
    rules: &[Rule],
    seeds: u64,
) {
    let found = (known..seeds).chain(0..known).find(|seed| {
        let violation = runner::run_with(*seed, profile, sabotage, Sink::Counted).violation;
        violation.is_some_and(|violation| rules.contains(&violation.rule))
    });
    assert!(
        found.is_some(),
        "{sabotage:?} survived {seeds} seeds of {profile}"
    );
    println!("{sabotage:?} is caught by seed {found:?} of {profile}");
}

/// The run of one seed with its digest.
pub(crate) fn hashed(seed: u64, profile: Profile) -> Outcome {
    runner::run_with(seed, profile, Sabotage::None, Sink::Hashed)
}

/// Asserts that a seed produces the same run twice, and that writing the trace changes nothing.
pub(crate) fn repeats(seed: u64, profile: Profile) -> Outcome {
    let first = hashed(seed, profile);
    let sink = Sink::Written(Box::new(io::sink()));
    let written = runner::run_with(seed, profile, Sabotage::None, sink);
    assert!(first.digest.is_some());
    assert_eq!(
        first.digest, written.digest,
        "seed {seed} of {profile} differs"
    );
    first
}
