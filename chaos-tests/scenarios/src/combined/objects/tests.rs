use super::Call::{AbandonedPop, BlockingPop, Get, Incr, Len, Pop, Push, Set};
use super::*;

/// A command, its reply, and the seconds in which it starts and ends.
type Line = (Call, Option<u64>, u64, u64);

fn events(began: Instant, lines: &[Line]) -> Vec<Event> {
    let event = |&(call, reply, sent, done): &Line| Event {
        call,
        reply,
        sent: began + Duration::from_secs(sent),
        done: began + Duration::from_secs(done),
    };
    lines.iter().map(event).collect()
}

/// Checks a history with a failover in the seconds 100 to 199.
fn fits_overlapping(lines: &[Line]) -> bool {
    let began = Instant::now();
    let failover = Failover {
        group: 1,
        from: began + Duration::from_secs(100),
        until: began + Duration::from_secs(199),
    };
    let finding = check(&events(began, lines), &[failover]);
    assert_ne!(finding, Finding::Unknown);
    finding == Finding::Linearizable
}

/// Checks commands that follow each other from the second `start`.
fn fits_from(start: u64, calls: &[(Call, Option<u64>)]) -> bool {
    let lines = (start..).step_by(2).zip(calls);
    let lines: Vec<_> = lines.map(|(at, it)| (it.0, it.1, at, at + 1)).collect();
    fits_overlapping(&lines)
}

fn fits(calls: &[(Call, Option<u64>)]) -> bool {
    fits_from(0, calls)
}

fn fits_in_failover(calls: &[(Call, Option<u64>)]) -> bool {
    fits_from(100, calls)
}

#[test]
fn a_read_returns_the_last_write_or_a_concurrent_one() {
    assert!(fits(&[(Get, Some(0)), (Set(7), Some(0)), (Get, Some(7))]));
    assert!(!fits(&[(Set(7), Some(0)), (Get, Some(0))]));
    assert!(!fits(&[(Get, Some(7)), (Set(7), Some(0))]));
    let write = (Set(7), Some(0), 0, 9);
    let reads = |a, b| fits_overlapping(&[write, (Get, Some(a), 1, 2), (Get, Some(b), 3, 4)]);
    assert!(reads(0, 0) && reads(0, 7) && reads(7, 7));
    assert!(!reads(7, 0));
}

#[test]
fn an_unknown_write_takes_effect_at_any_later_time_or_never_but_is_not_taken_back() {
    let reads = |a, b| fits_in_failover(&[(Set(7), None), (Get, Some(a)), (Get, Some(b))]);
    assert!(reads(0, 0) && reads(0, 7) && reads(7, 7));
    assert!(!reads(7, 0));
    assert!(fits(&[(Set(7), None), (Set(8), Some(0)), (Get, Some(7))]));
    assert!(!fits(&[(Get, Some(7)), (Set(7), None)]));
}

#[test]
fn each_increment_counts_once() {
    assert!(fits(&[(Incr, Some(1)), (Incr, Some(2)), (Get, Some(2))]));
    assert!(!fits(&[(Incr, Some(1)), (Incr, Some(1))]));
    let after_two_unknown = |it| fits(&[(Incr, None), (Incr, None), (Incr, Some(it))]);
    assert_eq!(
        [1, 2, 3, 4].map(after_two_unknown),
        [true, true, true, false]
    );
    assert!(!fits(&[(Incr, None), (Get, Some(1)), (Incr, Some(1))]));
}

#[test]
fn a_queue_keeps_its_order_and_its_elements() {
    let after_two = |rest: &[_]| fits(&[&[(Push(7), Some(1)), (Push(8), Some(2))], rest].concat());
    assert!(after_two(&[
        (Len, Some(2)),
        (Pop, Some(7)),
        (BlockingPop, Some(8)),
        (Pop, Some(0))
    ]));
    assert!(!after_two(&[(Pop, Some(8))]));
    assert!(!after_two(&[(Len, Some(1))]));
    assert!(!after_two(&[(BlockingPop, Some(0))]));
    assert!(after_two(&[(Pop, None), (Len, Some(2)), (Pop, Some(8))]));
    assert!(!after_two(&[(Pop, None), (Pop, Some(0))]));
}

#[test]
fn only_a_blocking_pop_in_a_failover_may_be_undone() {
    let twice = |first| {
        [
            (Push(7), Some(1)),
            (first, Some(7)),
            (Len, Some(1)),
            (Pop, Some(7)),
        ]
    };
    assert!(fits_in_failover(&twice(BlockingPop)));
    assert!(!fits_in_failover(&twice(Pop)));
    assert!(!fits(&twice(BlockingPop)));
    assert!(!fits_from(200, &twice(BlockingPop)));
}

#[test]
fn a_failover_excuses_no_lost_foreign_or_removed_element() {
    let pushed = [(Push(7), Some(1)), (Push(8), Some(2))];
    let after_two = |rest: &[_]| fits_in_failover(&[&pushed, rest].concat());
    assert!(after_two(&[(BlockingPop, Some(7)), (Pop, Some(8))]));
    assert!(after_two(&[
        (Pop, None),
        (BlockingPop, Some(8)),
        (Len, Some(2))
    ]));
    assert!(!after_two(&[(BlockingPop, Some(7)), (Pop, Some(0))]));
    assert!(!after_two(&[
        (BlockingPop, Some(8)),
        (Pop, Some(7)),
        (Pop, Some(0))
    ]));
    assert!(!after_two(&[(BlockingPop, Some(9))]));
    assert!(!after_two(&[(Pop, Some(7)), (BlockingPop, Some(7))]));
}

#[test]
fn a_blocking_pop_may_be_undone_together_with_an_unconfirmed_push() {
    let both = [
        (Push(7), Some(1)),
        (Push(8), None),
        (BlockingPop, Some(7)),
        (BlockingPop, Some(8)),
        (Len, Some(1)),
        (Pop, Some(7)),
        (Pop, Some(0)),
    ];
    assert!(fits_in_failover(&both));
    assert!(!fits_in_failover(&[
        (Push(8), None),
        (Pop, Some(8)),
        (BlockingPop, Some(8))
    ]));
}

#[test]
fn a_blocking_pop_may_be_undone_together_with_a_push_that_is_then_resent() {
    let history = |pop, push_ends, rest: &[Line]| {
        let first = [
            (Push(7), Some(1), 110, push_ends),
            (pop, Some(7), 111, 120),
            (Pop, Some(0), 130, 131),
        ];
        fits_overlapping(&[&first, rest].concat())
    };
    let again = [(Pop, Some(7), 150, 151)];
    assert!(history(BlockingPop, 140, &again));
    assert!(!history(Pop, 140, &again));
    assert!(!history(BlockingPop, 115, &again), "it was not resent");
    let third = [again[0], (Pop, Some(7), 160, 161)];
    assert!(!history(BlockingPop, 140, &third));
}

#[test]
fn only_the_element_of_a_disconnected_client_is_put_back_and_only_once() {
    let after = |pop, rest: &[_]| {
        let taken = [(Push(7), Some(1)), (pop, None), (Push(8), Some(1))];
        fits(&[&taken, rest].concat())
    };
    let returns = [(Len, Some(2)), (Pop, Some(7)), (Pop, Some(8))];
    assert!(after(AbandonedPop, &returns));
    assert!(!after(BlockingPop, &returns));
    assert!(!after(Pop, &returns));
    assert!(after(AbandonedPop, &[(Pop, Some(8)), (Pop, Some(0))]));
    assert!(!after(AbandonedPop, &[(Len, Some(2)), (Pop, Some(8))]));
    assert!(!after(AbandonedPop, &[(Len, Some(2)), (Len, Some(1))]));
    assert!(!after(AbandonedPop, &[(Pop, Some(7)), (Pop, Some(7))]));
}

#[test]
fn an_element_is_not_put_back_while_its_client_is_connected() {
    let disconnects_at = |at| {
        fits_overlapping(&[
            (Push(7), Some(1), 0, 1),
            (AbandonedPop, None, 2, at),
            (Len, Some(0), 3, 4),
            (Len, Some(1), 6, 7),
        ])
    };
    assert!(disconnects_at(5));
    assert!(!disconnects_at(8));
}

#[test]
fn a_search_that_reaches_its_limit_is_unknown() {
    let lines = [
        (Incr, Some(1), 0, 1),
        (Incr, Some(2), 2, 3),
        (Get, Some(1), 4, 5),
    ];
    let events = events(Instant::now(), &lines);
    assert_eq!(
        checker::check_within(1, &events[..2], &[]),
        Finding::Unknown
    );
    assert_eq!(check(&events, &[]), Finding::Violation { reached: 2 });
    assert_eq!(excerpt(&events, 2).count(), 3);
}
