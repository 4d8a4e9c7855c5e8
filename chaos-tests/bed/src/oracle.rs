//! Clients that write and read all types of data, and compare each answer with that of a separate
//! server which receives the same commands.

use std::time::Duration;

use codis_core::resp::Value;
use codis_core::rng::SplitMix64;

use crate::load::{Clients, Control};
use crate::plain::{Client, Server, Text as _, wait_for};

/// The failure of a request whose proxy has gone.
pub const DISCONNECTED: &str = "disconnected";
/// Hash tags of a client. Each has a key of every type, in one slot.
const TAGS: u64 = 12;
/// Elements of a large key. They take so much memory that it is copied in pieces.
const ELEMENTS: u64 = 1500;
/// Between two requests of a client.
const PAUSE: Duration = Duration::from_micros(500);
/// The allowed difference of TTLs, in milliseconds.
const TIME_MAX: u64 = 1000;
/// Keys expire after this date. A relative TTL would depend on how long its request was held.
const EXPIRY: u64 = 4_000_000_000;
/// Reads of all that the keys of a tag hold; `#` stands for the tag.
const STATE: [&str; 16] = [
    "GET s#",
    "PEXPIRETIME s#",
    "HGETALL h#",
    "PEXPIRETIME h#",
    "LRANGE l# 0 -1",
    "SMEMBERS t#",
    "SMEMBERS u#",
    "ZRANGE z# 0 -1 WITHSCORES",
    "XRANGE x# - +",
    "XPENDING x# g",
    "XINFO GROUPS x#",
    "GET b#",
    "PFCOUNT p#",
    "HGETALL large-h#",
    "LRANGE large-l# 0 -1",
    "ZRANGE large-z# 0 -1 WITHSCORES",
];

/// Clients that run until they are stopped.
pub struct Oracle {
    server: Server,
    clients: Clients<Checker>,
}

/// What all clients have seen.
#[derive(Debug)]
pub struct Tally {
    /// Correct replies.
    pub answers: u64,
    /// Errors of the product. Each such request was executed once or not at all.
    pub failures: Vec<String>,
    /// The keys that exist at the end.
    pub keys: i64,
}

impl Oracle {
    /// Starts two clients at each proxy. One that loses its proxy connects to the last.
    pub fn start(proxies: &[String], seed: u64) -> Self {
        let server = Server::start(&[]);
        let client = |(number, proxy): (u64, &String)| {
            let mut checker = Checker {
                number,
                proxy: Client::connect(proxy),
                spare: proxies.last().unwrap().clone(),
                oracle: server.client(),
                answers: 0,
                failures: Vec::new(),
            };
            checker.fill();
            checker
        };
        let twice = proxies.iter().flat_map(|proxy| [proxy, proxy]);
        let checkers = (0..).zip(twice).map(client);
        let clients = Clients::start(checkers, move |it, control| it.run(seed, control));
        Self { server, clients }
    }

    /// Stops the clients, which then compare all their keys.
    pub fn stop(self) -> Tally {
        let clients = self.clients.stop();
        Tally {
            answers: clients.iter().map(|it| it.answers).sum(),
            failures: clients.into_iter().flat_map(|it| it.failures).collect(),
            keys: self.server.run(&["DBSIZE"]).as_int().unwrap(),
        }
    }
}

/// One client. No other one uses its keys.
struct Checker {
    number: u64,
    proxy: Client,
    spare: String,
    oracle: Client,
    answers: u64,
    failures: Vec<String>,
}

impl Checker {
    fn tag(&self, tag: u64) -> String {
        format!(":{{{}.{tag}}}", self.number)
    }

    /// Writes the large keys, which the first tag has.
    fn fill(&mut self) {
        let tag = self.tag(0);
        let all = |each: fn(u64) -> String| (0..ELEMENTS).map(each).collect::<Vec<_>>().join(" ");
        for (command, elements) in [
            ("HSET large-h", all(|n| format!("{n:0200} 0"))),
            ("RPUSH large-l", all(|n| format!("{n:0200}"))),
            ("ZADD large-z", all(|n| format!("0 {n:0200}"))),
        ] {
            self.check(&tag, &format!("{command}{tag} {elements}"));
        }
    }

    fn run(mut self, seed: u64, control: &Control) -> Self {
        let mut dice = SplitMix64::new(seed * 100 + self.number);
        for round in (1..).take_while(|_| control.is_running()) {
            std::thread::sleep(PAUSE);
            if round % 8 == 0 {
                let tag = self.tag(0);
                self.check(&tag, &large_command(&tag, round, &mut dice));
            } else {
                let tag = self.tag(dice.next_u64() % TAGS);
                self.check(&tag, &command(&tag, round, &mut dice));
            }
        }
        for tag in 0..TAGS {
            assert_eq!(self.difference(&self.tag(tag)), None, "at the end");
        }
        self
    }

    fn check(&mut self, tag: &str, command: &str) {
        let words: Vec<&str> = command.split(' ').collect();
        if let Some(answer) = self.ask(&words) {
            let wanted = self.oracle.run(&words);
            assert!(
                is_same(words[0], &answer, &wanted),
                "{command}: {answer:?}, not {wanted:?}"
            );
            self.answers += 1;
        } else if self.difference(tag).is_some() {
            // Only the request that failed can explain it.
            self.oracle.run(&words);
            assert_eq!(self.difference(tag), None, "after {command} failed");
        }
    }

    /// The answer of a server behind the proxy; `None` after a failure.
    fn ask(&mut self, words: &[&str]) -> Option<Value> {
        let Some(answer) = self.proxy.try_run(words) else {
            self.proxy = Client::connect(&self.spare);
            self.failures.push(DISCONNECTED.to_owned());
            return None;
        };
        match answer.as_error() {
            Some(text) if text.starts_with("ERR handle") || text.starts_with("NOREPLICAS") => {
                self.failures.push(text.into_owned());
                None
            }
            Some(_) | None => Some(answer),
        }
    }

    /// The first read of the keys of a tag that the product answers wrongly.
    fn difference(&mut self, tag: &str) -> Option<String> {
        STATE.iter().find_map(|read| {
            let read = read.replace('#', tag);
            let words: Vec<&str> = read.split(' ').collect();
            let mut answer = None;
            wait_for("a read succeeds", || {
                answer = self.ask(&words);
                answer.is_some()
            });
            let (answer, wanted) = (answer.unwrap(), self.oracle.run(&words));
            let is_wrong = !is_same(words[0], &answer, &wanted);
            is_wrong.then(|| format!("{read}: {:.500}, not {:.500}", answer.text(), wanted.text()))
        })
    }
}

fn is_same(command: &str, answer: &Value, wanted: &Value) -> bool {
    // Sets and hashes have no order.
    let sorted = |all: &[Value], width| {
        let element = |it: &[Value]| it.iter().map(Value::to_bytes).collect::<Vec<_>>();
        let mut elements: Vec<_> = all.chunks(width).map(element).collect();
        elements.sort();
        elements
    };
    match (command, answer, wanted) {
        ("PEXPIRETIME", Value::Integer(a @ 0..), Value::Integer(b)) => a.abs_diff(*b) <= TIME_MAX,
        ("SMEMBERS", Value::Array(Some(a)), Value::Array(Some(b))) => sorted(a, 1) == sorted(b, 1),
        ("HGETALL", Value::Array(Some(a)), Value::Array(Some(b))) => sorted(a, 2) == sorted(b, 2),
        // The replication stream of Redis 7.0 omits `entries-read` and `lag`, which come last.
        ("XINFO", ..) => {
            answer.text().split("entries-read").next() == wanted.text().split("entries-read").next()
        }
        _ => answer == wanted,
    }
}

fn large_command(tag: &str, round: u64, dice: &mut SplitMix64) -> String {
    let n = dice.next_u64() % ELEMENTS;
    match dice.next_u64() % 4 {
        0 => format!("HINCRBY large-h{tag} {n:0200} 1"),
        1 => format!("ZINCRBY large-z{tag} 1 {n:0200}"),
        2 => format!("RPUSH large-l{tag} {round:0200}"),
        _ => format!("LPOP large-l{tag}"),
    }
}

fn command(tag: &str, round: u64, dice: &mut SplitMix64) -> String {
    let mut roll = |sides: u64| dice.next_u64() % sides;
    let n = roll(50);
    let key = |kind: &str| format!("{kind}{tag}");
    let (s, h, l, t, z, x) = (key("s"), key("h"), key("l"), key("t"), key("z"), key("x"));
    match roll(36) {
        0 => format!("SET {s} {n}"),
        1 => format!("SET {s} {n} EXAT {}", EXPIRY + n * 10),
        2 => format!("INCRBY {s} {n}"),
        3 => format!("PEXPIRETIME {s}"),
        4 | 5 => format!("GET {s}"),
        6 => format!("DEL {s} {h}"),
        7 => format!("PERSIST {s}"),
        8 => format!("EXPIREAT {h} {}", EXPIRY + n * 10),
        9 => format!("HSET {h} f{n} {round}"),
        10 => format!("HINCRBY {h} n{n} 1"),
        11 => format!("HGET {h} f{n}"),
        12 => format!("HGETALL {h}"),
        13 => format!("HDEL {h} f{n}"),
        14 => format!("RPUSH {l} {round}"),
        15 => format!("LPOP {l}"),
        16 => format!("LRANGE {l} 0 -1"),
        17 => format!("SADD {t} {n}"),
        18 => format!("SREM {t} {n}"),
        19 => format!("SMEMBERS {t}"),
        20 => format!("SUNIONSTORE {} {t} {t}", key("u")),
        21 => format!("SMEMBERS {}", key("u")),
        22 => format!("ZADD {z} {n} m{}", n % 9),
        23 => format!("ZINCRBY {z} 1 m{}", n % 9),
        24 => format!("ZRANGE {z} 0 -1 WITHSCORES"),
        25 => format!("ZPOPMIN {z}"),
        26 => format!("XADD {x} {round}-1 f {n}"),
        27 => format!("XGROUP CREATE {x} g 0"),
        28 => format!("XREADGROUP GROUP g c COUNT 2 STREAMS {x} >"),
        29 => format!("XPENDING {x} g"),
        30 => format!("XTRIM {x} MAXLEN 30"),
        31 => format!("XRANGE {x} - +"),
        32 => format!("SETBIT {} {n} 1", key("b")),
        33 => format!("BITCOUNT {}", key("b")),
        34 => format!("PFADD {} {n}", key("p")),
        _ => format!("PFCOUNT {}", key("p")),
    }
}
