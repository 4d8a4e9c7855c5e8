//! Writes that were acknowledged because a replica has them: `proxy_write_ack = 1`.
//!
//! The rule is that a new master has all of them. Replicas lag, and one master of each group is
//! lost. No sentinel fails: a restarted one does not know the age of a former master's data, and a
//! failover that waits for stopped sentinels may refuse a replica as too old.

use codis_core::epoch::Epoch;

use super::{World, log};
use crate::check::Rule;
use crate::node::{Life, Link};
use crate::profile::Profile;

impl World {
    /// After a replication step, counts as acknowledged what a replica has, as long as a proxy may
    /// still write.
    pub(super) fn confirm_writes(&mut self) {
        if self.plan.profile != Profile::Acked {
            return;
        }
        for group in 0..self.plan.groups.len() {
            let epochs = (0..self.plan.proxies).filter_map(|proxy| self.writes_at(proxy, group));
            let masters = epochs.filter_map(|epoch| self.master_since(group, epoch));
            let confirmed = masters.filter_map(|master| self.replicated(master)).max();
            if let Some(confirmed) = confirmed {
                let before = self.confirmed.entry(group).or_default();
                *before = confirmed.max(*before);
            }
        }
    }

    /// The server that is master of a group since an epoch.
    fn master_since(&self, group: usize, epoch: Epoch) -> Option<usize> {
        if epoch == Epoch::ZERO {
            return self.nodes.iter().position(|it| it.node.group == group);
        }
        let master = self.safety.promoted(group, epoch)?;
        self.node_at(master)
    }

    /// Returns the offset up to which a replica also has the master's writes.
    fn replicated(&self, master: usize) -> Option<u64> {
        let master = &self.nodes[master].node;
        if master.life != Life::Running || !master.is_master() {
            return None;
        }
        let follows =
            |link: Link| matches!(link, Link::Up { stream, .. } if stream == master.stream);
        let replicas = self.nodes.iter().map(|it| &it.node);
        let replicas = replicas.filter(|it| it.life == Life::Running && follows(it.link));
        replicas.map(|it| it.offset).max()
    }

    /// Checks that a newly promoted server has all acknowledged writes.
    pub(super) fn check_acks(&mut self, node: usize) {
        let server = &self.nodes[node].node;
        let (group, has) = (server.group, server.offset);
        let confirmed = self.confirmed.get(&group).copied().unwrap_or(0);
        log!(
            self,
            "n{} is master at offset {has}, {confirmed} is acknowledged",
            node + 1
        );
        if has < confirmed {
            let name = &self.plan.groups[group].name;
            let text = format!(
                "n{} of {name} is promoted at offset {has}, but {confirmed} was acknowledged",
                node + 1
            );
            self.fail(Rule::LostWrite, text);
        }
    }
}
