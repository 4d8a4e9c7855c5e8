//! How the servers sync their writes.

use super::Polls;

/// How one server syncs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fsync {
    /// It has each write on disk before it replies.
    Always,
    /// A dashboard has relaxed it.
    Relaxed,
    /// Its operator has chosen less.
    Weaker,
}

impl Polls {
    pub(crate) fn set_fsync(&self, addr: &str, fsync: Fsync) {
        self.notes().fsync.insert(addr.to_owned(), fsync);
    }

    /// Returns true if a server's operator is known to let it reply before it has synced.
    pub(crate) fn is_unsynced(&self, addr: &str) -> bool {
        self.notes().fsync.get(addr) == Some(&Fsync::Weaker)
    }

    /// Returns true if a server that answers is still relaxed.
    pub(crate) fn has_relaxed_server(&self) -> bool {
        let all = self.notes().fsync.clone();
        all.iter()
            .any(|(addr, fsync)| *fsync == Fsync::Relaxed && self.info(addr).is_some())
    }
}
