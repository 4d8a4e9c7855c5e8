//! The operations of a workload and their results.

use std::time::Instant;

use codis_core::addr::Addr;

use crate::session::Timed;

/// What a client does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LaneKind {
    /// Appends to one list.
    Writer {
        /// The list.
        key: String,
    },
    /// Reads the last element of each list that is written to its group through another proxy.
    Reader,
    /// Increments counters in turn.
    Counters {
        /// The database.
        db: u32,
        /// The counters; at least one.
        keys: Vec<String>,
    },
    /// Appends each number to two lists in one transaction, every second time after `WATCH`.
    Transactions {
        /// The database.
        db: u32,
        /// The lists.
        keys: [String; 2],
    },
    /// Appends to a queue.
    Producer(Queue),
    /// Waits for the elements of a queue. A queue has one consumer.
    Consumer(Queue),
    /// Publishes numbers. A channel has one publisher.
    Publisher(Channel),
    /// Receives the messages of a channel.
    Subscriber(Channel),
}

/// A list that a consumer empties.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Queue {
    /// The database.
    pub db: u32,
    /// The list.
    pub key: String,
    /// The destination of `BLMOVE`. Without one, the consumer uses `BLPOP`.
    pub done: Option<String>,
}

/// A pub/sub channel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Channel {
    /// The database that its clients select.
    pub db: u32,
    /// The name.
    pub name: String,
    /// Whether its clients use `SPUBLISH` and `SSUBSCRIBE`.
    pub is_shard: bool,
}

/// One client. Its operations never overlap.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lane {
    /// The proxy.
    pub proxy: Addr,
    /// The group that owns its keys, or 0 if that changes.
    pub group: u32,
    /// What it does.
    pub kind: LaneKind,
}

/// One operation.
#[derive(Clone, Debug)]
pub struct Op {
    /// When it was sent.
    pub sent: Instant,
    /// When its reply arrived.
    pub done: Instant,
    /// Its result.
    pub outcome: Outcome,
    /// The reply to an acknowledged write: the length of a list that only grows, or the value of
    /// the counter.
    pub length: Option<i64>,
}

/// The result of an operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The write of this number was acknowledged.
    Written(u64),
    /// The write of this number received an error or no reply; it may have been executed.
    WriteFailed(u64, String),
    /// The read saw at least what was acknowledged before it was sent.
    Read,
    /// The read saw `seen` although `acked` was acknowledged before it was sent.
    ReadStale {
        /// The last element of the list, 0 without one.
        seen: u64,
        /// The highest number acknowledged when the read was sent.
        acked: u64,
    },
    /// The read received an error or no reply.
    ReadFailed(String),
    /// `EXEC` returned null: the transaction must have had no effect.
    Aborted,
    /// A subscription was confirmed. It lasts until the next failure.
    Subscribed,
    /// An element of a queue or a message arrived.
    Received(u64),
}

impl LaneKind {
    /// Returns the database that the client selects.
    pub const fn db(&self) -> u32 {
        match self {
            Self::Writer { .. } | Self::Reader => 0,
            Self::Counters { db, .. } | Self::Transactions { db, .. } => *db,
            Self::Producer(queue) | Self::Consumer(queue) => queue.db,
            Self::Publisher(channel) | Self::Subscriber(channel) => channel.db,
        }
    }

    /// Returns the lists that the checks need for this lane. It appends to the first one.
    pub fn lists(&self) -> Vec<&String> {
        match self {
            Self::Writer { key } => vec![key],
            Self::Transactions { keys, .. } => keys.iter().collect(),
            Self::Producer(queue) => [&queue.key].into_iter().chain(&queue.done).collect(),
            Self::Reader
            | Self::Counters { .. }
            | Self::Consumer(_)
            | Self::Publisher(_)
            | Self::Subscriber(_) => Vec::new(),
        }
    }
}

impl Lane {
    /// Returns a lane that increments `keys`, whichever groups own them.
    pub const fn counters(proxy: Addr, db: u32, keys: Vec<String>) -> Self {
        Self {
            proxy,
            group: 0,
            kind: LaneKind::Counters { db, keys },
        }
    }
}

impl Op {
    /// Records the write of `number`.
    pub fn write(number: u64, timed: &Timed<i64>) -> Self {
        let outcome = match &timed.answer {
            Ok(_) => Outcome::Written(number),
            Err(text) => Outcome::WriteFailed(number, text.clone()),
        };
        Self {
            length: timed.answer.as_ref().ok().copied(),
            ..Self::at(timed, outcome)
        }
    }

    /// Records a read that was sent after write `acked` was acknowledged.
    pub fn read(acked: u64, timed: &Timed<Option<u64>>) -> Self {
        let outcome = match &timed.answer {
            Ok(seen) if seen.unwrap_or(0) >= acked => Outcome::Read,
            Ok(seen) => Outcome::ReadStale {
                seen: seen.unwrap_or(0),
                acked,
            },
            Err(text) => Outcome::ReadFailed(text.clone()),
        };
        Self::at(timed, outcome)
    }

    pub(super) fn at<T>(timed: &Timed<T>, outcome: Outcome) -> Self {
        Self {
            sent: timed.sent,
            done: timed.done,
            outcome,
            length: None,
        }
    }

    /// Returns the text of the error, if any.
    pub fn error(&self) -> Option<&str> {
        match &self.outcome {
            Outcome::WriteFailed(_, text) | Outcome::ReadFailed(text) => Some(text),
            Outcome::Written(_)
            | Outcome::Read
            | Outcome::ReadStale { .. }
            | Outcome::Aborted
            | Outcome::Subscribed
            | Outcome::Received(_) => None,
        }
    }

    /// Returns the element or message that arrived, if any.
    pub const fn received(&self) -> Option<u64> {
        match self.outcome {
            Outcome::Received(number) => Some(number),
            _ => None,
        }
    }
}

/// The operations of all lanes.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// Each lane with its operations, in order.
    pub lanes: Vec<(Lane, Vec<Op>)>,
}

impl History {
    /// Adds a lane.
    pub fn add(&mut self, lane: Lane, ops: Vec<Op>) {
        self.lanes.push((lane, ops));
    }

    /// Returns every operation with its lane.
    pub fn ops(&self) -> impl Iterator<Item = (&Lane, &Op)> {
        self.lanes
            .iter()
            .flat_map(|(lane, ops)| ops.iter().map(move |op| (lane, op)))
    }

    /// Returns the acknowledged writes to `group`.
    pub fn writes(&self, group: u32) -> impl Iterator<Item = (&Lane, &Op)> {
        self.ops().filter(move |(lane, op)| {
            lane.group == group && matches!(op.outcome, Outcome::Written(_))
        })
    }
}
