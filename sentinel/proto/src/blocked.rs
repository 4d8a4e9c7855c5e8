//! What would leave a name without a master if its master died now.
//!
//! The rules that refuse a replica in a failover are applied all the time, so that an operator
//! learns of an obstacle while there is no hurry. What lasts for a moment, as when a replica
//! restarts, is not told.

use std::time::Duration;

use codis_core::api::Blocked;
use codis_core::time::Time;

use crate::core::Core;
use crate::failover::Course;
use crate::link::Link;
use crate::master::Master;
use crate::schedule::Who;
use crate::unfit::{self, Unfit};

/// An obstacle that lasts this long is told.
const TOLD_AFTER: Duration = Duration::from_secs(5);
/// Obstacles that are told at once: each of many replicas may have its own.
const TOLD_MAX: usize = 8;

/// The obstacles of a master.
#[derive(Default, Debug)]
pub(crate) struct Obstacles {
    since: Option<Time>,
    /// What is told; empty before its time.
    pub(crate) told: Vec<Blocked>,
}

impl Master {
    /// Looks for obstacles, reports them and their end. When to look again.
    pub(crate) fn judge_blocked(&mut self, core: &mut Core) -> Option<Time> {
        if core.stall.is_tilt() || self.course != Course::Idle {
            return None;
        }
        let again = core.now + core.timing.info_period;
        let found = self.obstacles(core);
        if found.is_empty() {
            let obstacles = std::mem::take(&mut self.obstacles);
            if !obstacles.told.is_empty() {
                self.tell_of(core, "-failover-blocked", &Who::Master);
            }
            return Some(again);
        }
        let due = *self.obstacles.since.get_or_insert(core.now) + TOLD_AFTER;
        if core.now < due {
            return Some(due);
        }
        let is_news = self.obstacles.told.is_empty();
        self.obstacles.told = found;
        if is_news {
            let each = self
                .obstacles
                .told
                .iter()
                .map(|it| match it.server.as_str() {
                    "" => format!("{}: {}", it.reason, it.text),
                    server => format!("{}: {server}: {}", it.reason, it.text),
                });
            let all: Vec<String> = each.collect();
            let payload = format!("{} #{}", self.inst(&Who::Master), all.join("; "));
            self.tell(core, "+failover-blocked", payload);
        }
        Some(again)
    }

    /// All that would prevent a failover now; nothing when one replica could be promoted.
    fn obstacles(&self, core: &Core) -> Vec<Blocked> {
        let mut found = Vec::new();
        found.extend(self.too_few_sentinels());
        let denied = core
            .link(self.server.node.link)
            .is_some_and(Link::is_denied);
        if denied {
            let unfit = Unfit::new(unfit::WRONG_PASSWORD, "it rejects the configured password");
            found.push(self.told(self.server.node.shown.to_string(), unfit));
        }
        if self.replicas.is_empty() && !denied {
            let unfit = Unfit::new("no-replica", "no replica is known: add one");
            found.push(self.told(String::new(), unfit));
        }
        let mut unfit = Vec::new();
        for replica in self.replicas.values() {
            match self.refusal(core, replica) {
                Some(why) => unfit.push(self.told(replica.server.node.shown.to_string(), why)),
                None => return found,
            }
        }
        found.extend(unfit);
        found.truncate(TOLD_MAX);
        found
    }

    fn too_few_sentinels(&self) -> Option<Blocked> {
        let up = self
            .peers
            .values()
            .filter(|peer| peer.node.s_down.is_none());
        let (usable, voters, needed) = (up.count() + 1, self.voters(), self.votes_needed());
        (usable < needed).then(|| {
            let text = format!(
                "{usable} of {voters} sentinels are up and {needed} must agree: start more, or \
                 correct the quorum"
            );
            self.told(String::new(), Unfit::new("too-few-sentinels", text))
        })
    }

    fn told(&self, server: String, unfit: Unfit) -> Blocked {
        let Unfit { word, mut text, .. } = unfit;
        if let Some(advice) = unfit::advice(word) {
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
