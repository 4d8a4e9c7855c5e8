//! Reports what would prevent a failover if the master died now.
//!
//! The rules that refuse a replica in a failover are evaluated continuously, so that an operator
//! learns of an obstacle before it matters. Brief conditions, such as a replica's restart, are not
//! reported.

use codis_core::api::Blocked;
use codis_core::time::Time;

use crate::core::Core;
use crate::link::Link;
use crate::master::Master;
use crate::master::course::Course;
use crate::master::obstacles::Change;
use crate::schedule::Who;
use crate::unfit::{self, Unfit};

/// The most obstacles in one report. Each replica may contribute one.
const REPORTED_MAX: usize = 8;

impl Master {
    /// Checks for obstacles, and reports when they appear or clear. Returns when to check again.
    pub(crate) fn check_obstacles(&mut self, core: &mut Core) -> Option<Time> {
        if core.stall.is_tilt() || self.course != Course::Idle {
            return None;
        }
        let found = self.find_obstacles(core);
        match self.obstacles.update(core.now, found) {
            Change::None => {}
            Change::PendingUntil(due) => return Some(due),
            Change::Cleared => self.emit_for(core, "-failover-blocked", &Who::Master),
            Change::Blocked => {
                let describe = |it: &Blocked| match it.server.as_str() {
                    "" => format!("{}: {}", it.reason, it.text),
                    server => format!("{}: {server}: {}", it.reason, it.text),
                };
                let all: Vec<String> = self.obstacles.reported().iter().map(describe).collect();
                let payload = format!("{} #{}", self.describe(&Who::Master), all.join("; "));
                self.emit(core, "+failover-blocked", payload);
            }
        }
        Some(core.now + core.timing.info_period)
    }

    /// Returns everything that would prevent a failover now. Replicas are listed only if none of
    /// them could be promoted.
    fn find_obstacles(&self, core: &Core) -> Vec<Blocked> {
        let mut found = Vec::from_iter(self.breach(core));
        found.extend(self.too_few_sentinels());
        let denied = core
            .link(self.server.node.link)
            .is_some_and(Link::is_denied);
        if denied {
            let unfit = Unfit::new(unfit::WRONG_PASSWORD, "it rejects the configured password");
            found.push(self.obstacle(self.server.node.shown.to_string(), unfit));
        }
        if self.replicas.is_empty() && !denied {
            let unfit = Unfit::new("no-replica", "no replica is known: add one");
            found.push(self.obstacle(String::new(), unfit));
        }
        let mut unfit = Vec::new();
        for replica in self.replicas.values() {
            match self.refusal(core, replica) {
                Some(why) => unfit.push(self.obstacle(replica.server.node.shown.to_string(), why)),
                None => return found,
            }
        }
        found.extend(unfit);
        found.truncate(REPORTED_MAX);
        found
    }

    fn too_few_sentinels(&self) -> Option<Blocked> {
        let (usable, voters) = (self.peers.usable_voters(), self.peers.voters());
        let needed = self.votes_needed();
        (usable < needed).then(|| {
            let text = format!(
                "{usable} of {voters} sentinels are up and {needed} must agree: start more, or \
                 correct the quorum"
            );
            self.obstacle(String::new(), Unfit::new("too-few-sentinels", text))
        })
    }

    fn obstacle(&self, server: String, unfit: Unfit) -> Blocked {
        let Unfit { word, mut text, .. } = unfit;
        let has_advice = word == unfit::NOT_IN_SYNC && self.policy().uses_set();
        if let Some(advice) = unfit::advice(word).filter(|_| !has_advice) {
            let user = self.settings.auth_user.as_deref().unwrap_or("default");
            let advice = advice
                .replace("<master>", &self.name)
                .replace("<auth-user>", user);
            text = format!("{text} ({advice})");
        }
        Blocked {
            reason: word.to_owned(),
            server,
            text,
        }
    }
}
