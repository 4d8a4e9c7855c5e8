//! The recent failovers, persisted across restarts in a separate file with one JSON object per
//! line.
//!
//! The event loop holds the records and never waits for the file. A task appends to it, and
//! rewrites it when it grows too long. Nothing depends on the file: a failed write is logged, and
//! its record stays in memory. Unparsable lines, such as the last one after a crash, are skipped
//! with a warning.

use std::collections::VecDeque;
use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use codis_core::history::Record;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use crate::log::Log;
use crate::state::Store;

/// The file name in a state directory.
const STATE_DIR_FILE: &str = "sentinel-history.jsonl";
/// Without a state directory, the extension added to the config file's name.
const EXTENSION: &str = "history";
/// The most records that are kept per master, and in total.
const NAME_MAX: usize = 32;
const ALL_MAX: usize = 256;
/// The file is rewritten when it reaches this many lines.
const LINES_MAX: usize = 2 * ALL_MAX;
/// The capacity of the write queue; that many masters may fail at once.
const JOBS_MAX: usize = ALL_MAX;
/// How long shutdown waits for the last write.
const LAST_WRITE_TIMEOUT: Duration = Duration::from_secs(1);
/// Permissions of a new file, before the umask.
const MODE: u32 = 0o644;

/// The records of recent failovers, and the task that writes them.
#[derive(Debug)]
pub(crate) struct History {
    /// Oldest first.
    records: VecDeque<Record>,
    /// The number of lines in the file.
    lines: usize,
    /// True if the file lacks a record or ends in the middle of a line.
    torn: bool,
    jobs: mpsc::Sender<Job>,
    task: JoinHandle<()>,
    log: Log,
}

#[derive(Debug)]
enum Job {
    Append(Box<Record>),
    Rewrite(Vec<Record>),
}

/// Returns the path of the history file for a state file.
pub(crate) fn path_beside(store: &Store) -> PathBuf {
    store.beside(STATE_DIR_FILE, EXTENSION)
}

impl History {
    /// Reads the file, if it exists, and spawns the writer task. Must be called within a runtime.
    pub(crate) fn start(path: PathBuf, log: &Log) -> Self {
        let (read, lines, torn) = read(&path, log);
        let (jobs, receiver) = mpsc::channel(JOBS_MAX);
        let task = tokio::spawn(write_all(path, receiver, log.clone()));
        let mut history = Self {
            records: VecDeque::new(),
            lines,
            torn,
            jobs,
            task,
            log: log.clone(),
        };
        for record in read {
            insert(&mut history.records, record);
        }
        history
    }

    /// Stores a record and queues its write.
    pub(crate) fn keep(&mut self, record: Record) {
        insert(&mut self.records, record.clone());
        let whole = self.torn || self.lines >= LINES_MAX;
        let job = if whole {
            Job::Rewrite(self.records.iter().cloned().collect())
        } else {
            Job::Append(Box::new(record))
        };
        let sent = self.jobs.try_send(job).is_ok();
        if !sent && !self.torn {
            let text = "The disk is too slow for the failover history: the write is deferred";
            self.log.warning(text);
        }
        self.torn = !sent;
        self.lines = if whole {
            self.records.len()
        } else {
            self.lines + 1
        };
    }

    /// Returns the records of one master or of all, newest first.
    pub(crate) fn newest<'a>(&'a self, name: Option<&'a str>) -> impl Iterator<Item = &'a Record> {
        let wanted = move |it: &&Record| name.is_none_or(|name| it.name == name);
        self.records.iter().rev().filter(wanted)
    }

    /// Returns the last recorded failover that changed the master of `name`.
    pub(crate) fn last_switch(&self, name: &str) -> Option<&Record> {
        let switched = |it: &&Record| it.outcome == "promoted" || it.outcome.starts_with("end");
        let mut named = self.records.iter().rev().filter(|it| it.name == name);
        named.find(switched)
    }

    /// Waits up to a second for pending writes.
    pub(crate) async fn close(self) {
        let written = async {
            if self.torn {
                // If the task has ended, the write cannot be made.
                let _ = self.jobs.send(Job::Rewrite(self.records.into())).await;
            }
            drop(self.jobs);
            self.task.await
        };
        // On a slower disk, the last records are lost.
        let _ = timeout(LAST_WRITE_TIMEOUT, written).await;
    }
}

/// Adds a record, replacing the one that it continues, and drops the oldest beyond the limits.
fn insert(records: &mut VecDeque<Record>, record: Record) {
    records.retain(|old| !old.is_continued_by(&record));
    let same = |it: &Record| it.name == record.name;
    if records.iter().filter(|it| same(it)).count() >= NAME_MAX
        && let Some(oldest) = records.iter().position(same)
    {
        records.remove(oldest);
    }
    if records.len() >= ALL_MAX {
        records.pop_front();
    }
    records.push_back(record);
}

/// Returns the file's records, its number of lines, and whether it needs a rewrite.
fn read(path: &Path, log: &Log) -> (Vec<Record>, usize, bool) {
    let bytes = match fs::read(path) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return (Vec::new(), 0, false),
        Err(error) => {
            let path = path.display();
            log.warning(&format!(
                "Cannot read the history of failovers in {path}: {error}"
            ));
            return (Vec::new(), 0, true);
        }
    };
    let lines: Vec<&[u8]> = bytes.split(|byte| *byte == b'\n').collect();
    let lines = lines.into_iter().filter(|line| !line.is_empty());
    let read: Vec<_> = lines.map(serde_json::from_slice::<Record>).collect();
    let (count, whole) = (read.len(), bytes.last().is_none_or(|byte| *byte == b'\n'));
    let records: Vec<Record> = read.into_iter().filter_map(Result::ok).collect();
    let bad = count - records.len();
    if bad > 0 {
        let path = path.display();
        log.warning(&format!(
            "Ignored {bad} broken lines of the history of failovers in {path}"
        ));
    }
    (records, count, bad > 0 || !whole)
}

async fn write_all(path: PathBuf, mut jobs: mpsc::Receiver<Job>, log: Log) {
    let mut failed = false;
    let mut waiting = Vec::new();
    while jobs.recv_many(&mut waiting, JOBS_MAX).await > 0 {
        let (path, batch) = (path.clone(), std::mem::take(&mut waiting));
        let mut broken = failed;
        let write = move || {
            batch
                .iter()
                .try_for_each(|job| write(&path, job, &mut broken))
        };
        let written = tokio::task::spawn_blocking(write).await;
        let result = written.unwrap_or_else(|error| Err(io::Error::other(error)));
        if let (Err(error), false) = (&result, failed) {
            log.warning(&format!("Cannot write the history of failovers: {error}"));
        }
        failed = result.is_err();
    }
}

/// Executes one job; `broken` is true if the previous write failed.
fn write(path: &Path, job: &Job, broken: &mut bool) -> io::Result<()> {
    match job {
        Job::Append(record) => {
            // A failed write may have left a partial line, so start a new one.
            let start = if std::mem::take(broken) { "\n" } else { "" };
            let mut text = start.to_owned();
            text.push_str(&line(record)?);
            let mut options = OpenOptions::new();
            let mut file = options.append(true).create(true).mode(MODE).open(path)?;
            file.write_all(text.as_bytes())
        }
        Job::Rewrite(records) => {
            let text: io::Result<String> = records.iter().map(line).collect();
            codis_runtime::file::replace(path, text?.as_bytes(), MODE, |_| Ok(()))
        }
    }
}

fn line(record: &Record) -> io::Result<String> {
    Ok(serde_json::to_string(record)? + "\n")
}

#[cfg(test)]
mod tests;
