//! Whole copies of slots. How they are made is tested with real servers, by `codis-transfer`; here
//! each is there in one step.

use codis_core::records::Term;

use super::World;
use crate::topom::proxy::Key;
use crate::topom::sabotage::Sabotage;
use crate::topom::wire::{Node, ServerAnswer};

/// The term of who wrote, and the number of the call.
type Writer = (Option<Term>, u64);

impl World {
    /// Counts the keys of a slot, but for those that a dead process wrote late: these an operator
    /// deletes.
    pub(super) fn count(&self, node: Node, slot: u16) -> ServerAnswer {
        let keys = self.servers[&node].keys_of(slot);
        let found = keys.filter(|(key, _)| self.check.counts(**key)).count();
        ServerAnswer::Left(found as u64)
    }

    /// Deletes the keys of a slot.
    pub(super) fn sweep(&mut self, node: Node, slot: u16, writer: Writer) -> ServerAnswer {
        if !self.may_write(node, slot, writer) {
            return ServerAnswer::Failed;
        }
        for key in self.keys_at(node, slot) {
            self.change(node, key, None);
        }
        if self.replicate(node) {
            ServerAnswer::Done
        } else {
            ServerAnswer::Failed
        }
    }

    /// Has a server have the keys of a slot that another one has.
    pub(super) fn copy(
        &mut self,
        node: Node,
        target: Node,
        slot: u16,
        writer: Writer,
        is_complete: bool,
    ) -> ServerAnswer {
        let is_cut = self.net.is_cut(self.now, target);
        if is_cut || self.servers[&node].master.is_some() || !self.may_write(target, slot, writer) {
            return ServerAnswer::Failed;
        }
        let keys = self.keys_at(node, slot);
        for key in self.keys_at(target, slot) {
            if !keys.contains(&key) {
                self.change(target, key, None);
            }
        }
        for key in keys {
            let value = self.servers[&node].keys.get(&key).copied();
            if self.servers[&target].keys.get(&key).copied() != value {
                self.stats.moved += 1;
                self.change(target, key, value);
            }
        }
        if is_complete && self.sabotage == Sabotage::EarlySweep {
            self.sweep(node, slot, writer);
        }
        if is_complete && !self.replicate(target) {
            return ServerAnswer::Failed;
        }
        ServerAnswer::Done
    }

    fn keys_at(&self, node: Node, slot: u16) -> Vec<Key> {
        let server = self.servers.get(&node).into_iter();
        let keys = server.flat_map(|server| server.keys_of(slot));
        keys.map(|(key, _)| *key).collect()
    }

    /// Whether a master takes copies of a writer: those before the last one are cut off.
    fn may_write(&mut self, node: Node, slot: u16, writer: Writer) -> bool {
        let Some(server) = self.servers.get_mut(&node) else {
            return false;
        };
        let last = server.copied.get(&slot).copied().unwrap_or_default();
        if server.stopped.is_some() || server.master.is_some() || writer < last {
            return false;
        }
        server.copied.insert(slot, writer);
        true
    }

    /// Has the replicas of a master take in all that is on its way; false when one cannot.
    fn replicate(&mut self, master: Node) -> bool {
        let follows = |(at, it): (&Node, &super::Server)| {
            (it.master == Some(master) && it.linked).then_some(*at)
        };
        let replicas: Vec<Node> = self.servers.iter().filter_map(follows).collect();
        for replica in replicas {
            let is_cut = self.net.is_cut(self.now, replica) || self.net.is_cut(self.now, master);
            let Some(server) = self.servers.get_mut(&replica) else {
                continue;
            };
            if server.stopped.is_some() || is_cut {
                return false;
            }
            for (at, ..) in &mut server.inbox {
                *at = self.now;
            }
            self.settle(replica);
        }
        true
    }
}
