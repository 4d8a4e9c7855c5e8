//! Shortcuts for tests: each panics on an error or after [`WAIT_MAX`].
//!
//! A process that is started here stays in the process group of the test, may outlive the thread
//! that started it, and prints the end of its log if the test fails.

pub mod skip;

use std::cell::Cell;
use std::path::Path;
use std::process::{Command, ExitStatus};
use std::time::{Duration, Instant};

use crate::probe::Probe;
use crate::process::{Group, POLL, Process, Signal};
use crate::programs::on_path;
use crate::spec::Spec;
use crate::unsafe_spawn;

/// How long a test waits for a condition on a busy machine, unless it tests that time.
pub const WAIT_MAX: Duration = Duration::from_secs(150);

thread_local! {
    static OUTLIVES_CHILDREN: Cell<bool> = const { Cell::new(false) };
}

/// Makes the kernel kill the processes that this thread starts when the thread ends. This is for
/// processes whose handles are never dropped.
pub fn end_processes_with_this_thread() {
    OUTLIVES_CHILDREN.set(true);
}

impl Spec {
    /// Writes the config file and starts the daemon, without waiting for it.
    pub fn launch(&self) -> Process {
        let plan = self.plan().expect("write the config file");
        Process::start(plan.command(), &plan.log)
    }

    /// Starts the daemon and waits until it is ready.
    pub async fn up(&self) -> Process {
        let mut process = self.launch();
        process.ready(self.probe()).await;
        process
    }

    /// The blocking form of [`Self::up`].
    pub fn up_blocking(&self) -> Process {
        let mut process = self.launch();
        let ready = self.probe().wait_blocking(&mut process, WAIT_MAX);
        ready.unwrap_or_else(|error| panic!("{error}"));
        process
    }
}

impl Process {
    /// Starts any command, with its output appended to `log`. Skips the test if the program has a
    /// bare name that is not in `PATH`.
    pub fn start(mut command: Command, log: &Path) -> Self {
        let program = command.get_program().to_string_lossy();
        if !program.contains('/') && on_path(&program).is_none() {
            skip::missing(program, "make setup");
        }
        if OUTLIVES_CHILDREN.get() {
            unsafe_spawn::die_with_parent(&mut command);
        }
        let shown = format!("{command:?}");
        Self::spawn(command, log, Group::Test)
            .unwrap_or_else(|error| panic!("start {shown}: {error}"))
    }

    /// Waits until `probe` succeeds.
    pub async fn ready(&mut self, probe: &Probe) {
        let ready = probe.wait(self, WAIT_MAX).await;
        ready.unwrap_or_else(|error| panic!("{error}"));
    }

    /// Waits until the process exits.
    pub async fn ended(&mut self) -> ExitStatus {
        let deadline = Instant::now() + WAIT_MAX;
        while self.status().is_none() && Instant::now() < deadline {
            tokio::time::sleep(POLL).await;
        }
        self.expect_exited()
    }

    /// The blocking form of [`Self::ended`].
    pub fn wait(&mut self) -> ExitStatus {
        self.wait_until(Instant::now() + WAIT_MAX);
        self.expect_exited()
    }

    /// Sends SIGTERM and waits until the process exits.
    pub fn stop(&mut self) -> ExitStatus {
        self.signal(Signal::TERM);
        self.wait()
    }

    fn expect_exited(&mut self) -> ExitStatus {
        let status = self.status();
        status.unwrap_or_else(|| panic!("the process is still running:\n{}", self.log()))
    }
}
