//! Acts outlive their dashboard: the newest are stored, and the next leader reads them.
//!
//! A task of its own writes them after they were recorded, so that a store that hangs or refuses
//! delays no change and fails none. They lie below `ha/audit/` in *sheets*: records of a few
//! entries each. The last sheet is written anew with each further entry until it is full, which
//! keeps writes small; a store such as etcd holds on to every version of a record for a while.
//!
//! As all that a dashboard stores, they are written behind the record of the leader: one that was
//! stopped while another took over stores nothing more. Each process writes sheets of its own.

use std::collections::VecDeque;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use codis_coordinator::{COMMIT_WRITES_MAX, Error, Expected, Guard, Shared, Write};
use codis_core::backoff::Backoff;
use codis_core::model::Topom;
use codis_core::records::LeaderRecord;
use codis_core::{json, paths};
use serde_json::Value;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::{AuditLog, Entry};

/// A sheet that has as many bytes is full.
const SHEET_BYTES: usize = 4 * 1024;
/// Sheets that are kept.
const SHEETS_MAX: usize = 64;
/// Entries that are longer are stored without their records.
const ENTRY_BYTES_MAX: usize = 8 * 1024;
/// Entries that wait for a store that does not answer; then the oldest go.
const WAITING_MAX: usize = 500;
/// The least time between two writes.
const WRITE_EVERY: Duration = Duration::from_millis(250);
/// Pauses after a store that failed.
const RETRY_MIN: Duration = Duration::from_secs(1);
/// The longest of them.
const RETRY_MAX: Duration = Duration::from_secs(60);
/// How long the last write may take.
const END_MAX: Duration = Duration::from_secs(2);
/// How long somebody who reads the log waits for a new leader to have read what is stored.
const READER_WAITS_MAX: Duration = Duration::from_secs(2);

/// Entries that are not stored yet, as JSON.
#[derive(Debug, Default)]
pub(super) struct Waiting {
    lines: VecDeque<String>,
}

impl Waiting {
    /// Takes an entry, whose JSON is `line`.
    pub(super) fn push(&mut self, entry: &Entry, line: &str) {
        if self.lines.len() == WAITING_MAX {
            self.lines.pop_front();
        }
        self.lines.push_back(match line.len() {
            0..=ENTRY_BYTES_MAX => line.to_owned(),
            _ => serde_json::to_string(&entry.without_records()).unwrap_or_default(),
        });
    }
}

/// The task that stores acts.
#[derive(Debug)]
pub struct Persister {
    task: JoinHandle<()>,
    end: CancellationToken,
}

impl Persister {
    /// Stores the acts of `log` from now on. Whenever `led` says that this dashboard leads, what
    /// the leaders before it have stored joins the log.
    pub fn start(
        log: &AuditLog,
        coordinator: &Shared,
        model: &Topom,
        led: watch::Receiver<bool>,
    ) -> Self {
        let end = CancellationToken::new();
        let task = Task {
            log: log.clone(),
            shelf: Shelf::new(coordinator, &model.product_name, &model.token),
            led,
            read_at: None,
            write_at: Instant::now(),
            retry: Backoff::new(RETRY_MIN, RETRY_MAX, u64::from(model.pid)),
        };
        Self {
            task: tokio::spawn(task.run(end.clone())),
            end,
        }
    }

    /// Ends the task; what is not stored yet is, if the store answers soon.
    pub async fn end(self) {
        self.end.cancel();
        if tokio::time::timeout(END_MAX, self.task).await.is_err() {
            tracing::warn!("cannot store the last audit log entries: no answer in time");
        }
    }
}

impl AuditLog {
    /// Waits, for a bounded time, until what earlier leaders have stored is in the log.
    pub async fn has_read(&self) {
        let mut read = self.inner.read.subscribe();
        let _ = tokio::time::timeout(READER_WAITS_MAX, read.wait_for(|read| *read)).await;
    }
}

struct Task {
    log: AuditLog,
    shelf: Shelf,
    led: watch::Receiver<bool>,
    /// When what is stored is to be read.
    read_at: Option<Instant>,
    write_at: Instant,
    retry: Backoff,
}

impl Task {
    async fn run(mut self, end: CancellationToken) {
        loop {
            let log = self.log.clone();
            let due = self.is_due();
            tokio::select! {
                () = end.cancelled() => break,
                Ok(()) = self.led.changed() => self.lead(),
                () = at(self.read_at) => self.read().await,
                () = at(due.then_some(self.write_at)) => self.write().await,
                () = log.inner.wake.notified(), if !due => {}
            }
        }
        if self.is_due() {
            self.write().await;
        }
    }

    fn is_due(&self) -> bool {
        let is_unwritten = self.shelf.sheet.is_unwritten;
        self.shelf.leader.is_some()
            && (is_unwritten || !super::held(&self.log.inner.waiting).lines.is_empty())
    }

    fn lead(&mut self) {
        let leads = *self.led.borrow_and_update();
        self.log.inner.read.send_replace(false);
        self.read_at = leads.then(Instant::now);
        // Another one may lead any moment: what is not stored by then stays here.
        self.write_at = Instant::now();
    }

    async fn read(&mut self) {
        self.read_at = match self.shelf.read().await {
            Ok(past) => {
                super::held(&self.log.inner.recent).remember(past);
                None
            }
            Err(error) => {
                tracing::warn!(%error, "cannot read the audit log of earlier leaders; retrying");
                Some(Instant::now() + self.retry.next_delay())
            }
        };
        // Whoever waits has waited for a try: a store that is dead must not hold up each reader.
        self.log.inner.read.send_replace(true);
    }

    async fn write(&mut self) {
        let log = self.log.clone();
        let take = || super::held(&log.inner.waiting).lines.pop_front();
        self.write_at = match self.shelf.write(take).await {
            Ok(()) => {
                self.retry.reset();
                Instant::now() + WRITE_EVERY
            }
            Err(Error::Changed { path }) if path == self.shelf.leader_path => {
                tracing::info!(
                    "another dashboard is the leader; the last audit log entries are not stored"
                );
                self.shelf.leader = None;
                Instant::now()
            }
            Err(error) => {
                tracing::warn!(%error, "cannot store the newest audit log entries; retrying");
                Instant::now() + self.retry.next_delay()
            }
        };
    }
}

async fn at(time: Option<Instant>) {
    match time {
        Some(time) => tokio::time::sleep_until(time).await,
        None => std::future::pending().await,
    }
}

/// The stored sheets, and the one that is being written.
struct Shelf {
    coordinator: Shared,
    dir: String,
    /// Who writes.
    token: String,
    leader_path: String,
    /// The record of the leader, when it was this one that led last.
    leader: Option<Vec<u8>>,
    sheet: Sheet,
}

/// Entries of one record, as JSON.
#[derive(Debug, Default)]
struct Sheet {
    path: String,
    lines: Vec<String>,
    bytes: usize,
    is_unwritten: bool,
    /// A sheet of an earlier leader that this one goes on with.
    replaces: Option<String>,
}

impl Shelf {
    fn new(coordinator: &Shared, product: &str, token: &str) -> Self {
        Self {
            coordinator: coordinator.clone(),
            dir: format!("{}/audit", paths::ha_groups(product)),
            token: token.to_owned(),
            leader_path: paths::ha_leader(product),
            leader: None,
            sheet: Sheet::default(),
        }
    }

    /// Writes what `next` gives, until it gives nothing. What was taken and could not be written is
    /// written by the next call.
    async fn write(&mut self, mut next: impl FnMut() -> Option<String>) -> Result<(), Error> {
        loop {
            let is_full = self.sheet.bytes >= SHEET_BYTES;
            if is_full && !self.sheet.is_unwritten {
                self.sheet = Sheet::default();
            }
            while self.sheet.bytes < SHEET_BYTES
                && let Some(line) = next()
            {
                self.sheet.push(line);
                self.sheet.is_unwritten = true;
            }
            if !self.sheet.is_unwritten {
                return Ok(());
            }
            self.put().await?;
        }
    }

    async fn put(&mut self) -> Result<(), Error> {
        let is_new = self.sheet.path.is_empty();
        if is_new {
            let since = SystemTime::now().duration_since(UNIX_EPOCH);
            let millis = since.unwrap_or_default().as_millis();
            let owner: String = self.token.chars().take(8).collect();
            self.sheet.path = format!("{}/{millis:013}-{owner}", self.dir);
        }
        let text = format!("[{}]", self.sheet.lines.join(",\n"));
        let put = write(&self.sheet.path, Some(text.as_bytes()));
        let replaced = self.sheet.replaces.as_deref().map(|path| write(path, None));
        let writes: Vec<Write<'_>> = [put].into_iter().chain(replaced).collect();
        self.commit(&writes).await?;
        self.sheet.replaces = None;
        self.sheet.is_unwritten = false;
        if is_new {
            self.clear().await?;
        }
        Ok(())
    }

    async fn commit(&self, writes: &[Write<'_>]) -> Result<(), Error> {
        let guard = Guard {
            path: &self.leader_path,
            value: self.leader.as_deref().unwrap_or_default(),
        };
        self.coordinator.commit(writes, &[guard]).await
    }

    /// Deletes the oldest sheets beyond the limit.
    async fn clear(&self) -> Result<(), Error> {
        let all = self.coordinator.list(&self.dir).await?;
        let excess = all.len().saturating_sub(SHEETS_MAX);
        let excess: Vec<Write<'_>> = all[..excess].iter().map(|path| write(path, None)).collect();
        for writes in excess.chunks(COMMIT_WRITES_MAX) {
            self.commit(writes).await?;
        }
        Ok(())
    }

    /// All stored entries with their lengths. The last sheet is gone on with if it has room, so
    /// that many short leaderships do not fill the shelf with nearly empty ones.
    async fn read(&mut self) -> Result<Vec<(usize, Entry)>, Error> {
        let leader = self.coordinator.read(&self.leader_path).await?;
        let is_own = |text: &Vec<u8>| {
            json::decode::<LeaderRecord>(text).is_ok_and(|leader| leader.token == self.token)
        };
        self.leader = leader.filter(is_own);
        let sheets = self.coordinator.read_dir(&self.dir).await?;
        let mut entries = Vec::new();
        for (path, text) in &sheets {
            let lines: Vec<Value> = serde_json::from_slice(text).unwrap_or_default();
            // An entry of a later release may be of a kind that is unknown here.
            let known = lines.iter().filter_map(|line| {
                let entry = serde_json::from_value(line.clone());
                Some((line.to_string().len(), entry.ok()?))
            });
            entries.extend(known);
            let is_last = sheets.last().is_some_and(|(last, _)| last == path);
            let is_free = self.sheet.path.is_empty() && self.sheet.replaces.is_none();
            if is_last && is_free && text.len() < SHEET_BYTES / 2 {
                self.resume(path, &lines);
            }
        }
        Ok(entries)
    }

    fn resume(&mut self, path: &str, lines: &[Value]) {
        let own = std::mem::take(&mut self.sheet);
        for line in lines {
            self.sheet.push(line.to_string());
        }
        for line in own.lines {
            self.sheet.push(line);
        }
        self.sheet.is_unwritten = own.is_unwritten;
        self.sheet.replaces = Some(path.to_owned());
    }
}

impl Sheet {
    fn push(&mut self, line: String) {
        self.bytes += line.len();
        self.lines.push(line);
    }
}

const fn write<'a>(path: &'a str, value: Option<&'a [u8]>) -> Write<'a> {
    Write {
        path,
        expected: Expected::Anything,
        value,
    }
}

#[cfg(test)]
mod tests;
