//! Daemonizing: the program starts itself again, without a terminal.

use std::env;
use std::process::{Command, Stdio};

use anyhow::Context as _;
use rustix::process::setsid;

/// Marks the background process.
const DETACHED: &str = "CODIS_HA_DETACHED";
/// The socket on which systemd expects the readiness notification.
const SYSTEMD: &str = "NOTIFY_SOCKET";

/// Starts this command line in the background, and returns true if the caller should exit. Returns
/// false if it already runs in the background, or under systemd, which would treat its exit as that
/// of the service.
///
/// # Errors
/// The process cannot be spawned.
pub(crate) fn start() -> anyhow::Result<bool> {
    if env::var_os(DETACHED).is_some() {
        // This fails only if the process is already a session leader, which is fine.
        let _ = setsid();
        return Ok(false);
    }
    if env::var_os(SYSTEMD).is_some() {
        return Ok(false);
    }
    let program = env::current_exe().context("find this program")?;
    Command::new(program)
        .args(env::args_os().skip(1))
        .env(DETACHED, "1")
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .context("start in the background")?;
    Ok(true)
}
