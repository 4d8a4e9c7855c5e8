//! `WAIT` and `WAITAOF`.

use std::time::Duration;

use codis_bed::process::Signal;
use codis_core::api::Slot;
use codis_core::epoch::Epoch;

use super::harness::{Fixture, Server, Text, key_on, patient, spread, wait_for};

/// Two groups with one replica each. Database 1 is pinned to the first.
fn start() -> ([Server; 2], [Server; 2], Vec<Slot>, Fixture) {
    let [masters, replicas] = [(); 2].map(|()| [(); 2].map(|()| Server::start(&[])));
    for (replica, master) in replicas.iter().zip(&masters) {
        replica.follow(master);
    }
    let mut slots = spread(&masters.each_ref(), 1);
    slots[0].pinned = vec![1];
    let fixture = Fixture::serving(patient(), &slots);
    (masters, replicas, slots, fixture)
}

#[codis_bed::test]
fn wait_counts_the_replicas_of_the_slowest_group() {
    let (masters, replicas, _, fixture) = start();
    let (mut client, mut pinned) = (fixture.client(), fixture.client());
    let key = key_on(1, 2, 0);
    client.send(&["SET", &key, "1"]);
    client.send(&["WAIT", "1", "0"]);
    assert_eq!([client.read().text(), client.read().text()], ["OK", "1"]);
    assert_eq!(replicas[1].run(&["GET", &key]).text(), "1");
    wait_for("one of two", || client.text(&["WAIT", "2", "30"]) == "1");
    for words in [
        &["WAIT", "1"][..],
        &["WAIT", "x", "1"],
        &["WAIT", "1", "x"],
        &["WAIT", "1", "-1"],
    ] {
        assert_eq!(client.run(words), masters[0].run(words), "{words:?}");
    }
    let reply = client.text(&["WAITAOF", "0", "0", "1"]);
    assert!(
        reply == "0 0" || reply.starts_with("-ERR unknown command"),
        "{reply}"
    );

    replicas[1].signal(Signal::STOP);
    assert_eq!(client.text(&["SET", &key, "2"]), "OK");
    assert_eq!(client.text(&["WAIT", "1", "30"]), "0");
    client.send(&["WAIT", "1", "0"]);
    assert_eq!(fixture.client().text(&["GET", &key]), "2", "not blocked");
    let (near, mut other) = (key_on(0, 2, 0), fixture.client());
    for words in [
        &["MULTI"][..],
        &["SET", &near, "1"],
        &["EXEC"],
        &["GET", &key],
        &["INCR", &near],
    ] {
        other.run(words);
    }
    assert_eq!(other.text(&["WAIT", "1", "0"]), "1", "its slots only");
    other.run(&["MSET", &near, "1", &key, "2"]);
    assert_eq!(other.text(&["WAIT", "1", "30"]), "0");
    pinned.run(&["SELECT", "1"]);
    pinned.run(&["SET", "k", "v"]);
    assert_eq!(pinned.text(&["WAIT", "1", "0"]), "1", "its group only");
    pinned.run(&["SELECT", "0"]);
    pinned.run(&["SET", &key, "3"]);
    pinned.run(&["SELECT", "1"]);
    assert_eq!(pinned.text(&["WAIT", "1", "30"]), "0", "its earlier write");
    assert!(client.is_silent_for(Duration::from_millis(300)));
    replicas[1].signal(Signal::CONT);
    assert_eq!(client.read().text(), "1");
}

#[codis_bed::test]
fn wait_delays_no_failover_and_confirms_no_write_to_the_old_master() {
    let (masters, replicas, mut slots, fixture) = start();
    let [mut confirmed, mut waiting, mut late] = [(); 3].map(|()| fixture.client());
    let key = key_on(1, 2, 0);
    confirmed.run(&["SET", &key, "1"]);
    assert_eq!(confirmed.text(&["WAIT", "1", "0"]), "1");
    replicas[1].run(&["REPLICAOF", "NO", "ONE"]);
    waiting.run(&["SET", &key, "lost"]);
    late.run(&["SET", &key, "lost"]);
    waiting.send(&["WAIT", "1", "0"]);
    wait_for("the master has the WAIT", || {
        let clients = masters[1].run(&["INFO", "clients"]).text();
        clients.contains("blocked_clients:1")
    });
    for slot in slots.iter_mut().skip(1).step_by(2) {
        (slot.backend_addr, slot.backend_addr_epoch) = (replicas[1].addr(), Epoch(2));
    }
    fixture.fill(&slots).unwrap();
    masters[1].follow(&replicas[1]);
    for reply in [waiting.read().text(), late.text(&["WAIT", "1", "0"])] {
        assert!(
            reply.starts_with("-ERR the master of group 2 was replaced"),
            "{reply}"
        );
    }
    for client in [&mut confirmed, &mut late] {
        client.run(&["SET", &key, "2"]);
        assert_eq!(client.text(&["WAIT", "1", "0"]), "1");
    }
}
