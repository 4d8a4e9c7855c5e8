//! One monitored master, composed of parts that own their state.
//!
//! Each submodule has one part. A part has private fields and does not depend on [`Master`]. Rules
//! that combine several parts are methods of [`Master`], in the module of their subject
//! ([`crate::detection`], [`crate::election`], [`crate::failover`] and so on). They change a part
//! through its methods, and emit the events.

pub(crate) mod aof;
pub(crate) mod candidacy;
pub(crate) mod config;
pub(crate) mod course;
pub(crate) mod data_age;
pub(crate) mod fsync;
pub(crate) mod in_sync;
pub(crate) mod instance;
pub(crate) mod joining;
pub(crate) mod lag;
pub(crate) mod leases;
pub(crate) mod loaded;
pub(crate) mod o_down;
pub(crate) mod obstacles;
pub(crate) mod orders;
pub(crate) mod peers;
pub(crate) mod probe;
pub(crate) mod published;
pub(crate) mod replicas;
pub(crate) mod restarts;
pub(crate) mod selection;
pub(crate) mod timeline;
pub(crate) mod votes;
pub(crate) mod witness;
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
use self::witness::Witness;
use self::writes::Writes;
use crate::core::Core;
use crate::effect::Command;
use crate::event::{Event, Notification};
use crate::hello::Hello;
use crate::ids::{LinkId, SentinelId};
use crate::info::Role;
use crate::link::Purpose;
use crate::master::instance::{Node, Replica, Server};
use crate::recorded::INSTANCES_MAX;
use crate::rules::epochs;
use crate::schedule::{Key, MasterId, User, Who};
use crate::scripts::ScriptFacts;
use crate::settings::MasterSettings;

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
    /// The last checkpoint that a master of the group has published.
    pub(crate) checkpoint: Option<codis_core::identity::Announcement>,
    pub(crate) witness: Witness,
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
            checkpoint: None,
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
        let own = self.settings.notification_script.as_ref();
        let path = own.or(core.default_script.as_ref()).cloned();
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

    /// Publishes the topology record if it has changed.
    pub(crate) fn publish_topology(&mut self, core: &mut Core) {
        let topology = self.topology(core, core.now);
        self.published.update(core, topology);
    }
}

impl Core {
    /// Publishes a hello about a master on a link. Returns false if it cannot be sent now.
    fn publish(&mut self, link: LinkId, master: &Master) -> bool {
        let local_ip = self.link(link).map(|link| link.local_ip.clone());
        let ip = self.settings.announce_ip.clone().or(local_ip);
        let hello = Hello {
            from: Addr::new(ip.unwrap_or_default(), self.settings.announce_port),
            id: self.settings.myid.clone(),
            current_epoch: self.current_epoch,
            master_name: master.name.clone(),
            master: self.hosts.announced(master.addr()),
            config_epoch: master.config.epoch(),
            wanted_min: master.settings.wanted_min(),
            has_state: master.settings.wanted_min().is_some() && !master.votes.is_abstaining(),
            set: master.in_sync.set().cloned(),
        };
        let command = Command::Publish(hello);
        self.send(link, Purpose::Publish(master.id), command)
            .is_some()
    }
}
