//! Compares the size of a server's append-only file before and after its restart.
//!
//! Such a file has no replication offset, and key counts do not show changed values. A file that
//! has become shorter is the only sign that the last writes are gone.

use crate::info::{Info, Role};

/// The append-only file of one server.
#[derive(Debug, Default)]
pub(crate) struct Aof {
    /// The run that has reported `bytes`.
    run_id: String,
    bytes: Option<u64>,
    /// The bytes that it lost in the last restart; `None` if that is unknown.
    lost: Option<u64>,
    /// No rewrite was due at some time since its last possible full sync.
    has_stream: bool,
}

impl Aof {
    /// Records an INFO reply of the server.
    pub(crate) fn note(&mut self, info: &Info) {
        let may_sync = info.loading || (info.role == Role::Replica && !info.master_link_up);
        let had_stream = self.has_stream && self.run_id == info.run_id;
        self.has_stream = !may_sync && (had_stream || !info.rewrites_aof);
        if info.loading {
            self.lost = self.lost.filter(|_| self.run_id == info.run_id);
            return;
        }
        if self.run_id != info.run_id {
            self.run_id.clone_from(&info.run_id);
            let sizes = self.bytes.zip(info.aof_bytes);
            self.lost = sizes.map(|(before, now)| before.saturating_sub(now));
        }
        self.bytes = info.aof_bytes;
    }

    /// Returns true if a rewrite in progress is routine, and not that after a full sync.
    pub(crate) const fn has_stream(&self) -> bool {
        self.has_stream
    }

    /// Returns the bytes that it lost in the last restart; `None` if that is unknown.
    pub(crate) const fn lost(&self) -> Option<u64> {
        self.lost
    }
}
