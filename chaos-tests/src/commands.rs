//! The command line.

mod bench;
mod combined;
mod sentinels;
mod status;
mod up;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, Parser, Subcommand, ValueEnum};
use codis_cluster::Options;
use codis_cluster::layout::Net;
use codis_cluster::plans::Settings;
use codis_cluster::programs::Programs;
use codis_cluster::progress::Progress;
use codis_cluster::standard;
use codis_cluster::table::table;
use codis_core::units::TimeSpan;
use codis_core::write_ack::WriteAck;
use codis_runtime::signals::{SIGHUP, SIGINT, SIGTERM, Signals};
use codis_scenarios::{Drill, Scenario};
use serde::Serialize;

/// A drill found a violated guarantee.
const EXIT_FAIL: u8 = 1;
/// The command could not be run.
pub(crate) const EXIT_ERROR: u8 = 2;
/// Stopped by a signal: 128 + SIGINT.
const EXIT_INTERRUPTED: u8 = 130;

/// Starts a cluster of six hosts on this machine, injects faults, and checks the results.
///
/// Results go to standard output, everything else to standard error. Exit codes: 0 done (for `run`:
/// PASS; for `up`: stopped by Ctrl-C), 1 FAIL (for `status`: a process is not ready or a slot is
/// offline), 2 error, 130 interrupted.
#[derive(Parser)]
#[command(name = "codis-drill", version)]
pub(crate) struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Start the cluster and keep it running until Ctrl-C; the next start reuses its data.
    Up {
        /// Directory for data, config and logs.
        #[arg(long, default_value = "run/up")]
        state: PathBuf,
        /// `proxy_write_ack` of the product.
        #[arg(long, default_value_t = standard::WRITE_ACK, value_name = "MODE")]
        write_ack: WriteAck,
        #[command(flatten)]
        cluster: ClusterArgs,
    },
    /// Show the state of every process of a running cluster, and which dashboard leads.
    ///
    /// Exits with 1 when a process does not answer or is not ready, or when a slot is offline.
    Status {
        /// The first three bytes of all addresses.
        #[arg(long, default_value_t)]
        net: Net,
        #[arg(long, value_enum, default_value_t)]
        output: Output,
    },
    /// Start a new cluster, run a fault scenario, print the results, and stop the cluster.
    Run {
        /// Name of the scenario; `list` shows all.
        #[arg(value_parser = scenario_name)]
        scenario: String,
        #[command(flatten)]
        selection: combined::Selection,
        /// Directory for data, config and logs; emptied at the start.
        #[arg(long, default_value = "run/drill")]
        state: PathBuf,
        /// Number of runs, one after the other.
        #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..))]
        times: u16,
        /// Keep the state directory after PASS too.
        #[arg(long)]
        keep: bool,
        #[arg(long, value_enum, default_value_t)]
        output: Output,
        #[command(flatten)]
        cluster: ClusterArgs,
    },
    /// One run on isolated hosts; `run` starts this in new namespaces.
    #[command(hide = true)]
    Play {
        scenario: String,
        #[command(flatten)]
        selection: combined::Selection,
        #[arg(long)]
        state: PathBuf,
        #[command(flatten)]
        cluster: ClusterArgs,
    },
    /// List the fault scenarios.
    List {
        #[arg(long, value_enum, default_value_t)]
        output: Output,
    },
    /// Benchmark the proxy against twemproxy, haproxy and a direct connection.
    Bench(bench::Bench),
    /// Test sentinels without a cluster: speed, load, and quorums with other versions.
    #[command(subcommand)]
    Sentinels(sentinels::Sentinels),
}

/// The addresses and timeouts of the cluster.
#[derive(Args)]
struct ClusterArgs {
    /// The first three bytes of all addresses; must differ from those of a running cluster.
    #[arg(long, default_value_t)]
    net: Net,
    /// Time without a reply after which a server counts as down.
    #[arg(long, default_value = "1s")]
    down_after: TimeSpan,
    /// How long a dashboard remains the leader without a reply from the coordinator.
    #[arg(long, default_value = "10s")]
    leader_lease: TimeSpan,
    /// Directory of the Codis programs [default: the directory of this program].
    #[arg(long)]
    bin_dir: Option<PathBuf>,
}

/// The output format.
#[derive(Clone, Copy, PartialEq, Eq, Default, ValueEnum)]
enum Output {
    /// For people.
    #[default]
    Table,
    /// For programs.
    Json,
}

impl ClusterArgs {
    fn options(self, state: PathBuf) -> anyhow::Result<Options> {
        let programs = match self.bin_dir {
            Some(dir) => Programs::in_dir(std::path::absolute(dir)?),
            None => Programs::beside_this()?,
        };
        let settings = Settings {
            down_after: self.down_after.duration(),
            leader_lease: self.leader_lease.duration(),
            states_defaults: programs.dir != Programs::beside_this()?.dir,
            ..Settings::default()
        };
        Ok(Options {
            net: self.net,
            state,
            programs,
            settings,
        })
    }
}

/// Runs a command.
pub(crate) async fn run(cli: Cli) -> anyhow::Result<ExitCode> {
    let progress = Progress::to_stderr();
    let is_up = matches!(cli.command, Command::Up { .. });
    let work = async {
        match cli.command {
            Command::Up {
                state,
                write_ack,
                cluster,
            } => {
                let mut options = cluster.options(state)?;
                options.settings.write_ack = write_ack;
                options.settings.allows_flush = true;
                options.settings.pins_databases = true;
                options.settings.replace_after = Some(up::REPLACE_AFTER);
                up::run(&options, &progress).await
            }
            Command::Run {
                scenario,
                selection,
                state,
                times,
                keep,
                output,
                cluster,
            } => {
                let mut options = cluster.options(state)?;
                if let Ok(scenario) = Scenario::named(&scenario) {
                    selection.apply_on_loopback(&mut options.settings)?;
                    return drill(scenario, options, times, keep, output, &progress).await;
                }
                let runs = selection.run(&scenario, &options, (times, keep), &progress);
                conclude(&runs.await?, output)
            }
            Command::Play {
                scenario,
                selection,
                state,
                cluster,
            } => selection.play(&scenario, &cluster.options(state)?).await,
            Command::Status { net, output } => status::run(net, output).await,
            Command::List { output } => list(output),
            Command::Bench(command) => bench::run(command, &progress).await,
            Command::Sentinels(command) => sentinels::run(command, &progress).await,
        }
    };
    tokio::select! {
        done = work => done,
        name = interrupted() => {
            progress.line(format!("{}: all processes are stopped", name?));
            Ok(if is_up { ExitCode::SUCCESS } else { ExitCode::from(EXIT_INTERRUPTED) })
        }
    }
}

/// Waits for a request to stop. The running command is then dropped, which stops its processes.
async fn interrupted() -> anyhow::Result<&'static str> {
    let mut signals = Signals::listen(&[SIGINT, SIGTERM, SIGHUP])?;
    Ok(match signals.next().await {
        SIGINT => "interrupted",
        SIGHUP => "terminal closed",
        _ => "terminated",
    })
}

async fn drill(
    scenario: Scenario,
    options: Options,
    times: u16,
    keep: bool,
    output: Output,
    progress: &Progress,
) -> anyhow::Result<ExitCode> {
    let drill = Drill {
        times: usize::from(times),
        ..Drill::of(scenario)
    };
    let summary = codis_scenarios::run(&drill, &options, progress).await?;
    show(&summary, output)?;
    if summary.passed && !keep {
        std::fs::remove_dir_all(&options.state)?;
    } else {
        progress.line(format!("logs and data: {}", options.state.display()));
    }
    let code = if summary.passed { 0 } else { EXIT_FAIL };
    Ok(ExitCode::from(code))
}

fn conclude(runs: &combined::Runs, output: Output) -> anyhow::Result<ExitCode> {
    show(runs, output)?;
    Ok(match (runs.has_failure(), runs.has_error()) {
        (true, _) => ExitCode::from(EXIT_FAIL),
        (false, true) => ExitCode::from(EXIT_ERROR),
        (false, false) => ExitCode::SUCCESS,
    })
}

fn scenario_name(name: &str) -> anyhow::Result<String> {
    let others: Vec<_> = combined::list().into_iter().map(|it| it.0).collect();
    match Scenario::named(name) {
        Err(error) if !others.contains(&name) => anyhow::bail!("{error}, {}", others.join(", ")),
        _ => Ok(name.to_owned()),
    }
}

fn list(output: Output) -> anyhow::Result<ExitCode> {
    #[derive(Serialize)]
    struct Entry {
        name: &'static str,
        about: String,
        needs_root: bool,
    }
    let entry = |needs_root| {
        move |(name, about)| Entry {
            name,
            about,
            needs_root,
        }
    };
    let on_loopback = Scenario::ALL.map(|it| (it.name(), it.about().to_owned()));
    let isolated = combined::list().into_iter().map(entry(true));
    let entries: Vec<_> = on_loopback
        .into_iter()
        .map(entry(false))
        .chain(isolated)
        .collect();
    let mut table = table(&["scenario", "needs root", "what it does"]);
    for entry in &entries {
        let root = if entry.needs_root { "yes" } else { "no" };
        table.add_row([entry.name, root, &entry.about]);
    }
    match output {
        Output::Table => println!("{table}"),
        Output::Json => println!("{}", serde_json::to_string_pretty(&entries)?),
    }
    Ok(ExitCode::SUCCESS)
}

fn show<T: Serialize + std::fmt::Display>(result: &T, output: Output) -> anyhow::Result<()> {
    match output {
        Output::Table => println!("{result}"),
        Output::Json => println!("{}", serde_json::to_string_pretty(result)?),
    }
    Ok(())
}
