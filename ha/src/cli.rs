//! The command line of codis-ha.

use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use codis_runtime::daemon::{self, Base, Threads};

use crate::{watch, watchdog};

/// Promotes a replica in place of a dead master, for a product without sentinels.
#[derive(Parser, Clone, Debug, Default)]
#[command(name = "codis-ha", infer_long_args = true, disable_version_flag = true)]
pub struct Options {
    /// Admin address of the dashboard; separate several with commas to try them in order
    #[arg(
        long,
        value_name = "ADDR",
        value_delimiter = ',',
        required_unless_present_any = ["version", "server"]
    )]
    pub dashboard: Vec<String>,
    /// Seconds between health checks
    #[arg(long, value_name = "SECONDS", default_value_t = 5,
          value_parser = clap::value_parser!(u32).range(1..=3600))]
    pub interval: u32,
    /// Only log problems, change nothing
    #[arg(long)]
    pub no_maintains: bool,
    /// Address to serve /live, /ready and /metrics on (default: none)
    #[arg(long, value_name = "ADDR")]
    pub listen: Option<String>,
    /// Flags common to all daemons
    #[command(flatten)]
    pub base: Base,
    /// Flags of the watchdog mode, which supervises one server
    #[command(flatten)]
    pub watchdog: watchdog::Flags,
}

impl Options {
    /// Returns the time between health checks.
    pub fn interval(&self) -> Duration {
        Duration::from_secs(u64::from(self.interval))
    }
}

/// Runs the program. Exits with 0 after a clean shutdown and 1 on any error, like Codis 3.2.
pub fn main() -> ExitCode {
    daemon::main_of(|options: &Options| options.base.version, start)
}

fn start(options: &Options) -> anyhow::Result<()> {
    let flags = &options.watchdog;
    if let Some(server) = &flags.server {
        return watchdog::start(flags, server, &options.base, options.listen.as_deref());
    }
    let log = options.base.start_log()?;
    let run = watch::run(options.clone(), log.clone());
    options.base.run(Threads::One, &log, run)
}
