//! The skeleton of a daemon's `main`: common flags, startup and shutdown.
//!
//! Exit codes match Codis 3.2: 0 after a clean shutdown, 1 on any error.

use std::io::{self, Write as _};
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::{Arc, Mutex, PoisonError};

use anyhow::Context as _;
use clap::Parser;
use tokio::runtime::{Builder, Runtime};

use crate::config::{Document, Problems, Warnings};
use crate::pidfile::PidFile;
use crate::{build, host, secret, signals, telemetry, watchdog};

/// The maximum number of worker threads; more would only cost memory.
const THREADS_MAX: usize = 1024;

/// The flags that every daemon has.
#[derive(clap::Args, Clone, Debug, Default)]
pub struct Base {
    /// Log file, rotated daily (default: stderr)
    #[arg(short, long, value_name = "FILE")]
    pub log: Option<PathBuf>,
    /// ERROR, WARN, INFO, DEBUG or NONE
    #[arg(long, value_name = "LEVEL", default_value = "INFO")]
    pub log_level: String,
    /// File for the process id
    #[arg(long, value_name = "FILE")]
    pub pidfile: Option<PathBuf>,
    /// Print version and build
    #[arg(long)]
    pub version: bool,
    /// Warnings to log once logging has started
    #[arg(skip)]
    pub warnings: Warnings,
    /// The pid file, once it is written
    #[arg(skip)]
    held: Arc<Mutex<Option<PidFile>>>,
}

/// The flags of a daemon with a settings file.
#[derive(clap::Args, Clone, Debug, Default)]
pub struct Common {
    /// Settings file
    // `--c` is an abbreviation in Codis 3.2, which --check-config would make ambiguous.
    #[arg(short, long, value_name = "CONF", alias = "c")]
    pub config: Option<PathBuf>,
    /// Flags common to all daemons
    #[command(flatten)]
    pub base: Base,
    /// Print a commented settings file
    #[arg(long)]
    pub default_config: bool,
    /// Check the settings, report errors and unknown keys, and exit
    #[arg(long)]
    pub check_config: bool,
}

/// How many threads a daemon runs on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Threads {
    /// Only the main thread.
    One,
    /// This many, or one per CPU if the number is absent or below 1, as in Codis 3.2.
    Many(Option<i64>),
}

/// The command line of a daemon with a settings file.
pub trait Flags: Parser {
    /// Returns the common flags.
    fn common(&self) -> &Common;

    /// Validates the settings from the file and the flags, without side effects.
    ///
    /// # Errors
    /// Returns all problems that were found.
    fn check(&self) -> anyhow::Result<()>;
}

/// Parses the command line and runs `start`, or prints the requested information.
pub fn main<F: Flags>(
    default_config: &str,
    start: impl FnOnce(&F) -> anyhow::Result<()>,
) -> ExitCode {
    main_of(
        |flags: &F| flags.common().base.version,
        |flags| {
            if flags.common().default_config {
                return Ok(write!(std::io::stdout(), "{default_config}")?);
            }
            if flags.common().check_config {
                flags.check()?;
                return Ok(writeln!(std::io::stdout(), "the settings are valid")?);
            }
            start(flags)
        },
    )
}

/// Like [`main`], for a daemon without a settings file. `version` returns true if the flags request
/// the version.
pub fn main_of<F: Parser>(
    version: impl FnOnce(&F) -> bool,
    start: impl FnOnce(&F) -> anyhow::Result<()>,
) -> ExitCode {
    signals::exit_as_init();
    host::start_time_text();
    let flags = match F::try_parse() {
        Ok(flags) => flags,
        Err(error) => {
            let words = std::env::args_os().map(|word| word.to_string_lossy().into_owned());
            let error = secret::usage_error(error, &words.collect::<Vec<_>>());
            // Help goes to stdout and is not an error. A failed print cannot be reported.
            let _ = error.print();
            return exit_code(!error.use_stderr());
        }
    };
    if version(&flags) {
        return exit_code(writeln!(std::io::stdout(), "{}", build::text()).is_ok());
    }
    match start(&flags) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{}: {error:#}", F::command().get_name());
            ExitCode::FAILURE
        }
    }
}

fn exit_code(fine: bool) -> ExitCode {
    if fine {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}

impl Common {
    /// Loads the settings file, or returns an empty document if there is none.
    ///
    /// # Errors
    /// The file cannot be read, or is not valid TOML.
    pub fn document(&self) -> Result<Document, Problems> {
        let document = match &self.config {
            Some(file) => Document::load(file)?,
            None => Document::empty(),
        };
        let document = document.with_warnings(self.base.warnings.clone());
        Ok(match self.check_config {
            true => document.strict(),
            false => document,
        })
    }
}

impl Base {
    /// Starts logging, and logs the warnings about the settings. These also appear on the terminal,
    /// regardless of the log file and level.
    ///
    /// # Errors
    /// The level is invalid, or the file cannot be written.
    pub fn start_log(&self) -> anyhow::Result<telemetry::Handle> {
        let level = self.log_level.parse().context("--log-level")?;
        let file = self.log.clone();
        let log = telemetry::init(telemetry::Options { level, file })?;
        for warning in self.warnings.take() {
            self.show(&format!("warning: {warning}"));
            tracing::warn!("{warning}");
        }
        Ok(log)
    }

    /// Writes `text` to the terminal if warnings are logged elsewhere or not at all. For messages
    /// that an operator must see when starting a daemon manually.
    pub fn show(&self, text: &str) {
        let level: telemetry::Level = self.log_level.parse().unwrap_or_default();
        if self.log.is_some() || level < telemetry::Level::Warn {
            eprintln!("{text}");
        }
    }

    /// Writes the pid file. A daemon calls this after binding its ports, so that a failed start
    /// neither leaves a file behind nor overwrites that of the running process.
    pub fn started(&self) {
        let Some(path) = &self.pidfile else {
            return;
        };
        match PidFile::write(path) {
            Ok(file) => *self.held() = Some(file),
            Err(error) => tracing::warn!(%error, "cannot write the pid file"),
        }
    }

    fn held(&self) -> std::sync::MutexGuard<'_, Option<PidFile>> {
        self.held.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs a daemon to completion and logs the outcome.
    ///
    /// # Errors
    /// `run` fails, or the runtime's threads cannot be started.
    pub fn run(
        &self,
        threads: Threads,
        log: &telemetry::Handle,
        run: impl Future<Output = anyhow::Result<()>>,
    ) -> anyhow::Result<()> {
        let runtime = threads.runtime().context("start the async runtime")?;
        runtime.spawn(watchdog::notify(async || true));
        let outcome = runtime.block_on(run);
        // Do not wait for tasks that are blocked in the system, such as a name lookup.
        runtime.shutdown_background();
        let pidfile = self.held().take();
        match &outcome {
            Ok(()) => {
                tracing::info!("stopped");
                drop(pidfile);
            }
            // Codis 3.2 leaves the pid file behind after a fatal exit; scripts rely on it.
            Err(error) => {
                tracing::error!("{error:#}");
                std::mem::forget(pidfile);
            }
        }
        log.flush();
        outcome
    }
}

impl Threads {
    fn runtime(self) -> io::Result<Runtime> {
        let mut builder = match self {
            Self::One => Builder::new_current_thread(),
            Self::Many(_) => Builder::new_multi_thread(),
        };
        if let Self::Many(Some(count @ 1..)) = self {
            let count = usize::try_from(count).unwrap_or(THREADS_MAX);
            builder.worker_threads(count.min(THREADS_MAX));
        }
        builder.enable_all().build()
    }
}
