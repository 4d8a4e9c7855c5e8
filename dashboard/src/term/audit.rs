//! The audit log: the time, origin, content, duration and outcome of every change.
//!
//! There are three kinds of entries:
//!
//! - A *change* is written as soon as the store has accepted or rejected records, so that a crash
//!   hides no change.
//! - A *call* is written when a request ends, with its response. It also covers requests that
//!   changed nothing because they broke a rule or lacked the secret.
//! - An *order* is written when a server, sentinel or proxy has answered a command, or has failed
//!   to (`order`).
//!
//! A call, its changes and its orders have the same origin and description, which links them.
//!
//! The newest entries are kept in memory for the API (`recent`), and the newest acts ([`Of`]) also
//! in the store, for the next leader (`keep`). If a file is configured, a separate thread writes
//! all entries to it ([`file`]), so a hung disk delays no change. Memory is bounded by count and by
//! bytes, and the file's queue by count; entries that do not fit into the queue are counted and
//! reported.

mod entry;
mod file;
mod keep;
mod order;
mod recent;
mod records;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use codis_core::model::{ActionState, SlotMapping};
use codis_runtime::host;
use codis_runtime::metrics::Metrics;
use codis_topom::Change;
use codis_topom::dashboard::Recorded;
use prometheus_client::metrics::counter::Counter;
use tokio::sync::{Notify, watch};

use crate::base::counters::Counters;
use crate::base::failure::Traces;
use crate::term::state::Audit;
pub(crate) use codis_core::audit::Origin;
pub(crate) use entry::{Changed, Entry, Kind, Ordered, Outcome};
pub(crate) use keep::Persister;
pub(crate) use recent::{Of, RECENT_MAX};

/// The name of its lines in the log, by which operators filter them.
const LOG_TARGET: &str = "codis_dashboard::audit";
/// The most records of one entry that the daemon's log lists individually.
const LOGGED_MAX: usize = 8;

/// The audit log. Clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct AuditLog {
    inner: Arc<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    recent: Mutex<recent::Recent>,
    /// Acts that are not stored yet. `wake` signals a new one.
    waiting: Mutex<keep::Waiting>,
    wake: Notify,
    /// Whether the acts of earlier leaders have been read.
    read: watch::Sender<bool>,
    /// Requests in progress, with what each has done.
    calls: Mutex<BTreeMap<(Origin, String), Traces>>,
    repeats: Mutex<order::Repeats>,
    file: Option<file::Writer>,
    entries: Counter,
    lost: Counter,
}

impl AuditLog {
    /// Opens an audit log that also writes to the file at `path`, unless `path` is empty.
    ///
    /// # Errors
    /// The file cannot be created.
    pub(crate) fn open(path: &str, bytes_max: u64) -> std::io::Result<Self> {
        let lost = Counter::default();
        let file = match path {
            "" => None,
            path => Some(file::Writer::open(
                Path::new(path),
                bytes_max,
                lost.clone(),
            )?),
        };
        let inner = Inner {
            file,
            lost,
            ..Inner::default()
        };
        Ok(Self {
            inner: Arc::new(inner),
        })
    }

    /// Registers the log's counters with `metrics`.
    pub(crate) fn register(&self, metrics: &Metrics) {
        let (entries, lost) = (self.inner.entries.clone(), self.inner.lost.clone());
        metrics.register(|registry| {
            registry.register("audit_entries", "Entries of the audit log", entries);
            let help = "Entries of the audit log that were not written to its file";
            registry.register("audit_entries_lost", help, lost);
        });
    }

    /// Writes an entry.
    pub(crate) fn record(&self, entry: Entry) {
        log(&entry);
        self.inner.entries.inc();
        let line = serde_json::to_string(&entry).unwrap_or_default();
        let len = line.len();
        if Of::entry(&entry) == Of::Acts {
            held(&self.inner.waiting).push(&entry, &line);
            self.inner.wake.notify_one();
        }
        if let Some(file) = &self.inner.file {
            file.write(line);
        }
        held(&self.inner.recent).push(len, entry);
    }

    /// Returns the newest `n` entries, oldest first. Half of them are reserved for acts, however
    /// many steps there are.
    pub(crate) fn recent(&self, n: usize) -> Vec<Arc<Entry>> {
        held(&self.inner.recent).newest(n)
    }

    /// Returns the newest `n` acts or steps, oldest first.
    pub(crate) fn recent_of(&self, of: Of, n: usize) -> Vec<Arc<Entry>> {
        held(&self.inner.recent).newest_of(of, n)
    }

    /// Records a change of `records`, or the `failure` that prevented it.
    pub(crate) fn changed(
        &self,
        audit: &Audit,
        records: Vec<Changed>,
        took: Duration,
        failure: Option<&str>,
    ) {
        self.trace(audit, |traces| match failure {
            None => traces.has_stored = true,
            Some(_) => traces.may_have_stored = true,
        });
        self.record(Entry {
            kind: Kind::Change,
            records,
            ..ended(
                audit,
                took,
                failure.map_or(Outcome::Done, |cause| Outcome::Failed(cause.to_owned())),
            )
        });
    }

    /// Records the outcome of a commit, with one entry for each edit in it.
    pub(crate) fn recorded(&self, recorded: &Recorded, counters: &Counters) {
        let took = recorded.took;
        let mut cluster = recorded.before.clone();
        let mut edits = recorded.edits.iter().peekable();
        while let Some(edit) = edits.next() {
            let changes = &recorded.changes[edit.changes.clone()];
            let told = Changed::all(&cluster, changes);
            if edits.peek().is_some() {
                let cluster = Arc::make_mut(&mut cluster);
                changes.iter().for_each(|change| cluster.apply(change));
            }
            let is_news = self.is_news(&edit.audit, edit.error.as_deref());
            if is_news {
                self.changed(&edit.audit, told, took, edit.error.as_deref());
                log_migrations(recorded, changes);
            }
            counters.edit_seconds.observe(took.as_secs_f64());
            let Some(error) = &edit.error else {
                counters.edits.inc();
                continue;
            };
            counters.edits_failed.inc();
            let (who, what) = (&edit.audit.who, &edit.audit.what);
            let cause = recorded.failure.as_ref().map(|failure| &failure.cause);
            if is_news {
                tracing::error!(target: LOG_TARGET, %who, what, cause, "{error}");
            }
        }
    }

    /// Returns false for an edit that the dashboard retries by itself, and that has just failed in
    /// the same way.
    fn is_news(&self, audit: &Audit, failure: Option<&str>) -> bool {
        let outcome = failure.map_or(Outcome::Done, |it| Outcome::Failed(it.to_owned()));
        let (to, order) = ("coordinator".to_owned(), String::new());
        let key = (audit.what.clone(), Ordered { to, order });
        held(&self.inner.calls).contains_key(&(audit.who.clone(), audit.what.clone()))
            || held(&self.inner.repeats).is_news(Instant::now(), key, &outcome)
    }

    /// Updates the traces of a request, if that is in progress.
    fn trace(&self, audit: &Audit, update: impl FnOnce(&mut Traces)) {
        let key = (audit.who.clone(), audit.what.clone());
        if let Some(traces) = held(&self.inner.calls).get_mut(&key) {
            update(traces);
        }
    }

    /// Tracks a request until [`Call::end`].
    pub(crate) fn begin(&self, audit: Audit) -> Call {
        let key = (audit.who.clone(), audit.what.clone());
        held(&self.inner.calls).insert(key, Traces::default());
        Call {
            log: self.clone(),
            audit,
            begun: Instant::now(),
            ended: false,
        }
    }

    /// Waits, for a bounded time, until all entries are written to the file.
    pub(crate) fn flush(&self) {
        if let Some(file) = &self.inner.file {
            file.flush();
        }
    }
}

/// A request in progress. Dropping it before its end means that the client disconnected; work that
/// the request started may continue, and is recorded separately.
#[derive(Debug)]
pub(crate) struct Call {
    log: AuditLog,
    audit: Audit,
    begun: Instant,
    ended: bool,
}

impl Call {
    /// Returns what the request has done so far.
    pub(crate) fn traces(&self) -> Traces {
        let mut found = Traces::default();
        self.log.trace(&self.audit, |traces| found = *traces);
        found
    }

    /// Records the end of the request; `cause` is its error, if any. An error counts as a refusal
    /// if no change was recorded before it, and as a failure otherwise.
    pub(crate) fn end(mut self, cause: Option<String>) {
        let traces = self.taken();
        self.write(match cause {
            None => Outcome::Done,
            Some(cause) if !(traces.has_stored || traces.may_have_stored) => {
                Outcome::Refused(cause)
            }
            Some(cause) => Outcome::Failed(cause),
        });
    }

    /// Records the end of a request that has failed, but may have had an effect. The sentinels, for
    /// example, store a promotion under their own name.
    pub(crate) fn fail(mut self, cause: String) {
        self.taken();
        self.write(Outcome::Failed(cause));
    }

    /// Discards the request without an entry, because it matched no route.
    pub(crate) fn forget(mut self) {
        self.ended = true;
        self.taken();
    }

    fn write(&mut self, outcome: Outcome) {
        self.ended = true;
        let entry = ended(&self.audit, self.begun.elapsed(), outcome);
        self.log.record(entry);
    }

    /// Stops tracking the request, and returns its traces.
    fn taken(&self) -> Traces {
        let key = (self.audit.who.clone(), self.audit.what.clone());
        held(&self.log.inner.calls).remove(&key).unwrap_or_default()
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        if !self.ended {
            self.taken();
            let text = "the client disconnected before the answer".to_owned();
            self.write(Outcome::Failed(text));
        }
    }
}

/// Creates the entry of a call that has just ended.
fn ended(audit: &Audit, took: Duration, outcome: Outcome) -> Entry {
    Entry {
        at: host::now_rfc3339(),
        kind: Kind::Call,
        from: audit.who.clone(),
        what: audit.what.clone(),
        ordered: None,
        records: Vec::new(),
        records_left_out: 0,
        took_ms: u64::try_from(took.as_millis()).unwrap_or(u64::MAX),
        outcome,
    }
}

/// Writes an entry to the daemon's log.
fn log(entry: &Entry) {
    let (peer, origin) = (
        entry.from.peer.as_str(),
        entry.from.forwarded.as_deref().unwrap_or_default(),
    );
    let (what, took_ms) = (entry.what.as_str(), entry.took_ms);
    let user = entry.from.user.as_deref();
    for changed in entry.records.iter().take(LOGGED_MAX) {
        let (before, after) = (changed.before.to_string(), changed.after.to_string());
        let (record, epoch) = (changed.record.as_str(), changed.epoch);
        let outcome = entry.outcome.name();
        tracing::info!(
            target: LOG_TARGET,
            peer, origin, user, what, record, epoch, before, after, took_ms, outcome, "changed"
        );
    }
    let more = entry.records.len().saturating_sub(LOGGED_MAX);
    if more > 0 {
        tracing::info!(
            target: LOG_TARGET,
            peer,
            origin,
            user,
            what,
            more,
            took_ms,
            "changed more records"
        );
    }
    if entry.kind == Kind::Change {
        return;
    }
    let (to, order) = match &entry.ordered {
        Some(Ordered { to, order }) => (Some(to.as_str()), Some(order.as_str())),
        None => (None, None),
    };
    match &entry.outcome {
        Outcome::Done => {
            tracing::info!(target: LOG_TARGET, peer, origin, user, what, to, order, took_ms, "done")
        }
        Outcome::Refused(cause) => {
            tracing::info!(
                target: LOG_TARGET,
                peer, origin, user, what, to, order, took_ms, cause, "refused"
            );
        }
        Outcome::Failed(cause) => {
            tracing::warn!(
                target: LOG_TARGET,
                peer, origin, user, what, to, order, took_ms, cause, "failed"
            );
        }
    }
}

fn held<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Logs each migration that these changes of a commit complete. After a loss of the records,
/// operators find the owners by this line (`docs/reference/recovery.md`), so it must not change.
fn log_migrations(commit: &Recorded, changes: &[Change]) {
    // A failed commit may still take effect.
    let outcome = commit.failure.as_ref().map_or("stored", |_| "unknown");
    let is_finished = |slot: &SlotMapping| slot.action.state == ActionState::Finished;
    for change in changes {
        if let Change::PutSlot(slot) = change
            && is_finished(slot)
            && !commit.before.slot(slot.id).is_ok_and(is_finished)
        {
            let (from, to) = (slot.group_id, slot.action.target_id);
            tracing::info!(slot = slot.id, from, to, %outcome, "slot migrated");
        }
    }
}
