//! The `appendfsync` of a server whose start has supplied it.

use codis_core::fsync::Shown;

use crate::moment::Moment;

/// Which of its writes a power cut can take.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Fsync {
    /// Since when it syncs only once a second.
    relaxed_at: Option<Moment>,
    /// A sync in the background covers the writes after the first time, and ends at the second.
    pending: (Moment, Moment),
    was_synced: bool,
}

impl Fsync {
    pub(crate) const fn is_relaxed(&self) -> bool {
        self.relaxed_at.is_some()
    }

    pub(crate) fn relax(&mut self, now: Moment) {
        self.relaxed_at = Some(self.exposed_after(now));
    }

    /// Syncs each further write. The earlier ones are on disk only at `synced_at`.
    pub(crate) fn restore(&mut self, synced_at: Moment) {
        if let Some(since) = self.relaxed_at.take() {
            self.pending = (since, synced_at);
        }
    }

    /// A start syncs the files, and supplies the value again.
    pub(crate) fn start(&mut self) {
        *self = Self {
            was_synced: !self.is_relaxed(),
            ..Self::default()
        };
    }

    /// Returns the time up to which all writes are certainly on disk.
    pub(crate) fn exposed_after(&self, now: Moment) -> Moment {
        let pending = (now < self.pending.1).then_some(self.pending.0);
        self.relaxed_at.or(pending).unwrap_or(now)
    }

    /// Returns what its `INFO` shows.
    pub(crate) fn shown(&self, now: Moment) -> Shown {
        Shown {
            is_supplied: true,
            syncs_at_once: true,
            is_pending: now < self.pending.1,
            was_synced: self.was_synced,
        }
    }
}
