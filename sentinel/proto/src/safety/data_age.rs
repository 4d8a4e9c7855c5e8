//! For how long a replica has been without its master's data.
//!
//! It says how long its link has been down. One that started anew says that the link was never up,
//! which may mean that it is empty, or that it has all but the last moments from its own disk. The
//! sentinel remembers when the same data was last in step, and believes that.

use std::time::Duration;

use codis_core::time::Time;

use crate::core::Core;
use crate::info::{Data, Info, Role};
use crate::instance::{Replica, Server};
use crate::safety::restart::linked_at;
use crate::schedule::Who;

/// INFO has whole seconds: by so much others may seem to have been in step later.
const ROUNDED: Duration = Duration::from_secs(1);

/// What a replica lacks, in time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Behind {
    /// Its data is from this long ago.
    For(Duration),
    /// Nobody knows that it ever had the data of the master.
    Ever,
}

impl Server {
    /// It was master for as long as it answered: INFO may be older than that.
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
    /// How old the data of a replica is.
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
        // A former master may count from the last link that it had as a replica.
        let deposed = age(&self.server.deposed).map(|span| span.saturating_sub(ROUNDED));
        let span = told.into_iter().chain(deposed).min();
        span.map_or(Behind::Ever, Behind::For)
    }
}
