//! The command line of codis-dashboard.

use std::process::ExitCode;

use codis_runtime::daemon::{self, Common, Flags, Threads};
use codis_runtime::secret::Secret;
use codis_runtime::tls::Role;

use crate::base::config::Settings;
use crate::daemon::run;

pub(crate) use crate::base::options::Options;

/// The commented settings that `--default-config` prints.
const DEFAULT_CONFIG: &str = include_str!("../../../conf/dashboard.toml");
const SENTINEL_SERVER_PASS: Secret = Secret::of("CODIS_SENTINEL_SERVER_PASS");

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
pub(crate) fn settings(options: &Options) -> anyhow::Result<Settings> {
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
    settings.check_store()?;
    let base = &options.common.base;
    let log = base.start_log()?;
    settings.tls.install(Role::Server)?;
    let run = run::run(settings, options.clone(), log.clone());
    base.run(Threads::Many(options.ncpu), &log, run)
}
