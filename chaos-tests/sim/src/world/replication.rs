//! How replicas follow their masters: links change in steps, and each write is streamed a moment
//! after it was made. What is in flight when a replica is promoted never arrives.

use super::{Happening, World, log};
use crate::keyspace::Key;
use crate::node::{Life, Link, Transfer, Upstream};

impl World {
    /// One step of replication everywhere.
    pub(super) fn replicate(&mut self) {
        for node in 0..self.nodes.len() {
            let follows = self.nodes[node].node.follows.as_ref();
            let master = follows.and_then(|addr| self.node_at(addr));
            let (is_replica, master) = (follows.is_some(), master.filter(|it| *it != node));
            let master = master.map(|it| self.logged_in_at(node, it));
            let upstream = is_replica.then(|| self.upstream(node, master));
            let server = &mut self.nodes[node].node;
            let was_up = server.link_up();
            let transfer = server.step(self.now, upstream, &mut self.node_rng);
            if was_up != server.link_up() {
                log!(
                    self,
                    "n{} link {} {transfer:?}",
                    node + 1,
                    if was_up { "down" } else { "up" }
                );
            }
            match master.zip(transfer) {
                Some((master, Transfer::Snapshot)) => self.load_snapshot(node, master),
                Some((master, Transfer::Stream)) => {
                    let source = &self.nodes[master].node;
                    // A promotion and a new link can be in one step.
                    let offset = source.offset_before.min(source.offset);
                    self.stream_to(node, master, offset);
                }
                None => {}
            }
        }
        self.confirm_writes();
        self.poll_fsync();
        self.keep_checkpoints();
    }

    /// What a replica sees of its master; `None` is an address where no other server listens.
    fn upstream(&self, node: usize, master: Option<usize>) -> Upstream {
        let Some(other) = master else {
            return Upstream {
                hung_up: true,
                ..Upstream::default()
            };
        };
        let passes = self
            .net
            .connects(self.plan.node_host(node), self.plan.node_host(other));
        let (replica, master) = (&self.nodes[node].node, &self.nodes[other].node);
        Upstream {
            talks: passes && master.life == Life::Running,
            hung_up: passes && master.life == Life::Dead,
            serves: self.now >= master.loading_until
                && (master.is_master() || master.link_up())
                && !self.nodes[node].boot.is_revoked(),
            stream: master.stream,
            can_continue: !replica.link_up() && master.can_continue(replica),
            sync: self.plan.sync,
        }
    }

    fn load_snapshot(&mut self, node: usize, master: usize) {
        self.check_overwrite(node, master);
        if let Ok([replica, source]) = self.nodes.get_disjoint_mut([node, master]) {
            replica.node.load(self.now, &source.node);
            replica.node.confirmed = replica.node.offset;
            replica.boot.note_sync();
        }
        self.dirty = true;
    }

    fn catch_up(&mut self, node: usize, master: usize, offset: u64) {
        if let Ok([replica, source]) = self.nodes.get_disjoint_mut([node, master]) {
            replica.node.catch_up(self.now, &source.node, offset);
            replica.node.confirmed = replica.node.offset;
        }
    }

    /// Sets or deletes keys of a master, and streams the changes to its replicas.
    pub(super) fn change(&mut self, master: usize, key: Key, value: Option<u64>) {
        let server = &mut self.nodes[master].node;
        server.write(self.now, key, value);
        let offset = server.offset;
        let at = self.now + self.peer_rng.micros(100..5_000);
        self.queue.push(at, Happening::Stream { master, offset });
    }

    /// The stream of a master reaches the replicas that are connected. The others catch up later.
    pub(super) fn stream(&mut self, master: usize, offset: u64) {
        let source = &self.nodes[master].node;
        let offset = offset.min(source.offset);
        for node in self.nodes_of(source.group) {
            self.stream_to(node, master, offset);
        }
    }

    /// Streams to one replica, with the delay of its link if the group has an in-sync set.
    fn stream_to(&mut self, node: usize, master: usize, offset: u64) {
        let slow = |node| self.net.slow[self.plan.node_host(node)];
        let (delay, stream) = (slow(node) + slow(master), self.nodes[master].node.stream);
        if delay.is_zero() || !self.plan.has_sets() {
            return self.receive(node, master, (stream, offset));
        }
        let arrival = Happening::DistantStream {
            node,
            master,
            stream,
            offset,
        };
        self.queue.push(self.now + delay, arrival);
    }

    pub(super) fn receive(&mut self, node: usize, master: usize, (sent_on, offset): (u64, u64)) {
        let replica = &self.nodes[node].node;
        let is_attached = matches!(replica.link, Link::Up { stream, .. } if stream == sent_on);
        if is_attached
            && self.nodes[master].node.stream == sent_on
            && replica.life == Life::Running
            && self.upstream(node, Some(master)).talks
        {
            self.catch_up(node, master, offset);
        }
    }
}
