//! Builds the initial world.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::epoch::Epoch;
use codis_sentinel_proto::Machine;
use codis_sentinel_proto::ids::{PersistId, SentinelId};
use codis_sentinel_proto::persist::{PersistedMaster, Snapshot};
use codis_sentinel_proto::settings::{MasterSettings, Settings};

use super::{
    Happening, Member, Process, Sabotage, World, apps, boot, clients, copy, dashboards, data,
    in_sync, links, log, phase, proxies, spares, zones,
};
use crate::brain::Brain;
use crate::check::{History, Judgement, Safety};
use crate::dashboard::roster;
use crate::disk::Disk;
use crate::moment::{Clock, Moment};
use crate::net::Net;
use crate::node::{Link, Node};
use crate::outcome::Stats;
use crate::plan::{Plan, SITES, Story};
use crate::queue::Queue;
use crate::rng::Rng;
use crate::stock::Stock;
use crate::trace::{Sink, Trace};
use crate::wire::{SENTINEL_PORT, Server, sentinel_addr};

impl World {
    pub(super) fn new(plan: Plan, sabotage: Sabotage, sink: Sink) -> Self {
        let mut rng = Rng::new(plan.seed ^ 0x0c0d_1500_0000_0000);
        let mut node_rng = rng.fork("nodes");
        let mut shell_rng = rng.fork("shell");
        let nodes = nodes(&plan, &mut node_rng);
        let snapshots = snapshots(&plan, sabotage, &nodes, &mut shell_rng);
        let sentinels: Vec<Process> = snapshots.into_iter().enumerate().map(process).collect();
        let addrs = sentinels.iter().map(|process| &process.addr);
        let addrs = addrs.chain(nodes.iter().map(|member| &member.node.addr));
        let hosts: BTreeMap<Addr, usize> = addrs
            .enumerate()
            .map(|(host, addr)| (addr.clone(), host))
            .collect();
        let store = dashboards::store(&plan, sabotage, sentinels.iter().map(|it| &it.addr));
        let mut world = Self {
            sabotage,
            now: Moment::default(),
            queue: Queue::new(),
            happened: 0,
            net_rng: rng.fork("net"),
            fault_rng: rng.fork("faults"),
            node_rng,
            shell_rng,
            net: Net::new(plan.hosts()),
            conns: BTreeMap::new(),
            next_conn: 0,
            marks: BTreeMap::new(),
            relays: super::relay::Relays::default(),
            safety: Safety::new(&plan),
            judgement: Judgement::new(&plan),
            sentinels,
            voters: (0..plan.voters()).collect(),
            list_steps: VecDeque::new(),
            nodes,
            hosts,
            phase: phase::Phase::start(),
            trace: Trace::new(sink),
            stats: Stats::default(),
            confirmed: BTreeMap::new(),
            sets: in_sync::Sets::default(),
            zones: zones::Zones::default(),
            snapshots: super::snapshots::Snapshots::default(),
            peer_rng: rng.fork("peers"),
            proxies: (0..plan.proxies)
                .map(|_| proxies::Stand::default())
                .collect(),
            boards: (0..plan.boards)
                .map(|_| dashboards::Board::default())
                .collect(),
            clients: (0..plan.clients)
                .map(|_| clients::Client::default())
                .collect(),
            apps: apps::Apps::default(),
            links: links::Links::default(),
            power_cuts: [0; SITES],
            copies: copy::Copies::default(),
            history: History::default(),
            groups: (0..plan.groups.len())
                .map(|group| data::Group::new(plan.first_node(group)))
                .collect(),
            dirty: false,
            store,
            plan,
        };
        world.introduce();
        world.begin();
        world
    }

    /// Names the sentinels and the servers to the checker.
    fn introduce(&mut self) {
        for (who, process) in self.sentinels.iter().enumerate() {
            self.safety.learn_sentinel(&process.id, who);
        }
        for Member { node, .. } in &self.nodes {
            self.safety.learn_server(&node.addr, node.group);
        }
    }

    fn begin(&mut self) {
        let plan = self.plan.clone();
        log!(
            self,
            "seed {} profile {} sentinels {} groups {:?} down-after {:?} failover-timeout {:?}",
            plan.seed,
            plan.profile,
            plan.sentinels,
            plan.groups
                .iter()
                .map(|g| (g.nodes, g.quorum))
                .collect::<Vec<_>>(),
            plan.down_after,
            plan.failover_timeout,
        );
        for (index, (at, _)) in plan.faults.iter().enumerate() {
            self.queue.push(*at, Happening::Strike(index));
        }
        self.queue.push(self.now, Happening::Step);
        self.queue.push(plan.heal_at, Happening::Look);
        for who in 0..plan.sentinels {
            self.start_sentinel(who);
        }
        for proxy in 0..plan.proxies {
            self.start_proxy(proxy);
        }
        for board in 0..plan.boards {
            let at = self.now + self.peer_rng.millis(0..500);
            self.queue
                .push(at, Happening::Undo(super::Undo::StartBoard(board)));
        }
        if plan.is_product() {
            self.queue.push(self.now, Happening::List);
        }
        for client in 0..plan.clients {
            // By then the proxies are online.
            let at = self.now + Duration::from_secs(if plan.is_product() { 1 } else { 5 });
            self.queue.push(at, Happening::Next(client));
        }
        if plan.has_apps() {
            let at = self.now + Duration::from_secs(1);
            self.queue.push(at, Happening::Apps);
        }
        for (at, wish) in plan.wishes {
            self.queue.push(at, Happening::Wish(wish));
        }
    }

    /// Starts the process of a sentinel from what its disk holds.
    pub(super) fn start_sentinel(&mut self, who: usize) {
        let process = &self.sentinels[who];
        if process.brain.is_some() || process.is_lost || !self.power_on(who) {
            return;
        }
        let drift = self.plan.drift_ppm;
        let rate = 1_000_000 - drift + self.shell_rng.within(0..2 * drift + 1);
        let origin = self.shell_rng.millis(0..1_000_000);
        let mut seed = self.shell_rng.next();
        if self.plan.same_seed {
            seed = 1;
        }
        let process = &mut self.sentinels[who];
        if self.sabotage == Sabotage::Amnesia && process.life > 0 {
            process.disk.held = forget(&process.disk.held);
        }
        process.life += 1;
        process.turn += 1;
        process.clock = match self.plan.seed % 1000 {
            // With synchronised clocks, all sentinels send their periodic requests at once.
            700.. => Clock::new(Moment(0), Duration::from_secs(1000), 1_000_000),
            _ => Clock::new(self.now, origin, rate),
        };
        let settings = Settings {
            myid: process.id.clone(),
            announce_port: SENTINEL_PORT,
            announce_ip: None,
            seed,
        };
        let snapshot = process.disk.held.clone();
        let local = process.clock.local(self.now);
        process.brain = Some(if self.plan.stock[who] {
            let addr = process.addr.clone();
            Brain::Stock(Box::new(Stock::new(local, addr, seed, snapshot)))
        } else {
            let mut machine = Machine::new(local, settings, snapshot);
            for (name, announced) in &process.checkpoints {
                machine.restore_checkpoint(name, announced.clone());
            }
            Brain::Ours(Box::new(machine))
        });
        process.last_persist = PersistId(0);
        log!(
            self,
            "s{} starts, life {}",
            who + 1,
            self.sentinels[who].life
        );
        self.judgement.on_start(who, local);
        self.safety
            .on_start(self.now, who, &self.sentinels[who].disk.confirmed);
        self.after_step(who);
    }
}

fn nodes(plan: &Plan, rng: &mut Rng) -> Vec<Member> {
    let mut nodes: Vec<Member> = Vec::new();
    for (group, shape) in plan.groups.iter().enumerate() {
        let addr = |index: usize| {
            let (group, number) = (group as u32 + 1, index as u32 + 1);
            Server { group, number }.addr()
        };
        for index in 0..shape.nodes {
            let follows = (index > 0).then(|| addr(0));
            let mut node = Node::new(group, addr(index), follows, rng);
            if plan.clients > 0 {
                (node.has_clients, node.data.keys) = (true, Some(0));
                node.fsync = plan.syncs().then(Default::default);
            }
            if plan.clients > 0 && index > 0 {
                let master = &nodes[plan.first_node(group)].node;
                let (stream, heard) = (master.stream, Moment::default());
                (node.link, node.data) = (Link::Up { stream, heard }, master.data.clone());
            }
            nodes.push(member(node, (index == 0).then(|| shape.name.clone())));
        }
    }
    for addr in spares::addresses(plan) {
        let mut node = Node::new(spares::POOL, addr, None, rng);
        (node.has_clients, node.data.keys) = (true, Some(0));
        nodes.push(member(node, None));
    }
    nodes
}

fn member(node: Node, master_of: Option<String>) -> Member {
    Member {
        is_on_record: node.group != spares::POOL,
        node,
        turn: 0,
        inbox: VecDeque::new(),
        jobs: Vec::new(),
        promoted_at: Moment::default(),
        boot: boot::Boot::new(master_of),
        companion: super::checkpoints::Companion::default(),
        last_pong: BTreeMap::new(),
        last_pong_loaded: BTreeMap::new(),
        heard_again: BTreeMap::new(),
    }
}

/// The settings of every monitored master.
pub(super) fn settings(plan: &Plan, sabotage: Sabotage) -> MasterSettings {
    let waits = sabotage != Sabotage::NoPatience;
    MasterSettings {
        down_after: plan.down_after,
        failover_timeout: plan.failover_timeout,
        parallel_syncs: plan.parallel_syncs,
        refused_after: plan.refused_after,
        unreachable_after: plan.unreachable_after,
        lease: plan.lease,
        master_wait: if waits {
            plan.master_wait
        } else {
            Duration::ZERO
        },
        write_ack_sync: plan.has_sets(),
        // It stands in for the operator after a second fault.
        unclean_after: match sabotage {
            _ if !plan.has_sets() || plan.story() == Some(Story::Switch) => Duration::ZERO,
            _ if plan.syncs() => Duration::ZERO,
            Sabotage::AnyMember => Duration::from_millis(1),
            _ => Duration::from_secs(6 + plan.seed % 15),
        },
        write_check: plan.write_check,
        forget_after: plan.forget_after,
        lost_data_failover: plan.lost_data_failover,
        ..MasterSettings::default()
    }
}

fn snapshots(plan: &Plan, sabotage: Sabotage, nodes: &[Member], rng: &mut Rng) -> Vec<Snapshot> {
    let peers: Vec<(SentinelId, Addr)> = (0..plan.sentinels)
        .map(|who| (SentinelId::new(rng.hex_id()), sentinel_addr(who)))
        .collect();
    let settings = settings(plan, sabotage);
    let master = |(group, shape): (usize, &crate::plan::Group), who: usize| {
        let first = nodes
            .iter()
            .find(|member| member.node.group == group && member.node.is_master());
        let mut sentinels = peers[..plan.voters()].to_vec();
        sentinels.remove(who);
        let persisted = PersistedMaster {
            addr: first
                .expect("each group starts with a master")
                .node
                .addr
                .clone(),
            quorum: shape.quorum,
            settings: MasterSettings {
                product_ids: roster(&super::addresses::identity(plan, group)),
                ..settings.clone()
            },
            config_epoch: Epoch::ZERO,
            leader_epoch: Epoch::ZERO,
            replicas: Vec::new(),
            in_sync: None,
            replica_lags: BTreeMap::new(),
            forgotten: Vec::new(),
            sentinels: if plan.acquainted {
                sentinels
            } else {
                Vec::new()
            },
        };
        (shape.name.clone(), persisted)
    };
    let snapshot = |who: usize| {
        let is_spare = who >= plan.voters();
        let groups = plan.groups.iter().enumerate().filter(|_| !is_spare);
        Snapshot {
            masters: groups.map(|group| master(group, who)).collect(),
            rejoining: is_spare,
            ..Snapshot::fresh(peers[who].0.clone())
        }
    };
    (0..plan.sentinels).map(snapshot).collect()
}

fn process((who, snapshot): (usize, Snapshot)) -> Process {
    Process {
        id: snapshot.myid.clone(),
        addr: sentinel_addr(who),
        brain: None,
        is_lost: false,
        clock: Clock::default(),
        turn: 0,
        life: 0,
        links: BTreeMap::new(),
        sent: BTreeSet::new(),
        requests: BTreeMap::new(),
        next_request: 0,
        unsent: Vec::new(),
        last_persist: PersistId(0),
        stalled: false,
        inbox: VecDeque::new(),
        disk: Disk::new(snapshot),
        checkpoints: Vec::new(),
        crash: None,
        loses: None,
        was_wiped: false,
        stall_at: None,
        held: None,
        wake: None,
    }
}

/// What a sentinel with amnesia starts from: its configuration without any epoch.
fn forget(snapshot: &Snapshot) -> Snapshot {
    let mut forgetful = snapshot.clone();
    forgetful.current_epoch = Epoch::ZERO;
    forgetful.epoch_floors.clear();
    for master in forgetful.masters.values_mut() {
        master.config_epoch = Epoch::ZERO;
        master.leader_epoch = Epoch::ZERO;
    }
    forgetful
}
