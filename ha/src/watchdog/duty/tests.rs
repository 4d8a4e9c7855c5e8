//! Tests of single decisions; the simulation checks only the final outcome.

use super::*;

fn at(millis: u64) -> Time {
    Time::from_millis(millis)
}

fn facts(run_id: &str, history: &str, follows: Option<&str>) -> Facts {
    Facts {
        run_id: run_id.to_owned(),
        history: history.to_owned(),
        offset: 10,
        follows: follows.map(str::to_owned),
        is_linked: follows.is_some(),
        keys: 5,
        ..Facts::default()
    }
}

fn servers(rows: &[(&str, Seen)]) -> Servers {
    let row = |(addr, seen): &(&str, Seen)| ((*addr).to_owned(), seen.clone());
    rows.iter().map(row).collect()
}

/// Master `a` with replica `b` in sync; the queue as seen by the watchdog of `ours`.
fn queue(order: &[&str], ours: &str) -> Queue {
    let member = |addr: &&str| Member {
        addr: (*addr).to_owned(),
        is_ours: *addr == ours,
    };
    Queue {
        members: order.iter().map(member).collect(),
        record: Some(Record {
            master: "a:1".to_owned(),
            run_id: "ra".to_owned(),
            histories: vec!["h".to_owned()],
            in_step: BTreeMap::from([("b:1".to_owned(), "rb".to_owned())]),
            members: BTreeSet::from(["a:1".to_owned(), "b:1".to_owned()]),
        }),
    }
}

fn duty(me: &str) -> Duty {
    Duty::new(at(0), me, Duration::from_secs(5))
}

fn master() -> Seen {
    Seen::Serving(facts("ra", "h", None))
}

fn replica() -> Seen {
    Seen::Serving(facts("rb", "h", Some("a:1")))
}

#[test]
fn a_master_with_a_bad_certificate_is_neither_withdrawn_nor_replaced() {
    let seen = servers(&[("a:1", Seen::Unverified), ("b:1", replica())]);
    for (me, order) in [("a:1", &["a:1", "b:1"][..]), ("b:1", &["b:1"])] {
        let (mut duty, queue) = (duty(me), queue(order, me));
        for now in [0, 60_000, 120_000].map(at) {
            assert_eq!(duty.decide(now, &seen, Some(&queue)).act, None, "{me}");
            assert_eq!(duty.guard(now, &seen), None, "{me}");
        }
    }
}

#[test]
fn a_master_that_restarts_is_not_followed_but_replaced() {
    let mut duty = duty("b:1");
    let queue = queue(&["a:1", "b:1"], "b:1");
    let calm = servers(&[("a:1", master()), ("b:1", replica())]);
    assert_eq!(duty.decide(at(0), &calm, Some(&queue)).act, None);
    assert_eq!(duty.guard(at(1), &calm), None);
    let gone = servers(&[("a:1", Seen::Gone), ("b:1", replica())]);
    assert_eq!(duty.guard(at(2), &gone), Some(Act::Hold));
    let empty = Facts {
        keys: 1,
        ..facts("ra2", "h2", None)
    };
    let held = Seen::Serving(facts("rb", "h", Some(UNREACHABLE)));
    let back = servers(&[("a:1", Seen::Serving(empty)), ("b:1", held)]);
    let Some(Act::Write(record)) = duty.decide(at(3), &back, Some(&queue)).act else {
        panic!("b has the data");
    };
    assert_eq!(
        (record.master.as_str(), record.run_id.as_str()),
        ("b:1", "rb")
    );
}

#[test]
fn a_server_keeps_its_place_until_it_is_dead() {
    let mut duty = duty("a:1");
    let queue = queue(&["a:1", "b:1"], "a:1");
    let silent = servers(&[("a:1", Seen::Silent), ("b:1", replica())]);
    assert_eq!(duty.decide(at(4900), &silent, Some(&queue)).act, None);
    assert_eq!(
        duty.decide(at(5000), &silent, Some(&queue)).act,
        Some(Act::Withdraw)
    );
}

#[test]
fn nothing_changes_while_zookeeper_is_away() {
    let calm = servers(&[("a:1", master()), ("b:1", replica())]);
    let dead = servers(&[("a:1", Seen::Silent), ("b:1", replica())]);
    for me in ["a:1", "b:1"] {
        let mut duty = duty(me);
        duty.decide(at(0), &calm, Some(&queue(&["a:1", "b:1"], me)));
        for (seconds, seen) in (0..).zip([&calm, &dead, &dead, &calm]) {
            assert_eq!(
                duty.decide(at(seconds * 1000), seen, None),
                Judgement::default()
            );
        }
    }
}

/// The watchdog of the replica, which has read `before` and then lost ZooKeeper.
fn after_an_outage(before: &Queue) -> Duty {
    let calm = servers(&[("a:1", master()), ("b:1", replica())]);
    let mut duty = duty("b:1");
    duty.decide(at(0), &calm, Some(before));
    duty.decide(at(1000), &calm, None);
    duty
}

#[test]
fn a_master_may_register_later_than_its_replica_after_an_outage() {
    let calm = servers(&[("a:1", master()), ("b:1", replica())]);
    for has_record in [true, false] {
        let mut queue = queue(&["a:1", "b:1"], "b:1");
        queue.record = queue.record.filter(|_| has_record);
        let mut duty = after_an_outage(&queue);
        queue.members.remove(0);
        for millis in [60_000, 64_900] {
            assert_eq!(duty.decide(at(millis), &calm, Some(&queue)).act, None);
        }
        let act = duty.decide(at(65_000), &calm, Some(&queue)).act;
        assert!(matches!(act, Some(Act::Write(record)) if record.master == "b:1"));
    }
}

#[test]
fn a_master_that_died_during_an_outage_is_replaced_at_once() {
    let mut duty = after_an_outage(&queue(&["a:1", "b:1"], "b:1"));
    let dead = servers(&[("a:1", Seen::Gone), ("b:1", replica())]);
    let alone = queue(&["b:1"], "b:1");
    let act = duty.decide(at(60_000), &dead, Some(&alone)).act;
    assert!(matches!(act, Some(Act::Write(record)) if record.master == "b:1"));
}

#[test]
fn a_replica_out_of_step_leads_only_by_hand() {
    let mut duty = duty("c:1");
    let queue = queue(&["c:1"], "c:1");
    let stale = facts("rc", "h", Some("a:1"));
    let alone = servers(&[("a:1", Seen::Gone), ("c:1", Seen::Serving(stale))]);
    let judgement = duty.decide(at(9000), &alone, Some(&queue));
    assert_eq!(judgement.act, None);
    assert!(judgement.why_not.unwrap().contains("REPLICAOF NO ONE"));
    let promoted = Facts {
        earlier: Some("h".to_owned()),
        ..facts("rc", "h3", None)
    };
    let chosen = servers(&[("a:1", Seen::Gone), ("c:1", Seen::Serving(promoted))]);
    let act = duty.decide(at(9001), &chosen, Some(&queue)).act;
    assert!(matches!(act, Some(Act::Write(record)) if record.master == "c:1"));
}

#[test]
fn a_stranger_with_keys_is_not_overwritten() {
    let mut duty = duty("x:1");
    let queue = queue(&["a:1", "x:1"], "x:1");
    let stranger = Seen::Serving(facts("rx", "hx", None));
    let seen = servers(&[("a:1", master()), ("x:1", stranger)]);
    let judgement = duty.decide(at(0), &seen, Some(&queue));
    assert_eq!(judgement.act, None);
    assert!(judgement.why_not.unwrap().contains("FLUSHALL on x:1"));
}
