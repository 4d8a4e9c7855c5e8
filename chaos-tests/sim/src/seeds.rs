//! Runs seeds and prints their results.

use std::collections::BTreeMap;
use std::io::{self, IsTerminal, Write};
use std::process::ExitCode;

use codis_sim::outcome::{Outcome, Stats};
use codis_sim::profile::{Parts, Profile};
use codis_sim::runner;
use codis_sim::sabotage::Sabotage;
use codis_sim::trace::Sink;
use comfy_table::Table;
use indicatif::{ProgressBar, ProgressStyle};

/// Failing seeds that are listed one by one.
const LISTED_MAX: usize = 50;

/// The sums of one profile.
struct Sum {
    runs: u64,
    failed: u64,
    stats: Stats,
}

/// What the command line selects.
#[derive(Clone, Copy)]
pub(crate) struct Choice {
    pub parts: Option<Parts>,
    pub profile: Option<Profile>,
    pub sabotage: Sabotage,
}

impl Choice {
    fn profile(self, seed: u64) -> Profile {
        self.profile
            .unwrap_or_else(|| Profile::of_seed(seed, self.parts))
    }

    fn run(self, seed: u64, sink: Sink) -> Outcome {
        runner::run_with(seed, self.profile(seed), self.sabotage, sink)
    }

    fn search(self, seed: u64, text: &str) -> Outcome {
        let (outcome, is_found) = runner::search(seed, self.profile(seed), self.sabotage, text);
        if is_found {
            eprintln!("seed {seed} of {} reaches `{text}`", outcome.profile);
        }
        outcome
    }
}

/// Runs one seed and prints its trace.
pub(crate) fn replay(seed: u64, choice: Choice) -> ExitCode {
    let outcome = choice.run(
        seed,
        Sink::Written(Box::new(io::BufWriter::new(io::stdout()))),
    );
    let profile = outcome.profile;
    let digest = outcome.digest.unwrap_or_default();
    eprintln!("seed {seed} profile {profile} digest {digest:016x}");
    eprintln!("{:?}", outcome.stats);
    match outcome.violation {
        None => ExitCode::SUCCESS,
        Some(violation) => {
            eprintln!("{violation}");
            ExitCode::FAILURE
        }
    }
}

/// Runs many seeds.
pub(crate) fn run(
    (start, seeds): (u64, u64),
    choice: Choice,
    jobs: usize,
    text: Option<&str>,
) -> ExitCode {
    // A panic of a machine is a result; its text is in the outcome.
    std::panic::set_hook(Box::new(|_| {}));
    let bar = progress(seeds);
    let mut sums: BTreeMap<Profile, Sum> = BTreeMap::new();
    let mut failed: Vec<Outcome> = Vec::new();
    let run = |seed| match text {
        Some(text) => choice.search(seed, text),
        None => choice.run(seed, Sink::Counted),
    };
    runner::run_many((start, seeds), jobs, run, |outcome| {
        bar.inc(1);
        let sum = sums.entry(outcome.profile).or_insert_with(|| Sum {
            runs: 0,
            failed: 0,
            stats: Stats::default(),
        });
        sum.runs += 1;
        sum.stats.add(&outcome.stats);
        if outcome.violation.is_some() {
            sum.failed += 1;
            bar.set_message(format!("{} failed", failed.len() + 1));
            failed.push(outcome);
        }
    });
    bar.finish_and_clear();
    failed.sort_by_key(|outcome| outcome.seed);
    let told = tell(&sums, &failed);
    if told.is_ok() && failed.is_empty() {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}

fn progress(seeds: u64) -> ProgressBar {
    if !io::stderr().is_terminal() {
        return ProgressBar::hidden();
    }
    let style = ProgressStyle::with_template("{bar:40} {pos}/{len} seeds, {eta} left {msg}");
    ProgressBar::new(seeds).with_style(style.unwrap_or_else(|_| ProgressStyle::default_bar()))
}

fn tell(sums: &BTreeMap<Profile, Sum>, failed: &[Outcome]) -> io::Result<()> {
    let mut out = io::stdout().lock();
    let tables: Vec<String> = tables(sums).iter().map(ToString::to_string).collect();
    writeln!(out, "{}", tables.join("\n\n"))?;
    for outcome in failed.iter().take(LISTED_MAX) {
        let Some(violation) = &outcome.violation else {
            continue;
        };
        let (seed, profile) = (outcome.seed, outcome.profile);
        writeln!(out, "FAILED seed {seed} profile {profile}: {violation}")?;
        writeln!(out, "  {}", outcome.replay())?;
    }
    if failed.len() > LISTED_MAX {
        writeln!(out, "... and {} more", failed.len() - LISTED_MAX)?;
    }
    Ok(())
}

/// Returns one row per profile, in as many tables as its figures need.
fn tables(sums: &BTreeMap<Profile, Sum>) -> Vec<Table> {
    let mut tables: BTreeMap<usize, Table> = BTreeMap::new();
    for (profile, sum) in sums {
        let all = sum.stats.tables().into_iter().enumerate();
        for (at, figures) in all.filter(|(_, figures)| !figures.is_empty()) {
            let mut line = vec![("profile", profile.to_string())];
            if at == 0 {
                line.push(("seeds", sum.runs.to_string()));
                line.push(("failed", sum.failed.to_string()));
            }
            line.extend(figures);
            let table = tables.entry(at).or_insert_with(|| {
                let mut table = Table::new();
                table.load_style(comfy_table::presets::NOTHING);
                table.set_header(line.iter().map(|(head, _)| *head));
                table
            });
            table.add_row(line.into_iter().map(|(_, cell)| cell));
        }
    }
    tables.into_values().collect()
}
