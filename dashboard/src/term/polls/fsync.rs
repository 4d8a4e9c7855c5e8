//! How the servers sync their writes.

use codis_core::fsync::Shown;
use codis_topom::Cluster;

use super::{Polls, held};

/// How one server syncs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fsync {
    /// It has each write on disk before it replies.
    Always,
    /// A dashboard has relaxed it.
    Relaxed,
    /// Its operator has chosen less.
    Weaker,
    /// It does not show the setting to a dashboard, so none relaxes it.
    Hidden,
}

impl Polls {
    pub(crate) fn set_fsync(&self, addr: &str, fsync: Fsync) {
        self.notes().fsync.insert(addr.to_owned(), fsync);
    }

    /// Returns true if a server's operator is known to let it reply before it has synced.
    pub(crate) fn is_unsynced(&self, addr: &str) -> bool {
        self.notes().fsync.get(addr) == Some(&Fsync::Weaker)
    }

    /// Returns true if a server that answers is still relaxed, or this term does not know yet.
    pub(crate) fn may_have_relaxed_server(&self, cluster: &Cluster) -> bool {
        let mut servers = cluster.groups().flat_map(|group| &group.servers);
        servers.any(|server| {
            let fsync = self.notes().fsync.get(&server.addr).copied();
            match (self.info(&server.addr), fsync) {
                (None, _) => !held(&self.servers).knows(&server.addr),
                (Some(info), None) => Shown::read(|it| info.field(it)).is_supplied,
                (Some(_), Some(fsync)) => fsync == Fsync::Relaxed,
            }
        })
    }
}
