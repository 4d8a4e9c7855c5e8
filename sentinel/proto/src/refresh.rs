//! Refreshes INFO before an operator's command is refused.
//!
//! The INFO of an idle server is up to ten seconds old. A replica may have been started, added or
//! synced since then, and a command that names it would be refused on stale data. The shell
//! therefore defers such a refusal, requests INFO from all servers, and retries the command when
//! they have replied.

use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::time::Time;

use crate::machine::{Machine, OrderError};
use crate::master::instance::Server;
use crate::schedule::Who;

/// The longest time that a refusal is deferred. A replica tries to connect to its master once per
/// second, and the master lists it only after that.
pub const HELD_MAX: Duration = Duration::from_millis(1500);

impl OrderError {
    /// Returns true if the error may be caused by stale INFO.
    pub const fn may_be_outdated(&self) -> bool {
        match self {
            Self::NoGoodReplica | Self::NoGoodPrimary | Self::BadCandidate { .. } => true,
            Self::NoSuchMaster
            | Self::DuplicateMaster
            | Self::Rejoining
            | Self::FailoverInProgress => false,
        }
    }
}

impl Machine {
    /// Requests INFO from the master and its replicas now, and polls faster for [`HELD_MAX`].
    pub fn refresh_info(&mut self, now: Time, name: &str) {
        self.enter(now);
        let id = self.names.get(name);
        if let Some(master) = id.and_then(|id| self.masters.get_mut(id)) {
            master.selection.refresh_until(self.core.now + HELD_MAX);
            let replicas = master.replicas.keys().cloned().map(Who::Replica);
            let servers: Vec<Who> = std::iter::once(Who::Master).chain(replicas).collect();
            for who in servers {
                master.ask_info_now(&mut self.core, &who);
            }
            master.touch_servers(&mut self.core);
        }
        self.settle();
    }

    /// Returns true if the master and the replica `to` (all replicas, without `to`) have each
    /// answered INFO after `since` or are S_DOWN.
    pub fn has_fresh_info(&self, name: &str, to: Option<&Addr>, since: Time) -> bool {
        let id = self.names.get(name);
        let Some(master) = id.and_then(|id| self.masters.get(id)) else {
            return true;
        };
        let is_fresh = |server: &Server| {
            let has_replied = server.info.as_ref().is_some_and(|(at, _)| *at > since);
            has_replied || server.node.s_down.is_some()
        };
        let of_replicas = match to {
            Some(addr) => {
                let replica = master.replicas.get(&master.known(&self.core, addr));
                replica.is_some_and(|it| is_fresh(&it.server))
            }
            None => {
                let mut all = master.replicas.values();
                !master.replicas.is_empty() && all.all(|it| is_fresh(&it.server))
            }
        };
        is_fresh(&master.server) && of_replicas
    }
}
