//! Stores the newest acts in the coordinator, so that the next leader can read them.
//!
//! A separate task writes them after they were recorded, so a store that hangs or fails neither
//! delays nor fails a change. They are stored below `ha/audit/` in *sheets*: records of a few
//! entries each. The last sheet is rewritten with each new entry until it is full. This keeps
//! writes small, which matters because etcd retains every version of a record for a while.
//!
//! Like all writes of a dashboard, these are guarded by the leader record: a dashboard that was
//! paused while another took over stores nothing more. Each process writes its own sheets.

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

/// The size at which a sheet is full.
const SHEET_BYTES: usize = 4 * 1024;
/// How many sheets are kept.
const SHEETS_MAX: usize = 64;
/// Longer entries are stored without their records.
const ENTRY_BYTES_MAX: usize = 8 * 1024;
/// The most entries that wait for an unresponsive store; beyond it the oldest are dropped.
const WAITING_MAX: usize = 500;
/// The minimum time between two writes.
const WRITE_EVERY: Duration = Duration::from_millis(250);
/// The first delay after a store error.
const RETRY_MIN: Duration = Duration::from_secs(1);
/// The longest delay after repeated store errors.
const RETRY_MAX: Duration = Duration::from_secs(60);
/// How long the final write at shutdown may take.
const END_MAX: Duration = Duration::from_secs(2);
/// How long a reader of the log waits for a new leader to load the stored entries.
const READER_WAITS_MAX: Duration = Duration::from_secs(2);

/// Entries that are not stored yet, as JSON.
#[derive(Debug, Default)]
pub(super) struct Waiting {
    lines: VecDeque<String>,
}

impl Waiting {
    /// Queues an entry whose JSON form is `line`.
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
pub(crate) struct Persister {
    task: JoinHandle<()>,
    end: CancellationToken,
}

impl Persister {
    /// Starts storing the acts of `log`. Each time `led` becomes true, the acts that earlier
    /// leaders stored are added to the log.
    pub(crate) fn start(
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

    /// Stops the task after one last attempt, bounded in time, to store the remaining acts.
    pub(crate) async fn end(self) {
        self.end.cancel();
        if tokio::time::timeout(END_MAX, self.task).await.is_err() {
            tracing::warn!("cannot store the last audit log entries: no answer in time");
        }
    }
}

impl AuditLog {
    /// Waits, for a bounded time, until the acts of earlier leaders are in the log.
    pub(crate) async fn has_read(&self) {
        let mut read = self.inner.read.subscribe();
        let _ = tokio::time::timeout(READER_WAITS_MAX, read.wait_for(|read| *read)).await;
    }
}

struct Task {
    log: AuditLog,
    shelf: Shelf,
    led: watch::Receiver<bool>,
    /// When to read the stored acts.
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
        // Write at once: after another dashboard has taken over, nothing more can be stored.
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
        // Release readers after a failed attempt too, so that a dead store does not delay each one.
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
    /// The token of this dashboard.
    token: String,
    leader_path: String,
    /// The leader record, if this dashboard was the last leader.
    leader: Option<Vec<u8>>,
    sheet: Sheet,
}

/// The entries of one record, as JSON.
#[derive(Debug, Default)]
struct Sheet {
    path: String,
    lines: Vec<String>,
    bytes: usize,
    is_unwritten: bool,
    /// The path of an earlier leader's sheet that this one continues and replaces.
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

    /// Writes the lines from `next` until it returns `None`. After an error, the next call writes
    /// the lines that were already taken.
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

    /// Returns all stored entries with their lengths. Continues the last sheet if it has room, so
    /// that many short terms do not fill the shelf with nearly empty sheets.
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
            // Skip entries of unknown kinds, which a later release may have written.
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
