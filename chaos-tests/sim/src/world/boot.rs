//! How a server starts: by itself, or through the decision of `codis-server-start`.

use std::collections::BTreeMap;
use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::identity::Binding;
use codis_core::topology::{Topology, parking};
use codis_server::admit::{Facts, Probed, admit, replica_epoch, sets_aside, starts_parked};
use codis_server::decide::{Before, Decision, Group, Role};

use super::letters::Letter;
use super::{Happening, Sabotage, World, log};
use crate::moment::Moment;
use crate::node::Life;

/// The interval between two rounds of questions to the sentinels.
const ROUND: Duration = Duration::from_secs(1);
/// How long the answers of a round are collected, besides the delay of a slow link.
const COLLECT: Duration = Duration::from_millis(100);
/// `CODIS_SENTINEL_WAIT`.
const WAIT: Duration = Duration::from_secs(30);
/// How long a start waits before an operator follows the runbook.
const OPERATOR_COMES: Duration = Duration::from_secs(90);

/// The state directory of a server, and the start that is in progress.
#[derive(Debug)]
pub(super) struct Boot {
    is_saved: bool,
    master_of: Option<String>,
    /// Its disk was emptied or it was a spare, and it has not synced since.
    pub(super) is_erased: bool,
    /// Its disk was emptied, or replaced by an old snapshot, at some time.
    pub(super) was_erased: bool,
    /// When it last lost power while it ran.
    pub(super) cut_at: Option<Moment>,
    /// It has started as a replica without keys, and has not synced since. Only an operator may
    /// promote it.
    pub(super) is_empty_replica: bool,
    /// Its `masteruser`.
    pub(super) binding: Option<Binding>,
    began: Option<Moment>,
    answers: BTreeMap<usize, Vec<Group>>,
}

impl Boot {
    /// Returns the state of a running server: the master of a group, or a replica that has saved
    /// its role.
    pub(super) const fn new(master_of: Option<String>) -> Self {
        Self {
            is_saved: master_of.is_none(),
            master_of,
            is_erased: false,
            was_erased: false,
            cut_at: None,
            is_empty_replica: false,
            binding: None,
            began: None,
            answers: BTreeMap::new(),
        }
    }

    /// Returns what a copy of the disk has of it.
    pub(super) fn on_disk(&self) -> Self {
        Self {
            is_saved: self.is_saved,
            master_of: self.master_of.clone(),
            binding: self.binding.clone(),
            ..Self::new(None)
        }
    }

    /// Returns true if no master accepts its login.
    pub(super) fn is_revoked(&self) -> bool {
        self.binding.as_ref().is_some_and(Binding::is_revoked)
    }

    /// The server rewrites its configuration.
    pub(super) const fn save_role(&mut self) {
        self.is_saved = true;
    }

    /// The server has loaded the data of a master.
    pub(super) const fn note_sync(&mut self) {
        (self.is_erased, self.is_empty_replica) = (false, false);
    }

    /// Records a sentinel's list of groups.
    pub(super) fn listed(&mut self, who: usize, records: Vec<Topology>) {
        self.answers
            .insert(who, records.into_iter().map(Group::from).collect());
    }
}

impl World {
    /// Starts a server that is dead, unless its start is in progress.
    pub(super) fn start_node(&mut self, node: usize) {
        let member = &self.nodes[node];
        let is_off = member.node.life == Life::Dead && member.boot.began.is_none();
        if !is_off || !self.power_on(self.plan.node_host(node)) {
            return;
        }
        if !self.plan.is_product() {
            return self.run_server(node);
        }
        self.nodes[node].boot.began = Some(self.now);
        self.boot(node, self.nodes[node].turn, false);
    }

    /// Ends a start that is in progress.
    pub(super) fn end_boot(&mut self, node: usize) {
        self.nodes[node].boot.began = None;
        self.nodes[node].turn += 1;
    }

    /// Empties the disk of a dead server. The operator's file makes it a master.
    pub(super) fn erase(&mut self, node: usize) {
        log!(self, "n{} loses its disk", node + 1);
        let member = &mut self.nodes[node];
        member.node.keys.erase();
        member.node.follows = None;
        member.boot = Boot {
            is_saved: false,
            is_erased: true,
            was_erased: true,
            cut_at: member.boot.cut_at,
            began: member.boot.began,
            ..Boot::new(None)
        };
    }

    /// Asks the sentinels, or decides from their answers.
    pub(super) fn boot(&mut self, node: usize, turn: u64, decides: bool) {
        let member = &mut self.nodes[node];
        let Some(began) = member.boot.began.filter(|_| member.turn == turn) else {
            return;
        };
        let collect = ROUND.min(COLLECT + self.net.slow[self.plan.node_host(node)] * 2);
        let pause = if decides {
            if self.decide_start(node, self.now.since(began)) {
                return;
            }
            ROUND - collect
        } else {
            member.boot.answers.clear();
            self.ask_sentinels(self.plan.node_host(node), turn, &Letter::List);
            collect
        };
        let decides = !decides;
        self.queue.push(
            self.now + pause,
            Happening::Boot {
                node,
                turn,
                decides,
            },
        );
    }

    /// Returns true if the server has started.
    fn decide_start(&mut self, node: usize, waited: Duration) -> bool {
        let member = &mut self.nodes[node];
        let answers: Vec<_> = std::mem::take(&mut member.boot.answers)
            .into_values()
            .collect();
        let follows = member
            .node
            .follows
            .clone()
            .filter(|_| !member.node.is_parked_master());
        let before = Before {
            role: follows.map_or(Role::Master, Role::ReplicaOf),
            is_saved: member.boot.is_saved,
            master_of: member.boot.master_of.clone(),
        };
        let Some(place) = self.place(node, answers, waited) else {
            return false;
        };
        let keys = &self.nodes[node].node.keys;
        let (has_keys, data_age) = (keys.count() > 0, self.now.since(keys.written()));
        let has_commands = self.plan.syncs() && keys.bytes() > 0;
        let servers = self.probe(node);
        let is_forced = self.may_start_empty(node, waited);
        let facts = Facts {
            sentinels: self.voters.len(),
            answers: &place.answers,
            own: &place.own,
            before: &before,
            has_data: has_keys
                || has_commands
                || self.sabotage == Sabotage::NeverEmpty
                || is_forced,
            servers: &servers,
            waited,
            wait: WAIT,
        };
        let decision = admit(&facts);
        log!(self, "n{} decides: {decision:?}", node + 1);
        let Decision::Start { role, group, .. } = decision else {
            return false;
        };
        let role = place.role(role);
        let is_noted = self.plan.has_sets() && !self.nodes[node].boot.is_erased && !is_forced;
        let parks = role == Role::Master && starts_parked(&facts, is_noted, true);
        self.check_group(node, group.as_deref());
        let master = match &role {
            Role::ReplicaOf(master) => servers.get(master),
            Role::Master => None,
        };
        if has_keys && sets_aside(&before, &role, master, data_age) {
            self.nodes[node].node.keys.set_aside();
        }
        let member = &mut self.nodes[node];
        member.node.replica_at = replica_epoch(&role, group.as_deref(), &place.answers);
        (member.node.follows, member.boot.master_of) = match role {
            Role::Master => (parks.then(parking), group.or(before.master_of)),
            Role::ReplicaOf(master) => (Some(master), None),
        };
        member.node.has_started_parked = parks;
        member.boot.began = None;
        member.boot.binding = place.binding;
        member.node.comeback.as_master = false;
        self.stats.starts += 1;
        self.run_server(node);
        self.check_start(node, is_forced);
        true
    }

    /// Returns true if an operator has created `start-empty`, because the whole group has lost its
    /// disks. The start would otherwise wait for a retired server that still has keys.
    fn may_start_empty(&self, node: usize, waited: Duration) -> bool {
        let mut servers = self.servers_of(self.nodes[node].node.group);
        waited > OPERATOR_COMES && servers.all(|it| it.boot.is_erased || !it.is_on_record)
    }

    /// What the other servers of its group report to a server that starts.
    fn probe(&self, node: usize) -> BTreeMap<Addr, Probed> {
        let answers = |other: &usize| {
            self.nodes[*other].node.life == Life::Running
                && self
                    .net
                    .connects(self.plan.node_host(node), self.plan.node_host(*other))
        };
        let probed = |other: usize| {
            let server = &self.nodes[other].node;
            let (keys, loading) = (server.keys.count(), self.now < server.loading_until);
            let uptime = self.now.since(server.started);
            (
                server.addr.clone(),
                Probed {
                    keys,
                    loading,
                    uptime,
                },
            )
        };
        let group = self.nodes_of(self.nodes[node].node.group).into_iter();
        group.filter(answers).map(probed).collect()
    }

    fn run_server(&mut self, node: usize) {
        self.load_checkpoints(node);
        let member = &mut self.nodes[node];
        let server = &mut member.node;
        server.start(self.now, &mut self.node_rng);
        member.boot.is_empty_replica =
            !(server.is_master() || server.is_parked_master()) && server.data.keys == Some(0);
        let (follows, keys) = (&server.follows, server.data.keys);
        log!(
            self,
            "n{} starts with {keys:?} keys and follows {follows:?}",
            node + 1
        );
    }
}
