//! Asking the servers of a master anew, before an operator's order is refused.
//!
//! INFO of a server of which nothing is expected is up to ten seconds old. A replica that was
//! started, added or brought into step since then is fit, and an order that names it would be
//! refused for what is no longer true. So the shell holds such a refusal back, has everybody asked,
//! and gives the order again when they have spoken.

use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::time::Time;

use crate::instance::Server;
use crate::machine::{Machine, OrderError};
use crate::schedule::Who;

/// How long a refusal is held back at most. A replica connects to its master once in a second, and
/// only then does the master tell of it.
pub const HELD_MAX: Duration = Duration::from_millis(1500);

impl OrderError {
    /// Whether it may rest on what servers said some time ago.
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
    /// Asks the master and its replicas for INFO, and again soon, up to [`HELD_MAX`].
    pub fn ask_anew(&mut self, now: Time, name: &str) {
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

    /// Whether the master, and the replica that is to be promoted (any, without `to`), have spoken
    /// after `since`, or cannot be heard.
    pub fn has_spoken(&self, name: &str, to: Option<&Addr>, since: Time) -> bool {
        let id = self.names.get(name);
        let Some(master) = id.and_then(|id| self.masters.get(id)) else {
            return true;
        };
        let spoke = |server: &Server| {
            let told = server.info.as_ref().is_some_and(|(at, _)| *at > since);
            told || server.node.s_down.is_some()
        };
        let of_replicas = match to {
            Some(addr) => {
                let replica = master.replicas.get(&master.known(&self.core, addr));
                replica.is_some_and(|it| spoke(&it.server))
            }
            None => {
                let mut all = master.replicas.values();
                !master.replicas.is_empty() && all.all(|it| spoke(&it.server))
            }
        };
        spoke(&master.server) && of_replicas
    }
}
