//! A child process that writes to a log file and is signalled by its id, never by name.
//!
//! A child that has exited stays a zombie until this handle reaps it, so the kernel cannot reuse
//! its id while a signal may still be sent to it.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

pub use rustix::process::Signal;
use rustix::process::{Pid, WaitId, WaitIdOptions, kill_process, kill_process_group, waitid};

use crate::unsafe_spawn;

/// The interval at which waits poll.
pub(crate) const POLL: Duration = Duration::from_millis(5);
/// Lines of a log that are printed when a test fails.
const SHOWN_MAX: usize = 150;

/// How to start a process.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The program's file.
    pub program: PathBuf,
    /// Its arguments.
    pub args: Vec<String>,
    /// Its working directory.
    pub dir: PathBuf,
    /// Variables added to its environment.
    pub env: Vec<(String, String)>,
    /// Receives standard output and standard error.
    pub log: PathBuf,
}

impl Plan {
    /// Returns the command, without a redirection to the log.
    pub fn command(&self) -> Command {
        let mut command = Command::new(&self.program);
        command
            .args(&self.args)
            .current_dir(&self.dir)
            .envs(self.env.iter().cloned());
        command
    }

    /// Starts the process in its own process group, so that Ctrl-C on a terminal does not reach it.
    /// The kernel kills it when the calling thread ends.
    ///
    /// # Errors
    /// The log cannot be opened or the program cannot be run.
    pub fn start(&self) -> io::Result<Process> {
        let mut command = self.command();
        command.process_group(0);
        unsafe_spawn::die_with_parent(&mut command);
        Process::spawn(command, &self.log, Group::Own)
    }
}

/// The process group of a child.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Group {
    /// Its own, which is killed when the child exits.
    Own,
    /// That of the test that started it, which the test runner kills after a timeout.
    Test,
}

/// How a process ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stopped {
    /// In time, after SIGTERM.
    Orderly(ExitStatus),
    /// By SIGKILL after the deadline.
    Forced,
    /// It had already exited.
    Already(ExitStatus),
}

/// A child process. Dropping the handle kills it.
#[derive(Debug)]
pub struct Process {
    command: Box<Command>,
    child: Child,
    group: Group,
    log_path: PathBuf,
    /// Keeps the log readable after its directory is removed.
    log: File,
    status: Option<ExitStatus>,
    is_frozen: bool,
}

impl Process {
    pub(crate) fn spawn(mut command: Command, log_path: &Path, group: Group) -> io::Result<Self> {
        if let Some(dir) = log_path.parent() {
            fs::create_dir_all(dir)?;
        }
        let mut options = File::options();
        let log = options
            .create(true)
            .read(true)
            .append(true)
            .open(log_path)?;
        let child = command
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log.try_clone()?)
            .spawn()?;
        Ok(Self {
            command: Box::new(command),
            child,
            group,
            log_path: log_path.to_owned(),
            log,
            status: None,
            is_frozen: false,
        })
    }

    /// Sets a variable for the next restart.
    pub fn set_env(&mut self, name: &str, value: impl AsRef<std::ffi::OsStr>) {
        self.command.env(name, value);
    }

    /// Kills the process if it runs, and starts the same command again on the same files.
    ///
    /// # Errors
    /// The program cannot be run.
    pub fn restart(&mut self) -> io::Result<()> {
        self.kill();
        self.child = self.command.spawn()?;
        self.status = None;
        Ok(())
    }

    /// Returns the process id.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Returns the exit status if the process has exited.
    pub fn status(&mut self) -> Option<ExitStatus> {
        if self.status.is_none() && self.is_zombie() {
            self.reap();
        }
        self.status
    }

    /// Sends SIGKILL, and returns when the process is gone and its sockets are closed.
    pub fn kill(&mut self) {
        if self.status.is_none() {
            self.signal(Signal::KILL);
            self.reap();
        }
    }

    /// Sends a signal to the process alone; see [`signal`].
    ///
    /// # Panics
    /// The process has been reaped.
    pub fn signal(&self, signal: Signal) {
        assert!(self.status.is_none(), "{:?} has exited", self.command);
        self::signal(&self.child, signal);
    }

    /// Sends SIGSTOP: the process keeps its sockets and does not reply.
    pub fn freeze(&mut self) {
        if self.status().is_none() {
            self.signal(Signal::STOP);
            self.is_frozen = true;
        }
    }

    /// Sends SIGCONT if the process is frozen.
    pub fn thaw(&mut self) {
        if self.is_frozen && self.status().is_none() {
            self.signal(Signal::CONT);
        }
        self.is_frozen = false;
    }

    /// Sends SIGTERM and does not wait.
    pub fn terminate(&mut self) {
        self.thaw();
        if self.status().is_none() {
            self.signal(Signal::TERM);
        }
    }

    /// Sends SIGTERM, and kills the process if it has not exited by `deadline`.
    pub fn stop_by(&mut self, deadline: Instant) -> Stopped {
        if let Some(status) = self.status() {
            return Stopped::Already(status);
        }
        self.terminate();
        if let Some(status) = self.wait_until(deadline) {
            return Stopped::Orderly(status);
        }
        self.kill();
        Stopped::Forced
    }

    /// Blocks until the process exits or `deadline` passes.
    pub(crate) fn wait_until(&mut self, deadline: Instant) -> Option<ExitStatus> {
        while self.status().is_none() && Instant::now() < deadline {
            std::thread::sleep(POLL);
        }
        self.status
    }

    /// Returns the path of the log.
    pub fn log_path(&self) -> &Path {
        &self.log_path
    }

    /// Returns the whole log, including the output of earlier processes that used the same file.
    pub fn log(&self) -> String {
        let (mut text, mut chunk) = (Vec::new(), vec![0; 1 << 16]);
        while let Ok(count @ 1..) = self.log.read_at(&mut chunk, text.len() as u64) {
            text.extend_from_slice(&chunk[..count]);
        }
        String::from_utf8_lossy(&text).into_owned()
    }

    /// Returns the last lines of the log.
    pub fn log_tail(&self, lines: usize) -> String {
        let log = self.log();
        let all: Vec<_> = log.lines().collect();
        all[all.len().saturating_sub(lines)..].join("\n")
    }

    fn is_zombie(&self) -> bool {
        let peek = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
        let pid = Pid::from_child(&self.child);
        matches!(waitid(WaitId::Pid(pid), peek), Ok(Some(_)) | Err(_))
    }

    /// Kills the rest of the child's own group (the scripts of a sentinel) while the id cannot be
    /// reused, then reaps the child.
    fn reap(&mut self) {
        if self.group == Group::Own {
            let pid = Pid::from_child(&self.child);
            let keep_zombie = WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
            let _exited = waitid(WaitId::Pid(pid), keep_zombie);
            let _gone = kill_process_group(pid, Signal::KILL);
        }
        let unknown = ExitStatus::from_raw(0);
        self.status = Some(self.child.wait().unwrap_or(unknown));
        self.is_frozen = false;
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
        if self.group == Group::Test && std::thread::panicking() {
            let (path, tail) = (self.log_path.display(), self.log_tail(SHOWN_MAX));
            eprintln!("---- {path}\n{tail}");
        }
    }
}

/// Sends a signal to a child that has not been reaped. After SIGSTOP it returns only when all
/// threads of the child have stopped: until then one of them may still serve a request.
pub fn signal(child: &Child, signal: Signal) {
    let pid = Pid::from_child(child);
    if kill_process(pid, signal).is_ok() && signal == Signal::STOP {
        let peek = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
        let _stopped_or_exited = waitid(WaitId::Pid(pid), peek);
    }
}

/// Describes an exit status in words.
pub(crate) fn describe(status: ExitStatus) -> String {
    match (status.code(), status.signal()) {
        (Some(code), _) => format!("exit code {code}"),
        (None, Some(signal)) => format!("signal {signal}"),
        (None, None) => "an unknown reason".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plan(dir: &Path, script: &str) -> Plan {
        Plan {
            program: "/bin/sh".into(),
            args: vec!["-c".to_owned(), script.to_owned()],
            dir: dir.to_owned(),
            env: vec![("WORD".to_owned(), "hello".to_owned())],
            log: dir.join("log"),
        }
    }

    fn soon() -> Instant {
        Instant::now() + Duration::from_secs(10)
    }

    fn wait_for(what: &str, mut holds: impl FnMut() -> bool) {
        let deadline = soon();
        while !holds() {
            assert!(Instant::now() < deadline, "timed out: {what}");
            std::thread::sleep(POLL);
        }
    }

    #[test]
    fn output_goes_to_the_log_and_the_end_is_seen() {
        let dir = tempfile::tempdir().unwrap();
        let mut child = plan(dir.path(), "echo $WORD; exit 3").start().unwrap();
        wait_for("the end", || child.status().is_some());
        assert_eq!(describe(child.status().unwrap()), "exit code 3");
        assert_eq!(child.log_tail(5), "hello");
    }

    #[test]
    fn what_ignores_sigterm_is_killed_at_the_deadline_with_its_children() {
        let dir = tempfile::tempdir().unwrap();
        let script = "trap '' TERM; sleep 600 & echo $!; wait; wait";
        let mut child = plan(dir.path(), script).start().unwrap();
        wait_for("the child's child", || !child.log_tail(1).is_empty());
        let below = child.log_tail(1);
        assert_eq!(child.stop_by(Instant::now()), Stopped::Forced);
        let proc = PathBuf::from(format!("/proc/{below}/stat"));
        wait_for("the group's end", || {
            fs::read_to_string(&proc).map_or(true, |stat| stat.contains(") Z "))
        });
    }

    #[test]
    fn a_restart_runs_the_same_command_and_appends_to_the_log() {
        let dir = tempfile::tempdir().unwrap();
        let mut child = plan(dir.path(), "echo $WORD").start().unwrap();
        wait_for("the first exit", || child.status().is_some());
        child.restart().unwrap();
        wait_for("the second exit", || child.status().is_some());
        drop(dir);
        assert_eq!(child.log(), "hello\nhello\n");
    }

    #[test]
    fn a_frozen_process_still_stops() {
        let dir = tempfile::tempdir().unwrap();
        let mut child = plan(dir.path(), "exec sleep 600").start().unwrap();
        child.freeze();
        let stat = PathBuf::from(format!("/proc/{}/stat", child.pid()));
        wait_for("the stop", || {
            fs::read_to_string(&stat).unwrap().contains(") T ")
        });
        assert!(matches!(child.stop_by(soon()), Stopped::Orderly(_)));
    }
}
