//! The command line of codis-ha.

use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use codis_runtime::daemon::{self, Base, Threads};
use codis_runtime::http::without_scheme;
use codis_runtime::secret::check_address;
use codis_runtime::tls::{self, Role};

use crate::{watch, watchdog};

/// Promotes a replica in place of a dead master, for a cluster without sentinels.
#[derive(Parser, Clone, Debug, Default)]
#[command(
    name = "codis-ha",
    infer_long_args = true,
    disable_version_flag = true,
    mut_arg("tls_redis", |arg| arg.requires("server")),
    mut_arg("tls_http_auth_clients", |arg| arg.requires("listen"))
)]
pub(crate) struct Options {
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
    /// TLS
    #[command(flatten)]
    pub tls: tls::Flags,
    /// Flags of the watchdog mode, which supervises one server
    #[command(flatten)]
    pub watchdog: watchdog::Flags,
}

impl Options {
    /// Returns the time between health checks.
    pub(crate) fn interval(&self) -> Duration {
        Duration::from_secs(u64::from(self.interval))
    }
}

/// Runs the program. Exits with 0 after a clean shutdown and 1 on any error, like Codis 3.2.
pub fn main() -> ExitCode {
    daemon::main_of(|options: &Options| options.base.version, start)
}

/// Returns the TLS role of a process with this `--listen`.
pub(crate) fn role(listen: Option<&str>) -> Role {
    listen.map_or(Role::Client, |_| Role::Server)
}

fn start(options: &Options) -> anyhow::Result<()> {
    let flags = &options.watchdog;
    check_address("--dashboard", &options.dashboard.join(","))?;
    let tls = options.tls.options()?.for_urls(&options.dashboard)?;
    let listen = options.listen.as_deref();
    if let Some(server) = &flags.server {
        return watchdog::start(flags, server, &options.base, listen, &tls);
    }
    let log = options.base.start_log()?;
    tls.install(role(listen))?;
    let addrs = options.dashboard.iter().map(|url| without_scheme(url));
    let with_addrs = Options {
        dashboard: addrs.collect(),
        ..options.clone()
    };
    let run = watch::run(with_addrs, log.clone());
    options.base.run(Threads::One, &log, run)
}
