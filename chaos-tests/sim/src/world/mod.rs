//! The world of one run: all processes, the network between them, and what happens next.
//!
//! All decisions are made by the product's code. This module simulates its environment:
//!
//! | Part | Modules |
//! |---|---|
//! | sentinels | `shell`, `storage`, `clockwork`, `operator`; their connections: `transport` |
//! | dashboards and their store | `dashboards`, `wishes`, `runbook`, `zones` |
//! | proxies and clients | `proxies`, `links`, `clients`, `apps` |
//! | requests to sentinels | `letters`, `monitors` |
//! | servers | `boot`, `server`, `jobs`, `commands`, `copy`, `replication`, `spares` |
//! | their disks | `fsync`, `checkpoints`, `snapshots` |
//! | the order fence | `fence` |
//! | faults | `strike`, `outage`, `relay` |
//! | the checks of a run | `phase`, `blow`, `rest`; data safety: `data`, `acks`, `in_sync` |

mod acks;
mod addresses;
mod apps;
mod blow;
mod boot;
mod checkpoints;
mod clients;
mod clockwork;
mod commands;
mod copy;
mod dashboards;
mod data;
mod fence;
mod fsync;
mod happening;
mod in_sync;
mod jobs;
mod letters;
mod links;
mod monitors;
mod operator;
mod outage;
mod outcomes;
mod phase;
mod proxies;
mod relay;
mod replication;
mod rest;
mod rollback;
mod runbook;
mod server;
mod shell;
mod snapshots;
mod spares;
mod start;
mod storage;
mod strike;
mod transport;
mod wishes;
mod zones;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::identity::Announcement;
use codis_sentinel_proto::Effect;
use codis_sentinel_proto::fence::Response;
use codis_sentinel_proto::hello::Hello;
use codis_sentinel_proto::ids::{CommandId, LinkId, PersistId, RequestId, SentinelId};
use codis_sentinel_proto::{Channel, Command, DisconnectReason, Reply};

use self::happening::{Happening, Undo};
use crate::brain::Brain;
use crate::check::{History, Judgement, Rule, Safety, Violation};
use crate::disk::Disk;
use crate::fault::{CrashPoint, ListStep, Loss, Mark};
use crate::moment::{Clock, Moment};
use crate::net::{Conn, ConnId, Host, Net, Packet};
use crate::node::Node;
use crate::outcome::{Outcome, Stats};
use crate::plan::{Blow, Plan, SITES};
use crate::queue::Queue;
use crate::rng::Rng;
use crate::sabotage::Sabotage;
use crate::store::Store;
use crate::trace::{Sink, Trace};
use crate::wire::Server;

/// A run with more events than this does not terminate.
const HAPPENINGS_MAX: u64 = 4_000_000;

/// The world.
pub(crate) struct World {
    plan: Plan,
    sabotage: Sabotage,
    now: Moment,
    queue: Queue<Happening>,
    happened: u64,
    net_rng: Rng,
    node_rng: Rng,
    fault_rng: Rng,
    shell_rng: Rng,
    /// For the clocks, messages and clients of all processes except sentinels.
    peer_rng: Rng,
    net: Net,
    conns: BTreeMap<ConnId, Conn>,
    next_conn: u64,
    marks: fence::Marks,
    relays: relay::Relays,
    sentinels: Vec<Process>,
    /// The sentinels on record, as far as the operator has seen. Servers ask these at their start.
    voters: Vec<usize>,
    /// The remaining steps of a change of that list.
    list_steps: VecDeque<ListStep>,
    nodes: Vec<Member>,
    proxies: Vec<proxies::Stand>,
    boards: Vec<dashboards::Board>,
    store: Store,
    clients: Vec<clients::Client>,
    apps: apps::Apps,
    links: links::Links,
    /// How many power cuts each site is in.
    power_cuts: [u32; SITES],
    /// The copies that dashboards follow.
    copies: copy::Copies,
    history: History,
    groups: Vec<data::Group>,
    /// Routes or keys have changed since they were compared.
    dirty: bool,
    /// For each group, the replication offset that was acknowledged to clients.
    confirmed: BTreeMap<usize, u64>,
    sets: in_sync::Sets,
    zones: zones::Zones,
    snapshots: snapshots::Snapshots,
    hosts: BTreeMap<Addr, Host>,
    phase: phase::Phase,
    safety: Safety,
    judgement: Judgement,
    trace: Trace,
    stats: Stats,
}

/// The process on a host, by its index among those of its kind.
#[derive(Clone, Copy, Debug)]
enum Tenant {
    Sentinel(usize),
    Node(usize),
    Proxy(usize),
    Board(usize),
}

/// A server and its environment.
struct Member {
    node: Node,
    turn: u64,
    inbox: VecDeque<(ConnId, Packet)>,
    /// What proxies and dashboards sent while it is frozen.
    jobs: Vec<jobs::Job>,
    /// A promotion closes the connections of all proxies, so no earlier request runs.
    promoted_at: Moment,
    boot: boot::Boot,
    companion: checkpoints::Companion,
    /// The records have it in its group. A retired server keeps that group.
    is_on_record: bool,
    /// When each sentinel last received its answer to PING.
    last_pong: BTreeMap<usize, Moment>,
    /// The same without the answers `-LOADING`.
    last_pong_loaded: BTreeMap<usize, Moment>,
    /// When each sentinel last received an answer after down-after without one.
    heard_again: BTreeMap<usize, Moment>,
}

/// A sentinel: its state machine, its shell and its disk.
struct Process {
    id: SentinelId,
    addr: Addr,
    brain: Option<Brain>,
    /// Its host never returns.
    is_lost: bool,
    clock: Clock,
    /// Counts crashes and stalls, so that events scheduled before one can be dropped.
    turn: u64,
    /// Counts starts.
    life: u64,
    links: BTreeMap<(LinkId, Channel), Socket>,
    sent: BTreeSet<CommandId>,
    requests: BTreeMap<RequestId, Request>,
    next_request: u64,
    /// Answers to dashboards that wait for the disk.
    unsent: Vec<((Host, u64), letters::Letter)>,
    last_persist: PersistId,
    stalled: bool,
    inbox: VecDeque<Message>,
    disk: Disk,
    /// The checkpoints that it has stored, each with the name of its master.
    checkpoints: Vec<(String, Announcement)>,
    crash: Option<(CrashPoint, Blow, Duration)>,
    /// What it loses in its next crash.
    loses: Option<Loss>,
    /// It has lost its state at some time.
    was_wiped: bool,
    /// It stalls for this long before or after (true) its next effect of this kind.
    stall_at: Option<(Mark, bool, Duration)>,
    /// The effect that it was about to execute when it stalled.
    held: Option<Effect>,
    wake: Option<Moment>,
}

/// The shell's view of a connection.
#[derive(Clone, Copy, Debug)]
struct Socket {
    conn: ConnId,
    open: bool,
}

/// A peer's question that waits for its answer.
#[derive(Debug)]
struct Request {
    conn: ConnId,
    command: CommandId,
    master: Addr,
    candidate: Option<SentinelId>,
    at: Moment,
}

/// An input of a sentinel's process.
#[derive(Debug)]
enum Message {
    Opened(ConnId),
    Lost(ConnId, DisconnectReason),
    Reply(ConnId, CommandId, Reply),
    PubSub(ConnId, Option<Hello>),
    Checkpoint(ConnId, Announcement),
    Acks(ConnId, codis_sentinel_proto::TcpAcks),
    Command(ConnId, CommandId, Command),
    Request(ConnId, CommandId, codis_sentinel_proto::fence::Request),
    Response(ConnId, CommandId, Response),
    Persisted(PersistId, bool),
    Letter(letters::Envelope),
    Wake,
}

macro_rules! log {
    ($world:expr, $($arg:tt)*) => {
        $world.trace.line($world.now, format_args!($($arg)*))
    };
}
use log;

impl World {
    /// Runs a plan to its verdict.
    pub(crate) fn run(plan: Plan, sabotage: Sabotage, sink: Sink) -> Outcome {
        let mut world = Self::new(plan, sabotage, sink);
        while world.safety.violation.is_none() && !world.phase.is_over() {
            let Some((at, happening)) = world.queue.pop() else {
                break;
            };
            assert!(at >= world.now, "time does not run backwards");
            world.now = at;
            world.happened += 1;
            if world.happened > HAPPENINGS_MAX {
                world.fail(Rule::Contract, "the run does not settle".to_owned());
            }
            world.happen(happening);
            world.check_sets();
            if std::mem::take(&mut world.dirty) {
                world.compare_routes();
            }
        }
        world.verdict()
    }

    fn verdict(mut self) -> Outcome {
        if let Some(violation) = &self.safety.violation {
            let text = violation.to_string();
            log!(self, "VIOLATION {text}");
        }
        self.stats.messages = self.safety.messages;
        self.stats.forked = self.safety.forked();
        self.stats.demoted = self.safety.demoted;
        self.stats.failovers = self.safety.failovers();
        self.stats.elections = self.safety.elections();
        self.stats.tainted = self.history.tainted() as u64;
        self.stats.lines = self.trace.lines();
        self.stats.virtual_time = self.now.since(Moment::default());
        Outcome {
            seed: self.plan.seed,
            profile: self.plan.profile,
            sabotage: self.sabotage,
            digest: self.trace.digest(),
            stats: self.stats,
            violation: self.safety.violation.take(),
        }
    }

    fn fail(&mut self, rule: Rule, text: String) {
        self.safety.fail(Violation {
            at: self.now,
            rule,
            text,
        });
    }

    /// Returns the process on a host other than the store's.
    fn tenant(&self, host: Host) -> Tenant {
        let node = host.checked_sub(self.sentinels.len());
        let proxy = node.and_then(|node| node.checked_sub(self.nodes.len()));
        let board = proxy.and_then(|proxy| proxy.checked_sub(self.proxies.len()));
        let tenant = board.map(Tenant::Board).or(proxy.map(Tenant::Proxy));
        tenant
            .or(node.map(Tenant::Node))
            .unwrap_or(Tenant::Sentinel(host))
    }

    /// The index of a server.
    fn index(&self, server: Server) -> usize {
        match server.spare() {
            Some(spare) => self.plan.first_node(self.groups.len()) + spare as usize,
            None => self.plan.first_node(server.group as usize - 1) + server.number as usize - 1,
        }
    }

    /// The indices of the servers of a group, including the retired ones.
    fn nodes_of(&self, group: usize) -> Vec<usize> {
        let all = 0..self.nodes.len();
        all.filter(|it| self.nodes[*it].node.group == group)
            .collect()
    }

    /// The servers at those indices.
    fn servers_of(&self, group: usize) -> impl Iterator<Item = &Member> + Clone {
        self.nodes.iter().filter(move |it| it.node.group == group)
    }

    /// The server with an index.
    fn server(&self, node: usize) -> Server {
        let Node { addr, group, .. } = &self.nodes[node].node;
        Server::of_group(&addr.to_string(), *group as u32 + 1).expect("it is a server")
    }

    /// Draws the delay of a message that no sentinel sends or receives.
    fn delay(&mut self) -> Duration {
        if self.peer_rng.chance(20) {
            self.peer_rng.micros(2_000..60_000)
        } else {
            self.peer_rng.micros(100..2_000)
        }
    }

    /// The clock of a proxy or a dashboard that starts now.
    fn new_clock(&mut self) -> Clock {
        let drift = self.plan.drift_ppm;
        let rate = 1_000_000 - drift + self.peer_rng.within(0..2 * drift + 1);
        Clock::new(self.now, self.peer_rng.millis(1_000..100_000), rate)
    }

    /// The index of the server behind the host of a sentinel or a server.
    fn node_of(&self, host: Host) -> Option<usize> {
        host.checked_sub(self.sentinels.len())
    }

    /// The address of a host.
    fn addr_of(&self, host: Host) -> &Addr {
        match self.node_of(host) {
            None => &self.sentinels[host].addr,
            Some(node) => &self.nodes[node].node.addr,
        }
    }

    /// The server at an address.
    fn node_at(&self, addr: &Addr) -> Option<usize> {
        self.hosts.get(addr).and_then(|host| self.node_of(*host))
    }

    fn group_named(&self, name: &str) -> Option<usize> {
        self.plan.groups.iter().position(|group| group.name == name)
    }

    /// Returns the server that most running sentinels report as a group's master; without
    /// sentinels, the recorded one.
    fn believed_master(&self, group: usize) -> Option<usize> {
        if self.sentinels.is_empty() {
            return Some(self.master_of(group));
        }
        let name = &self.plan.groups[group].name;
        let mut votes: BTreeMap<usize, usize> = BTreeMap::new();
        for process in &self.sentinels {
            let Some(brain) = &process.brain else {
                continue;
            };
            if let Some(node) = brain
                .current(name)
                .and_then(|(_, master)| self.node_at(&master))
            {
                *votes.entry(node).or_default() += 1;
            }
        }
        votes
            .into_iter()
            .max_by_key(|(node, count)| (*count, usize::MAX - node))
            .map(|(n, _)| n)
    }
}
