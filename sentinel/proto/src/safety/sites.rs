//! Distant replicas, which writes do not wait for (`docs/design/0053-standby-zones.md`).

mod ahead;

use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::time::Time;

use crate::core::Core;
use crate::ids::CommandId;
use crate::info::{Info, Role};
use crate::instance::Replica;
use crate::machine::Machine;
use crate::master::Master;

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
