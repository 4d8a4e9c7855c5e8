//! The proof that a replica has all that its master had at some moment
//! (`docs/design/0027-keeping-members.md`).

use codis_core::time::Time;

use crate::core::Core;
use crate::ids::CommandId;
use crate::info::{Info, Role};
use crate::master::instance::Server;
use crate::rules::sets;

/// A probe in progress. Its owner requests the INFO replies, and checks the run ids.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Probe {
    pub(crate) began: Time,
    /// The last command before it began.
    after: CommandId,
    /// The master's offset, once it has reported.
    offset: Option<u64>,
}

impl Probe {
    pub(crate) const fn begin(core: &Core) -> Self {
        Self {
            began: core.now,
            after: core.out.last_command(),
            offset: None,
        }
    }

    /// Returns the master's last report since the probe began, if it serves as a master.
    pub(crate) fn report(self, master: &Server) -> Option<&Info> {
        let info = master.info_after(self.after);
        info.filter(|info| info.role == Role::Master && !info.loading)
    }

    /// Returns true if a server in any role has reported its loaded data since the probe began.
    pub(crate) fn is_answered(self, server: &Server) -> bool {
        server.info_after(self.after).is_some_and(|it| !it.loading)
    }

    /// Takes the offset to reach from the master's report, unless it already has one.
    pub(crate) fn read(&mut self, master: &Server) {
        self.offset = self.offset.or(self.report(master).map(|info| info.offset));
    }

    pub(crate) const fn awaits_master(self) -> bool {
        self.offset.is_none()
    }

    /// Returns true if a replica has applied the master's stream up to that offset.
    pub(crate) fn is_passed(self, master: &Server, replica: &Server) -> bool {
        let reports = self.report(master).zip(replica.info_after(self.after));
        reports.is_some_and(|(master, replica)| {
            let judge = |offset| sets::has_caught_up(replica.report(), master.report(), offset);
            applies_all(replica, master) && self.offset.is_some_and(|it| judge(it).is_empty())
        })
    }
}

/// Returns true if a replica receives a master's stream, and applies all of it.
pub(crate) fn replicates(replica: &Info, master: &Info) -> bool {
    sets::replicates(replica.report(), master.report()) && applies_all(replica, master)
}

fn applies_all(replica: &Info, master: &Info) -> bool {
    replica.abilities.defect(master.abilities).is_none()
}
