//! One monitored master, composed of parts that own their state.
//!
//! Each submodule has one part. A part has private fields and does not depend on [`Master`]. Rules
//! that combine several parts are methods of [`Master`], in the module of their subject
//! ([`crate::detection`], [`crate::election`], [`crate::failover`] and so on). They change a part
//! through its methods, and emit the events.

pub(crate) mod candidacy;
pub(crate) mod config;
pub(crate) mod course;
pub(crate) mod in_sync;
pub(crate) mod joining;
pub(crate) mod lag;
pub(crate) mod leases;
pub(crate) mod o_down;
pub(crate) mod obstacles;
pub(crate) mod peers;
pub(crate) mod probe;
pub(crate) mod published;
pub(crate) mod replicas;
pub(crate) mod restarts;
pub(crate) mod selection;
pub(crate) mod timeline;
pub(crate) mod votes;
pub(crate) mod writes;

use std::collections::BTreeMap;

use codis_core::addr::Addr;
use codis_core::time::Time;

use self::candidacy::Candidacy;
use self::config::Config;
use self::course::{Course, Failover};
use self::in_sync::InSync;
use self::lag::Samples;
use self::leases::Leases;
use self::o_down::ObjectiveDown;
use self::obstacles::Obstacles;
use self::peers::{Peer, Peers};
use self::published::Published;
use self::replicas::Replicas;
use self::restarts::Restarts;
use self::selection::Selection;
use self::timeline::Timeline;
use self::votes::Votes;
use self::writes::Writes;
use crate::core::Core;
use crate::effect::ScriptFacts;
use crate::event::{Event, Notification};
use crate::ids::SentinelId;
use crate::info::Role;
use crate::instance::{Node, Replica, Server};
use crate::rules::epochs;
use crate::schedule::{Key, MasterId, User, Who, sooner};
use crate::settings::MasterSettings;

/// The most replicas, and the most sentinels, that are kept for one master.
pub(crate) const INSTANCES_MAX: usize = 1024;

/// One monitored master.
#[derive(Debug)]
pub(crate) struct Master {
    pub(crate) id: MasterId,
    pub(crate) name: String,
    pub(crate) quorum: u32,
    pub(crate) settings: MasterSettings,
    pub(crate) config: Config,

    // Instances.
    /// The server that is currently the master: it changes at the promotion.
    pub(crate) server: Server,
    /// The server that it replicates, by the address under which we know that one.
    pub(crate) followed: Option<Addr>,
    pub(crate) replicas: Replicas,
    pub(crate) peers: Peers,
    /// The ids that the removed sentinels have announced, by their addresses.
    pub(crate) removed_ids: BTreeMap<Addr, SentinelId>,

    // Failure detection.
    pub(crate) o_down: ObjectiveDown,
    pub(crate) writes: Writes,
    pub(crate) restarts: Restarts,

    // Election and failover.
    pub(crate) votes: Votes,
    pub(crate) candidacy: Candidacy,
    pub(crate) course: Course,
    pub(crate) selection: Selection,

    // Data safety.
    pub(crate) leases: Leases,
    pub(crate) in_sync: InSync,
    pub(crate) samples: Samples,
    pub(crate) timeline: Timeline,
    pub(crate) witness: crate::safety::older::Witness,
    /// Until then, the client that has added this monitor may still be sending its settings.
    pub(crate) settings_due: Time,

    // Reports.
    pub(crate) obstacles: Obstacles,
    published: Published,
}

impl Master {
    pub(crate) fn new(
        core: &mut Core,
        id: MasterId,
        name: &str,
        addr: Addr,
        quorum: u32,
        settings: MasterSettings,
    ) -> Self {
        let link = core.join_link((id, Who::Master), &addr, &settings);
        let node = Node::new(core, link, addr);
        core.touch(Key::Node(id, Who::Master));
        core.touch(Key::Master(id));
        let master = Self {
            id,
            name: name.to_owned(),
            quorum: quorum.max(1),
            settings,
            config: Config::default(),
            server: Server::new(node, Role::Master, core.now),
            followed: None,
            replicas: Replicas::default(),
            peers: Peers::default(),
            removed_ids: BTreeMap::new(),
            o_down: ObjectiveDown::default(),
            writes: Writes::default(),
            restarts: Restarts::default(),
            votes: Votes::new(core.rejoining),
            settings_due: Time::ZERO,
            candidacy: Candidacy::new(core.now),
            course: Course::Idle,
            selection: Selection::default(),
            leases: Leases::default(),
            witness: Default::default(),
            in_sync: InSync::default(),
            samples: Samples::default(),
            timeline: Timeline::default(),
            obstacles: Obstacles::default(),
            published: Published::default(),
        };
        master.watch_writes(core);
        master
    }

    pub(crate) fn addr(&self) -> &Addr {
        &self.server.node.addr
    }

    /// Returns the address under which one of its servers is already known, or else `addr`.
    pub(crate) fn known(&self, core: &Core, addr: &Addr) -> Addr {
        self.replicas.known(core, self.addr(), addr)
    }

    /// Returns this sentinel's own failover, if one is in progress.
    pub(crate) const fn failover(&self) -> Option<&Failover> {
        self.course.failover()
    }

    pub(crate) fn user(&self, who: Who) -> User {
        (self.id, who)
    }

    pub(crate) fn node(&self, who: &Who) -> Option<&Node> {
        match who {
            Who::Master => Some(&self.server.node),
            Who::Replica(addr) => self.replicas.get(addr).map(|it| &it.server.node),
            Who::Peer(id) => self.peers.get(id).map(Peer::node),
        }
    }

    pub(crate) fn node_mut(&mut self, who: &Who) -> Option<&mut Node> {
        match who {
            Who::Master => Some(&mut self.server.node),
            Who::Replica(addr) => self.replicas.get_mut(addr).map(|it| &mut it.server.node),
            Who::Peer(id) => self.peers.node_mut(id),
        }
    }

    pub(crate) fn server_of(&self, who: &Who) -> Option<&Server> {
        match who {
            Who::Master => Some(&self.server),
            Who::Replica(addr) => self.replicas.get(addr).map(|it| &it.server),
            Who::Peer(_) => None,
        }
    }

    pub(crate) fn server_mut(&mut self, who: &Who) -> Option<&mut Server> {
        match who {
            Who::Master => Some(&mut self.server),
            Who::Replica(addr) => self.replicas.get_mut(addr).map(|it| &mut it.server),
            Who::Peer(_) => None,
        }
    }

    /// Returns all instances: the master, its replicas and its sentinels.
    pub(crate) fn instances(&self) -> Vec<Who> {
        let replicas = self.replicas.keys().cloned().map(Who::Replica);
        let peers = self.peers.iter().map(|(id, _)| Who::Peer(id.clone()));
        std::iter::once(Who::Master)
            .chain(replicas)
            .chain(peers)
            .collect()
    }

    /// Returns the nodes of all instances.
    pub(crate) fn nodes(&self) -> impl Iterator<Item = &Node> {
        let replicas = self.replicas.values().map(|replica| &replica.server.node);
        let peers = self.peers.iter().map(|(_, peer)| peer.node());
        std::iter::once(&self.server.node)
            .chain(replicas)
            .chain(peers)
    }

    /// Marks the servers for a sweep, because their INFO may be due earlier than before.
    pub(crate) fn touch_servers(&self, core: &mut Core) {
        core.touch(Key::Node(self.id, Who::Master));
        for addr in self.replicas.keys() {
            core.touch(Key::Node(self.id, Who::Replica(addr.clone())));
        }
    }

    /// Adds a replica unless it is already known. Returns true if it was added.
    pub(crate) fn add_replica(&mut self, core: &mut Core, addr: &Addr) -> bool {
        let same = self.known(core, addr);
        let known = self.replicas.contains(&same) || *self.addr() == same;
        if known || addr.port() == 0 || self.replicas.len() >= INSTANCES_MAX {
            return false;
        }
        let who = Who::Replica(addr.clone());
        let link = core.join_link(self.user(who.clone()), addr, &self.settings);
        let node = Node::new(core, link, addr.clone());
        let server = Server::new(node, Role::Replica, core.now);
        self.replicas
            .add(addr.clone(), Replica::new(server, core.now));
        core.touch(Key::Node(self.id, who));
        core.touch(Key::Master(self.id));
        true
    }

    /// Adds a sentinel that is not known yet.
    pub(crate) fn add_peer(&mut self, core: &mut Core, id: &SentinelId, addr: &Addr) {
        assert!(!core.is_me(id), "a sentinel is not its own peer");

        let who = Who::Peer(id.clone());
        let link = core.join_link(self.user(who.clone()), addr, &self.settings);
        let node = Node::new(core, link, addr.clone());
        self.peers.add(core.now, id.clone(), node);
        core.touch(Key::Node(self.id, who));
        core.touch(Key::Master(self.id));
    }

    /// Forgets a replica or a sentinel.
    pub(crate) fn forget(&mut self, core: &mut Core, who: &Who) {
        let node = match who {
            Who::Master => None,
            Who::Replica(addr) => self.replicas.remove(addr).map(|it| it.server.node),
            Who::Peer(id) => self.peers.remove(id),
        };
        if let Some(node) = node {
            core.leave_link(node.link, &self.user(who.clone()));
            core.touch(Key::Master(self.id));
        }
    }

    /// Releases all links, before the master is removed.
    pub(crate) fn close(&mut self, core: &mut Core) {
        self.refuse_candidates(core);
        for who in self.instances() {
            self.forget(core, &who);
        }
        core.leave_link(self.server.node.link, &self.user(Who::Master));
        core.schedule.forget(Key::Master(self.id));
    }

    /// Emits the event that monitoring has started.
    pub(crate) fn emit_monitor(&self, core: &mut Core) {
        let inst = self.describe(&Who::Master);
        self.emit(core, "+monitor", format!("{inst} quorum {}", self.quorum));
    }

    /// Returns an instance's name as events show it.
    pub(crate) fn describe(&self, who: &Who) -> String {
        let at = |addr: &Addr| format!("{} {}", addr.host(), addr.port());
        let own = format!("{} {}", self.name, at(&self.server.node.shown));
        match who {
            Who::Master => format!("master {own}"),
            Who::Replica(addr) => {
                let known = self.replicas.get(addr);
                let addr = known.map_or(addr, |replica| &replica.server.node.shown);
                format!("slave {addr} {} @ {own}", at(addr))
            }
            Who::Peer(id) => {
                let addr = self.peers.get(id).map(|peer| at(&peer.node().shown));
                format!("sentinel {id} {} @ {own}", addr.unwrap_or_default())
            }
        }
    }

    /// Emits an event with the given payload.
    pub(crate) fn emit(&self, core: &mut Core, name: &'static str, payload: String) {
        let path = self.settings.notification_script.clone();
        let script = path.map(|path| Notification {
            path,
            stdin: self.script_facts(core),
        });
        core.event(Event::new(name, payload, script));
        self.record(core, name);
    }

    /// Returns what this master's scripts receive on standard input.
    pub(crate) fn script_facts(&self, core: &Core) -> Option<ScriptFacts> {
        self.settings.script_stdin_json.then(|| ScriptFacts {
            master: self.name.clone(),
            config_epoch: self.config.epoch(),
            current_epoch: core.current_epoch,
        })
    }

    /// Emits an event about an instance.
    pub(crate) fn emit_for(&self, core: &mut Core, name: &'static str, who: &Who) {
        self.emit(core, name, self.describe(who));
    }

    /// Returns the number of voters, including recorded ones that are not discovered yet.
    pub(crate) fn voters(&self) -> usize {
        let recorded = self.settings.product_sentinels as usize;
        self.peers.voters().max(recorded)
    }

    /// Returns the majority of the voters.
    pub(crate) fn majority(&self) -> usize {
        epochs::majority(self.voters())
    }

    /// Publishes a hello on every link. Sentinels come first: they redirect clients, so they must
    /// learn of a promotion as early as possible.
    pub(crate) fn publish_everywhere(&mut self, core: &mut Core) {
        let rank = |who: &Who| match who {
            Who::Peer(_) => 0,
            Who::Replica(_) => 1,
            Who::Master => 2,
        };
        let mut instances = self.instances();
        instances.sort_by_key(rank);
        for who in instances {
            self.publish_to(core, &who);
            core.touch(Key::Node(self.id, who));
        }
    }

    /// Publishes a hello on one link.
    pub(crate) fn publish_to(&mut self, core: &mut Core, who: &Who) {
        let Some(link) = self.node(who).map(|node| node.link) else {
            return;
        };
        let sent = core.publish(link, self);
        let next = self.id.next_beat(core.now, core.timing.publish_period);
        if let Some(node) = self.node_mut(who) {
            node.publish_at = sent.then_some(next);
        }
    }

    /// Updates one instance: its connection, S_DOWN, hello and INFO. Returns the next deadline.
    pub(crate) fn sweep_node(&mut self, core: &mut Core, who: &Who) -> Option<Time> {
        let node = self.node(who)?;
        let (link, connection) = (core.link(node.link)?, node.connection);
        if link.opened != connection {
            let opened = link.opened;
            self.node_mut(who)?.connection = opened;
            self.node_mut(who)?.publish_at = None;
            if let Some(server) = self.server_mut(who) {
                server.info_sent = None;
                server.info_command = None;
                server.orders.reset_probe();
            }
        }
        self.watch_host(core, who);
        let mut next = None;
        if *who == Who::Master {
            self.note_presence(core);
            next = self.check_writes(core);
        }
        next = sooner(next, self.update_s_down(core, who));
        if core.link_is_up(self.node(who)?.link) {
            next = sooner(next, self.publish_if_due(core, who));
            next = sooner(next, self.info_if_due(core, who));
            next = sooner(next, self.probe_orders_if_due(core, who));
            self.probe_fence(core, who);
        }
        next
    }

    fn probe_orders_if_due(&mut self, core: &mut Core, who: &Who) -> Option<Time> {
        let is_master_down = self.server.node.s_down.is_some();
        let server = self.server_mut(who)?;
        let (_, info) = server.info.as_ref()?;
        server
            .orders
            .probe_if_due(core, server.node.link, info, is_master_down)
    }

    fn publish_if_due(&mut self, core: &mut Core, who: &Who) -> Option<Time> {
        if *who == Who::Master && (self.may_hold_writes_back(core) || self.course.is_leading()) {
            // The hello would wait for the end of the pause and delay PING and INFO. It would also
            // extend the replication stream that the chosen replica is about to complete.
            return Some(core.now + core.timing.publish_retry());
        }
        let due = |node: &Node| node.publish_at;
        if due(self.node(who)?).is_none_or(|at| at <= core.now) {
            self.publish_to(core, who);
        }
        // A link with too many commands in flight is tried again later.
        Some(due(self.node(who)?).unwrap_or(core.now + core.timing.publish_retry()))
    }

    /// Updates the master as a whole: O_DOWN, the failover and questions to peers. Returns the next
    /// deadline.
    pub(crate) fn sweep(&mut self, core: &mut Core) -> Option<Time> {
        self.check_restart(core);
        self.fall_back_on_record(core);
        let mut next = sooner(self.watch_joiners(core), self.rejoin_if_due(core));
        next = sooner(next, self.update_waiver(core));
        next = sooner(next, self.update_o_down(core));
        next = sooner(next, self.answer_candidates(core));
        next = sooner(next, self.advance(core));
        self.resume_writes(core);
        next = sooner(next, self.ask_peers(core));
        next = sooner(next, self.sweep_fence(core));
        next = sooner(next, self.forget_gone(core));
        next = sooner(next, self.check_obstacles(core));
        self.publish_topology(core);
        next
    }

    /// Publishes the topology record if it has changed.
    pub(crate) fn publish_topology(&mut self, core: &mut Core) {
        let topology = self.topology(core, core.now);
        self.published.update(core, topology);
    }
}
