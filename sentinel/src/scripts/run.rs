//! Runs one script as a child process, without a shell.
//!
//! The child leads its own process group, so that its descendants can be killed with it. It
//! inherits the environment, the working directory, standard output and standard error, and no
//! other descriptor. Its output goes to the same place as the sentinel's.

use std::io;
use std::os::unix::process::ExitStatusExt;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use rustix::io::Errno;
use rustix::process::{Pid, Signal, kill_process_group, setpriority_process};
use tokio::io::AsyncWriteExt;
use tokio::process::{Child, Command};
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use super::Order;

/// Exit code of a script that cannot be executed.
const CANNOT_EXECUTE: i32 = 2;

/// Scripts inherit no descriptor from this number up.
const DESCRIPTORS_PRIVATE: i32 = 3;

/// The nice value of scripts, so that they run at a lower priority than the sentinel.
const NICE: i32 = 10;

/// The timeout for writing a script's standard input. A record normally fits in the pipe, so this
/// matters only if the system is out of pipe memory.
const STDIN_TIMEOUT: Duration = Duration::from_secs(1);

/// What a running script reports.
#[derive(Debug)]
pub(crate) struct Report {
    pub(super) job: u64,
    pub(super) news: News,
}

#[derive(Debug)]
pub(super) enum News {
    Started(u32),
    Ended(Ending),
}

/// How a run ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Ending {
    Exit(i32),
    Signal(i32),
    /// The system temporarily could not create a process.
    NoProcess,
}

impl Ending {
    fn of(status: ExitStatus) -> Self {
        status
            .signal()
            .map_or_else(|| Self::Exit(status.code().unwrap_or(0)), Self::Signal)
    }

    /// Classifies a spawn error. A lack of resources is retried; a file that cannot be executed is
    /// not.
    pub(super) fn of_failed_start(error: &io::Error) -> Self {
        match Errno::from_io_error(error) {
            Some(Errno::AGAIN | Errno::NOMEM | Errno::MFILE | Errno::NFILE) => Self::NoProcess,
            _ => Self::Exit(CANNOT_EXECUTE),
        }
    }

    /// Returns true if the script should be retried: it exited with 1 or was killed by a signal.
    pub(super) const fn wants_retry(self) -> bool {
        matches!(self, Self::Signal(_) | Self::Exit(1))
    }
}

/// Marks inherited descriptors close-on-exec, so that scripts do not get them. Those that this
/// process opens already have the flag.
pub(crate) fn keep_descriptors() {
    close_fds::set_fds_cloexec(DESCRIPTORS_PRIVATE, &[]);
}

/// Runs a script until it exits, or until `killed` is signalled.
pub(super) async fn run(
    job: u64,
    order: Order,
    killed: oneshot::Receiver<()>,
    reports: mpsc::Sender<Report>,
) {
    let send = async |news| {
        // The send fails only while the process is exiting.
        let _ = reports.send(Report { job, news }).await;
    };
    let Order { argv, stdin } = order;
    let reads = stdin.is_some();
    // Spawning blocks until the file is executed, and its disk may hang.
    let started = tokio::task::spawn_blocking(move || start(&argv, reads)).await;
    let mut child = match started.unwrap_or_else(|error| Err(io::Error::other(error))) {
        Ok(child) => child,
        Err(error) => return send(News::Ended(Ending::of_failed_start(&error))).await,
    };
    let pid = child.id();
    send(News::Started(pid.unwrap_or(0))).await;
    if let (Some(mut pipe), Some(record)) = (child.stdin.take(), stdin) {
        // Errors are ignored: the script may not read its input, or may have exited.
        let _ = timeout(STDIN_TIMEOUT, pipe.write_all(&record)).await;
    }
    let ended = tokio::select! {
        ended = child.wait() => ended,
        Ok(()) = killed => {
            kill(&mut child, pid);
            child.wait().await
        }
    };
    let ending = ended.map_or(Ending::Exit(CANNOT_EXECUTE), Ending::of);
    send(News::Ended(ending)).await;
}

/// Kills a script and its process group. The pid cannot be reused before the child is reaped.
fn kill(child: &mut Child, pid: Option<u32>) {
    let group = pid.and_then(|pid| Pid::from_raw(pid.cast_signed()));
    if let Some(group) = group {
        // This fails only if the group has no members left.
        let _ = kill_process_group(group, Signal::KILL);
    }
    // The script may have left its group. An error means that it has exited.
    let _ = child.start_kill();
}

fn start(argv: &[String], reads: bool) -> io::Result<Child> {
    let (path, args) = argv.split_first().ok_or(io::ErrorKind::InvalidInput)?;
    let stdin = if reads { Stdio::piped() } else { Stdio::null() };
    let mut command = if path.contains('/') {
        Command::new(path)
    } else {
        // A bare name refers to the working directory; `PATH` is not searched.
        Command::new(format!("./{path}"))
    };
    command.arg0(path).args(args);
    let child = command.stdin(stdin).process_group(0).spawn()?;
    if let Some(pid) = id(&child) {
        // Most scripts run during the failover that they report, and must not slow it.
        let _ = setpriority_process(Some(pid), NICE);
    }
    Ok(child)
}

fn id(child: &Child) -> Option<Pid> {
    child.id().and_then(|pid| Pid::from_raw(pid.cast_signed()))
}
