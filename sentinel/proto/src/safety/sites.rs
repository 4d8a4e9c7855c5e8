//! Distant replicas, which writes do not wait for (`docs/design/0053-standby-zones.md`).

use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::sites::MAY_BE_AHEAD;
use codis_core::time::Time;

use crate::core::Core;
use crate::failover::unfit::{self, Unfit};
use crate::ids::CommandId;
use crate::info::{Info, Role};
use crate::instance::Replica;
use crate::machine::Machine;
use crate::master::Master;
use crate::rules::policy::Evidence;
use crate::safety::restart::Aof;

impl Machine {
    /// Returns the run id of each replica whose age is known, with that age: it has each write that
    /// was acknowledged so long ago. `None` for a group without a standby.
    pub fn replica_ages(&self, now: Time, name: &str) -> Option<Vec<(String, Duration)>> {
        let master = self.masters.get(self.names.get(name)?)?;
        let age = |info: &Info| {
            let until = master.timeline.complete_until(info)?;
            Some((info.run_id.clone(), now.since(until)))
        };
        let reports = master.replicas.values().filter_map(Replica::info);
        (!master.settings.sites().is_empty()).then(|| reports.filter_map(age).collect())
    }
}

impl Master {
    fn site(&self, core: &Core, addr: &Addr) -> &str {
        let mut listed = self.settings.sites().iter();
        let found = listed.find(|(listed, _)| core.hosts.same(listed, addr));
        found.map_or("", |(_, site)| site)
    }

    /// Returns true if a replica is at another site than the master.
    pub(crate) fn is_distant(&self, core: &Core, replica: &Replica) -> bool {
        self.site(core, &replica.server.node.addr) != self.site(core, self.addr())
    }

    /// Returns true if a distant replica may have what the restarted master lacks. An operator must
    /// decide then.
    pub(crate) fn would_overwrite_standby(&self, core: &Core) -> bool {
        let mut replicas = self.replicas.values();
        replicas.any(|it| self.is_distant(core, it) && self.may_have_surplus(it))
    }

    /// Returns true if the master is parked, and so can wait for a distant replica that is silent
    /// or has priority 0.
    pub(crate) fn can_wait_for(&self, core: &Core, replica: &Replica) -> bool {
        self.awaits_opening() && self.is_distant(core, replica)
    }

    /// Returns true if the files of the restarted master have lost writes that a replica has.
    pub(crate) fn has_later_writes(&self, replica: &Replica) -> bool {
        self.has_writes_lost_by(&self.server.aof, replica)
    }

    /// Returns true if a replica has writes that another server's files have lost in its restart.
    fn has_writes_lost_by(&self, aof: &Aof, replica: &Replica) -> bool {
        let master = self.server.info.as_ref();
        let is_old_stream = |info: &&Info| {
            master.is_some_and(|(_, master)| master.data.history != info.data.history)
        };
        let info = replica.info().filter(is_old_stream);
        let lag = info.and_then(|it| self.timeline.lag(it));
        aof.has_lost_writes() && lag.is_some_and(|it| it <= aof.setback().unwrap_or_default())
    }

    /// Refuses a replica that would overwrite the later writes of a distant one. An operator must
    /// choose between the two.
    pub(crate) fn refusal_by_standby(&self, core: &Core, replica: &Replica) -> Option<Unfit> {
        let is_ahead = |standby: &&Replica| match self.evidence() {
            Evidence::Offsets => self.may_be_ahead(standby, replica),
            // An open master overwrites both within a second, so a refusal would only lose more.
            Evidence::Surplus => {
                self.awaits_opening()
                    && self.may_have_surplus(standby)
                    && self.has_more_surplus(standby, replica)
            }
            Evidence::Link => false,
        };
        let distant = self
            .replicas
            .values()
            .filter(|it| self.is_distant(core, it));
        let mut recorded = distant.filter(|it| !self.is_off_record(core, it));
        let addr = &recorded.find(is_ahead)?.server.node.shown;
        let text = format!(
            "the standby replica {addr} {MAY_BE_AHEAD}; only a forced promotion accepts the loss"
        );
        Some(Unfit::lossy(unfit::NEEDS_FORCE, text))
    }

    /// Returns true unless a standby has shown, since the loss of the master, that it has no more
    /// than a replica.
    fn may_be_ahead(&self, standby: &Replica, replica: &Replica) -> bool {
        let (server, since) = (&standby.server, self.server.node.s_down);
        let report = server.info.as_ref().filter(|(at, _)| Some(*at) >= since);
        let Some((_, info)) = report.filter(|_| server.node.s_down.is_none()) else {
            return true;
        };
        let is_same_stream =
            (replica.info()).is_some_and(|it| it.data.history == info.data.history);
        let offsets = self.stream_offset(standby).zip(self.stream_offset(replica));
        match offsets.filter(|_| is_same_stream) {
            Some((theirs, own)) => theirs > own,
            None => info.loading || info.data.keys != Some(0),
        }
    }

    /// Returns true if a standby may have more of the master's lost writes than a replica.
    fn has_more_surplus(&self, standby: &Replica, replica: &Replica) -> bool {
        let both = standby.info().zip(replica.info());
        if let Some((theirs, own)) = both.filter(|(a, b)| a.data.history == b.data.history) {
            return theirs.data.offset > own.data.offset;
        }
        self.in_sync.excludes(replica) || self.has_writes_lost_by(&replica.server.aof, standby)
    }

    /// Adds the master's reply to the command `id` to the timeline.
    pub(crate) fn note_position(&mut self, id: CommandId, info: &Info) {
        if self.settings.sites().is_empty() {
            return self.timeline.clear();
        }
        // A master that has restarted with less data may lack acknowledged writes.
        let has_writes = (self.in_sync.set()).is_some_and(|set| set.master == info.run_id);
        let is_serving = info.role == Role::Master && !info.loading && has_writes;
        let is_last_request = self.server.info_command == Some(id);
        if let Some(asked) = (self.server.info_sent).filter(|_| is_serving && is_last_request) {
            let replicas = self.replicas.values().filter_map(Replica::info);
            self.timeline.record(asked, &info.data, replicas);
        }
    }
}
