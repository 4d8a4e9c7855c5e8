//! A helper process that preserves the server's data files when the running server is demoted.
//!
//! A master that was frozen or partitioned is reconfigured without a restart. Its full sync then
//! replaces files that may be the only copy of acknowledged writes.

use std::convert::Infallible;
use std::fs::File;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;
use std::{env, thread};

use anyhow::{Context as _, ensure};
use codis_runtime::telemetry;
use rustix::process::{Signal, set_parent_process_death_signal};

use crate::data::DataFiles;
use crate::decide::Role;
use crate::operator::Operator;
use crate::state::State;

/// The first argument of the helper. The server's process id and state directory follow.
pub(crate) const FLAG: &str = "--keep-files-of";
/// How often the files are checked.
const PERIOD: Duration = Duration::from_secs(1);

/// Starts the helper for the server that this process is about to execute.
///
/// The helper holds the locks while the server runs. If the server held them, a child that is still
/// saving after the server has crashed would prevent the restart.
pub(crate) fn spawn(state_dir: &Path, lock: File, data_lock: Option<File>) -> anyhow::Result<()> {
    let start = || {
        let mut command = Command::new(env::current_exe()?);
        command.arg(FLAG).arg(std::process::id().to_string());
        command.arg(state_dir).env_clear();
        let unused_output = data_lock.map_or_else(Stdio::null, Stdio::from);
        command.stdin(lock).stdout(unused_output).spawn()
    };
    let preserver = start().context("start the process that preserves the data files")?;
    // The helper exits with this process.
    drop(preserver);
    Ok(())
}

/// Runs until the server exits.
pub(crate) fn run(server: &str, state_dir: &Path) -> anyhow::Result<Infallible> {
    let _log = telemetry::init(telemetry::Options::default())?;
    set_parent_process_death_signal(Some(Signal::KILL))?;
    let parent = std::os::unix::process::parent_id();
    ensure!(parent.to_string() == server, "the server has exited");
    let operator = Operator::read(&State::open(state_dir)?.file(), "")?;
    DataFiles::find(&operator, state_dir)?.release()?;
    let mut failures = 0_u32;
    loop {
        match check(&operator, state_dir) {
            Ok(()) => failures = 0,
            Err(error) => {
                failures = failures.saturating_add(1);
                // A single check can fail because the server is replacing a file at that moment.
                if failures == 2 {
                    tracing::warn!(
                        "the data files cannot be set aside after a failover: {error:#}"
                    );
                }
            }
        }
        thread::sleep(PERIOD);
    }
}

fn check(operator: &Operator, state_dir: &Path) -> anyhow::Result<()> {
    let is_master = || {
        let saved = State::open(state_dir).and_then(|state| state.before(operator));
        saved.is_ok_and(|saved| saved.role == Role::Master)
    };
    let held = DataFiles::find(operator, state_dir)?.hold(is_master);
    if let Some(set) = held.context("create hard links")? {
        let set = set.display();
        tracing::info!("the files that this server had as master are kept in {set}");
    }
    Ok(())
}
