//! Simulates sets of three servers and their watchdogs, with faults chosen by a seed.

use std::collections::BTreeMap;
use std::time::Duration;

use codis_core::rng::SplitMix64;
use codis_core::time::Time;

use super::*;

const TICK: Duration = Duration::from_millis(50);
const DOWN_AFTER: Duration = Duration::from_secs(2);
/// In ticks: how long a session outlives its watchdog.
const SESSION: u64 = 60;
/// In ticks: the minimum time for a server to start, and for a replica to reconnect.
const START: u64 = 4;
const FAULTS_UNTIL: u64 = 1200;
const CALM: u64 = 500;
const SEEDS: u64 = 100;

/// A Redis server. Its offset is the number of the last write that it has.
#[derive(Clone, Default)]
struct Server {
    facts: Facts,
    /// The tick at which it starts; in the past for a running server.
    starts: u64,
    is_up: bool,
    keeps_data: bool,
    relinks: u64,
}

struct Dog {
    duty: Duty,
    is_up: bool,
    reaches_zookeeper: bool,
    session: u64,
    /// The tick of its last contact with ZooKeeper.
    heard: u64,
}

struct World {
    seed: u64,
    dice: SplitMix64,
    tick: u64,
    ids: u64,
    writes: u64,
    servers: BTreeMap<String, Server>,
    dogs: BTreeMap<String, Dog>,
    /// Number, address and session of each node.
    nodes: Vec<(u64, String, u64)>,
    record: Option<Record>,
    has_zookeeper: bool,
    told: Vec<String>,
}

fn addr(id: u64) -> String {
    format!("10.0.0.{id}:6379")
}

impl World {
    fn new(seed: u64) -> Self {
        let mut world = Self {
            seed,
            dice: SplitMix64::new(seed),
            tick: 0,
            ids: 0,
            writes: 1,
            servers: BTreeMap::new(),
            dogs: BTreeMap::new(),
            nodes: Vec::new(),
            record: None,
            has_zookeeper: true,
            told: Vec::new(),
        };
        for id in 1..=3 {
            let server = Server {
                keeps_data: world.dice.below(2) == 0,
                ..Server::default()
            };
            world.servers.insert(addr(id), server);
            world.start_server(&addr(id));
            world.start_dog(&addr(id));
        }
        world
    }

    fn id(&mut self, kind: &str) -> String {
        self.ids += 1;
        format!("{kind}{}", self.ids)
    }

    fn now(&self) -> Time {
        Time::ZERO + TICK * u32::try_from(self.tick).unwrap()
    }

    fn tell(&mut self, text: String) {
        self.told.push(format!("{:>5} {text}", self.tick));
    }

    fn start_server(&mut self, addr: &str) {
        let (run_id, history) = (self.id("run"), self.id("history"));
        let server = self.servers.get_mut(addr).unwrap();
        let offset = if server.keeps_data {
            server.facts.offset
        } else {
            0
        };
        let old = std::mem::take(&mut server.facts);
        // A replica that kept its data keeps its replication id; a master starts a new one.
        let history = match old.follows.is_some() && server.keeps_data {
            true => old.history,
            false => history,
        };
        server.facts = Facts {
            run_id,
            history,
            offset,
            follows: old.follows,
            keys: if server.keeps_data { old.keys } else { 0 },
            ..Facts::default()
        };
        server.is_up = true;
        server.relinks = self.tick + START;
        let text = format!(
            "{addr} starts with {offset}, follows {:?}",
            server.facts.follows
        );
        self.tell(text);
    }

    fn stop_server(&mut self, addr: &str, ticks: u64) {
        let starts = self.tick + START + ticks;
        let server = self.servers.get_mut(addr).unwrap();
        (server.is_up, server.starts) = (false, starts);
        self.tell(format!("{addr} ends"));
    }

    fn start_dog(&mut self, addr: &str) {
        self.ids += 1;
        let dog = Dog {
            duty: Duty::new(self.now(), addr, DOWN_AFTER),
            is_up: true,
            reaches_zookeeper: true,
            session: self.ids,
            heard: self.tick,
        };
        self.dogs.insert(addr.to_owned(), dog);
    }

    fn fault(&mut self) {
        let target = addr(1 + self.dice.below(3));
        let length = self.dice.below(200);
        match self.dice.below(7) {
            0 | 1 if self.servers[&target].is_up => self.stop_server(&target, length),
            2 => {
                self.tell(format!("watchdog of {target} ends"));
                self.dogs.get_mut(&target).unwrap().is_up = false;
            }
            3 => {
                let dog = self.dogs.get_mut(&target).unwrap();
                dog.reaches_zookeeper = !dog.reaches_zookeeper;
                let reaches = dog.reaches_zookeeper;
                self.tell(format!("watchdog of {target} reaches ZooKeeper: {reaches}"));
            }
            4 if self.dice.below(3) == 0 => {
                self.has_zookeeper = !self.has_zookeeper;
                self.tell(format!("ZooKeeper runs: {}", self.has_zookeeper));
            }
            _ => {
                if !self.dogs[&target].is_up {
                    self.tell(format!("watchdog of {target} starts"));
                    self.start_dog(&target);
                }
            }
        }
    }

    fn repair(&mut self) {
        self.has_zookeeper = true;
        for id in 1..=3 {
            let addr = addr(id);
            if !self.dogs[&addr].is_up {
                self.start_dog(&addr);
            }
            self.dogs.get_mut(&addr).unwrap().reaches_zookeeper = true;
        }
        self.tell("all is repaired".to_owned());
    }

    /// Simulates the restarts and the replication that need no watchdog.
    fn replicate(&mut self) {
        for id in 1..=3 {
            let addr = addr(id);
            if !self.servers[&addr].is_up && self.servers[&addr].starts <= self.tick {
                self.start_server(&addr);
            }
            let Some(master) = self.servers[&addr].facts.follows.clone() else {
                continue;
            };
            let source = self.servers.get(&master);
            let source = source.filter(|source| {
                source.is_up && (source.facts.is_master() || source.facts.is_linked)
            });
            let source = source.map(|source| source.facts.clone());
            let tick = self.tick;
            let server = self.servers.get_mut(&addr).unwrap();
            match source {
                Some(source) if server.is_up && server.relinks <= tick => {
                    let facts = &mut server.facts;
                    facts.is_linked = true;
                    facts.history = source.history;
                    facts.earlier = source.earlier;
                    facts.offset = source.offset;
                    facts.keys = source.keys;
                }
                Some(_) => {}
                None => {
                    server.facts.is_linked = false;
                    server.relinks = server.relinks.max(tick + START);
                }
            }
        }
    }

    /// A client writes to the first server of the queue.
    fn write(&mut self) {
        let Some((_, addr, _)) = self.nodes.iter().min() else {
            return;
        };
        let server = self.servers.get_mut(addr).unwrap();
        if server.is_up && server.facts.is_master() {
            self.writes += 1;
            server.facts.offset = self.writes;
            server.facts.keys += 1;
        }
    }

    fn end_sessions(&mut self) {
        if !self.has_zookeeper {
            // Sessions do not expire while ZooKeeper is down.
            self.dogs.values_mut().for_each(|dog| dog.heard += 1);
            return;
        }
        let mut alive = Vec::new();
        for dog in self.dogs.values_mut() {
            if dog.is_up && dog.reaches_zookeeper {
                if self.tick - dog.heard > SESSION {
                    self.ids += 1;
                    dog.session = self.ids;
                }
                dog.heard = self.tick;
            }
            if self.tick - dog.heard <= SESSION {
                alive.push(dog.session);
            }
        }
        self.nodes.retain(|(_, _, session)| alive.contains(session));
    }

    fn seen(&self) -> Servers {
        let seen = |server: &Server| match server.is_up {
            true => Seen::Serving(server.facts.clone()),
            false => Seen::Gone,
        };
        let servers = self.servers.iter();
        servers
            .map(|(addr, server)| (addr.clone(), seen(server)))
            .collect()
    }

    fn work(&mut self, addr: &str) {
        let (now, seen) = (self.now(), self.seen());
        let dog = self.dogs.get_mut(addr).unwrap();
        if !dog.is_up {
            return;
        }
        let act = dog.duty.guard(now, &seen).or_else(|| {
            self.nodes.sort_unstable();
            let member = |(_, addr, session): &(u64, String, u64)| Member {
                addr: addr.clone(),
                is_ours: *session == dog.session,
            };
            let queue = Queue {
                members: self.nodes.iter().map(member).collect(),
                record: self.record.clone(),
            };
            let reaches = self.has_zookeeper && dog.reaches_zookeeper;
            dog.duty.decide(now, &seen, reaches.then_some(&queue)).act
        });
        if let Some(act) = act {
            self.carry_out(addr, act);
        }
    }

    fn carry_out(&mut self, addr: &str, act: Act) {
        self.tell(format!("{addr}: {act:?}"));
        let session = self.dogs[addr].session;
        match act {
            Act::Register => {
                self.ids += 1;
                self.nodes.push((self.ids, addr.to_owned(), session));
            }
            Act::Withdraw => self.nodes.retain(|node| node.2 != session),
            Act::Write(record) => self.write_record(record),
            Act::Lead { from } => {
                self.promote(addr);
                if let Some(from) = from {
                    self.point(&from, addr);
                }
            }
            Act::Follow { master } => self.point(addr, &master),
            Act::Hold => self.point(addr, UNREACHABLE),
            Act::Demote { server } => self.point(&server, addr),
        }
    }

    fn write_record(&mut self, record: Record) {
        let chosen = self.servers[&record.master].facts.clone();
        let old = self.record.replace(record.clone()).unwrap_or_default();
        if (&old.master, &old.run_id) == (&record.master, &record.run_id) {
            return;
        }
        for (_, addr, _) in self.nodes.clone() {
            let Server { facts, is_up, .. } = &self.servers[&addr];
            let hands_over = chosen.is_linked && chosen.is_replica_of(&addr);
            let has_more = is_heir(&old, &addr, facts) && facts.offset > chosen.offset;
            let has_all = is_heir(&old, &record.master, &chosen);
            let is_loss = has_more || (!has_all && chosen.lacks_data_of(facts));
            if *is_up && !hands_over && is_loss {
                self.fail(&format!(
                    "{addr} lives and has more data than {}",
                    record.master
                ));
            }
        }
    }

    fn promote(&mut self, addr: &str) {
        let history = self.id("history");
        let facts = &mut self.servers.get_mut(addr).unwrap().facts;
        facts.earlier = Some(std::mem::replace(&mut facts.history, history));
        (facts.follows, facts.is_linked) = (None, false);
    }

    fn point(&mut self, server: &str, master: &str) {
        let relinks = self.tick + START;
        let server = self.servers.get_mut(server).unwrap();
        server.facts.follows = Some(master.to_owned());
        (server.facts.is_linked, server.relinks) = (false, relinks);
    }

    fn fail(&self, what: &str) -> ! {
        let last = self.told.len().saturating_sub(60);
        panic!(
            "seed {}: {what}\n{}",
            self.seed,
            self.told[last..].join("\n")
        );
    }

    fn run(mut self) -> Vec<String> {
        while self.tick < FAULTS_UNTIL + CALM {
            self.tick += 1;
            // No faults occur until the first master is chosen.
            if (200..FAULTS_UNTIL).contains(&self.tick) && self.dice.below(30) == 0 {
                self.fault();
            }
            if self.tick == FAULTS_UNTIL {
                self.repair();
            }
            self.end_sessions();
            self.replicate();
            self.write();
            let first = self.dice.below(3);
            for id in 0..3 {
                self.work(&addr(1 + (first + id) % 3));
            }
        }
        self.check_settled();
        self.told
    }

    fn check_settled(&mut self) {
        self.nodes.sort_unstable();
        let order: Vec<String> = self.nodes.iter().map(|node| node.1.clone()).collect();
        if order.len() != 3 {
            self.fail(&format!("not every server is registered once: {order:?}"));
        }
        for (place, addr) in order.iter().enumerate() {
            let facts = &self.servers[addr].facts;
            let is_right = match place {
                0 => facts.is_master(),
                _ => facts.is_linked && facts.is_replica_of(&order[0]),
            };
            if !is_right {
                self.fail(&format!("{addr} at place {place} is {facts:?}"));
            }
        }
    }
}

#[test]
fn one_master_leads_in_the_end_and_none_without_data_that_another_has() {
    for seed in 0..SEEDS {
        World::new(seed).run();
    }
}

#[test]
fn a_seed_gives_the_same_run_each_time() {
    assert_eq!(World::new(7).run(), World::new(7).run());
}
