//! The watchdog of one Redis server, for sets that clients of twemproxy find in ZooKeeper.
//!
//! It keeps the server registered while the server answers, and executes what `duty` decides.

mod background;
mod duty;
mod file;
mod queue;
mod run;
mod servers;

use std::path::PathBuf;

use anyhow::{Context as _, ensure};
use codis_core::addr::Addr;
use codis_runtime::daemon::{Base, Threads};
use codis_runtime::peer::Login;
use codis_runtime::secret::Secret;
use codis_runtime::tls;

use file::Settings;
use queue::Place;

/// `user:password` for ZooKeeper.
const ZOOKEEPER_AUTH: Secret = Secret::of("CODIS_ZOOKEEPER_AUTH");

/// The flags of the twemproxy watchdog that this one replaces.
#[derive(clap::Args, Clone, Debug, Default)]
#[command(next_help_heading = "Watchdog of a server behind twemproxy")]
pub(crate) struct Flags {
    /// Redis server to watch, by the address that clients use
    #[arg(short = 'c', value_name = "HOST:PORT", requires = "node",
          conflicts_with_all = ["dashboard", "interval", "no_maintains", "log", "log_level"])]
    pub server: Option<Addr>,
    /// Settings file with zkServersList, logLevel and logFile
    #[arg(
        short = 'f',
        value_name = "FILE",
        requires = "server",
        default_value = "zoo-watchdog.conf"
    )]
    pub file: PathBuf,
    /// Run in the background
    #[arg(short = 'd', requires = "server")]
    pub background: bool,
    /// ZooKeeper node of the server's set, such as /redis/cluster/NAME/redis-0000
    #[arg(value_name = "ZNODE", requires = "server")]
    pub node: Option<String>,
}

/// Runs the watchdog of `server`, in the foreground or the background.
///
/// # Errors
/// The command line or the settings file is invalid.
pub(crate) fn start(
    flags: &Flags,
    server: &Addr,
    base: &Base,
    listen: Option<&str>,
    tls: &tls::Options,
) -> anyhow::Result<()> {
    let path = node_path(flags.node.as_deref().unwrap_or_default())?;
    let port = server.port();
    ensure!(
        port > 0,
        "-c {server}: port {port} is not a port of a server"
    );
    let settings = Settings::load(&flags.file)?;
    let login = Login::from_environment(None)?;
    let zookeeper_auth = ZOOKEEPER_AUTH.read(None)?.unwrap_or_default();
    if flags.background && background::start()? {
        return Ok(());
    }
    let mut base = base.clone();
    (base.log, base.log_level) = (settings.log_file, settings.log_level);
    let log = base.start_log().context("logFile")?;
    tls.install(crate::cli::role(listen))?;
    for warning in settings.warnings {
        tracing::warn!(file = %flags.file.display(), "{warning}");
    }
    let place = Place {
        zookeeper: settings.zookeeper,
        auth: zookeeper_auth,
        session: settings.session,
        path,
    };
    let run = run::run(run::Options {
        server: server.to_string(),
        place,
        down_after: settings.down_after,
        login,
        listen: listen.map(str::to_owned),
        base: base.clone(),
        log: log.clone(),
    });
    base.run(Threads::One, &log, run)
}

/// Returns the path of a set, without a trailing slash.
fn node_path(text: &str) -> anyhow::Result<String> {
    let path = text.trim_end_matches('/');
    let is_name = |name: &str| {
        !matches!(name, "" | "." | "..") && !name.chars().any(|c| c.is_control() || c == ' ')
    };
    let names = path.strip_prefix('/').unwrap_or_default();
    ensure!(
        names.split('/').all(is_name),
        "`{text}` is not a ZooKeeper set: expected a path like /redis/cluster/NAME/redis-0000"
    );
    Ok(path.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_set_has_a_path() {
        assert_eq!(
            node_path("/redis/a/redis-0000/").unwrap(),
            "/redis/a/redis-0000"
        );
        for bad in ["", "/", "redis/a", "/a//b", "/a/../b", "/a b"] {
            assert!(node_path(bad).is_err(), "{bad}");
        }
    }
}
