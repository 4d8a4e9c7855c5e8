//! A leader names a master only when that syncs each write (`docs/design/0060-who-syncs.md`).
//!
//! The dashboard relaxes replicas by an order. So the leader first closes the other orders, and
//! only then reads the setting and restores it.

use codis_core::time::Time;

use crate::core::Core;
use crate::fence::{Request, Response};
use crate::ids::CommandId;
use crate::master::Master;
use crate::master::instance::Server;
use crate::rules::fence;
use crate::schedule::Who;

impl Master {
    /// Returns the command after which this leader's readings of a server count.
    fn closed_at(&self, core: &Core, server: &Server) -> Option<CommandId> {
        let link = core.link(server.node.link)?;
        link.fence.closed_after(self.course.leading_epoch()?)
    }

    /// Returns true if the dashboard may have relaxed a server.
    fn may_be_relaxed(&self, server: &Server) -> bool {
        let shown = server.info.as_ref().map(|(_, info)| info.fsync);
        self.uses_fence() && shown.is_some_and(|it| it.is_supplied && it.syncs_at_once)
    }

    /// Returns true if a fenced server has its data on disk, and syncs each further write, as far
    /// as its operator wants that.
    pub(crate) fn is_restored(&self, core: &Core, server: &Server) -> bool {
        let closed = self.closed_at(core, server);
        let reading = closed.and_then(|after| server.fsync.reading_after(after));
        let restored = reading.filter(|(_, is_relaxed)| !is_relaxed);
        let report = restored.and_then(|(after, _)| server.info_after(after));
        let has_synced = report.is_some_and(|info| !info.fsync.is_pending);
        !self.may_be_relaxed(server) || fence::may_serve(has_synced).is_empty()
    }

    /// Like [`Self::is_restored`], and takes the next step towards that. Each reply causes another
    /// sweep.
    pub(crate) fn restore_fsync(&mut self, core: &mut Core, who: &Who) -> bool {
        let Some(server) = self.server_of(who) else {
            return false;
        };
        if self.is_restored(core, server) {
            return true;
        }
        let Some(closed) = self.closed_at(core, server) else {
            return false;
        };
        let request = match server.fsync.reading_after(closed) {
            None => Request::ReadFsync,
            // A promotion saves the settings itself.
            Some((_, true)) => Request::RestoreFsync {
                saves: *who == Who::Master,
            },
            Some((_, false)) => {
                if server.info_sent.is_none_or(|at| at < core.now) {
                    self.ask_info_unless_in_flight(core, who);
                }
                return false;
            }
        };
        let to = (self.id, server.node.link);
        if (self.server_mut(who)).is_some_and(|it| it.fsync.ask(core, to, request)) {
            self.ask_info_now(core, who);
        }
        false
    }

    /// Tests whether this sentinel could restore the setting at a server, if that is due.
    pub(crate) fn probe_fsync(&mut self, core: &mut Core, who: &Who) {
        let is_due = (self.server_of(who)).is_some_and(|it| self.may_be_relaxed(it));
        let id = self.id;
        if let Some(server) = self.server_mut(who).filter(|_| is_due) {
            let to = (id, server.node.link);
            server.fsync.probe_if_due(core, to, &server.run_id);
        }
    }

    /// Returns the run ids of the servers at which this sentinel, as a leader, would restore it.
    pub(crate) fn restorable(&self, core: &Core) -> Vec<&str> {
        let servers = self.replicas.values().map(|it| &it.server);
        let is_restorable = |it: &&Server| {
            self.may_be_relaxed(it)
                && it.fsync.is_restorable(&it.run_id)
                && it.node.supports_fence(core) == Some(true)
        };
        let servers = servers.filter(is_restorable);
        servers.map(|it| it.run_id.as_str()).collect()
    }

    pub(crate) fn note_fsync(&mut self, now: Time, id: CommandId, response: &Response) {
        let replicas = self.replicas.values_mut().map(|it| &mut it.server);
        for server in replicas.chain([&mut self.server]) {
            server.fsync.note_response(now, id, response);
        }
    }
}
