//! Checked client traffic.
//!
//! A [`Workload`] runs one client for each [`Lane`] and records a [`History`]:
//!
//! - A writer appends 1, 2, 3, ... to its own list. A lost write leaves a gap, a write that ran
//!   twice appears twice, and later writes hide neither. [`checker`] finds both.
//! - A reader fetches the last element of lists that are written through another proxy, and
//!   compares it with the last write that was acknowledged before the read was sent.
//! - A counter client increments many keys in turn, to cover many slots and databases. [`counters`]
//!   has its checks.
//! - Transactions, queues and channels carry the same numbers as the lists. [`deliveries`] has the
//!   checks that they need in addition.
//!
//! A test that needs other commands runs its own loop in [`Clients`].

pub mod checker;
mod clients;
pub mod counters;
pub mod deliveries;
mod history;
mod operations;
#[cfg(test)]
mod tests;

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use codis_core::addr::Addr;
use codis_core::resp::Value;

use crate::session::{Session, Timed};

pub use clients::{Clients, Control};
pub use history::{Channel, History, Lane, LaneKind, Op, Outcome, Queue};

/// The most operations of one writer or reader: enough for several minutes.
const OPS_MAX: usize = 100_000;

/// How each client of a workload behaves.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// The pause after each operation. Without one, the clients starve the processes under test.
    pub pause: Duration,
    /// The reply timeout, after which a client reconnects.
    pub patience: Duration,
    /// Whether each operation opens a new connection.
    pub reconnects: bool,
}

/// Traffic that runs until it is stopped.
#[derive(Debug)]
pub struct Workload {
    lanes: Arc<[Progress]>,
    clients: Clients<Vec<Op>>,
}

#[derive(Debug)]
struct Progress {
    lane: Lane,
    /// The number of the last acknowledged write.
    acked: AtomicU64,
    /// How many writes were acknowledged, or how many elements or messages were received.
    count: AtomicU64,
    /// How many operations failed.
    errors: AtomicU64,
}

impl Workload {
    /// Starts one thread for each lane.
    pub fn start(lanes: impl IntoIterator<Item = Lane>, options: Options) -> io::Result<Self> {
        let progress = |lane| Progress {
            lane,
            acked: AtomicU64::new(0),
            count: AtomicU64::new(0),
            errors: AtomicU64::new(0),
        };
        let lanes: Arc<[Progress]> = lanes.into_iter().map(progress).collect();
        let all = lanes.clone();
        let work = move |index: usize, control: &Control| all[index].run(&all, options, control);
        let clients = Clients::try_start(0..lanes.len(), work)?;
        Ok(Self { lanes, clients })
    }

    /// Returns how many writes of each writing lane were acknowledged, and how much each consumer
    /// and subscriber has received.
    pub fn counts(&self) -> Vec<u64> {
        let all = self.lanes.iter();
        let counted = all.filter(|it| it.lane.kind != LaneKind::Reader);
        counted.map(|it| get(&it.count)).collect()
    }

    /// Returns the number of the last acknowledged write of each writing lane of `group`.
    pub fn acked(&self, group: u32) -> Vec<u64> {
        let of_group = self.writers().filter(|it| it.lane.group == group);
        of_group.map(|it| get(&it.acked)).collect()
    }

    /// Returns the lowest such number in all groups.
    pub fn acked_min(&self) -> u64 {
        self.writers().map(|it| get(&it.acked)).min().unwrap_or(0)
    }

    /// Returns how many operations have failed.
    pub fn errors(&self) -> u64 {
        self.lanes.iter().map(|it| get(&it.errors)).sum()
    }

    /// Stops the clients and returns their history. Fails if one of them panicked.
    pub fn stop(self) -> io::Result<History> {
        let ops = self.clients.try_stop()?;
        let lanes = self.lanes.iter().map(|it| it.lane.clone());
        let lanes = lanes.zip(ops).collect();
        Ok(History { lanes })
    }

    fn writers(&self) -> impl Iterator<Item = &Progress> {
        use LaneKind::{Consumer, Reader, Subscriber};
        let all = self.lanes.iter();
        all.filter(|it| !matches!(it.lane.kind, Reader | Consumer(_) | Subscriber(_)))
    }
}

impl Progress {
    fn run(&self, all: &[Self], options: Options, control: &Control) -> Vec<Op> {
        let is_unlimited = matches!(self.lane.kind, LaneKind::Counters { .. });
        let ops_max = if is_unlimited { usize::MAX } else { OPS_MAX };
        let session = Session::new(self.lane.proxy.clone()).with_db(self.lane.kind.db());
        let (mut session, mut subscription) = (session.with_patience(options.patience), None);
        let watched: Vec<_> = all.iter().filter_map(|it| self.watches(it)).collect();
        let (mut watched, mut ops) = (watched.into_iter().cycle(), Vec::new());
        while control.is_running() && ops.len() < ops_max {
            let number = ops.len() as u64 + 1;
            let mut write = |words: &[&str]| {
                let timed = session.call_as(words, Value::as_int);
                Op::write(number, &timed)
            };
            let op = match &self.lane.kind {
                LaneKind::Writer { key } => write(&["RPUSH", key, &number.to_string()]),
                LaneKind::Counters { keys, .. } => write(&["INCR", counters::key(keys, number)]),
                LaneKind::Reader => match watched.next() {
                    Some((key, acked)) => {
                        let acked_before = get(acked);
                        Op::read(acked_before, &read_last(&mut session, key))
                    }
                    None => break,
                },
                LaneKind::Transactions { keys, .. } => {
                    operations::transaction(&mut session, keys, number)
                }
                LaneKind::Producer(queue) => Op {
                    length: None,
                    ..write(&["RPUSH", &queue.key, &number.to_string()])
                },
                LaneKind::Consumer(queue) => operations::consume(&mut session, queue),
                LaneKind::Publisher(channel) => {
                    let publish = if channel.is_shard {
                        "SPUBLISH"
                    } else {
                        "PUBLISH"
                    };
                    write(&[publish, &channel.name, &number.to_string()])
                }
                LaneKind::Subscriber(channel) => match &mut subscription {
                    None => operations::subscribe(&mut session, channel, &mut subscription),
                    Some(client) => {
                        let op = operations::listen(client, options.patience);
                        subscription.take_if(|_| op.error().is_some());
                        op
                    }
                },
            };
            let has_received = op.received().is_some();
            if op.outcome == Outcome::Written(number) {
                self.acked.store(number, Ordering::Relaxed);
                self.count.fetch_add(1, Ordering::Relaxed);
            } else if has_received {
                self.count.fetch_add(1, Ordering::Relaxed);
            } else if op.error().is_some() {
                self.errors.fetch_add(1, Ordering::Relaxed);
            }
            ops.push(op);
            if options.reconnects {
                session.disconnect();
            }
            // Consumers and subscribers spend their time waiting at the proxy.
            if !has_received {
                std::thread::sleep(options.pause);
            }
        }
        ops
    }

    /// Returns the list of `other` and its last acknowledged write, if a reader on this lane checks
    /// that list.
    fn watches<'a>(&self, other: &'a Self) -> Option<(&'a str, &'a AtomicU64)> {
        let LaneKind::Writer { key } = &other.lane.kind else {
            return None;
        };
        let is_watched = other.lane.group == self.lane.group && other.lane.proxy != self.lane.proxy;
        is_watched.then_some((key.as_str(), &other.acked))
    }
}

/// Reads a writer's whole list through `proxy`. Retries until `deadline`, then returns the last
/// error.
pub fn read_list(proxy: &Addr, key: &str, deadline: Instant) -> io::Result<Vec<u64>> {
    read_list_in(proxy, 0, key, deadline)
}

/// Like [`read_list`], in database `db`.
pub fn read_list_in(proxy: &Addr, db: u32, key: &str, deadline: Instant) -> io::Result<Vec<u64>> {
    let mut session = Session::new(proxy.clone()).with_db(db);
    let numbers = |list: &Value| list.as_array()?.iter().map(number).collect();
    loop {
        match session.call_as(&["LRANGE", key, "0", "-1"], numbers).answer {
            Ok(list) => return Ok(list),
            Err(text) if Instant::now() >= deadline => {
                let text = format!("read {key} through {proxy}: {text}");
                return Err(io::Error::other(text));
            }
            Err(_) => std::thread::sleep(Duration::from_millis(100)),
        }
    }
}

fn read_last(session: &mut Session, key: &str) -> Timed<Option<u64>> {
    session.call_as(&["LINDEX", key, "-1"], |last| {
        if last.is_null() {
            return Some(None);
        }
        number(last).map(Some)
    })
}

fn number(element: &Value) -> Option<u64> {
    element.as_str()?.parse().ok()
}

fn get(counter: &AtomicU64) -> u64 {
    counter.load(Ordering::Relaxed)
}
