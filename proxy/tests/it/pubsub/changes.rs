//! Subscribers while masters, connections and slots change.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use codis_bed::process::Signal;
use codis_core::api::Slot;
use codis_core::slot::SlotId;

use super::{messages, subscriber};
use crate::harness::{Client, Fixture, Server, Text, elected, patient, settings, slot, wait_for};
use crate::leases::{follow, sentinels};
use crate::locks::metric;
use crate::sentinels::Sentinel;

const NAME: &str = "codis-demo-1";

/// Two proxies, which hold leases for `master`.
fn proxies(master: &Server, sentinels: &[Sentinel]) -> [Fixture; 2] {
    [(); 2].map(|()| {
        let fixture = Fixture::online(patient(), &[master]);
        follow(&fixture, sentinels, "held");
        fixture
    })
}

fn follows(fixture: &Fixture, master: &Server) -> bool {
    fixture.stats().sentinels.masters.get("1") == Some(&master.addr())
}

/// Publishes numbers at the first proxy during `change`. A subscriber of each proxy must receive
/// all of them, once and in order.
fn check_stream(proxies: &[Fixture; 2], change: impl FnOnce()) {
    let mut subscribers = proxies.each_ref().map(|it| subscriber(it, "SUBSCRIBE c"));
    let (mut publisher, is_over) = (proxies[0].client(), AtomicBool::new(false));
    let mut publish = || {
        let mut count = 0;
        loop {
            let is_last = is_over.load(Ordering::Relaxed);
            for _ in 0..5 {
                count += 1;
                publisher.send(&["PUBLISH", "c", &count.to_string()]);
            }
            (0..5).for_each(|_| drop(publisher.read()));
            if is_last {
                return count;
            }
            std::thread::sleep(Duration::from_millis(1));
        }
    };
    let count = std::thread::scope(|scope| {
        let publishing = scope.spawn(&mut publish);
        let changed = std::panic::catch_unwind(std::panic::AssertUnwindSafe(change));
        is_over.store(true, Ordering::Relaxed);
        changed.unwrap();
        publishing.join().unwrap()
    });
    for client in &mut subscribers {
        let received = messages(client);
        for (index, message) in received.iter().enumerate() {
            assert_eq!(*message, format!("message c {}", index + 1));
        }
        assert_eq!(received.len(), count);
    }
}

/// Orders a failover as soon as none is in progress and the sentinel sees `next` in sync.
fn fail_over(sentinel: &mut Client, order: &[&str], next: &Server) {
    wait_for("a failover is possible", || {
        let master = sentinel.text(&["SENTINEL", "MASTER", NAME]);
        let replicas = sentinel.text(&["SENTINEL", "REPLICAS", NAME]);
        master.contains("flags master ")
            && replicas.contains(&format!(" port {} ", next.port))
            && replicas.contains("flags slave ")
            && replicas.contains("master-link-status ok")
    });
    assert_eq!(sentinel.text(order), "OK");
}

#[codis_bed::test]
fn a_switchover_loses_and_repeats_no_message() {
    for manner in [&[][..], &["COORDINATED"]] {
        let (master, replica) = (Server::start(&[]), Server::start(&[]));
        replica.follow(&master);
        let sentinels = sentinels(&master, 1);
        let proxies = proxies(&master, &sentinels);
        let mut sentinel = Client::connect(&sentinels[0].addr());
        let order = [&["SENTINEL", "FAILOVER", NAME], manner].concat();
        check_stream(&proxies, || {
            fail_over(&mut sentinel, &order, &replica);
            wait_for("the replica is master", || {
                proxies.iter().all(|it| follows(it, &replica))
            });
        });
    }
}

#[codis_bed::test]
fn switchovers_in_quick_succession_disconnect_no_subscriber() {
    let (master, replica) = (Server::start(&[]), Server::start(&[]));
    replica.follow(&master);
    let sentinels = sentinels(&master, 1);
    let proxies = proxies(&master, &sentinels);
    let mut sentinel = Client::connect(&sentinels[0].addr());
    check_stream(&proxies, || {
        for next in [&replica, &master, &replica, &master] {
            let port = next.port.to_string();
            let order = ["SENTINEL", "FAILOVER", NAME, "TO", "127.0.0.1", &port];
            fail_over(&mut sentinel, &order, next);
        }
        wait_for("the first master is back", || {
            let named = sentinel.text(&["SENTINEL", "GET-MASTER-ADDR-BY-NAME", NAME]);
            named.ends_with(&master.port.to_string())
                && proxies.iter().all(|it| follows(it, &master))
        });
    });
}

#[codis_bed::test]
fn subscribers_survive_the_crash_of_a_master() {
    let (mut master, replica) = (Server::start(&[]), Server::start(&[]));
    replica.follow(&master);
    let sentinels = sentinels(&master, 1);
    let proxies = proxies(&master, &sentinels);
    let mut subscribers = proxies.each_ref().map(|it| subscriber(it, "PSUBSCRIBE *"));
    master.kill();
    let mut publisher = proxies[0].client();
    assert_eq!(publisher.text(&["PUBLISH", "c", "held"]), "2");
    for client in &mut subscribers {
        assert_eq!(client.read().text(), "pmessage * c held");
        assert_eq!(messages(client), [""; 0]);
    }
}

#[codis_bed::test]
fn subscribers_are_closed_when_messages_may_be_missing() {
    let (master, next) = (Server::start(&[]), Server::start(&[]));
    let fixture = Fixture::online(patient(), &[&master]);
    let mut other = fixture.client();
    let mut client = subscriber(&fixture, "SUBSCRIBE c");
    master.run(&["CLIENT", "KILL", "TYPE", "pubsub"]);
    assert!(client.try_read().is_none());
    let mut client = subscriber(&fixture, "SUBSCRIBE c");
    fixture.proxy().control.adopt(elected(1, 1, &next.addr()));
    assert!(client.try_read().is_none());
    let mut client = subscriber(&fixture, "SUBSCRIBE c");
    assert_eq!(other.text(&["PUBLISH", "c", "again"]), "1");
    assert_eq!(messages(&mut client), ["message c again"]);
    assert_eq!(metric(&fixture, "pubsub_gaps_total"), 2);
}

#[codis_bed::test]
fn subscribers_are_closed_while_a_master_stays_silent() {
    let master = Server::start(&[]);
    let fixture = Fixture::online(settings(), &[&master]);
    let mut client = subscriber(&fixture, "SUBSCRIBE c");
    master.signal(Signal::STOP);
    assert!(client.try_read().is_none());
    assert_eq!(metric(&fixture, "pubsub_gaps_total"), 1);
}

#[codis_bed::test]
fn subscribers_survive_a_crash_that_resets_their_link() {
    let (mut master, replica) = (Server::start(&[]), Server::start(&[]));
    replica.follow(&master);
    let sentinels = sentinels(&master, 1);
    let [fixture, _] = proxies(&master, &sentinels);
    let mut client = subscriber(&fixture, "SUBSCRIBE c");
    wait_for("the witness listens", || {
        let count = master.run(&["PUBSUB", "NUMSUB", "codis:pubsub:witness"]);
        count.text().ends_with(" 1")
    });
    // The master dies with an unread request.
    master.signal(Signal::STOP);
    let mut other = fixture.client();
    other.send(&["SUBSCRIBE", "d"]);
    assert!(other.is_silent_for(Duration::from_millis(50)));
    master.kill();
    assert_eq!(fixture.client().text(&["PUBLISH", "c", "held"]), "1");
    assert_eq!(client.read().text(), "message c held");
}

/// The form of a slot in the hold of its migration from group 1 to group 2.
fn held(id: u16, source: &Server, target: &Server) -> Slot {
    Slot {
        locked: true,
        migrate_from: source.addr(),
        migrate_from_group_id: 1,
        ..slot(id, 2, &target.addr(), 0)
    }
}

#[codis_bed::test]
fn the_home_slot_migrates_to_a_new_group_without_a_loss() {
    let (source, target) = (Server::start(&[]), Server::start(&[]));
    let proxies = [(); 2].map(|()| Fixture::online(patient(), &[&source]));
    check_stream(&proxies, || {
        for proxy in &proxies {
            proxy.fill(&[held(0, &source, &target)]).unwrap();
        }
        // Messages of two groups have no order, so those of the source are awaited here.
        for proxy in &proxies {
            drop(subscriber(proxy, "SUBSCRIBE other"));
        }
        assert_eq!(target.run(&["PUBSUB", "NUMSUB", "c"]).text(), "c 2");
        for proxy in &proxies {
            proxy.fill(&[slot(0, 2, &target.addr(), 0)]).unwrap();
        }
    });
}

#[codis_bed::test]
fn notifications_are_those_of_clients_and_not_of_copies() {
    let (source, target) = (Server::start(&[]), Server::start(&[]));
    let mut with = patient();
    with.backend_notify_keyspace_events = "KA".to_owned();
    let [near, far] = [(); 2].map(|()| Fixture::online(with.clone(), &[&source]));
    let (mut events, mut client) = (subscriber(&far, "PSUBSCRIBE __key*"), near.client());
    let mut expect = |expected: &[&str]| {
        let whole = |event: &&str| format!("pmessage __key* __keyspace@0__:k {event}");
        assert_eq!(
            messages(&mut events),
            Vec::from_iter(expected.iter().map(whole))
        );
    };
    let id = SlotId::of_key(b"k").get();
    let flags = client.text(&["CONFIG", "GET", "notify-keyspace-events"]);
    assert_eq!(flags, "notify-keyspace-events KA");
    client.run(&["SET", "k", "1"]);
    client.run(&["SET", "codis:tmp:x", "1"]);
    expect(&["set"]);
    for proxy in [&near, &far] {
        proxy.fill(&[held(id, &source, &target)]).unwrap();
    }
    expect(&[]);
    target.run(&["SET", "k", "1"]);
    target.run(&["PUBLISH", "codis-transfer:slots", &format!("gained {id}")]);
    near.fill(&[slot(id, 2, &target.addr(), 0)]).unwrap();
    assert_eq!(client.text(&["INCR", "k"]), "2");
    expect(&["incrby"]);
    far.fill(&[slot(id, 2, &target.addr(), 0)]).unwrap();
    expect(&[]);
    source.run(&["DEL", "k"]);
    client.run(&["PUBLISH", "__keyspace@0__:k", "own"]);
    client.run(&["APPEND", "k", "0"]);
    expect(&["own", "append"]);
}
