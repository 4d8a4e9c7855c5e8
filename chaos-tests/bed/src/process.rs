//! Processes that end with the test.

use std::fs::File;
use std::net::TcpListener;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use rustix::fs::{FlockOperation, flock};
pub use rustix::process::Signal;
use rustix::process::{Pid, WaitId, WaitIdOptions, getuid, kill_process, waitid};

use crate::wait::WAIT_MAX;

const POLL: Duration = Duration::from_millis(10);
/// Lines of a log that are shown when a test fails.
const SHOWN_MAX: usize = 150;

/// A child process, killed when dropped.
pub struct Process {
    child: Child,
    log: PathBuf,
    /// The log stays readable when its directory is dropped first.
    file: File,
}

impl Process {
    pub fn start(mut command: Command, log: &Path) -> Self {
        let file = File::options().create(true).append(true).open(log).unwrap();
        command
            .stdin(Stdio::null())
            .stdout(file.try_clone().unwrap())
            .stderr(file);
        let shown = format!("{command:?}");
        let child = command
            .spawn()
            .unwrap_or_else(|error| panic!("start {shown}: {error}"));
        Self {
            child,
            log: log.to_owned(),
            file: File::open(log).unwrap(),
        }
    }

    pub fn signal(&self, signal: Signal) {
        self::signal(&self.child, signal);
    }

    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Kills it as a power cut would.
    pub fn kill(&mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }

    /// How it ended, if it has.
    pub fn status(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().unwrap()
    }

    /// Waits for its end.
    pub async fn ended(&mut self) -> ExitStatus {
        let begun = Instant::now();
        loop {
            if let Some(status) = self.status() {
                return status;
            }
            assert!(begun.elapsed() < WAIT_MAX, "it goes on:\n{}", self.log());
            tokio::time::sleep(POLL).await;
        }
    }

    /// The same for a test that is not async.
    pub fn wait(&mut self) -> ExitStatus {
        let begun = Instant::now();
        loop {
            if let Some(status) = self.status() {
                return status;
            }
            assert!(begun.elapsed() < WAIT_MAX, "it goes on:\n{}", self.log());
            std::thread::sleep(POLL);
        }
    }

    /// SIGTERM, and how it ended.
    pub fn stop(&mut self) -> ExitStatus {
        self.signal(Signal::TERM);
        self.wait()
    }

    /// What it wrote.
    pub fn log(&self) -> String {
        let log = std::fs::read(format!("/proc/self/fd/{}", self.file.as_raw_fd()));
        let log = log.unwrap_or_default();
        String::from_utf8_lossy(&log).into_owned()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // It may have ended by itself.
        let _ = self.child.kill();
        let _ = self.child.wait();
        if std::thread::panicking() {
            let log = self.log();
            let tail: Vec<&str> = log.lines().rev().take(SHOWN_MAX).collect();
            let tail: Vec<&str> = tail.into_iter().rev().collect();
            eprintln!("---- {}\n{}", self.log.display(), tail.join("\n"));
        }
    }
}

/// Sends a signal to a child of this process. After SIGSTOP it returns when the child stands: a
/// thread of it may go on for a moment after the signal was sent, and serve a call that the test
/// believes to wait.
pub fn signal(child: &Child, signal: Signal) {
    let pid = Pid::from_child(child);
    kill_process(pid, signal).unwrap();
    if signal == Signal::STOP {
        // Reported once all threads stand; nothing is reaped.
        let seen = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
        waitid(WaitId::Pid(pid), seen).unwrap();
    }
}

/// A port of this host that no process listens on.
pub fn free_port() -> u16 {
    loop {
        let port = next_port();
        if TcpListener::bind(("127.0.0.1", port)).is_ok() {
            return port;
        }
    }
}

/// Test processes run side by side, and what a port is for binds it later. So they share a counter,
/// and none gets a port that another one has just got. Higher ports are those that the kernel picks
/// for connections.
fn next_port() -> u16 {
    const PORTS: std::ops::Range<u16> = 10_000..32_000;
    let counter = format!("/tmp/codis-test-ports-{}", getuid().as_raw());
    let mut options = File::options();
    let options = options.read(true).write(true).create(true).truncate(false);
    let file = options.open(counter).unwrap();
    flock(&file, FlockOperation::LockExclusive).unwrap();
    let mut number = [0; 2];
    file.read_at(&mut number, 0).unwrap();
    let next = u16::from_le_bytes(number).saturating_add(1);
    let port = if PORTS.contains(&next) {
        next
    } else {
        PORTS.start
    };
    file.write_all_at(&port.to_le_bytes(), 0).unwrap();
    port
}

/// What a script fetched into the target directory of this test.
pub fn fetched(path: &str) -> PathBuf {
    let test = std::env::current_exe().unwrap();
    test.ancestors().nth(3).unwrap().join(path)
}

/// The server of another version that `scripts/peers` fetched. Without it the test says so loudly.
pub fn peer(name: &str) -> Option<PathBuf> {
    let found = fetched("peers").join(name).join("server").canonicalize();
    if found.is_err() {
        eprintln!("WITHOUT {name}: it is missing, run scripts/peers");
    }
    found.ok()
}

/// A binary of another crate, beside this test in the target directory or in `CODIS_TEST_BIN`.
pub fn neighbour(name: &str) -> PathBuf {
    let test = std::env::current_exe().unwrap();
    let beside = test.parent().and_then(Path::parent).unwrap();
    let chosen = std::env::var_os("CODIS_TEST_BIN").map(PathBuf::from);
    let path = chosen.as_deref().unwrap_or(beside).join(name);
    assert!(
        path.exists(),
        "{} is missing: run `cargo build -p {name}` first",
        path.display()
    );
    path
}
