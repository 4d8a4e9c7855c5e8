//! The shapes of load, each with its target.

use anyhow::Context as _;

use super::contender::Contender;
use super::load::{Command, Work};
use super::target::{Metric, Target};

const TWEMPROXY: Contender = Contender::Twemproxy;

/// Keys of 64 byte values.
const KEYS: u32 = 100_000;
/// Keys of 4 KiB values.
const KEYS_LARGE: u32 = 5_000;
/// Keys of a whole cluster, which are loaded through its proxy.
const KEYS_CONFIRMED: u32 = 10_000;
/// Connections of most shapes.
const CONNECTIONS: usize = 50;

/// How requests follow each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pace {
    /// A fixed number in flight on each connection; the next batch is sent when all are answered.
    Closed {
        /// Requests in flight.
        pipeline: usize,
    },
    /// A fixed rate, regardless of replies.
    Open {
        /// Requests a second, over all connections.
        rate: u32,
    },
    /// A new connection for each request, with a fixed number open at a time.
    Churn,
    /// One element at a time, for a consumer that waits in `BRPOP`.
    Wake,
    /// None: connections are used once and then idle, as many as there are requests.
    Idle(Waiting),
}

/// What idle connections wait for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Waiting {
    /// Nothing.
    Nothing,
    /// An element: each is in `BLPOP` on a list of its own, without a timeout.
    Element,
    /// A message: each has subscribed to a channel of its own.
    Message,
}

/// One shape.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Shape {
    /// Its name on the command line and in results.
    pub name: &'static str,
    /// A short description.
    pub about: &'static str,
    /// The requests to send.
    pub work: Work,
    /// Open connections at a time.
    pub connections: usize,
    /// How requests follow each other.
    pub pace: Pace,
    /// Requests of one measurement.
    pub requests: u64,
    /// Measurements of each proxy.
    pub rounds: usize,
    /// Whether ours with two worker threads takes part.
    pub two_workers: bool,
    /// Whether a thread for each processor computes all the time, as the child of a `BGSAVE` does.
    pub busy_host: bool,
    /// Whether the contenders that wait for an in-sync set take part, and no others.
    pub is_confirmed: bool,
    /// The limits that its results must meet.
    pub targets: &'static [Target],
}

const SINGLE: &[Target] = &[
    Target::cpu(TWEMPROXY, 0.80),
    Target::TWO_WORKERS,
    Target {
        contender: Contender::OursTls,
        ..Target::cpu(Contender::HaproxyTls, 1.00)
    },
];
const MANY_OR_LARGE: &[Target] = &[Target::cpu(TWEMPROXY, 0.85)];
const DEEP: &[Target] = &[
    Target::cpu(TWEMPROXY, 0.40),
    Target::cpu(Contender::Haproxy, 1.05),
    Target::TWO_WORKERS,
];
const DEEPEST: &[Target] = &[Target::cpu(TWEMPROXY, 0.22), Target::TWO_WORKERS];
const FIXED_RATE: &[Target] = &[Target {
    metric: Metric::P99,
    ..Target::cpu(TWEMPROXY, 1.05)
}];
const NO_SLOWER: &[Target] = &[Target {
    metric: Metric::Rate,
    ..Target::cpu(TWEMPROXY, 1.00)
}];
const CONFIRMED: &[Target] = &[Target {
    contender: Contender::ConfirmedGet,
    ..Target::cpu(Contender::ConfirmedSet, 1.00)
}];
const WAKE: &[Target] = &[Target {
    metric: Metric::P50,
    ..Target::cpu(Contender::Baseline(1), 1.50)
}];

const fn one_key(command: Command) -> Work {
    Work {
        command,
        keys: 1,
        value_bytes: 64,
        keyspace: KEYS,
    }
}

const fn ten_keys(command: Command) -> Work {
    Work {
        keys: 10,
        ..one_key(command)
    }
}

const fn large(command: Command) -> Work {
    Work {
        command,
        keys: 1,
        value_bytes: 4096,
        keyspace: KEYS_LARGE,
    }
}

const fn closed(name: &'static str, about: &'static str, work: Work, pipeline: usize) -> Shape {
    let (requests, rounds) = match (pipeline, work.keys, work.value_bytes) {
        (1, 1, 64) => (60_000, 15),
        (1, ..) => (40_000, 9),
        (16, ..) => (300_000, 9),
        _ => (400_000, 9),
    };
    Shape {
        name,
        about,
        work,
        connections: CONNECTIONS,
        pace: Pace::Closed { pipeline },
        requests,
        rounds,
        two_workers: work.value_bytes == 64 && work.keys == 1,
        busy_host: false,
        is_confirmed: false,
        targets: match (pipeline, work.keys, work.value_bytes) {
            (1, 1, 64) => SINGLE,
            (1, ..) => MANY_OR_LARGE,
            (16, ..) => DEEP,
            _ => DEEPEST,
        },
    }
}

const fn idle(name: &'static str, about: &'static str, waiting: Waiting) -> Shape {
    Shape {
        pace: Pace::Idle(waiting),
        requests: 10_000,
        targets: &[],
        ..closed(name, about, one_key(Command::Get), 1)
    }
}

const fn confirmed(name: &'static str, about: &'static str, pipeline: usize) -> Shape {
    let work = Work {
        keyspace: KEYS_CONFIRMED,
        ..one_key(Command::Get)
    };
    Shape {
        is_confirmed: true,
        targets: CONFIRMED,
        ..closed(name, about, work, pipeline)
    }
}

/// All shapes, in the order in which they are measured and shown.
pub const SHAPES: [Shape; 20] = [
    closed("get-1", "GET, 64 B, -P 1", one_key(Command::Get), 1),
    closed("set-1", "SET, 64 B, -P 1", one_key(Command::Set), 1),
    closed("get-16", "GET, 64 B, -P 16", one_key(Command::Get), 16),
    closed("set-16", "SET, 64 B, -P 16", one_key(Command::Set), 16),
    closed("get-64", "GET, 64 B, -P 64", one_key(Command::Get), 64),
    closed("set-64", "SET, 64 B, -P 64", one_key(Command::Set), 64),
    closed(
        "mget-10",
        "MGET, 10 keys of 64 B",
        ten_keys(Command::Mget),
        1,
    ),
    closed(
        "mset-10",
        "MSET, 10 keys of 64 B",
        ten_keys(Command::Mset),
        1,
    ),
    closed("get-4k", "GET, 4 KiB", large(Command::Get), 1),
    closed("set-4k", "SET, 4 KiB", large(Command::Set), 1),
    Shape {
        connections: 1,
        requests: 10_000,
        rounds: 7,
        two_workers: false,
        targets: &[],
        ..closed(
            "one-client",
            "GET, 64 B, one client",
            one_key(Command::Get),
            1,
        )
    },
    Shape {
        pace: Pace::Open { rate: 20_000 },
        requests: 40_000,
        rounds: 9,
        two_workers: false,
        targets: FIXED_RATE,
        ..closed(
            "rate-20k",
            "GET, 64 B, 20,000 a second",
            one_key(Command::Get),
            1,
        )
    },
    Shape {
        busy_host: true,
        requests: 20_000,
        rounds: 9,
        targets: NO_SLOWER,
        ..closed(
            "busy-host",
            "GET, 64 B, all processors busy",
            one_key(Command::Get),
            1,
        )
    },
    Shape {
        pace: Pace::Churn,
        requests: 15_000,
        rounds: 9,
        two_workers: false,
        targets: NO_SLOWER,
        ..closed("churn", "connect, GET, close", one_key(Command::Get), 1)
    },
    Shape {
        pace: Pace::Wake,
        connections: 2,
        requests: 500,
        rounds: 9,
        two_workers: false,
        targets: WAKE,
        ..closed(
            "wake",
            "LPUSH to a client in BRPOP",
            one_key(Command::Get),
            1,
        )
    },
    confirmed("confirmed-1", "confirmed GET and SET, -P 1", 1),
    confirmed("confirmed-16", "confirmed GET and SET, -P 16", 16),
    idle("idle", "connections that are idle", Waiting::Nothing),
    idle("blocked", "clients in BLPOP", Waiting::Element),
    idle("subscribed", "clients in SUBSCRIBE", Waiting::Message),
];

impl Shape {
    /// Returns true if the contenders with TLS take part: in GET and SET at pipeline 1 and 16.
    pub(crate) fn has_tls(&self) -> bool {
        let is_usual = self.connections == CONNECTIONS && self.work.keys == 1 && !self.busy_host;
        is_usual && matches!(self.pace, Pace::Closed { pipeline: 1 | 16 })
    }

    /// The shape of that name.
    ///
    /// # Errors
    /// There is none; the error lists them.
    pub fn named(name: &str) -> anyhow::Result<Self> {
        let found = SHAPES.into_iter().find(|shape| shape.name == name);
        let names = SHAPES.map(|shape| shape.name).join(", ");
        found.with_context(|| format!("unknown shape `{name}`: expected one of {names}"))
    }
}
