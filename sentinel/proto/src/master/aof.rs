//! Compares a server's append-only files before and after its restart.
//!
//! Files that have become shorter or older are a sign that the last writes are gone. The size shows
//! the smallest loss, and the time also holds across rewrites. Neither is a proof: a rewrite may be
//! unseen, and a clock may have been set.

use std::time::Duration;

use crate::info::{Data, Info, Role};
use crate::rules::files::{Files, Sizes, TIME_SLACK};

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
            let sizes = sizes.map(|bytes| Sizes {
                bytes,
                seen_at: self.clock,
                rewritten_at: info.rewritten_at,
                is_dated: info.loaded_files.is_some(),
            });
            self.lost = sizes.and_then(Sizes::lost);
            let times = self.written_at.zip(info.loaded_files);
            self.setback = times.map_or(Duration::ZERO, |(before, now)| before.saturating_sub(now));
            self.written_at = info.loaded_files;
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
        matches!(self.files(), Files::Cut(_))
    }

    /// Returns the position of its data in a replication stream, also after a restart.
    pub(crate) const fn data(&self) -> Option<&Data> {
        self.data.as_ref()
    }

    /// Returns what the last restart has done to the files.
    pub(crate) fn files(&self) -> Files {
        Files::of(self.lost, self.setback)
    }

    /// Returns true if the last restart is known to have kept all writes that were seen.
    pub(crate) fn is_whole(&self) -> bool {
        self.files() == Files::Whole
    }
}
