//! `sim`: runs seeds of the simulator and replays one.

mod seeds;

use std::process::ExitCode;
use std::thread;

use clap::builder::PossibleValuesParser;
use clap::error::ErrorKind;
use clap::{Args, CommandFactory as _, Parser, Subcommand};
use codis_sim::profile::{Parts, Profile};
use codis_sim::sabotage::Sabotage;

use crate::seeds::Choice;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Simulates sentinels, dashboards, proxies, servers and the network between them in virtual time.
#[derive(Parser)]
#[command(name = "sim", version)]
struct Cli {
    #[command(subcommand)]
    command: Verb,
}

#[derive(Args)]
struct Selection {
    /// Only the profiles that run these parts [default: all profiles].
    #[arg(long, value_enum)]
    world: Option<Parts>,
    /// Profile, such as calm or pairs; an unknown name lists all [default: the seed chooses one].
    #[arg(long)]
    profile: Option<String>,
    /// Switches a safeguard off in the simulated shell, to show that the checks notice.
    #[arg(long, value_parser = PossibleValuesParser::new(Sabotage::FIXES.map(|(name, _)| name)))]
    without: Option<String>,
}

#[derive(Subcommand)]
enum Verb {
    /// Runs many seeds; exits with 1 when a run breaks a rule.
    Run {
        /// Number of seeds.
        #[arg(long, default_value_t = 1_000)]
        seeds: u64,
        /// First seed.
        #[arg(long, default_value_t = 0)]
        start: u64,
        /// Number of threads [default: all cores].
        #[arg(long)]
        jobs: Option<usize>,
        /// Prints the seeds whose trace has a line with this text.
        #[arg(long)]
        reaching: Option<String>,
        #[command(flatten)]
        selection: Selection,
    },
    /// Runs one seed and prints its trace.
    Replay {
        /// The seed.
        seed: u64,
        #[command(flatten)]
        selection: Selection,
    },
}

fn main() -> ExitCode {
    match Cli::parse().command {
        Verb::Run {
            seeds,
            start,
            jobs,
            reaching,
            selection,
        } => {
            let cores = || thread::available_parallelism().map_or(1, usize::from);
            seeds::run(
                (start, seeds),
                choice(selection),
                jobs.unwrap_or_else(cores),
                reaching.as_deref(),
            )
        }
        Verb::Replay { seed, selection } => seeds::replay(seed, choice(selection)),
    }
}

fn choice(selection: Selection) -> Choice {
    let Selection {
        world,
        profile,
        without,
    } = selection;
    let profile = profile.map(|name| Profile::named(&name, world)).transpose();
    let profile =
        profile.unwrap_or_else(|error| Cli::command().error(ErrorKind::InvalidValue, error).exit());
    let mut fixes = Sabotage::FIXES.into_iter();
    let fix = fixes.find(|(name, _)| without.as_deref() == Some(name));
    Choice {
        parts: world,
        profile,
        sabotage: fix.map_or(Sabotage::None, |(_, sabotage)| sabotage),
    }
}
