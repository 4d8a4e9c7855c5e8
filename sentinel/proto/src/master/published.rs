//! The topology record that was last published.

use codis_core::topology::Topology;

use crate::core::Core;
use crate::effect::Effect;

#[derive(Debug, Default)]
pub(crate) struct Published(Option<Topology>);

impl Published {
    /// Publishes `topology` if it differs in a way that subscribers act on. Offsets and ages are
    /// ignored, because they change constantly.
    pub(crate) fn update(&mut self, core: &mut Core, topology: Topology) {
        if self.0.as_ref().is_none_or(|last| !is_same(last, &topology)) {
            self.0 = Some(topology.clone());
            core.out.push(Effect::Topology(Box::new(topology)));
        }
    }
}

fn is_same(old: &Topology, new: &Topology) -> bool {
    let replicas = old.replicas.len() == new.replicas.len()
        && old.replicas.iter().zip(&new.replicas).all(|(a, b)| {
            (&a.addr, &a.run_id, a.priority) == (&b.addr, &b.run_id, b.priority)
                && a.flags == b.flags
                && a.link_up == b.link_up
        });
    let state = old.failover_state == new.failover_state && old.flags == new.flags;
    let master = old.epoch == new.epoch && old.master == new.master && old.run_id == new.run_id;
    let blocked = old.blocked.iter().map(|it| (&it.reason, &it.server));
    let rest = old.fence_epoch == new.fence_epoch
        && old.refused == new.refused
        && old.in_sync == new.in_sync
        && blocked.eq(new.blocked.iter().map(|it| (&it.reason, &it.server)));
    replicas && state && master && rest
}
