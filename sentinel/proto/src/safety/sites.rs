//! Distant replicas, which writes do not wait for (`docs/design/0053-standby-zones.md`).

use codis_core::addr::Addr;

use crate::core::Core;
use crate::ids::CommandId;
use crate::info::{Info, Role};
use crate::master::Master;
use crate::master::instance::Replica;

impl Master {
    fn site(&self, core: &Core, addr: &Addr) -> &str {
        let mut listed = self.settings.product_sites.iter();
        let found = listed.find(|(listed, _)| core.hosts.same(listed, addr));
        found.map_or("", |(_, site)| site)
    }

    /// Returns true if a replica is at another site than the master.
    pub(crate) fn is_distant(&self, core: &Core, replica: &Replica) -> bool {
        self.site(core, &replica.server.node.addr) != self.site(core, self.addr())
    }

    /// Adds the master's reply to the command `id` to the timeline.
    pub(crate) fn note_position(&mut self, id: CommandId, info: &Info) {
        if self.settings.product_sites.is_empty() {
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
