//! A leader that cannot finish makes way for another sentinel.
//!
//! Its voters grant no leases, and would wait for it for seconds. A resignation ends only that
//! wait. The votes stay binding, and the order fence covers what the leader has already sent.

use codis_core::epoch::Epoch;

use crate::core::Core;
use crate::master::Master;
use crate::master::course::Next;
use crate::schedule::Key;

impl Master {
    /// Ends this leader's attempt, and lets its voters start the next election first.
    pub(crate) fn resign(&mut self, core: &mut Core) -> Next {
        self.release_voters(core, self.order_epoch());
        self.abort(core, "-failover-abort-slave-timeout");
        self.candidacy.note_resigned(core.now);
        Next::Again
    }

    /// Notifies the voters of `epoch` that no result follows.
    pub(crate) fn release_voters(&self, core: &mut Core, epoch: Epoch) {
        if self.uses_fence() {
            self.peers.send_resignation(core, &self.name, epoch);
        }
    }

    /// Stops waiting for the leader of `epoch`.
    pub(crate) fn note_resignation(&mut self, core: &mut Core, epoch: Epoch) {
        let is_awaited = self.votes.epoch() == epoch && epoch > self.config.epoch();
        if is_awaited && self.uses_fence() && self.failover().is_none() {
            self.votes.note_resignation();
            self.candidacy.stop_deferring();
            self.leases.cancel_confirmation();
            self.plan_confirmation(core);
            core.touch(Key::Master(self.id));
        }
    }
}
