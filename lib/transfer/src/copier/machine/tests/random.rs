//! Drives the machine with random requests, writes and faults, against a model of the servers.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use codis_core::pins::Pins;
use codis_core::rng::SplitMix64;
use codis_core::slot::SlotId;
use codis_core::time::Time;

use super::super::reads::IN_FLIGHT_MAX;
use super::super::{Effect, Ending, Held, Machine};
use super::slot;
use crate::ledger::{Clock, Verdict};
use crate::read::Read;
use crate::request::Failure;
use crate::scan::Page;

const TAGS: [&str; 4] = ["a", "b", "c", "d"];
const KEYS_PER_SLOT: u64 = 8;
/// The last one is pinned to the slot of the first tag.
const DATABASES: u32 = 3;
const TARGETS: usize = 2;
/// Keys in a page of the scan, and in a batch of the snapshot.
const PAGE: usize = 7;

/// A server whose values are counters.
type Server = BTreeMap<(u32, Bytes), u64>;

fn slot_of((db, key): &(u32, Bytes)) -> SlotId {
    if *db == DATABASES - 1 {
        slot(TAGS[0])
    } else {
        SlotId::of_key(key)
    }
}

struct World {
    seed: u64,
    rng: SplitMix64,
    clock: Clock,
    machine: Machine<u32>,
    source: Server,
    targets: [Server; TARGETS],
    /// The part of the snapshot that has not been received.
    snapshot: Option<Server>,
    in_flight: VecDeque<Read>,
    /// The slot of each unanswered request.
    open: BTreeMap<u32, SlotId>,
    requests: u32,
    completions: u32,
}

#[test]
fn each_request_is_answered_once_and_a_completed_slot_equals_its_source() {
    let mut completions = 0;
    for seed in 0..100 {
        let mut world = World::new(seed);
        for _ in 0..400 {
            world.disturb();
            world.work();
        }
        (0..200).for_each(|_| world.work());
        assert!(world.open.is_empty(), "seed {seed}: {:?}", world.open);
        TAGS.iter().for_each(|tag| world.complete(slot(tag)));
        completions += world.completions;
    }
    assert!(completions > 300, "only {completions} slots were compared");
}

impl World {
    fn new(seed: u64) -> Self {
        let mut source = Server::new();
        for (db, tag) in (0..DATABASES).flat_map(|db| TAGS.map(|tag| (db, tag))) {
            let entry = |number| ((db, format!("{{{tag}}}{number}").into()), 1);
            source.extend((0..KEYS_PER_SLOT).map(entry));
        }
        let mut machine = Machine::new(Time::ZERO);
        machine.handle_pins(Pins::from_iter([(DATABASES as u16 - 1, slot(TAGS[0]))]));
        if seed.is_multiple_of(2) {
            machine.skip_replicas();
        }
        Self {
            seed,
            rng: SplitMix64::new(seed),
            clock: Clock::default(),
            machine,
            source,
            targets: Default::default(),
            snapshot: None,
            in_flight: VecDeque::new(),
            open: BTreeMap::new(),
            requests: 0,
            completions: 0,
        }
    }

    /// Applies one random write, request or fault.
    fn disturb(&mut self) {
        let tag = *self.rng.pick(&TAGS).unwrap();
        let target = self.rng.below(TARGETS as u64) as usize;
        match self.rng.below(100) {
            0..5 => self.request(slot(tag), target),
            5..15 => self.complete(slot(tag)),
            15 => self.machine.unfollow(&[slot(tag)]),
            16 => {
                let failure = Failure::Lost("closed".to_owned());
                self.machine.handle_target_failure(target, &failure);
            }
            17 => self.machine.handle_cancelled(|it| it.is_multiple_of(3)),
            18..21 => self.machine.abandon_snapshot("broken"),
            21 => self.machine.handle_tick().unwrap(),
            22..25 => self.flush(target),
            _ => self.write(tag),
        }
        self.execute_effects();
    }

    fn request(&mut self, slot: SlotId, target: usize) {
        self.targets[target].retain(|key, _| slot_of(key) != slot);
        self.requests += 1;
        self.open.insert(self.requests, slot);
        self.machine
            .handle_copy(self.clock.now, vec![slot], target, None, self.requests);
    }

    /// Flushes a database at a target or at the source, or swaps two there.
    fn flush(&mut self, target: usize) {
        let db = self.rng.below(DATABASES.into()) as u32;
        let ledger = &mut self.machine.ledger;
        ledger.take(self.clock, ["SELECT", &db.to_string()].as_slice());
        let command: &[&str] = match self.rng.below(8) {
            0..3 => {
                self.targets[target].retain(|(of, _), _| *of != db);
                return ledger.doubts.add([db]);
            }
            3..5 => {
                self.source.retain(|(of, _), _| *of != db);
                &["FLUSHDB"]
            }
            5 => {
                self.source.clear();
                &["FLUSHALL"]
            }
            _ => {
                let swap = |((db, key), value): ((u32, Bytes), u64)| ((2 - db, key), value);
                let old = std::mem::take(&mut self.source);
                self.source = old.into_iter().map(swap).collect();
                &["SWAPDB", "0", "2"]
            }
        };
        ledger.take(self.clock, command);
    }

    fn resolve_doubts(&mut self, held: Held<'_>) {
        if !self.machine.has_doubts(held) {
            return;
        }
        while self.receive() {}
        for db in self.machine.take_doubts(held, 0..DATABASES) {
            let servers = self.targets.iter().chain([&self.source]);
            let keys = servers.flat_map(Server::keys).filter(|(of, _)| *of == db);
            let keys = keys.map(|(_, key)| key.clone()).collect();
            self.machine.handle_listed(db, Some(keys));
        }
        self.execute_effects();
    }

    fn write(&mut self, tag: &str) {
        let db = self.rng.below(DATABASES.into()) as u32;
        let name = format!("{{{tag}}}{}", self.rng.below(KEYS_PER_SLOT));
        let key = (db, Bytes::from(name.clone()));
        *self.source.entry(key.clone()).or_default() += 1;
        let ledger = &mut self.machine.ledger;
        ledger.take(self.clock, ["SELECT", &db.to_string()].as_slice());
        if let Verdict::Forward { target, .. } = ledger.take(self.clock, ["INCR", &name].as_slice())
        {
            *self.targets[target].entry(key).or_default() += 1;
        }
    }

    /// Completes a slot if the machine reports it as copied, and compares it with the source.
    fn complete(&mut self, slot: SlotId) {
        if self.machine.check_copied(&[slot]).is_err() {
            return;
        }
        while self.receive() {}
        let held = self.machine.ledger.routes.slots([slot]);
        self.resolve_doubts(Some(&held));
        while self.step(Some(&held)) {}
        let of_slot = |server: &Server| {
            let mut server = server.clone();
            server.retain(|key, _| slot_of(key) == slot);
            server
        };
        let target = &self.targets[self.machine.ledger.routes.get(slot).unwrap()];
        assert_eq!(of_slot(target), of_slot(&self.source), "seed {}", self.seed);
        self.completions += 1;
        let outcome =
            self.machine
                .handle_completed(&[slot], &BTreeMap::new(), self.rng.percent(50));
        assert_eq!(outcome, Ok(()), "seed {}", self.seed);
    }

    /// One iteration of the copier's loop.
    fn work(&mut self) {
        self.clock.now += self.rng.span_below(Duration::from_millis(60));
        let now = self.clock.now;
        if self.rng.percent(50) {
            self.resolve_doubts(None);
        }
        if self.machine.is_pass_due(now) {
            while self.receive() {}
            // A snapshot is outdated if the ledger has dropped entries.
            let has_snapshot = self.rng.percent(40) && !self.machine.ledger.has_forgotten;
            self.snapshot = has_snapshot.then(|| self.source.clone());
            let databases = (0..DATABASES).map(|db| (db, false)).collect();
            self.machine.begin_pass(databases, has_snapshot);
        }
        self.take_batch();
        self.step(None);
        let is_ready = match self.machine.poll_ending(now) {
            Ending::NotYet => false,
            Ending::CheckReplicas(goals) => {
                !self
                    .machine
                    .handle_replicas(now, goals, self.rng.percent(30))
            }
            Ending::Ready => true,
        };
        if is_ready {
            self.machine.end_pass();
        }
        self.execute_effects();
    }

    fn take_batch(&mut self) {
        let Some(snapshot) = self.snapshot.as_mut().filter(|_| self.machine.has_room()) else {
            return;
        };
        let batch: Vec<_> = (0..PAGE).map_while(|_| snapshot.pop_first()).collect();
        let last = batch.last().map(|((db, key), _)| (*db, key[..].into()));
        let slots = self.machine.handle_batch(last, snapshot.is_empty());
        let slots = slots.expect("a snapshot is closed when its phase ends");
        for ((db, key), value) in batch {
            if slots.has_key(db, &key) && !self.machine.ledger.has(db, &key) {
                let target = self.machine.ledger.routes.of(db, &key).unwrap();
                self.targets[target].insert((db, key), value);
            }
        }
    }

    fn step(&mut self, held: Held<'_>) -> bool {
        let may_scan = self.rng.percent(80);
        while let Some(read) = self.machine.poll_read(held, may_scan) {
            self.in_flight.push_back(read);
        }
        assert!(self.in_flight.len() <= IN_FLIGHT_MAX, "seed {}", self.seed);
        self.receive()
    }

    fn receive(&mut self) -> bool {
        let Some(read) = self.in_flight.pop_front() else {
            return false;
        };
        self.machine.handle_returned(&read);
        match read {
            Read::Scan { db, cursor, .. } => self.scan(db, cursor.parse().unwrap()),
            Read::Keys(keys, _) => {
                let ledger = &mut self.machine.ledger;
                for key in keys.keys {
                    let is_read = !keys.is_found || !ledger.has(keys.db, &key);
                    if let Some(target) = ledger.routes.of(keys.db, &key).filter(|_| is_read) {
                        ledger.copied(self.clock, keys.db, &key, None);
                        let key = (keys.db, key);
                        match self.source.get(&key) {
                            Some(value) => self.targets[target].insert(key, *value),
                            None => self.targets[target].remove(&key),
                        };
                    }
                }
            }
            Read::Piece(..) | Read::Whole(..) => unreachable!("all values are small"),
        }
        true
    }

    fn scan(&mut self, db: u32, cursor: usize) {
        let all = self.source.keys().filter(|(of, _)| *of == db);
        let mut keys: Vec<Bytes> = all.skip(cursor).take(PAGE).map(|it| it.1.clone()).collect();
        let found = keys.len();
        keys.retain(|key| self.machine.is_wanted(db, key));
        let cursor = if found < PAGE { 0 } else { cursor + PAGE }.to_string();
        let page = Page {
            cursor,
            keys,
            found,
        };
        self.machine.handle_page(db, page);
    }

    fn execute_effects(&mut self) {
        while let Some(effect) = self.machine.poll_effect() {
            if let Effect::Answer(request, outcome) = effect {
                let slot = self.open.remove(&request);
                let slot = slot.unwrap_or_else(|| panic!("seed {}: two answers", self.seed));
                if outcome.is_ok() {
                    assert_eq!(self.machine.check_copied(&[slot]), Ok(()));
                }
            } else if effect == Effect::CloseSnapshot {
                self.snapshot = None;
            }
        }
    }
}
