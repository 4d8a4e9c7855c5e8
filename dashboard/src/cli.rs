//! The command line of codis-dashboard.

use std::process::ExitCode;

use clap::{ArgGroup, Parser};
use codis_runtime::daemon::{self, Common, Flags, Threads};
use codis_runtime::secret::Secret;
use codis_runtime::tls::Role;

use crate::config::Settings;
use crate::run;

/// The commented settings that `--default-config` prints.
const DEFAULT_CONFIG: &str = include_str!("../../conf/dashboard.toml");
const SENTINEL_SERVER_PASS: Secret = Secret::of("CODIS_SENTINEL_SERVER_PASS");

/// Manages the slots, groups and proxies of one Codis cluster.
#[derive(Parser, Clone, Debug, Default)]
#[command(
    name = "codis-dashboard",
    infer_long_args = true,
    disable_version_flag = true,
    group(ArgGroup::new("coordinator").args(codis_coordinator::flag_names()))
)]
pub struct Options {
    /// Worker threads, at most 1024 (default, or 0: one per CPU)
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    pub ncpu: Option<i64>,
    /// The flags that all daemons share
    #[command(flatten)]
    pub common: Common,
    /// Address that other components connect to, if it differs from the listen address
    #[arg(long, value_name = "ADDR")]
    pub host_admin: Option<String>,
    /// The flags that select the coordinator
    #[command(flatten)]
    pub store: codis_coordinator::AddrFlags,
    /// Name of the cluster
    #[arg(long = "product_name", value_name = "NAME")]
    pub product_name: Option<String>,
    /// Password of the Redis servers; it is visible in `ps`: CODIS_PRODUCT_AUTH, or a file named by
    /// CODIS_PRODUCT_AUTH_FILE, is safer
    #[arg(long = "product_auth", value_name = "AUTH")]
    pub product_auth: Option<String>,
    /// Delete the lock of a dashboard that crashed, then start
    #[arg(long)]
    pub remove_lock: bool,
}

impl Flags for Options {
    fn common(&self) -> &Common {
        &self.common
    }

    fn check(&self) -> anyhow::Result<()> {
        Ok(settings(self)?.tls.check(Role::Server)?)
    }
}

/// Runs the dashboard. Exits with 0 after a clean shutdown and 1 on any error, like Codis 3.2.
pub fn main() -> ExitCode {
    daemon::main(DEFAULT_CONFIG, start)
}

/// Reads the settings: defaults, overridden by the file, overridden by the flags.
///
/// # Errors
/// Returns all problems of the settings at once.
pub fn settings(options: &Options) -> anyhow::Result<Settings> {
    let mut document = options.common.document()?;
    let mut secrets = vec![
        (
            Secret::PRODUCT,
            options.product_auth.as_deref(),
            "product_auth",
        ),
        (Secret::PRODUCT_USER, None, "product_auth_user"),
        (Secret::PRODUCT_PASS, None, "product_auth_pass"),
        (SENTINEL_SERVER_PASS, None, "sentinel_server_pass"),
    ];
    if let Some((store, addr)) = options.store.addr() {
        let flag = format!("--{}", store.flag());
        document.set(&flag, "coordinator_name", store.flag());
        document.set(&flag, "coordinator_addr", addr);
        let users = store.user.iter();
        secrets.extend(users.map(|user| (user.secret, None, "coordinator_auth")));
    }
    if let Some(name) = &options.product_name {
        document.set("--product_name", "product_name", name);
    }
    for (secret, flag, key) in secrets {
        if let Some(empty) = secret.apply(flag, &mut document, key)? {
            empty.warn();
        }
    }
    Ok(Settings::read(document)?)
}

fn start(options: &Options) -> anyhow::Result<()> {
    let settings = settings(options)?;
    let base = &options.common.base;
    let log = base.start_log()?;
    settings.tls.install(Role::Server)?;
    let run = run::run(settings, options.clone(), log.clone());
    base.run(Threads::Many(options.ncpu), &log, run)
}
