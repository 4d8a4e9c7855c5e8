//! Runs the window and the turns against a simulated server.

mod bound;

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use proptest::prelude::*;

use super::{Charge, Flow, Turns, costs, micros_in, next_word};
use crate::data::request::raw::encode;

const MS: u64 = 1000;
const STEP: u64 = 100;
const MB: usize = 1_000_000;

/// A client that sends `pipeline` requests, and the next ones when all are answered.
#[derive(Clone, Default)]
struct Client {
    raw: Bytes,
    micros: u64,
    reply: usize,
    pipeline: usize,
    /// It sends nothing before this time.
    from: u64,
    /// It sends nothing from this time on.
    until: u64,
    /// After this time it drops its requests, and connects again.
    timeout: u64,
    session: u64,
    open: usize,
    sent_at: u64,
    /// When each pipeline was sent, and how long it took.
    waits: Vec<(u64, u64)>,
}

fn client(line: &str, micros: u64, reply: usize) -> Client {
    Client {
        raw: encode(&Vec::from_iter(line.split(' '))),
        micros,
        reply,
        pipeline: 1,
        until: u64::MAX,
        timeout: u64::MAX,
        ..Client::default()
    }
}

impl Client {
    fn batch(self, pipeline: usize) -> Self {
        Self {
            pipeline,
            until: 1,
            ..self
        }
    }

    fn longest_since(&self, time: u64) -> u64 {
        let waits = self.waits.iter().filter(|(sent, _)| *sent >= time);
        waits.map(|(_, took)| *took).max().unwrap()
    }
}

#[derive(Clone, Copy)]
struct Sent {
    client: usize,
    session: u64,
}

/// Like Redis, the server runs all that has arrived, and only then sends the replies.
#[derive(Default)]
struct World {
    one_way: u64,
    bytes_per_ms: u64,
    /// The server's work for others in each of its rounds.
    foreign: u64,
    /// How long it was busy during the dial.
    handshake: u64,
    denies_clock: bool,
    /// The requests are sent in the order of their arrival.
    is_plain: bool,
    /// They are sent at once.
    lacks_window: bool,
    clients: Vec<Client>,
    flow: Flow,
    turns: Turns<Sent>,
    now: u64,
    sessions: u64,
    clocks: usize,
    arriving: VecDeque<(u64, Charge, Sent)>,
    /// With the times of the first and the last byte, and the server's clock.
    returning: VecDeque<([u64; 3], Charge, Sent)>,
    busy_until: u64,
    wire_until: u64,
}

impl World {
    fn new(clients: impl IntoIterator<Item = Client>) -> Self {
        Self {
            one_way: STEP,
            bytes_per_ms: 1_000_000,
            clients: Vec::from_iter(clients),
            ..Self::default()
        }
    }

    fn run(mut self, millis: u64) -> Self {
        self.flow
            .restart(2 * self.one_way + self.handshake, 2 * self.one_way, 0);
        while self.now < millis * MS {
            self.step();
        }
        self
    }

    /// Returns the number of replies that are expected afterwards.
    fn step(&mut self) -> usize {
        static FILLER: [u8; MB] = [0; MB];
        self.receive(&FILLER);
        self.ask();
        self.send();
        self.execute();
        self.now += STEP;
        self.arriving.len() + self.returning.len()
    }

    fn ask(&mut self) {
        for (index, client) in self.clients.iter_mut().enumerate() {
            if client.open > 0 && self.now - client.sent_at > client.timeout {
                self.turns.take_if(|sent| sent.client == index);
                (client.open, client.session) = (0, 0);
            }
            if client.open == 0 && (client.from..client.until).contains(&self.now) {
                self.sessions += 1;
                let session = self.sessions;
                (client.session, client.open, client.sent_at) =
                    (session, client.pipeline, self.now);
                for _ in 0..client.pipeline {
                    self.turns.push(
                        if self.is_plain { 0 } else { session },
                        Sent {
                            client: index,
                            session,
                        },
                    );
                }
            }
        }
    }

    fn send(&mut self) {
        let (flow, now, before) = (&mut self.flow, self.now, self.arriving.len());
        let raw = |sent: &Sent| &self.clients[sent.client].raw;
        flow.window.begin_write(now);
        let byte_nanos = flow.window.byte_nanos();
        let estimate_of = |flow: &mut Flow, sent: &Sent| {
            let estimate = flow.costs.estimate(raw(sent), now);
            flow.costs.for_session(estimate, sent.session)
        };
        while let Some(&sent) = (self.turns).peek(|sent| estimate_of(flow, sent).weight(byte_nanos))
        {
            let estimate = estimate_of(flow, &sent);
            if !(self.lacks_window || flow.admits(estimate)) {
                self.turns.end_turn();
                break;
            }
            self.turns.pop(estimate.weight(byte_nanos));
            let is_timed = flow.start_timing(estimate, now);
            self.clocks += usize::from(is_timed);
            let charges = [Charge::Start, flow.launch(estimate), Charge::Stop];
            for charge in &charges[if is_timed { 0..3 } else { 1..2 }] {
                self.arriving.push_back((now + self.one_way, *charge, sent));
            }
        }
        if self.arriving.len() > before {
            flow.window
                .end_write(before + self.returning.len() == 0, now);
        }
    }

    fn execute(&mut self) {
        if self.now < self.busy_until {
            return;
        }
        let (mut clock, mut done) = (self.now + self.foreign, Vec::new());
        while let Some((_, charge, sent)) = self.arriving.pop_front_if(|(at, ..)| *at <= self.now) {
            let count = u64::from(matches!(charge, Charge::Request { .. }));
            let client = &self.clients[sent.client];
            clock += count * client.micros;
            done.push((clock, count * client.reply as u64, charge, sent));
        }
        self.busy_until = clock;
        for (clock, bytes, charge, sent) in done {
            let first = self.wire_until.max(self.busy_until + self.one_way);
            self.wire_until = first + bytes * MS / self.bytes_per_ms;
            self.returning
                .push_back(([first, self.wire_until, clock], charge, sent));
        }
    }

    fn receive(&mut self, filler: &[u8]) {
        let now = self.now;
        if self
            .returning
            .front()
            .is_some_and(|([first, ..], ..)| *first <= now)
        {
            self.flow.window.handle_input(now);
        }
        while let Some(([.., clock], charge, sent)) = self
            .returning
            .pop_front_if(|([_, last, _], ..)| *last <= now)
        {
            if !matches!(charge, Charge::Request { .. }) {
                let time = encode(&[clock / 1_000_000, clock % 1_000_000].map(|it| it.to_string()));
                let reply = if self.denies_clock {
                    b"-NOPERM time\r\n"
                } else {
                    &time[..]
                };
                self.flow.handle_reply(charge, || 0, &[], reply, now);
                continue;
            }
            let client = &mut self.clients[sent.client];
            self.flow.handle_reply(
                charge,
                || sent.session,
                &client.raw,
                &filler[..client.reply],
                now,
            );
            if client.session == sent.session {
                client.open -= 1;
                if client.open == 0 {
                    client.waits.push((client.sent_at, now - client.sent_at));
                }
            }
        }
    }
}

#[test]
fn a_batch_of_slow_commands_delays_a_neighbour_by_its_first_burst_at_most() {
    for micros in [300, 2500, 50_000] {
        let batch = client("SINTER a b", micros, 4).batch((4000 * MS / micros) as usize);
        let world =
            World::new([batch, client("GET k", 1, 9), client("HGETALL h", 5, 90)]).run(5000);
        assert!(world.clients[0].longest_since(0) < 4400 * MS, "{micros}");
        for neighbour in &world.clients[1..] {
            assert!(
                neighbour.longest_since(0) < 50 * micros + 20 * MS,
                "{micros}"
            );
            assert!(
                neighbour.longest_since(3000 * MS) < 3 * micros + 25 * MS,
                "{micros}"
            );
        }
    }
}

#[test]
fn a_hot_key_leaves_room_for_others_and_no_work_behind() {
    for hot in [client("GET hot", 100, MB), client("SUNION hot", 80 * MS, 9)] {
        let spike = Client {
            until: 7000 * MS,
            timeout: 1000 * MS,
            ..hot
        };
        let mut world = World::new([client("GET k", 1, 9)].into_iter().chain(vec![spike; 40]));
        world.bytes_per_ms = 12_500;
        let neighbour = &world.run(9000).clients[0];
        assert!(neighbour.longest_since(3500 * MS) < 350 * MS);
        assert!(neighbour.longest_since(8300 * MS) < MS);
    }
}

#[test]
fn clients_that_always_look_new_do_not_starve_a_heavier_one() {
    let crowd = vec![client("SINTER a b", 2000, 4); 40];
    let old = client("SUNION c d", 50 * MS, 4).batch(4);
    let world = World::new([old].into_iter().chain(crowd)).run(3000);
    assert_eq!(world.clients[0].waits.len(), 1);
}

#[test]
fn distance_does_not_slow_a_pipeline_down() {
    for (load, alone) in [
        (client("SET k v", 1, 5).batch(1000), 21 * MS),
        (client("GET k", 1, 100_000).batch(5000), 520 * MS),
        (client("SINTER a b", 300, 4).batch(5000), 1520 * MS),
    ] {
        let mut world = World::new([load]);
        world.one_way = 10 * MS;
        assert!(
            world.run(2000).clients[0].longest_since(0) <= alone * 115 / 100,
            "{alone}"
        );
    }
}

#[test]
fn a_server_that_was_busy_during_the_dial_does_not_count_as_distant() {
    let mut world = World::new([
        client("SINTER a b", 300, 4).batch(5000),
        client("GET k", 1, 9),
    ]);
    world.handshake = 1000 * MS;
    assert!(world.run(2000).clients[1].longest_since(0) < 130 * MS);
}

#[test]
fn a_command_gets_a_larger_window_only_while_it_measures_as_fast() {
    let fast = Client {
        pipeline: 10_000,
        ..client("SINTER a b", 1, 4)
    };
    let most_in_flight = |world: &mut World, millis: u64| {
        let until = world.now + millis * MS;
        let steps = std::iter::from_fn(|| (world.now < until).then(|| world.step()));
        steps.max().unwrap()
    };
    let mut world = World::new([fast]).run(0);
    assert!(most_in_flight(&mut world, 5) < 300);
    assert!((1000..2000).contains(&most_in_flight(&mut world, 200)));
    assert!(world.clients[0].waits.len() >= 5);
    world.clients[0].micros = 300;
    most_in_flight(&mut world, 1500);
    assert!(most_in_flight(&mut world, 200) < 300);
}

#[test]
fn the_price_of_a_byte_follows_the_rate_of_the_link() {
    for (bytes_per_ms, nanos) in [(12_500, 60..=90), (125_000, 5..=9), (1_000_000, 1..=1)] {
        let mut world = World::new(vec![client("GET large", 50, MB); 4]);
        world.bytes_per_ms = bytes_per_ms;
        let measured = world.run(2000).flow.window.byte_nanos();
        assert!(nanos.contains(&measured), "{bytes_per_ms}: {measured}");
    }
}

#[test]
fn work_for_other_proxies_does_not_shrink_the_window() {
    for denies_clock in [false, true] {
        let mut world = World::new(vec![client("EVALSHA f 1 k", 10, 9); 200]);
        (world.foreign, world.denies_clock) = (100 * MS, denies_clock);
        for client in world.run(2000).clients {
            assert!(client.longest_since(1000 * MS) < 210 * MS);
        }
    }
}

#[test]
fn ordinary_requests_are_not_timed() {
    let clients = [client("HGETALL h", 5, 90), client("GET k", 1, 9).batch(50)];
    assert_eq!(World::new(clients).run(100).clocks, 0);
}

#[test]
fn an_idle_link_loses_its_large_window() {
    let mut world = World::new([client("SET k v", 1, 5).batch(30_000)]).run(1500);
    world.clients[0].until = u64::MAX;
    world.ask();
    world.send();
    assert!((64..200).contains(&world.arriving.len()));
}

#[test]
fn a_rush_is_limited_by_its_work_and_its_bytes() {
    let rushed = |line: &str, micros, reply| {
        let mut world = World::new([client(line, micros, reply).batch(50)]).run(5000);
        let (flow, raw) = (&mut world.flow, &world.clients[0].raw);
        let estimate = flow.costs.estimate(raw, world.now);
        flow.window.begin_write(world.now);
        let mut count = 0;
        while flow.admits_rush(estimate, count * raw.len() as u64) {
            flow.launch(estimate);
            count += 1;
        }
        count
    };
    assert_eq!(rushed("EVAL slow 0", 50 * MS, 5), 10);
    assert!((300..400).contains(&rushed("EVAL quick 0", 100, 5)));
    assert!((8..40).contains(&rushed("GET large", 1, MB)));
    assert!(rushed("INCR n", 1, 5) > 10_000);
}

proptest! {
    #[test]
    fn words_and_clocks_are_read_from_any_bytes(
        words in prop::collection::vec("[0-9$*\r\n]{0,24}", 2..4),
    ) {
        let raw = encode(&words);
        let (first, rest) = next_word(&raw);
        prop_assert_eq!([first, next_word(rest).0], [0, 1].map(|n| words[n].as_bytes()));
        prop_assert!(next_word(first).0.len() <= first.len());
        prop_assert!(micros_in(&raw).is_none() || words.len() == 2);
    }

    #[test]
    fn a_command_has_one_id_whatever_its_case_and_arguments(
        name in "(ev|fc|mu)?[a-z.]{0,10}",
        arguments in prop::collection::vec("[a-z]{0,4}", 0..12),
    ) {
        let words = |name: String| encode(&[&[name][..], &arguments].concat());
        let (raw, id) = (words(name.clone()), costs::any_kind_id(&words(name.to_uppercase())));
        prop_assert_eq!(costs::any_kind_id(&raw), id);
        prop_assert!(costs::short_kind_id(&raw).is_none_or(|short| short == id));
        prop_assert_ne!(costs::any_kind_id(&words(name + "x")), id);
    }

    /// Each step is a kind of operation, a session and a weight.
    #[test]
    fn no_entry_is_lost_or_overtakes_its_session_or_a_pinned_one(
        steps in prop::collection::vec((0..9, 0..5_u64, 1..3_000_000_u64), 0..200),
    ) {
        let (mut turns, mut waiting) = (Turns::default(), BTreeMap::new());
        let drain = std::iter::repeat_n((8, 0, 0), steps.len());
        for (number, (operation, session, weight)) in steps.into_iter().chain(drain).enumerate() {
            match operation {
                0..4 => {
                    turns.push(session, (number, weight));
                    waiting.insert(number, (session, false));
                }
                4 => {
                    turns.pin(session, |_| true);
                    for (owner, is_pinned) in waiting.values_mut() {
                        *is_pinned |= *owner == session;
                    }
                }
                5 => {
                    let taken = turns.take_if(|(number, _)| number % 7 == 0);
                    let expected = waiting.extract_if(.., |number, _| number % 7 == 0);
                    prop_assert!(taken.iter().map(|it| it.0).eq(expected.map(|it| it.0)));
                }
                _ => if let Some(&(next, weight)) = match operation == 6 && turns.has_pinned() {
                    true => turns.peek_pinned(),
                    false => turns.peek(|(_, weight)| *weight),
                } {
                    prop_assert_eq!(turns.pop(weight), Some((next, weight)));
                    let (session, _) = waiting.remove(&next).unwrap();
                    let mut older = waiting.range(..next).map(|(_, entry)| *entry);
                    prop_assert!(older.all(|(owner, is_pinned)| owner != session && !is_pinned));
                }
            }
            prop_assert_eq!(turns.len(), waiting.len());
        }
        prop_assert!(turns.is_empty());
    }
}
