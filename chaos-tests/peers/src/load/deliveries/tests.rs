//! Each check finds the defect that is planted for it.

use std::time::{Duration, Instant};

use codis_core::addr::Addr;

use super::*;
use crate::load::Outcome::{Aborted, Read, ReadFailed, Received, Subscribed, Written};
use crate::load::{Channel, checker};

/// Returns a history in which operation n of each lane happens in second n.
fn history<const N: usize>(lanes: [(LaneKind, Vec<Outcome>); N]) -> History {
    let (began, mut history) = (Instant::now(), History::default());
    for (kind, outcomes) in lanes {
        let op = |(second, outcome)| Op {
            sent: began + Duration::from_secs(second),
            done: began + Duration::from_secs(second) + Duration::from_millis(1),
            outcome,
            length: None,
        };
        let (proxy, group) = (Addr::new("p", 1), 1);
        let ops = (1..).zip(outcomes).map(op).collect();
        history.add(Lane { proxy, group, kind }, ops);
    }
    history
}

fn lists(a: &[u64], b: &[u64]) -> BTreeMap<String, Vec<u64>> {
    BTreeMap::from([("a".to_owned(), a.to_vec()), ("b".to_owned(), b.to_vec())])
}

fn queue(done: Option<&str>, consumed: Vec<Outcome>) -> History {
    let (key, done) = ("a".to_owned(), done.map(str::to_owned));
    let queue = Queue { db: 0, key, done };
    history([
        (
            LaneKind::Producer(queue.clone()),
            (1..=4).map(Written).collect(),
        ),
        (LaneKind::Consumer(queue), consumed),
    ])
}

/// Messages 1 to 8 are published; a subscriber sees `outcomes`.
fn channel(outcomes: Vec<Outcome>) -> Messages {
    let channel = Channel {
        db: 0,
        name: "c".to_owned(),
        is_shard: false,
    };
    messages(&history([
        (
            LaneKind::Publisher(channel.clone()),
            (1..=8).map(Written).collect(),
        ),
        (LaneKind::Subscriber(channel), outcomes),
    ]))
}

#[test]
fn a_transaction_that_is_half_applied_lost_or_applied_after_null_is_found() {
    let keys = ["a", "b"].map(str::to_owned);
    let outcomes = vec![Written(1), Aborted, Written(3)];
    let history = history([(LaneKind::Transactions { db: 0, keys }, outcomes)]);
    assert!(half_applied(&history, &lists(&[1, 3], &[1, 3])).is_empty());
    let found = half_applied(&history, &lists(&[1, 3], &[1]));
    assert_eq!(found, ["transaction 3 on a is half applied"]);
    let found = checker::check(&history, &lists(&[1, 2], &[1, 2]));
    assert_eq!((found.lost, found.foreign), (1, 1));
}

#[test]
fn an_element_that_blpop_lost_or_returned_twice_is_found() {
    for (received, expected) in [([1, 2, 3], (0, 0)), ([1, 3, 3], (1, 1))] {
        let history = queue(None, received.map(Received).to_vec());
        let mut lists = lists(&[4], &[]);
        add_consumed(&history, &mut lists);
        let found = checker::check(&history, &lists);
        assert_eq!((found.lost, found.doubled), expected);
    }
}

#[test]
fn an_element_that_blmove_moved_is_not_lost_but_may_be_undelivered() {
    let history = queue(Some("b"), vec![Received(1), Received(3)]);
    let mut lists = lists(&[4], &[1, 2, 3]);
    add_consumed(&history, &mut lists);
    assert_eq!(checker::check(&history, &lists).lost, 0);
    let found = undelivered(&history, &lists);
    assert_eq!(found, ["element 2 of a was not delivered once"]);
}

#[test]
fn a_null_before_the_timeout_is_found() {
    let mut history = queue(None, vec![Read]);
    assert_eq!(early_timeouts(&history), ["a wait for a ended early"]);
    history.lanes[1].1[0].done += WAIT;
    assert!(early_timeouts(&history).is_empty());
}

#[test]
fn messages_are_due_from_the_confirmation_to_the_last_one_received() {
    let clean = channel(vec![Subscribed, Received(3), Received(2), Received(4)]);
    assert_eq!(clean, Messages::default());
    let found = channel(vec![
        Subscribed,
        Received(2),
        Received(5),
        Received(5),
        Received(9),
    ]);
    let gaps: Vec<_> = found.gaps.iter().map(|gap| gap.writes).collect();
    assert_eq!((gaps, found.unexpected.len()), (vec![2, 3], 2));
}

#[test]
fn a_closed_connection_is_no_gap() {
    let closed = || ReadFailed("closed".to_owned());
    let found = channel(vec![
        Subscribed,
        Received(2),
        closed(),
        closed(),
        Subscribed,
        Received(6),
    ]);
    assert!(found.gaps.is_empty());
    assert_eq!(found.closed, ["the subscription to c ended: closed"]);
}

#[test]
fn a_message_is_overdue_if_its_subscriber_stays_connected_without_it() {
    let count = |seen: Vec<Outcome>| {
        let channel = Channel {
            db: 0,
            name: "c".to_owned(),
            is_shard: false,
        };
        let publisher = LaneKind::Publisher(channel.clone());
        let history = history([
            (publisher, vec![Written(1), Written(2)]),
            (LaneKind::Subscriber(channel), seen),
        ]);
        overdue(&history, Duration::from_millis(1500)).len()
    };
    let closed = || ReadFailed("closed".to_owned());
    assert_eq!(count(vec![Subscribed, Read, Received(2), Read, Read]), 0);
    assert_eq!(count(vec![Subscribed, Read, closed(), Subscribed, Read]), 0);
    assert_eq!(count(vec![Subscribed, Read, Read, Read]), 1);
    assert_eq!(count(vec![Subscribed, Read, Read, Received(2)]), 1);
    assert_eq!(count(vec![Subscribed, Read, Read, closed()]), 1);
}
