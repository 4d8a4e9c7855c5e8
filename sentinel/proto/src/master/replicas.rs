//! The replicas of a master.

use std::collections::BTreeMap;
use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::time::Time;

use crate::core::Core;
use crate::info::{Info, Role, linked_at};
use crate::master::config::Config;
use crate::master::instance::{Reconf, Replica};

/// How long a replica is skipped after its promotion has failed.
const SKIP_AFTER_FAILURE: Duration = Duration::from_secs(5);

/// The known replicas, by address.
#[derive(Debug, Default)]
pub(crate) struct Replicas(BTreeMap<Addr, Replica>);

impl Replicas {
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn contains(&self, addr: &Addr) -> bool {
        self.0.contains_key(addr)
    }

    pub(crate) fn get(&self, addr: &Addr) -> Option<&Replica> {
        self.0.get(addr)
    }

    pub(crate) fn get_mut(&mut self, addr: &Addr) -> Option<&mut Replica> {
        self.0.get_mut(addr)
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &Addr> {
        self.0.keys()
    }

    /// Returns a copy of the addresses, for loops that change the master.
    pub(crate) fn addrs(&self) -> Vec<Addr> {
        self.keys().cloned().collect()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&Addr, &Replica)> {
        self.0.iter()
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &Replica> {
        self.0.values()
    }

    pub(crate) fn values_mut(&mut self) -> impl Iterator<Item = &mut Replica> {
        self.0.values_mut()
    }

    pub(crate) fn add(&mut self, addr: Addr, replica: Replica) {
        self.0.insert(addr, replica);
    }

    pub(crate) fn remove(&mut self, addr: &Addr) -> Option<Replica> {
        self.0.remove(addr)
    }

    /// Returns the address under which `addr` is already known as a replica or as `master`, or else
    /// `addr` itself.
    pub(crate) fn known(&self, core: &Core, master: &Addr, addr: &Addr) -> Addr {
        if self.contains(addr) {
            return addr.clone();
        }
        let mut all = std::iter::once(master).chain(self.keys());
        let known = all.find(|known| core.hosts.same(known, addr));
        known.unwrap_or(addr).clone()
    }

    /// Returns true if every reachable replica has answered INFO since `since`.
    pub(crate) fn are_fresh(&self, core: &Core, since: Time) -> bool {
        self.values().map(|replica| &replica.server).all(|server| {
            let is_reachable = core.link_is_up(server.node.link) && server.node.s_down.is_none();
            !is_reachable || server.info.as_ref().is_some_and(|(at, _)| *at >= since)
        })
    }

    /// Returns true if a replica other than `replica` may have keys.
    pub(crate) fn have_keys_besides(&self, replica: &Replica) -> bool {
        self.iter()
            .filter(|(addr, _)| **addr != replica.server.node.addr)
            .filter_map(|(_, other)| other.info())
            .any(|info| info.data.keys != Some(0))
    }

    /// Returns the number of replicas whose reconfiguration is in progress.
    pub(crate) fn reconfiguring(&self) -> usize {
        let is_busy = |replica: &&Replica| match replica.reconf {
            Reconf::Sent(_) | Reconf::InProgress(_) => true,
            Reconf::Waiting | Reconf::Done | Reconf::Exempt => false,
        };
        self.values().filter(is_busy).count()
    }

    /// Skips a replica in the next failovers, because its promotion has failed.
    pub(crate) fn note_failed_promotion(&mut self, now: Time, addr: &Addr) {
        if let Some(replica) = self.get_mut(addr) {
            replica.failed_until = Some(now + SKIP_AFTER_FAILURE);
            replica.failed_with = None;
        }
    }

    /// Records whether `info` shows progress since a replica's last report.
    pub(crate) fn note_progress(&mut self, now: Time, addr: &Addr, info: &Info) {
        let is_before = |old: &Info| old.offset < info.offset || old.received < info.received;
        if let Some(replica) = self.get_mut(addr)
            && replica.info().is_some_and(is_before)
        {
            replica.advanced_at = now;
        }
    }

    /// Keeps a replica's last report about its data if `info` shows another replication history.
    pub(crate) fn keep_data(&mut self, addr: &Addr, info: &Info) {
        if let Some(replica) = self.get_mut(addr)
            && let Some((at, old)) = &replica.server.info
            && !old.loading
            && (info.loading || info.data.history != old.data.history)
        {
            replica.data_before = linked_at(*at, old).map(|at| (at, old.data.clone()));
        }
    }

    /// Keeps the first INFO of a new master for the masters that it replaced. A restart or another
    /// failover erases the offset at which their streams diverge.
    pub(crate) fn note_successor(&mut self, config: &Config, info: &Info) {
        if info.role == Role::Master && !info.loading {
            for (_, replica) in self.0.iter_mut().filter(|(addr, _)| config.is_former(addr)) {
                replica.successor.get_or_insert_with(|| info.data.clone());
            }
        }
    }
}
