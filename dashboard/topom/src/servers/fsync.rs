//! Decides which replicas stop waiting for their disks (`docs/design/0060-who-syncs.md`).

use codis_core::fsync::{ALWAYS, RELAXED, SETTING, SKIPS_SETTING, Shown};
use codis_core::write_ack::WriteAck;

use crate::Cluster;

/// The value of `appendfsync` that a server should have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Goal {
    /// [`ALWAYS`].
    Restored,
    /// [`RELAXED`]. That is an order, and must pass the fence.
    Relaxed,
    /// The one that it has.
    Unchanged,
}

/// What the decision reads of a server's `INFO`.
#[derive(Clone, Copy, Debug)]
pub struct Server<'a> {
    /// `run_id`.
    pub run_id: &'a str,
    /// How it syncs.
    pub shown: Shown,
    /// It reports the master role.
    pub is_master: bool,
    /// Its link to a master is up.
    pub is_linked: bool,
}

impl<'a> Server<'a> {
    /// Reads the fields of `INFO`.
    pub fn read(field: impl Fn(&str) -> Option<&'a str>) -> Self {
        Self {
            run_id: field("run_id").unwrap_or_default(),
            is_master: field("role") == Some("master"),
            is_linked: field("master_link_status") == Some("up"),
            shown: Shown::read(field),
        }
    }
}

impl Goal {
    /// Returns the value to send to a server that has `value`.
    pub fn change(self, value: &str) -> Option<&'static str> {
        match self {
            Self::Restored if value != ALWAYS => Some(ALWAYS),
            Self::Relaxed if value == ALWAYS => Some(RELAXED),
            Self::Restored | Self::Relaxed | Self::Unchanged => None,
        }
    }
}

/// Returns the goal of the server at `addr`, in a cluster whose write mode is to be `mode`.
///
/// `restorable` has an entry for each sentinel on record: the value of its field
/// [`RESTORES_FIELD`](codis_core::fsync::RESTORES_FIELD), which is empty if it lacks that, or
/// `None` if it does not answer. Silence permits nothing, but it ends no permission either: the
/// loss of one sentinel would slow down all groups.
pub fn goal(
    cluster: &Cluster,
    mode: WriteAck,
    (addr, server): (&str, Server<'_>),
    restorable: &[Option<&str>],
) -> Goal {
    let Some((group, place)) = cluster.find_server(addr) else {
        return Goal::Unchanged;
    };
    let stored = cluster.server_settings().of_group(group.id);
    if !server.shown.is_supplied || stored.get(SETTING).is_some_and(|it| it != ALWAYS) {
        return Goal::Unchanged;
    }
    let lists = |ids: &&str| ids.split(',').any(|it| it == server.run_id);
    let may_be_relaxed = mode == WriteAck::Sync
        && cluster.fence().sync
        && cluster.has_sentinels()
        && !stored.contains_key(SETTING)
        && stored.get(SKIPS_SETTING).is_none_or(|it| it == "no")
        && !(place == 0 || server.is_master)
        && server.shown.syncs_at_once
        && restorable.iter().flatten().all(lists);
    let is_due =
        restorable.iter().all(Option::is_some) && server.is_linked && cluster.is_in_use(group.id);
    match (may_be_relaxed, is_due) {
        (false, _) => Goal::Restored,
        (true, true) => Goal::Relaxed,
        (true, false) => Goal::Unchanged,
    }
}

#[cfg(test)]
mod tests;
