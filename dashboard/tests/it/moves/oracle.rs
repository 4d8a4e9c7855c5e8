//! Clients that write and read all types of data, and compare each answer with that of a separate
//! server which receives the same commands.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;

use codis_bed::plain::{Client, Server};
use codis_core::resp::Value;
use codis_core::rng::SplitMix64;

/// Keys per type and client. Keys with the same tag are in one slot.
const KEYS: u64 = 12;
/// The allowed difference of TTLs.
const TIME_MAX: i64 = 1000;

/// Clients that run until they are stopped.
pub struct Oracle {
    server: Server,
    stop: Arc<AtomicBool>,
    asked: Arc<AtomicU64>,
    clients: Vec<JoinHandle<()>>,
}

impl Oracle {
    /// Starts clients at each of these proxies.
    pub fn start<'a>(proxies: impl Iterator<Item = &'a str>, seed: u64) -> Self {
        let server = Server::start(&[]);
        let stop = Arc::new(AtomicBool::new(false));
        let asked = Arc::new(AtomicU64::new(0));
        let proxies = proxies.flat_map(|proxy| [proxy, proxy]);
        let client = |(number, proxy): (usize, &str)| {
            let both = [Client::connect(proxy), server.client()];
            let (stop, asked) = (stop.clone(), asked.clone());
            let dice = SplitMix64::new(seed * 100 + number as u64);
            std::thread::spawn(move || ask(number, both, dice, &stop, &asked))
        };
        let clients = proxies.enumerate().map(client).collect();
        Self {
            server,
            stop,
            asked,
            clients,
        }
    }

    /// Stops the clients, and returns the number of answers.
    pub fn stop(self) -> u64 {
        self.stop.store(true, Ordering::Relaxed);
        self.clients.into_iter().for_each(|it| it.join().unwrap());
        drop(self.server);
        self.asked.load(Ordering::Relaxed)
    }
}

fn ask(
    number: usize,
    [mut proxy, mut oracle]: [Client; 2],
    mut dice: SplitMix64,
    stop: &AtomicBool,
    asked: &AtomicU64,
) {
    let mut round = 0;
    while !stop.load(Ordering::Relaxed) {
        round += 1;
        let command = command(number, round, &mut dice);
        let words: Vec<&str> = command.split(' ').collect();
        let (answer, wanted) = (proxy.run(&words), oracle.run(&words));
        let is_right = match (&answer, &wanted) {
            (Value::Integer(here), Value::Integer(there)) if words[0] == "PTTL" => {
                here.abs_diff(*there) <= TIME_MAX as u64
            }
            _ => in_order(&words, answer.clone()) == in_order(&words, wanted.clone()),
        };
        assert!(is_right, "{command}: {answer:?}, not {wanted:?}");
        asked.fetch_add(1, Ordering::Relaxed);
    }
}

/// Sets and hashes have no order.
fn in_order(words: &[&str], value: Value) -> Value {
    match value {
        Value::Array(Some(mut all)) if matches!(words[0], "SMEMBERS" | "HKEYS") => {
            all.sort_by_key(|it| it.as_bytes().map(<[u8]>::to_vec));
            Value::Array(Some(all))
        }
        other => other,
    }
}

fn command(client: usize, round: u64, dice: &mut SplitMix64) -> String {
    let mut roll = |sides: u64| dice.next_u64() % sides;
    let (tag, n) = (roll(KEYS), roll(50));
    let key = |kind: &str| format!("{kind}:{{{client}.{tag}}}");
    let (s, h, l, t, z, x) = (key("s"), key("h"), key("l"), key("t"), key("z"), key("x"));
    match roll(36) {
        0 => format!("SET {s} {n}"),
        1 => format!("SET {s} {n} PX {}", 60_000 + n * 1000),
        2 => format!("INCRBY {s} {n}"),
        3 => format!("PTTL {s}"),
        4 | 5 => format!("GET {s}"),
        6 => format!("DEL {s} {h}"),
        7 => format!("PERSIST {s}"),
        8 => format!("EXPIRE {h} {}", 60 + n),
        9 => format!("HSET {h} f{n} {round}"),
        10 => format!("HINCRBY {h} n{n} 1"),
        11 => format!("HGET {h} f{n}"),
        12 => format!("HKEYS {h}"),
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
