//! The companions of servers, and what a server shows of its files
//! (`docs/design/0065-checkpoints.md`).

use std::time::Duration;

use codis_core::identity::{Announcement, Checkpoint, ID_PREFIX, Reached};
use codis_sentinel_proto::info::Info;

use super::addresses::id_of;
use super::{Sabotage, World};
use crate::keyspace::Position;
use crate::moment::Moment;
use crate::net::Packet;
use crate::node::{Life, Link};

/// How often a master repeats its last checkpoint.
const REPEAT_EVERY: Duration = Duration::from_secs(5);
/// The chance that a sentinel stores its checkpoints in a step of replication, in permille.
const STORE_CHANCE: u32 = 20;
/// The time since 1970 at the start of a run.
const ORIGIN: Duration = Duration::from_secs(1_800_000_000);

/// The checkpoints on a disk, oldest first.
pub(super) type Stored = Vec<(Position, Reached)>;

/// The companion of one server.
#[derive(Debug, Default)]
pub(super) struct Companion {
    pub(super) stored: Stored,
    /// The position and the time of its last checkpoint as a master.
    led: Option<(Position, Moment)>,
    published_at: Moment,
    /// The checkpoints on their way to it, each with its stream and its offset.
    coming: Vec<(u64, u64, Checkpoint)>,
    /// What its start has found: the reach, the last write and the last rewrite.
    loaded: (Reached, Moment, Moment),
}

impl Companion {
    fn reached(&self) -> Reached {
        self.stored.last().map(|it| it.1).unwrap_or_default()
    }

    fn is_rewritten(&self, position: Position) -> bool {
        self.stored.last().is_some_and(|(at, _)| at.0 < position.0)
    }

    /// Returns the highest number that files have which end at `position`.
    pub(super) fn reach_at(stored: &Stored, position: Position) -> u64 {
        let covered = stored.iter().rfind(|(at, _)| *at <= position);
        covered.map_or(0, |(_, reached)| reached.reach)
    }

    fn store(&mut self, position: Position, checkpoint: Checkpoint) {
        self.stored
            .push((position, self.reached().then(checkpoint)));
    }
}

impl World {
    /// Returns a time by the clock of a server. Those of two servers differ by up to 20 s.
    fn wall_clock(&self, node: usize, at: Moment) -> Duration {
        let skew = Duration::from_secs(self.plan.seed / 4 * (node as u64 + 1) % 21);
        ORIGIN + skew + at.since(Moment::default())
    }

    /// A start drops the checkpoints that its files do not reach.
    pub(super) fn load_checkpoints(&mut self, node: usize) {
        let member = &mut self.nodes[node];
        let (keys, own) = (&member.node.keys, &mut member.companion);
        own.stored.retain(|(at, _)| *at <= keys.position());
        let reached = Reached {
            is_rewritten: own.is_rewritten(keys.position()),
            ..own.reached()
        };
        own.loaded = (reached, keys.written(), keys.rewritten());
        own.led = None;
    }

    /// Adds the sizes, the times and the checkpoints of a server's files to its `INFO`.
    pub(super) fn show_files(&self, node: usize, info: &mut Info) {
        if !self.plan.has_snapshots() {
            return;
        }
        let (reached, written, rewritten) = self.nodes[node].companion.loaded;
        info.aof_bytes = Some(self.nodes[node].node.keys.bytes());
        info.clock = Some(self.wall_clock(node, self.now));
        info.loaded_files = Some(self.wall_clock(node, written));
        info.rewritten_at = Some(self.wall_clock(node, rewritten));
        if self.sabotage == Sabotage::UnseenRewrites {
            (info.rewritten_at, info.fsync.was_synced) = (Some(ORIGIN), false);
        }
        if self.has_checkpoints() && !info.text.is_empty() {
            let names = Vec::from_iter(reached.names()).join("/");
            info.text += &format!("/{ID_PREFIX}{}/{names}", id_of(node));
        }
    }

    pub(super) fn has_checkpoints(&self) -> bool {
        let is_off = [Sabotage::NoCheckpoints, Sabotage::UnseenRewrites].contains(&self.sabotage);
        self.plan.has_snapshots() && !is_off
    }

    /// One step of all companions. Some sentinels store what they have received.
    pub(super) fn keep_checkpoints(&mut self) {
        if !self.has_checkpoints() {
            return;
        }
        for node in 0..self.nodes.len() {
            let server = &self.nodes[node].node;
            match server.life == Life::Running && self.now >= server.loading_until {
                true if server.is_master() => self.lead(node),
                true => self.follow(node),
                false => {}
            }
        }
        for process in &mut self.sentinels {
            let machine = process.brain.as_ref().and_then(|it| it.ours());
            if let Some(machine) = machine.filter(|_| self.shell_rng.chance(STORE_CHANCE)) {
                let all = machine.checkpoints();
                process.checkpoints = all.map(|(name, it)| (name.into(), it.clone())).collect();
            }
        }
    }

    fn lead(&mut self, node: usize) {
        let (now, clock) = (self.now, self.wall_clock(node, self.now));
        let member = &mut self.nodes[node];
        let (position, own) = (member.node.keys.position(), &mut member.companion);
        let is_new = own.led.is_none_or(|(then, at)| {
            position != then && (position.0 != then.0 || now.since(at) >= Checkpoint::PERIOD)
        });
        if is_new {
            let next = Checkpoint::after(id_of(node), own.reached().reach, clock);
            own.store(position, next);
            own.led = Some((position, now));
        }
        let is_due = is_new || now.since(own.published_at) >= REPEAT_EVERY;
        let Some(last) = own.reached().last.filter(|_| is_due) else {
            return;
        };
        let (stream, offset) = (member.node.stream, member.node.offset);
        for replica in &mut self.nodes {
            if replica.node.attached() == Some(stream) {
                replica.companion.coming.push((stream, offset, last));
            }
        }
        self.announce(node, last, node);
    }

    fn follow(&mut self, node: usize) {
        let member = &mut self.nodes[node];
        let (server, own) = (&member.node, &mut member.companion);
        own.led = None;
        own.coming.retain(|it| server.attached() == Some(it.0));
        let Link::Up { heard, .. } = server.link else {
            let is_due = self.now.since(own.published_at) >= Checkpoint::PERIOD;
            if let Some(last) = own.reached().last.filter(|_| is_due) {
                self.announce(node, last, node);
            }
            return;
        };
        let has_arrived = |it: &mut (_, u64, _)| heard == self.now && it.1 <= server.offset;
        let Some((.., last)) = own.coming.extract_if(.., has_arrived).last() else {
            return;
        };
        if own.reached().last != Some(last) || own.is_rewritten(server.keys.position()) {
            own.store(server.keys.position(), last);
        }
        self.announce(node, last, last.master.0 as usize - 1);
    }

    /// Delivers a checkpoint that was published at `origin` to the subscribers of `node`.
    fn announce(&mut self, node: usize, checkpoint: Checkpoint, origin: usize) {
        self.nodes[node].companion.published_at = self.now;
        let run_id = self.nodes[origin].node.run_id.clone();
        let packet = Packet::Checkpoint(Announcement { checkpoint, run_id });
        self.deliver_to_subscribers(&[self.plan.node_host(node)], &packet);
    }
}
