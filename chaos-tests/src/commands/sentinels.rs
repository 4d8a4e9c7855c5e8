//! `codis-drill sentinels`: quorums without a cluster around them.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context as _;
use clap::{Args, Subcommand};
use codis_cluster::programs::Programs;
use codis_cluster::progress::Progress;
use codis_quorums::mixed::{self, Mix};
use codis_quorums::times::{self, Fault};
use codis_quorums::{Breed, Breeds};
use codis_quorums::{rolling, scale, storm};

use super::{EXIT_FAIL, Output, show};

/// What to do with a quorum.
#[derive(Subcommand)]
pub(super) enum Sentinels {
    /// Measure how long codis-sentinel and Redis Sentinel take to replace a killed and a stopped
    /// master.
    Times {
        /// Trials of each combination.
        #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u16).range(1..))]
        trials: u16,
        /// Values of down-after, in milliseconds.
        #[arg(long, value_delimiter = ',', default_value = "500,1000,5000")]
        down_after: Vec<u64>,
        #[command(flatten)]
        lab: LabArgs,
    },
    /// Test quorums of codis-sentinel and sentinels of other versions, with either as leader.
    Mixed {
        /// Failovers for each mix.
        #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u16).range(1..))]
        times: u16,
        #[command(flatten)]
        lab: LabArgs,
    },
    /// Replace sentinels of other versions one by one with codis-sentinel, and back, with a
    /// failover after each step.
    Rolling {
        #[command(flatten)]
        lab: LabArgs,
    },
    /// Measure the CPU and memory of three sentinels that monitor many (simulated) masters, and the
    /// time to replace many that die at once.
    Scale {
        /// Masters, each with one replica.
        #[arg(long, default_value_t = 500, value_parser = clap::value_parser!(u16).range(1..))]
        masters: u16,
        /// Masters that die at once.
        #[arg(long, default_value_t = 150)]
        die: u16,
        /// Value of down-after, in milliseconds.
        #[arg(long, default_value_t = 5000)]
        down_after: u64,
        /// Duration of the measurement without faults, in seconds.
        #[arg(long, default_value_t = 20)]
        idle: u64,
        #[command(flatten)]
        lab: LabArgs,
    },
    /// Fail over under load: thousands of connections, random input, and subscribers that never
    /// read.
    Storm {
        /// Open connections to the first sentinel.
        #[arg(long, default_value_t = 10_000)]
        connections: u16,
        #[command(flatten)]
        lab: LabArgs,
    },
}

/// Where the labs run.
#[derive(Args)]
pub(super) struct LabArgs {
    /// Number of labs that run at the same time.
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u16).range(1..=32))]
    parallel: u16,
    /// The first two bytes of all addresses.
    #[arg(long, default_value = "127.77")]
    net: String,
    /// Directory for data, config and logs; kept after a failure.
    #[arg(long, default_value = "run/sentinels")]
    state: PathBuf,
    /// Directory of the Codis programs [default: the directory of this program].
    #[arg(long)]
    bin_dir: Option<PathBuf>,
    #[arg(long, value_enum, default_value_t)]
    output: Output,
}

impl LabArgs {
    fn breeds(&self) -> anyhow::Result<Breeds> {
        let programs = match &self.bin_dir {
            Some(dir) => Programs::in_dir(std::path::absolute(dir)?),
            None => Programs::beside_this()?,
        };
        Ok(Breeds::beside(programs))
    }

    fn two_bytes(&self) -> anyhow::Result<(u8, u8)> {
        let bytes = self
            .net
            .split_once('.')
            .and_then(|(first, second)| Some((first.parse().ok()?, second.parse().ok()?)));
        bytes.with_context(|| format!("--net {}: expected two bytes, such as 127.77", self.net))
    }
}

/// Runs a command.
pub(super) async fn run(command: Sentinels, progress: &Progress) -> anyhow::Result<ExitCode> {
    match command {
        Sentinels::Times {
            trials,
            down_after,
            lab,
        } => {
            let plan = times::Plan {
                breeds: vec![Breed::Ours, Breed::Redis70],
                faults: vec![Fault::Kill, Fault::Stop],
                down_afters: down_after.into_iter().map(Duration::from_millis).collect(),
                trials: usize::from(trials),
                parallel: usize::from(lab.parallel),
                net: lab.net.clone(),
            };
            let results = times::run(&lab.breeds()?, &plan, &lab.state, progress).await?;
            show(&results, lab.output)?;
            Ok(code(results.failures.is_empty()))
        }
        Sentinels::Mixed { times, lab } => {
            let mixes = Mix::all(&Breed::OTHERS);
            let results = mixed::run(
                &lab.breeds()?,
                &mixes,
                usize::from(times),
                usize::from(lab.parallel),
                &lab.net,
                &lab.state,
                progress,
            )
            .await?;
            show(&results, lab.output)?;
            Ok(code(results.failures.is_empty()))
        }
        Sentinels::Rolling { lab } => roll(&lab, progress).await,
        Sentinels::Scale {
            masters,
            die,
            down_after,
            idle,
            lab,
        } => {
            let plan = scale::Plan {
                masters: usize::from(masters),
                die: usize::from(die),
                down_after: Duration::from_millis(down_after),
                idle: Duration::from_secs(idle),
                net: lab.two_bytes()?,
            };
            let (breeds, mut results) = (lab.breeds()?, Vec::new());
            for breed in [Breed::Ours, Breed::Redis70] {
                results.push(scale::run(&breeds, breed, &plan, &lab.state, progress).await?);
            }
            show(&scale::Comparison(results), lab.output)?;
            Ok(code(true))
        }
        Sentinels::Storm { connections, lab } => {
            let plan = storm::Plan {
                connections: usize::from(connections),
                noisy: 4,
                deaf: 8,
                net: format!("{}.1", lab.net),
            };
            let results = storm::run(&lab.breeds()?, &plan, &lab.state, progress).await?;
            show(&results, lab.output)?;
            Ok(code(true))
        }
    }
}

async fn roll(lab: &LabArgs, progress: &Progress) -> anyhow::Result<ExitCode> {
    let breeds = lab.breeds()?;
    for (number, other) in Breed::OTHERS.into_iter().enumerate() {
        let net = format!("{}.{number}", lab.net);
        let results = rolling::run(&breeds, other, &net, &lab.state, progress).await?;
        show(&results, lab.output)?;
    }
    Ok(code(true))
}

fn code(passed: bool) -> ExitCode {
    ExitCode::from(if passed { 0 } else { EXIT_FAIL })
}
