//! Detects writes that a master accepted while no sentinel could reach it.
//!
//! These writes are unknown at the failover. If the old master's process returns, its replication
//! stream is compared with its successor's before it is reconfigured, and the surplus is reported
//! as a loss. Hellos are part of the stream, so a surplus that they could explain is not reported.

use codis_core::addr::Addr;
use codis_core::history::Loss;

use crate::core::Core;
use crate::info::{Data, Role};
use crate::master::Master;
use crate::master::instance::Replica;
use crate::schedule::Who;

/// An upper bound on the size of one hello in a replication stream.
const HELLO_BYTES: u64 = 200;

impl Master {
    /// Returns true if such writes are reported. With `write_ack` they were never acknowledged, and
    /// with an in-sync set the loss is reported at the promotion.
    const fn reports_unreplicated(&self) -> bool {
        self.settings.write_ack == 0 && self.in_sync.set().is_none()
    }

    /// Returns true if a replica last reported the master role, and so must not be reconfigured
    /// before its current INFO has been compared.
    pub(crate) fn may_have_unreplicated(&self, addr: &Addr) -> bool {
        let info = self.replicas.get(addr).and_then(Replica::info);
        self.policy().measures_lag()
            && self.reports_unreplicated()
            && info.is_some_and(|info| info.role == Role::Master)
    }

    /// Reports the writes that a replaced master is about to discard.
    pub(crate) fn report_unreplicated(&self, core: &mut Core, addr: &Addr) {
        let loss = self.unreplicated(core, addr);
        if let Some(loss) = loss.filter(|_| self.reports_unreplicated()) {
            let (inst, master) = (self.describe(&Who::Master), &self.server.node.shown);
            let payload = format!("{inst} #{master} lacks {loss}");
            self.emit(core, "+failover-loss", payload);
            self.note_loss(core, loss);
        }
    }

    fn unreplicated(&self, core: &Core, addr: &Addr) -> Option<Loss> {
        let old = self.replicas.get(addr)?;
        let (had, has) = (&old.info()?.data, &self.server.info.as_ref()?.1.data);
        if had.history.is_empty() {
            return None;
        }
        let was_master = self.config.is_former(addr);
        let mut successors = [has].into_iter().chain(&old.successor);
        let shared = successors.find_map(|new| shared_offset(had, new, was_master));
        // Without a shared offset the size is unknown, but growth since the last INFO shows a loss.
        let from = match (shared, &old.server.deposed) {
            (Some(offset), _) => offset,
            (None, Some((_, last))) if was_master && last.history == had.history => last.offset,
            (None, None) if was_master => 0,
            (None, _) => return None,
        };
        let bytes = had.offset.saturating_sub(from);
        (bytes > self.hello_bytes(core, old)).then(|| Loss {
            bytes: shared.map(|_| bytes),
            keys: None,
        })
    }

    /// Returns the most bytes that hellos can have added to a replaced master's stream. If we never
    /// saw it as master, the period starts one down-after before we listed it as a replica.
    fn hello_bytes(&self, core: &Core, old: &Replica) -> u64 {
        let span = match &old.server.deposed {
            Some((heard, _)) => core.age(*heard),
            None => (core.age(old.follows_since)).saturating_add(self.settings.down_after),
        };
        let rounds = span.div_duration_f64(core.timing.publish_period).ceil() as u64;
        rounds.saturating_mul(HELLO_BYTES * self.peers.voters() as u64)
    }
}

/// Returns the offset up to which `new` has the stream of `old`; `None` if their histories are
/// unrelated.
fn shared_offset(old: &Data, new: &Data, was_master: bool) -> Option<u64> {
    if old.history == new.history_before {
        Some(new.offset_before)
    } else if old.history_before.is_empty() {
        None
    } else if old.history_before == new.history_before {
        // Both were promoted from one stream: `new` never synced with `old`.
        Some(old.offset_before.min(new.offset_before))
    } else {
        // `new` was master before `old`, and was elected again without ever following it.
        (was_master && old.history_before == new.history).then_some(old.offset_before)
    }
}
