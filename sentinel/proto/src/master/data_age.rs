//! Estimates how old a replica's data is.
//!
//! A replica reports how long its link has been down. After a restart it reports that the link was
//! never up, although it may be empty or may have loaded nearly everything from disk. In that case
//! the sentinel uses the time at which it last saw the same data in sync.

use std::time::Duration;

use codis_core::time::Time;

use crate::core::Core;
use crate::info::{Data, Info, Role, linked_at};
use crate::master::instance::{Replica, Server};
use crate::schedule::Who;

/// INFO reports whole seconds, so other replicas may appear up to this much more recent.
const ROUNDED: Duration = Duration::from_secs(1);

/// How far a replica is behind, in time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Behind {
    /// Its data is this old.
    For(Duration),
    /// It is not known to have ever had the master's data.
    Ever,
}

impl Server {
    /// Records that it was the master until its last valid PING reply, which may be later than its
    /// last INFO.
    pub(crate) fn was_master_until(&mut self, heard: Time) {
        let info = self.info.as_ref().map(|(_, info)| info);
        let info = info.filter(|info| info.role == Role::Master && !info.loading);
        self.deposed = info.map(|info| (heard, info.data.clone()));
    }

    /// Records when it last had the group's data: as the master, or as a replica with its link up.
    pub(crate) fn note_in_sync(&mut self, who: &Who, now: Time, info: &Info) {
        let at = match (who, info.role) {
            _ if info.loading => None,
            (Who::Master, Role::Master) => Some(now),
            (_, Role::Master) => None,
            (_, Role::Replica) => linked_at(now, info),
        };
        if let Some(at) = at {
            self.in_sync = Some((at, info.data.clone()));
        }
    }
}

impl Replica {
    /// Returns the age of the replica's data.
    pub(crate) fn behind(&self, core: &Core, info: &Info) -> Behind {
        let age = |known: &Option<(Time, Data)>| {
            let known = known.as_ref();
            let kept = known.filter(|(_, had)| had.is_kept_by(&info.data));
            kept.map(|(at, _)| core.age(*at))
        };
        let has_reported =
            info.role == Role::Master || info.master_link_up || info.master_link_down_ms >= 0;
        let told = if has_reported {
            let down = info.master_link_down_ms.max(0).unsigned_abs();
            Some(Duration::from_millis(down))
        } else {
            age(&self.server.in_sync)
        };
        // A former master may report the downtime of the last link that it had as a replica.
        let deposed = age(&self.server.deposed).map(|span| span.saturating_sub(ROUNDED));
        let span = told.into_iter().chain(deposed).min();
        span.map_or(Behind::Ever, Behind::For)
    }
}
