//! Checks for transactions, queues and subscribers. Pure: a history and the final lists in.
//!
//! Lost and duplicated transactions and elements are found by [`checker`](super::checker), like
//! those of any list.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::checker::Gap;
use super::operations::WAIT;
use super::{History, Lane, LaneKind, Op, Outcome, Queue};

/// What is wrong with the messages that subscribers received.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Messages {
    /// Acknowledged messages that a subscription missed although it received a later one.
    pub gaps: Vec<Gap>,
    /// Describes each message that arrived twice or was never published.
    pub unexpected: Vec<String>,
    /// Describes each subscription that ended.
    pub closed: Vec<String>,
}

/// Restores in `lists` what consumers have removed from the front of each queue: the destination of
/// `BLMOVE`, or the elements that `BLPOP` returned. A queue without its destination is removed.
pub fn add_consumed(history: &History, lists: &mut BTreeMap<String, Vec<u64>>) {
    for (queue, ops) in consumers(history) {
        let consumed = match &queue.done {
            Some(done) => lists.get(done).cloned(),
            None => Some(ops.iter().filter_map(Op::received).collect()),
        };
        if let (Some(consumed), Some(rest)) = (consumed, lists.remove(&queue.key)) {
            lists.insert(queue.key.clone(), [consumed, rest].concat());
        }
    }
}

/// Describes each lane with transactions whose two lists differ.
pub fn half_applied(history: &History, lists: &BTreeMap<String, Vec<u64>>) -> Vec<String> {
    let check = |(lane, _): &(Lane, _)| {
        let LaneKind::Transactions { keys, .. } = &lane.kind else {
            return None;
        };
        let number = first_difference(lists.get(&keys[0])?, lists.get(&keys[1])?)?;
        Some(format!(
            "transaction {number} on {} is half applied",
            keys[0]
        ))
    };
    history.lanes.iter().filter_map(check).collect()
}

/// Describes each queue from which `BLMOVE` has moved other elements than its consumer received.
pub fn undelivered(history: &History, lists: &BTreeMap<String, Vec<u64>>) -> Vec<String> {
    let check = |(queue, ops): (&Queue, &[Op])| {
        let received: Vec<_> = ops.iter().filter_map(Op::received).collect();
        let number = first_difference(lists.get(queue.done.as_ref()?)?, &received)?;
        Some(format!(
            "element {number} of {} was not delivered once",
            queue.key
        ))
    };
    consumers(history).filter_map(check).collect()
}

/// Describes each consumer that got a null well before its timeout.
pub fn early_timeouts(history: &History) -> Vec<String> {
    let is_early = |op: &Op| op.outcome == Outcome::Read && op.done - op.sent < WAIT * 9 / 10;
    let early = consumers(history).filter(|(_, ops)| ops.iter().any(is_early));
    let describe = |(queue, _): (&Queue, _)| format!("a wait for {} ended early", queue.key);
    early.map(describe).collect()
}

/// Compares what each subscriber received with what was published. The order is not checked:
/// messages from before and after a migration may overtake each other.
pub fn messages(history: &History) -> Messages {
    let mut found = Messages::default();
    for (lane, name, ops, published) in subscribers(history) {
        let mut seen = BTreeSet::new();
        for number in ops.iter().filter_map(Op::received) {
            if !seen.insert(number) || number > published.len() as u64 {
                let text = format!("message {number} of {name} is duplicated or foreign");
                found.unexpected.push(text);
            }
        }
        for ops in subscriptions(ops) {
            found.gaps.extend(missed(lane, published, ops));
            let error = ops.last().and_then(Op::error);
            let describe = |error| format!("the subscription to {name} ended: {error}");
            found.closed.extend(error.map(describe));
        }
    }
    found
}

/// Describes each subscription that lasted for `limit` after a message was acknowledged, and had
/// not received it by then.
pub fn overdue(history: &History, limit: Duration) -> Vec<String> {
    let mut found = Vec::new();
    for (_, name, ops, published) in subscribers(history) {
        for ops in subscriptions(ops) {
            let arrivals = ops.iter().filter_map(|op| Some((op.received()?, op.done)));
            let arrivals: BTreeMap<_, _> = arrivals.collect();
            let (began, ended) = (ops[0].done, ops[ops.len() - 1].done);
            let is_overdue = |op: &&Op| match op.outcome {
                Outcome::Written(number) if op.sent > began => {
                    *arrivals.get(&number).unwrap_or(&ended) > op.done + limit
                }
                _ => false,
            };
            let count = published.iter().filter(is_overdue).count();
            if count > 0 {
                found.push(format!(
                    "a subscriber of {name} lacked {count} messages for {limit:?} and stayed \
                     connected"
                ));
            }
        }
    }
    found
}

/// Returns each subscriber's lane, channel and operations, and the operations of its publisher.
fn subscribers(history: &History) -> impl Iterator<Item = (&Lane, &str, &[Op], &[Op])> {
    history.lanes.iter().filter_map(|(lane, ops)| {
        let LaneKind::Subscriber(channel) = &lane.kind else {
            return None;
        };
        let publisher = LaneKind::Publisher(channel.clone());
        let published = history.lanes.iter().find(|it| it.0.kind == publisher);
        let published = published.map_or(&[][..], |(_, ops)| ops);
        Some((lane, channel.name.as_str(), ops.as_slice(), published))
    })
}

/// Splits the operations of a subscriber into those of each confirmed subscription.
fn subscriptions(ops: &[Op]) -> impl Iterator<Item = &[Op]> {
    let connections = ops.split_inclusive(|op| op.error().is_some());
    connections.filter(|ops| ops[0].outcome == Outcome::Subscribed)
}

/// Returns the gaps of one subscription, whose confirmation is the first of `ops`.
fn missed(lane: &Lane, published: &[Op], ops: &[Op]) -> Vec<Gap> {
    let received: BTreeSet<_> = ops.iter().filter_map(Op::received).collect();
    let due = published.iter().filter_map(|op| match op.outcome {
        Outcome::Written(number) if op.sent > ops[0].done && Some(&number) <= received.last() => {
            Some((op, received.contains(&number)))
        }
        _ => None,
    });
    let due: Vec<_> = due.collect();
    let runs = due.chunk_by(|a, b| a.1 == b.1).filter(|run| !run[0].1);
    runs.map(|run| Gap {
        lane: lane.group,
        writes: run.len() as u64,
        first: run[0].0.done,
        last_sent: run[run.len() - 1].0.sent,
        has_second_writer: false,
    })
    .collect()
}

fn consumers(history: &History) -> impl Iterator<Item = (&Queue, &[Op])> {
    history
        .lanes
        .iter()
        .filter_map(|(lane, ops)| match &lane.kind {
            LaneKind::Consumer(queue) => Some((queue, ops.as_slice())),
            _ => None,
        })
}

/// Returns the smaller element at the first position where the lists differ.
fn first_difference(a: &[u64], b: &[u64]) -> Option<u64> {
    let at = (0..a.len().max(b.len())).find(|at| a.get(*at) != b.get(*at))?;
    a.get(at).into_iter().chain(b.get(at)).copied().min()
}

#[cfg(test)]
mod tests;
