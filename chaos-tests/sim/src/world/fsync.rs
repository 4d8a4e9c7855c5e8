//! Masters that sync each write, and relaxed replicas (`docs/design/0060-who-syncs.md`).

use codis_sentinel_proto::fence::{Request, Response};

use super::{Happening, Sabotage, World, log};
use crate::check::Rule;
use crate::dashboard::{FsyncPoll, Input};
use crate::fault::Fault;
use crate::node::Life;
use crate::plan::SITES;

/// The chance of a poll in each step of replication, in permille.
const POLL_CHANCE: u32 = 200;

impl World {
    /// The leading dashboard polls some servers, and the sentinels about them.
    pub(super) fn poll_fsync(&mut self) {
        let Some(board) = self.leader().filter(|_| self.plan.syncs()) else {
            return;
        };
        let from = self.plan.board_host(board);
        for node in 0..self.nodes.len() {
            let server = &self.nodes[node].node;
            let answers =
                server.life == Life::Running && self.net.connects(from, self.plan.node_host(node));
            let Some(fsync) = server.fsync.filter(|_| answers) else {
                continue;
            };
            let mut poll = FsyncPoll {
                server: self.server(node),
                run_id: server.run_id.clone(),
                shown: fsync.shown(self.now),
                is_master: server.is_master(),
                is_linked: server.link_up(),
                is_relaxed: fsync.is_relaxed(),
                restorable: Vec::new(),
            };
            let name = self.plan.groups[server.group].name.clone();
            for who in 0..self.sentinels.len() {
                let is_reached = self.net.connects(from, who);
                let machine = self.machine_mut(who).filter(|_| is_reached);
                let ids = machine.map(|it| it.restorable(&name).join(","));
                poll.restorable.push(ids);
            }
            if self.fault_rng.chance(POLL_CHANCE) {
                self.reach_board(board, self.boards[board].life, Input::Fsync(poll));
            }
        }
    }

    /// A server executes `CONFIG SET appendfsync`.
    pub(super) fn set_fsync(&mut self, node: usize, relaxes: bool) {
        let (now, delay) = (self.now, self.fault_rng.millis(0..60));
        log!(self, "n{} gets appendfsync; relaxed: {relaxes}", node + 1);
        match &mut self.nodes[node].node.fsync {
            Some(fsync) if relaxes => fsync.relax(now),
            Some(fsync) => fsync.restore(now + delay),
            None => {}
        }
    }

    /// A server answers a sentinel's request about that setting.
    pub(super) fn fsync_response(&mut self, node: usize, request: &Request) -> Response {
        let is_relaxed = self.nodes[node]
            .node
            .fsync
            .is_some_and(|it| it.is_relaxed());
        match request {
            Request::ReadFsync if is_relaxed && self.sabotage != Sabotage::NoRestore => {
                return Response::Relaxed;
            }
            Request::RestoreFsync { .. } => self.set_fsync(node, false),
            _ => {}
        }
        Response::Done
    }

    /// Sometimes cuts the power of all hosts directly after a new master or a late order.
    pub(super) fn provoke_power_cut(&mut self) {
        let has_time = self.plan.syncs() && self.now < self.plan.heal_at;
        if has_time && self.fault_rng.chance(500) {
            let delay_max = [5, 100, 1_000][self.fault_rng.index(3)];
            let at = self
                .plan
                .heal_at
                .min(self.now + self.fault_rng.millis(0..delay_max));
            let cut = Fault::PowerCut {
                sites: (1 << SITES) - 1,
                erased: None,
                down: self.fault_rng.millis(500..3_000),
            };
            self.queue
                .push(at, Happening::Strike(self.plan.faults.len()));
            self.plan.faults.push((at, cut));
        }
    }

    /// Checks that a power cut takes nothing from the master that the sentinels have stored.
    pub(super) fn check_synced(&mut self, node: usize) {
        let server = &self.nodes[node].node;
        let is_exposed = server
            .fsync
            .is_some_and(|it| it.exposed_after(self.now) < self.now);
        if is_exposed && self.sets.is_master(server.group, &server.run_id) {
            let text = format!(
                "n{} is a master, and has writes that are not synced",
                node + 1
            );
            self.fail(Rule::InSync, text);
        }
    }
}
