//! Clients that send random write commands of all types, from a seed.

use std::time::Duration;

use codis_bed::load::Clients;
use codis_bed::plain::{Client, Server};
use codis_core::resp::Value;
use codis_core::rng::SplitMix64;

/// Members of each large collection.
const MEMBERS: u64 = 20_000;
/// Keys that the clients do not write.
const STILL: u64 = 20_000;
const BATCH: u64 = 500;
/// Keys of each type that the clients write.
pub(crate) const KEYS: u64 = 60;
/// Between two batches of a client. Without it the clients take all processors from what is tested.
const PAUSE: Duration = Duration::from_millis(1);

/// Writes keys of all types before the clients start.
pub(crate) fn fill(server: &Server) {
    let mut client = server.client();
    let mut commands = Vec::new();
    for key in 0..STILL {
        commands.push(format!("SET still:{key} {key}"));
    }
    for member in 0..MEMBERS {
        commands.push(format!("HSET large:hash f{member} {member}"));
        commands.push(format!("SADD large:set m{member}"));
        commands.push(format!("ZADD large:zset {member} m{member}"));
        commands.push(format!("RPUSH large:list {member}"));
    }
    commands.push("SELECT 3".to_owned());
    for key in 0..1000 {
        commands.push(format!("SET third:{key} {key} PX {}", 100_000_000 + key));
    }
    commands.push("SELECT 0".to_owned());
    run(&mut client, &commands);
}

fn run(client: &mut Client, commands: &[String]) {
    for batch in commands.chunks(BATCH as usize) {
        for command in batch {
            client.send(&command.split(' ').collect::<Vec<_>>());
        }
        for command in batch {
            let reply = client.read();
            assert!(!matches!(reply, Value::Error(_)), "{command}: {reply:?}");
        }
    }
}

/// Clients that write until they are stopped.
pub(crate) struct Load(Clients<u64>);

impl Load {
    pub(crate) fn start(server: &Server, seed: u64, clients: u64) -> Self {
        let clients = (0..clients).map(|number| (server.client(), seed * 1000 + number));
        Self(Clients::start(clients, |(mut client, seed), control| {
            let (mut dice, mut written) = (SplitMix64::new(seed), 0);
            while control.is_running() {
                std::thread::sleep(PAUSE);
                let batch: Vec<String> = (0..8).map(|_| command(&mut dice)).collect();
                for command in &batch {
                    client.send(&command.split(' ').collect::<Vec<_>>());
                }
                // Some fail, for example a RENAME of a key that was deleted.
                batch.iter().for_each(|_| drop(client.read()));
                written += batch.len() as u64;
            }
            written
        }))
    }

    /// Stops the clients, and returns the number of their commands.
    pub(crate) fn stop(self) -> u64 {
        self.0.stop().iter().sum()
    }
}

/// A random command for one of a few keys, some of them in the same slot.
fn command(dice: &mut SplitMix64) -> String {
    let mut roll = |sides: u64| dice.next_u64() % sides;
    let (key, other, n) = (roll(KEYS), roll(KEYS), roll(1000));
    let (member, large) = (roll(MEMBERS), roll(MEMBERS));
    match roll(44) {
        0 => format!("SET s:{key} {n}"),
        1 => format!("SET s:{key} {n} PX {}", 1 + n * 3),
        2 => format!("INCR s:{key}"),
        3 => format!("APPEND s:{key} {n}"),
        4 => format!("DEL s:{key} h:{other} l:{key}"),
        5 => format!("EXPIRE s:{key} {}", n % 3),
        6 => format!("PERSIST s:{key}"),
        7 => format!("MSET s:{key} {n} s:{other} {n}"),
        8 => format!("RENAME s:{key} s:{other}"),
        9 => format!("COPY s:{key} s:{other} REPLACE"),
        10 => format!("HSET h:{key} f{} {n}", n % 20),
        11 => format!("HINCRBY h:{key} f{} 1", n % 20),
        12 => format!("HDEL h:{key} f{}", n % 20),
        13 => format!("LPUSH l:{key} {n}"),
        14 => format!("RPOP l:{key}"),
        15 => format!("LTRIM l:{key} 0 20"),
        16 => format!("RPOPLPUSH l:{key} l:{other}"),
        17 => format!("SADD t:{key} {}", n % 50),
        18 => format!("SPOP t:{key}"),
        19 => format!("SUNIONSTORE {{t}}:{key} {{t}}:{other} t:{key}"),
        20 => format!("SMOVE t:{key} t:{other} {}", n % 50),
        21 => format!("ZADD z:{key} {n} m{}", n % 30),
        22 => format!("ZINCRBY z:{key} 1 m{}", n % 30),
        23 => format!("ZPOPMIN z:{key}"),
        24 => format!("ZREMRANGEBYSCORE z:{key} 0 {}", n / 4),
        25 => format!("XADD x:{key} * f {n}"),
        26 => format!("XGROUP CREATE x:{key} g 0 MKSTREAM"),
        27 => format!("XREADGROUP GROUP g c COUNT 2 STREAMS x:{key} >"),
        28 => format!("XTRIM x:{key} MAXLEN 20"),
        29 => format!("SETBIT b:{key} {n} 1"),
        30 => format!("PFADD p:{key} {n}"),
        31 => format!("PFMERGE p:{key} p:{other}"),
        32 => format!("HINCRBY large:hash f{member} 1"),
        33 => format!("HDEL large:hash f{member} f{large}"),
        34 => format!("SADD large:set m{member} new{n}"),
        35 => format!("SREM large:set m{member}"),
        36 => format!("ZADD large:zset {n} m{member}"),
        37 => format!("ZINCRBY large:zset {n} m{member}"),
        38 => format!("ZREM large:zset m{member}"),
        39 => format!("RPUSH large:list {n}"),
        40 => "LPOP large:list".to_owned(),
        41 => format!("SETEX s:{key} 3 {n}"),
        42 => format!("GETEX s:{key} PX {}", 1 + n),
        _ => format!("EVAL return(redis.call('incr',KEYS[1])) 1 e:{key}"),
    }
}
