//! Removes replicas and sentinels that have been unreachable for longer than `forget-after`.
//!
//! A replica is forgotten when the master is up and no longer lists it. Forgetting a sentinel
//! lowers the number of votes that elect a leader, so stricter rules apply: only one at a time,
//! only while a majority of all voters (including the lost ones) is reachable, and only while no
//! failover may be in progress.
//!
//! A forgotten sentinel that returns is readmitted under the same rules, and gets no vote until
//! then. Otherwise a minority that was partitioned for long could elect a leader with the votes of
//! sentinels that had continued without it. See `docs/design/0002-forgetting-peers.md` for the
//! reasoning and the operator's part.

use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::time::Time;

use crate::core::Core;
use crate::ids::SentinelId;
use crate::info::Role;
use crate::master::Master;
use crate::master::course::Course;
use crate::schedule::{Who, sooner};

/// The minimum time between two changes of the voters, so that all sentinels can apply the first.
const VOTERS_PAUSE: Duration = Duration::from_secs(10);
/// The retry interval for an instance that is due but may not be forgotten yet.
const RECHECK_PERIOD: Duration = Duration::from_secs(1);

impl Master {
    /// Forgets the instances that have been gone for too long. Returns when to check again.
    pub(crate) fn forget_gone(&mut self, core: &mut Core) -> Option<Time> {
        let has_names = self.settings.product_ids.names().next().is_some();
        if (self.settings.forget_after.is_zero() && !has_names) || core.stall.is_tilt() {
            return None;
        }
        let mut next = None;
        for who in self.instances() {
            let Some(at) = self.gone_at(core, &who) else {
                continue;
            };
            let due = at <= core.now;
            let again = core.now + RECHECK_PERIOD;
            if due && self.may_forget(core, &who) {
                self.forget_instance(core, &who);
            } else {
                next = sooner(next, Some(if due { again } else { at }));
            }
        }
        next
    }

    /// Returns when an instance will have been silent for forget-after. For a sentinel, hellos
    /// count as well as PING replies.
    fn gone_at(&self, core: &Core, who: &Who) -> Option<Time> {
        let after = match self.is_former_address(core, who) {
            true => self.settings.down_after,
            false => Some(self.settings.forget_after).filter(|it| !it.is_zero())?,
        };
        let silent = core.real(self.node(who)?.silent_since(core) + after);
        match who {
            Who::Master => None,
            Who::Replica(_) => Some(silent),
            Who::Peer(id) => {
                let hello = self.peers.get(id)?.last_hello_at().map(|at| at + after);
                Some(hello.map_or(silent, |hello| hello.max(silent)))
            }
        }
    }

    /// Returns true for an IP address that no server on record has, in a group that is recorded by
    /// name. The master listed it just before its server moved.
    fn is_former_address(&self, core: &Core, who: &Who) -> bool {
        let (Who::Replica(addr), roster) = (who, &self.settings.product_ids) else {
            return false;
        };
        let is_member = |it| self.in_sync.is_member(it);
        roster.is_complete()
            && roster.names().next().is_some()
            && !core.hosts.is_pinned(addr.host())
            && !self.is_recorded(core, who)
            && !self.replicas.get(addr).is_some_and(is_member)
    }

    fn may_forget(&self, core: &Core, who: &Who) -> bool {
        let down = self.node(who).is_some_and(|node| node.s_down.is_some());
        let may = match who {
            Who::Master => false,
            Who::Replica(addr) => !self.is_listed(core, addr) && !self.is_recorded(core, who),
            Who::Peer(_) => {
                let enough = self.peers.voters() > self.quorum as usize;
                enough && self.may_change_voters(core)
            }
        };
        down && may && self.is_calm(core)
    }

    /// Returns true if the master is up and, as far as we know, no failover is in progress.
    fn is_calm(&self, core: &Core) -> bool {
        let lives = self.server.node.s_down.is_none() && !self.o_down.is_down();
        lives && self.course == Course::Idle && !self.expects_switch(core)
    }

    /// Returns true unless a recent INFO of the master shows that it no longer has this replica.
    fn is_listed(&self, core: &Core, addr: &Addr) -> bool {
        let fresh = 2 * core.timing.info_period;
        let server = &self.server;
        let info = server.info.as_ref().map(|(_, info)| info);
        let denies =
            info.is_some_and(|info| info.role == Role::Master && !info.replicas.contains(addr));
        let fresh = server.info_age(core).is_some_and(|age| age < fresh);
        !(denies && fresh)
    }

    /// Returns true if a voter may be removed or readmitted: a majority of the current voters is
    /// reachable, and they have had time to apply the previous change.
    fn may_change_voters(&self, core: &Core) -> bool {
        let pause = self.settings.forget_after.min(VOTERS_PAUSE);
        self.peers.reachable_voters(core) >= self.majority()
            && self.peers.is_stable_for(core.now, pause)
            && !core.disk.refuses()
    }

    fn forget_instance(&mut self, core: &mut Core, who: &Who) {
        let event = match who {
            Who::Master => return,
            Who::Replica(_) => "-slave",
            Who::Peer(id) => {
                self.peers.mark_forgotten(core.now, id);
                "-sentinel"
            }
        };
        self.emit_for(core, event, who);
        self.forget(core, who);
        core.disk.want();
    }

    /// Returns true if the sender of a hello may become a voter. A forgotten sentinel is readmitted
    /// only if a majority is reachable and no failover is in progress.
    pub(crate) fn admits(&mut self, core: &mut Core, id: &SentinelId) -> bool {
        if !self.peers.forgotten().contains(id) {
            return true;
        }
        let may = self.is_calm(core) && self.may_change_voters(core);
        if may {
            self.peers.readmit(core.now, id);
        }
        may
    }
}
