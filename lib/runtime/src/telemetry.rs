//! Logging: one line per event, to stderr or to a file that is rotated daily.
//!
//! Writing never blocks the daemon: lines go through a bounded queue ([`LINES_QUEUED_MAX`]) to a
//! thread of their own, and are dropped when a disk or a pipe does not keep up. A daemon keeps its
//! [`Handle`] until the end of `main` and calls [`Handle::flush`] there.

mod daily;
mod format;
mod level;
mod marked;

pub use format::one_line;
pub use level::{InvalidLevel, Level};

use std::io::{self, Write as _};
use std::panic;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tracing_appender::non_blocking::{NonBlocking, NonBlockingBuilder, WorkerGuard};
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::{Registry, fmt, reload};

pub(crate) use self::daily::reopen;

use self::daily::DailyFile;
use self::marked::{MARK, Marked, Marks};

/// The capacity of the writer's queue; further lines are dropped.
pub(crate) const LINES_QUEUED_MAX: usize = 16_384;

/// Where and how much to log.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// The least severe level that is written.
    pub level: Level,
    /// The log file, without its date suffix; `None` logs to stderr.
    pub file: Option<PathBuf>,
}

/// Why logging did not start.
#[allow(missing_docs, reason = "the names are self-explanatory")]
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The path is a directory or has no file name.
    #[error("log file {}: it must name a file", .0.display())]
    NotAFile(PathBuf),
    /// The directory of the log file cannot be used.
    #[error("log directory {}: {source}", .dir.display())]
    Directory { dir: PathBuf, source: io::Error },
    /// Logging has already been started in this process.
    #[error("logging has already been started")]
    Started,
}

/// Changes the level at run time, and flushes at the end. Clones share the log.
#[derive(Clone, Debug)]
pub struct Handle {
    level: Arc<Mutex<Level>>,
    filter: reload::Handle<Targets, Registry>,
    writer: Arc<Mutex<Option<WorkerGuard>>>,
    queue: NonBlocking,
    marks: Arc<Marks>,
}

/// Starts logging for the whole process, and logs panics too.
///
/// # Errors
/// The log file cannot be written, or logging was started before.
pub fn init(options: Options) -> Result<Handle, Error> {
    let marks = Arc::new(Marks::default());
    let (writer, guard) = match &options.file {
        Some(file) => builder().finish(Marked::new(DailyFile::open(file)?, &marks)),
        None => builder().finish(Marked::new(io::stderr(), &marks)),
    };
    let (filter, reload) = reload::Layer::new(options.level.targets());
    let subscriber = tracing_subscriber::registry()
        .with(filter)
        .with(layer(writer.clone()));
    tracing::subscriber::set_global_default(subscriber).map_err(|_| Error::Started)?;
    log_panics();
    Ok(Handle {
        level: Arc::new(Mutex::new(options.level)),
        filter: reload,
        writer: Arc::new(Mutex::new(Some(guard))),
        queue: writer,
        marks,
    })
}

impl Handle {
    /// Returns the current level.
    pub fn level(&self) -> Level {
        *self.level.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Changes the level.
    pub fn set_level(&self, level: Level) {
        *self.level.lock().unwrap_or_else(PoisonError::into_inner) = level;
        // It fails only when the subscriber is gone, and then there is nothing to filter.
        let _ = self.filter.reload(level.targets());
        tracing::info!(level = %level, "log level changed");
    }

    /// Blocks until the queued lines are written, for at most `limit`. A process calls it before a
    /// step that may get it killed.
    pub fn wait_written(&self, limit: Duration) {
        self.marks
            .wait(limit, || self.queue.clone().write_all(MARK));
    }

    /// Writes what is queued and ends logging; later lines are lost.
    pub fn flush(&self) {
        let guard = self
            .writer
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .take();
        drop(guard);
    }
}

fn builder() -> NonBlockingBuilder {
    NonBlockingBuilder::default()
        .buffered_lines_limit(LINES_QUEUED_MAX)
        .lossy(true)
        .thread_name("log-writer")
}

fn layer<S>(writer: NonBlocking) -> impl tracing_subscriber::Layer<S>
where
    S: tracing::Subscriber + for<'a> tracing_subscriber::registry::LookupSpan<'a>,
{
    fmt::layer()
        .with_ansi(false)
        .event_format(format::Line)
        .with_writer(writer)
}

/// Writes panics to the log as well as to stderr.
fn log_panics() {
    let shown = panic::take_hook();
    panic::set_hook(Box::new(move |info| {
        let place = info.location().map(ToString::to_string).unwrap_or_default();
        let text = info.payload_as_str().unwrap_or("no message");
        tracing::error!(place, "panic: {text}");
        shown(info);
    }));
}
