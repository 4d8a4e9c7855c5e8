//! Which replicas may replace a master that has lost data in a restart.

use codis_core::copies::{Doubt, Order};

use super::streams::follows_present_run;
use crate::core::Core;
use crate::master::Master;
use crate::master::instance::Replica;
use crate::unfit::{self, Unfit};

impl Master {
    /// Returns true if a replica passes the promotion checks that do not fluctuate. A standby
    /// replica does not, because only an operator promotes it.
    pub(crate) fn is_usable(&self, core: &Core, replica: &Replica) -> bool {
        Self::may_be_forced(core, replica)
            && (!self.is_distant(core, replica) || self.in_sync.is_member(replica))
    }

    /// Returns true if at least a forced promotion could choose a replica. A verdict for any other
    /// would keep the master down without a successor.
    pub(super) fn may_be_forced(core: &Core, replica: &Replica) -> bool {
        let node = &replica.server.node;
        let has_failed = replica.failed_until.is_some_and(|until| core.now < until);
        let is_barred = replica.info().is_some_and(|info| info.priority == 0);
        node.s_down.is_none() && core.link_is_up(node.link) && !has_failed && !is_barred
    }

    /// Refuses a replica that would not restore the data that the master has lost. The usual
    /// ranking could otherwise prefer one that has just copied the master, by its priority.
    pub(crate) fn refusal_by_data(&self, core: &Core, replica: &Replica) -> Option<Unfit> {
        self.restarts.lost_data()?;
        let (master, info) = self.restarted_data().zip(replica.info())?;
        let is_better = |other| self.shows_more(core, other) && self.is_usable(core, other);
        // The master has died again, and the better replica is gone. Any replica is then better
        // than no master.
        let is_silent = self.silence_deadline(core, &self.server.node) <= core.now;
        if is_silent && !self.replicas.values().any(is_better) {
            return None;
        }
        // The verdict may rest on the standby alone. It is then no reason to promote a replica that
        // has only missed deletions, which would lose far more than the master has.
        let is_lagged = self.order_of(core, replica) == Some(Order::Unknown(Doubt::Lagged));
        if is_lagged && self.awaited_standby(core).is_some() {
            let text = "it was not in sync; only a forced promotion accepts the loss";
            return Some(Unfit::lossy(unfit::NEEDS_FORCE, text));
        }
        let text = if follows_present_run(&master, &info.data) {
            "it has already synced with the restarted master"
        } else {
            "it has no more data than the restarted master"
        };
        (!self.shows_more(core, replica)).then(|| Unfit::new(unfit::OTHER, text))
    }

    /// Returns true if the promotion of a restarted member needs no report of a loss.
    ///
    /// With `appendfsync always`, a member had each write on its disk before that write was
    /// acknowledged. So it still has them all, unless its files are known to have been cut.
    pub(crate) fn has_acks_on_disk(&self, core: &Core, replica: &Replica) -> bool {
        self.settings.fsync_always
            && self.in_sync.set().is_some()
            && !self.in_sync.excludes(replica)
            && replica.info().is_some_and(|info| info.aof_bytes.is_some())
            && !(replica.server.aof.has_lost_writes() || self.lacks_checkpoints(replica))
            && self.restarts.lost_data().is_some()
            && self.shows_more(core, replica)
    }
}
