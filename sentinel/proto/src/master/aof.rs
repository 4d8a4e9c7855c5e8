//! Compares a server's append-only files before and after its restart.
//!
//! Such files have no replication offset, and key counts do not show changed values. Files that
//! have become shorter or older are the only sign that the last writes are gone. The size shows the
//! smallest loss, and the time also holds across rewrites.

use std::time::Duration;

use crate::info::{Data, Info, Role};
use crate::rules::copies::{Files, TIME_SLACK};

/// Files that were written for longer than this after the last report may have been rewritten
/// unseen.
const UNSEEN_MAX: Duration = Duration::from_secs(10);

/// The kernel takes the times of files from a coarse clock.
const FILE_TIME_LAG: Duration = Duration::from_millis(20);

/// The append-only files of one server.
#[derive(Debug, Default)]
pub(crate) struct Aof {
    /// The run that has reported `bytes`.
    run_id: String,
    bytes: Option<u64>,
    /// The server's clock in that report.
    clock: Option<Duration>,
    /// The files were written at this time or later, by the server's clock.
    written_at: Option<Duration>,
    /// The bytes that it lost in the last restart; `None` if that is unknown, as after a rewrite
    /// since the last report.
    lost: Option<u64>,
    /// How much older the files became in the last restart. A sync resets it.
    setback: Duration,
    /// The ids and the offset of the data in them, by the last report that had any.
    data: Option<Data>,
    /// They were written long after the last report of the previous run.
    has_gap: bool,
    /// No rewrite was due at some time since its last possible full sync.
    has_stream: bool,
}

impl Aof {
    /// Records an INFO reply of the server.
    pub(crate) fn note(&mut self, info: &Info) {
        let may_sync = info.loading || (info.role == Role::Replica && !info.master_link_up);
        let is_same_run = self.run_id == info.run_id;
        self.has_stream = !may_sync && ((self.has_stream && is_same_run) || !info.rewrites_aof);
        if info.loading {
            if !is_same_run {
                (self.lost, self.setback) = (None, Duration::ZERO);
                self.written_at = self.written_at.max(info.loaded_files);
            }
            return;
        }
        let sizes = self.bytes.zip(info.aof_bytes);
        if !is_same_run {
            self.run_id.clone_from(&info.run_id);
            let times = self.clock.zip(info.rewritten_at);
            let is_rewritten = times.is_some_and(|(seen, at)| at + FILE_TIME_LAG >= seen);
            let sizes = sizes.filter(|_| !is_rewritten);
            self.lost = sizes.map(|(before, now)| before.saturating_sub(now));
            let times = self.written_at.zip(info.loaded_files);
            self.setback = times.map_or(Duration::ZERO, |(before, now)| before.saturating_sub(now));
            self.written_at = info.loaded_files;
            let times = self.clock.zip(info.loaded_files);
            self.has_gap = times.is_some_and(|(seen, written)| written > seen + UNSEEN_MAX);
        } else if sizes.is_some_and(|(before, now)| before != now) {
            self.written_at = self.clock;
        }
        // A replica that has restarted shows new ids until it syncs, but whole files still have the
        // data that it had before.
        let shows_no_stream = info.role == Role::Replica && info.master_link_down_ms < 0;
        if !shows_no_stream {
            self.data = Some(info.data.clone());
        } else if !self.is_whole() {
            self.data = None;
        }
        if info.master_link_up {
            self.setback = Duration::ZERO;
        }
        (self.bytes, self.clock) = (info.aof_bytes, info.clock);
    }

    /// Returns true if a rewrite in progress is routine, and not that after a full sync.
    pub(crate) const fn has_stream(&self) -> bool {
        self.has_stream
    }

    /// Returns the bytes that it is known to have lost in the last restart.
    pub(crate) fn shrinkage(&self) -> Option<u64> {
        self.lost.filter(|bytes| *bytes > 0)
    }

    /// Returns how far the last restart is known to have set the files back.
    pub(crate) fn setback(&self) -> Option<Duration> {
        Some(self.setback).filter(|setback| *setback > TIME_SLACK)
    }

    /// Returns true if the last restart is known to have lost writes.
    pub(crate) fn has_lost_writes(&self) -> bool {
        self.shrinkage().is_some() || self.setback().is_some()
    }

    /// Returns the position of its data in a replication stream, also after a restart.
    pub(crate) const fn data(&self) -> Option<&Data> {
        self.data.as_ref()
    }

    /// Returns true if only a loss explains shorter or older files. A rewrite shortens them too,
    /// and a sentinel that was cut off for long may have missed one.
    pub(crate) fn has_certain_loss(&self) -> bool {
        self.setback().is_some() || (self.shrinkage().is_some() && !self.has_gap)
    }

    /// Returns what the last restart has done to the files.
    pub(crate) fn files(&self) -> Files {
        match self.lost {
            _ if self.has_lost_writes() => Files::Cut(self.setback),
            Some(_) => Files::Whole,
            None => Files::Unknown,
        }
    }

    /// Returns true if the last restart is known to have kept all writes that were seen.
    pub(crate) fn is_whole(&self) -> bool {
        self.lost.is_some() && !self.has_lost_writes()
    }
}
