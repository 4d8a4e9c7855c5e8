//! What clients see when a master dies, freezes or is demoted.

use std::time::{Duration, Instant};

use codis_bed::load::Clients;
use codis_bed::process::Signal;
use codis_core::units::TimeSpan;

use super::harness::{
    Client, Fixture, Server, Text, key_on, longest_hold, patient, settings, slot, spread, wait_for,
};

/// Moves group 1 to `server` at an epoch, as a dashboard that followed an election would.
fn switch(fixture: &Fixture, server: &Server, epoch: u64) {
    let slots = fixture.slot_table();
    let moved: Vec<_> = slots
        .iter()
        .filter(|s| s.backend_addr_group_id == 1)
        .map(|s| slot(s.id, 1, &server.addr(), epoch))
        .collect();
    fixture.fill(&moved).unwrap();
}

const UNKNOWN: &str =
    "-ERR handle response, backend conn failure, outcome of the write is unknown: ";

#[codis_bed::test]
fn what_was_not_sent_waits_for_the_new_master() {
    let (mut old, new, other) = (Server::start(&[]), Server::start(&[]), Server::start(&[]));
    let fixture = Fixture::online(patient(), &[&old, &other]);
    let key = key_on(0, 2, 0);
    let mut client = fixture.client();
    assert_eq!(client.text(&["SET", &key, "1"]), "OK");
    old.kill();
    let mut waiting: Vec<Client> = (0..20).map(|_| fixture.client()).collect();
    for (i, waiting) in waiting.iter_mut().enumerate() {
        waiting.send(&["SET", &key_on(0, 2, i), "new"]);
        waiting.send(&["GET", &key_on(0, 2, i)]);
    }
    assert!(
        waiting[0].is_silent_for(Duration::from_millis(300)),
        "held, not failed"
    );
    let elsewhere = key_on(1, 2, 0);
    assert_eq!(
        client.text(&["SET", &elsewhere, "x"]),
        "OK",
        "other groups go on"
    );
    switch(&fixture, &new, 1);
    for waiting in &mut waiting {
        assert_eq!(waiting.read().text(), "OK");
        assert_eq!(waiting.read().text(), "new");
    }
    assert_eq!(new.run(&["DBSIZE"]).text(), "20");
}

#[codis_bed::test]
fn a_write_in_flight_is_unknown_and_a_read_in_flight_is_asked_again() {
    let (mut old, new) = (Server::start(&[]), Server::start(&[]));
    let fixture = Fixture::online(patient(), &[&old]);
    new.run(&["SET", "k", "from the new one"]);
    let (mut writer, mut reader) = (fixture.client(), fixture.client());
    assert_eq!(writer.text(&["SET", "k", "v"]), "OK");
    assert_eq!(reader.text(&["GET", "k"]), "v");
    old.signal(Signal::STOP);
    writer.send(&["INCR", "n"]);
    reader.send(&["GET", "k"]);
    assert!(reader.is_silent_for(Duration::from_millis(200)));
    old.kill();
    let told = writer.read().text();
    assert!(told.starts_with(UNKNOWN), "{told}");
    switch(&fixture, &new, 1);
    assert_eq!(reader.read().text(), "from the new one");
    assert_eq!(
        new.run(&["GET", "n"]).text(),
        "(nil)",
        "the write was not repeated"
    );
}

#[codis_bed::test]
fn a_frozen_master_is_left_at_once() {
    let (old, new) = (Server::start(&[]), Server::start(&[]));
    let fixture = Fixture::online(longest_hold(), &[&old]);
    new.run(&["SET", "k", "new"]);
    let (mut writer, mut reader) = (fixture.client(), fixture.client());
    assert_eq!(writer.text(&["SET", "k", "old"]), "OK");
    assert_eq!(reader.text(&["GET", "k"]), "old");
    old.signal(Signal::STOP);
    writer.send(&["SET", "k", "lost"]);
    reader.send(&["GET", "k"]);
    assert!(reader.is_silent_for(Duration::from_millis(200)));
    let began = Instant::now();
    switch(&fixture, &new, 1);
    assert!(writer.read().text().starts_with(UNKNOWN));
    assert_eq!(reader.read().text(), "new");
    assert_eq!(writer.text(&["SET", "k", "after"]), "OK");
    // A fill that waited for it would do so for half of the hold.
    let took = began.elapsed();
    assert!(took < longest_hold().ha_hold.duration() / 2, "{took:?}");
    old.signal(Signal::CONT);
    wait_for("the old one wakes up", || {
        old.run(&["GET", "k"]).text() == "lost"
    });
    assert_eq!(new.run(&["GET", "k"]).text(), "after");
}

/// The hold is longer than the default of 3 s, so a lower bound shows that the setting counts.
#[codis_bed::test]
fn the_hold_ends_with_an_error() {
    let mut server = Server::start(&[]);
    let mut with = settings();
    with.ha_hold = TimeSpan::from_millis(3500).into();
    let fixture = Fixture::online(with, &[&server]);
    let mut client = fixture.client();
    assert_eq!(client.text(&["SET", "k", "v"]), "OK");
    server.kill();
    let began = Instant::now();
    let told = client.text(&["SET", "k", "v"]);
    assert!(
        told.starts_with("-ERR handle response, backend conn failure, "),
        "{told}"
    );
    assert!(!told.contains("unknown"), "{told}");
    assert!(
        began.elapsed() >= Duration::from_millis(3400),
        "{:?}",
        began.elapsed()
    );
}

#[codis_bed::test]
fn a_restart_at_the_same_address_is_waited_for() {
    let mut server = Server::start(&[]);
    let fixture = Fixture::online(patient(), &[&server]);
    let mut client = fixture.client();
    assert_eq!(client.text(&["SET", "k", "v"]), "OK");
    server.kill();
    client.send(&["SET", "k", "again"]);
    client.send(&["GET", "k"]);
    let again = Server::start_at(server.port, &[]);
    assert_eq!(client.read().text(), "OK");
    assert_eq!(client.read().text(), "again");
    drop(again);
}

#[codis_bed::test]
fn a_demoted_master_that_refuses_writes_is_waited_out() {
    let (old, new) = (Server::start(&[]), Server::start(&[]));
    let fixture = Fixture::online(patient(), &[&old]);
    let mut client = fixture.client();
    assert_eq!(client.text(&["SET", "k", "v"]), "OK");
    old.follow(&new);
    client.send(&["SET", "k", "held"]);
    client.send(&["INCR", "n"]);
    assert!(
        client.is_silent_for(Duration::from_millis(300)),
        "READONLY is not passed on yet"
    );
    // Refused writes are sent again and again. The outcome of one that is in flight when the master
    // changes is unknown; a lock waits for its reply.
    let mut locked = fixture.slot_table();
    locked.iter_mut().for_each(|slot| slot.locked = true);
    fixture.fill(&locked).unwrap();
    switch(&fixture, &new, 1);
    assert_eq!([client.read().text(), client.read().text()], ["OK", "1"]);
    assert_eq!(new.run(&["GET", "k"]).text(), "held");
}

#[codis_bed::test]
fn a_master_that_stays_read_only_is_told_in_the_end() {
    let (old, new) = (Server::start(&[]), Server::start(&[]));
    let mut with = settings();
    with.ha_hold = TimeSpan::from_millis(400).into();
    let fixture = Fixture::online(with, &[&old]);
    old.follow(&new);
    let told = fixture.client().text(&["SET", "k", "v"]);
    assert!(told.starts_with("-READONLY"), "{told}");
}

#[codis_bed::test]
fn a_lower_epoch_is_ignored_and_a_body_without_one_is_taken() {
    let (a, b) = (Server::start(&[]), Server::start(&[]));
    let fixture = Fixture::online(settings(), &[&a]);
    switch(&fixture, &b, 5);
    fixture.fill(&spread(&[&a], 4)).unwrap();
    let table = fixture.slot_table();
    assert!(
        table
            .iter()
            .all(|s| s.backend_addr == b.addr() && s.backend_addr_epoch.0 == 5)
    );
    assert_eq!(fixture.stats().sentinels.epochs["1"].0, 5);
    fixture.fill(&spread(&[&a], 0)).unwrap();
    assert!(
        fixture
            .slot_table()
            .iter()
            .all(|s| s.backend_addr == a.addr()),
        "no sentinels"
    );
}

#[codis_bed::test]
fn a_split_command_waits_for_the_group_that_fails_over() {
    let (mut old, new, other) = (Server::start(&[]), Server::start(&[]), Server::start(&[]));
    let fixture = Fixture::online(patient(), &[&old, &other]);
    let mut client = fixture.client();
    let (a, b) = (key_on(0, 2, 0), key_on(1, 2, 0));
    assert_eq!(client.text(&["MSET", &a, "1", &b, "2"]), "OK");
    old.kill();
    wait_for("the proxy sees it", || fixture.stats().sessions.alive > 0);
    client.send(&["MGET", &a, &b, &a]);
    assert!(client.is_silent_for(Duration::from_millis(200)));
    new.run(&["SET", &a, "new"]);
    switch(&fixture, &new, 1);
    assert_eq!(client.read().text(), "new 2 new");
}

/// What was sent to a frozen master within the first moments is unknown; what came later was
/// never sent and loses nothing.
#[codis_bed::test]
fn a_frozen_master_swallows_only_the_first_moments() {
    let (old, new) = (Server::start(&[]), Server::start(&[]));
    let fixture = Fixture::online(patient(), &[&old]);
    let mut clients: Vec<Client> = (0..10).map(|_| fixture.client()).collect();
    for client in &mut clients {
        assert_eq!(client.text(&["PING"]), "PONG");
    }
    let mut first = fixture.client();
    assert_eq!(first.text(&["SET", "k", "v"]), "OK");
    old.signal(Signal::STOP);
    first.send(&["SET", "first", "v"]);
    assert!(first.is_silent_for(Duration::from_millis(400)));
    for (i, client) in clients.iter_mut().enumerate() {
        client.send(&["SET", &format!("later:{i}"), "v"]);
    }
    assert!(clients[9].is_silent_for(Duration::from_millis(200)));
    switch(&fixture, &new, 1);
    // The first one was in flight on one of the two workers; the other worker's clients may have
    // been the first there.
    let replies: Vec<String> = clients.iter_mut().map(|c| c.read().text()).collect();
    let failed = replies
        .iter()
        .filter(|reply| reply.starts_with(UNKNOWN))
        .count();
    let fine = replies.iter().filter(|reply| *reply == "OK").count();
    assert_eq!(failed + fine, 10, "{replies:?}");
    assert!(first.read().text().starts_with(UNKNOWN));
    assert_eq!(new.run(&["DBSIZE"]).text(), fine.to_string());
    assert!(fine > 0, "{replies:?}");
    old.signal(Signal::CONT);
}

/// The dashboard lists a frozen old master as a replica: reads must not get stuck on it.
#[codis_bed::test]
fn a_frozen_replica_is_read_around() {
    let (master, replica) = (Server::start(&[]), Server::start(&[]));
    replica.follow(&master);
    let mut slots = spread(&[&master], 0);
    for slot in &mut slots {
        slot.replica_groups = vec![vec![replica.addr()]];
    }
    let fixture = Fixture::serving(settings(), &slots);
    let mut client = fixture.client();
    client.text(&["SET", "k", "v"]);
    wait_for("the replica is read", || {
        client.text(&["GET", "k"]) == "v"
            && replica
                .run(&["INFO", "commandstats"])
                .text()
                .contains("cmdstat_get:")
    });
    replica.run(&["CONFIG", "RESETSTAT"]);
    replica.signal(Signal::STOP);
    for _ in 0..20 {
        assert_eq!(client.text(&["GET", "k"]), "v");
    }
    replica.signal(Signal::CONT);
    let stats = replica.run(&["INFO", "commandstats"]).text();
    let calls = stats.split("cmdstat_get:calls=").nth(1).unwrap_or("0");
    let calls: u32 = calls.split(',').next().unwrap().parse().unwrap();
    assert!(calls < 10, "{calls} reads have waited for the replica");
}

/// The master of many busy clients is killed and its replica promoted. The only errors are unknown
/// outcomes, at most one for each request in flight, and all clients continue.
#[codis_bed::test]
fn busy_clients_get_through_a_failover() {
    const CLIENTS: usize = 8;
    const PIPELINE: usize = 10;
    let (mut old, new) = (Server::start(&[]), Server::start(&[]));
    new.follow(&old);
    let fixture = Fixture::online(patient(), &[&old]);
    let clients = (0..CLIENTS).map(|n| (fixture.client(), n));
    let clients = Clients::start(clients, |(mut client, n), control| {
        let mut errors = Vec::new();
        let mut round = 0;
        while control.is_running() {
            for i in 0..PIPELINE {
                client.send(&["SET", &format!("c{n}:{i}"), &round.to_string()]);
            }
            for _ in 0..PIPELINE {
                let reply = client.read().text();
                if reply != "OK" {
                    errors.push(reply);
                }
            }
            round += 1;
        }
        errors
    });
    wait_for("traffic", || fixture.stats().ops.total > 2000);
    old.kill();
    wait_for("links are lost", || !fixture.stats().sessions.alive.eq(&0));
    new.run(&["REPLICAOF", "NO", "ONE"]);
    switch(&fixture, &new, 1);
    let after = fixture.stats().ops.total;
    wait_for("traffic again", || fixture.stats().ops.total > after + 2000);
    let errors = clients.stop().concat();
    assert!(errors.len() <= CLIENTS * PIPELINE, "{}", errors.len());
    assert!(
        errors.iter().all(|error| error.starts_with(UNKNOWN)),
        "{errors:?}"
    );
}

/// Links are cut again and again under load: no write runs twice, none that was acknowledged is
/// missing, and no read fails.
#[codis_bed::test]
fn links_that_are_cut_run_no_write_twice() {
    const CLIENTS: usize = 4;
    const CUTS: usize = 25;
    let server = Server::start(&[]);
    let fixture = Fixture::online(patient(), &[&server]);
    let clients = (0..CLIENTS).map(|n| (fixture.client(), n));
    let clients = Clients::start(clients, |(mut client, n), control| {
        let key = format!("n:{n}");
        let (mut done, mut unknown) = (0, 0);
        while control.is_running() {
            for _ in 0..10 {
                client.send(&["INCR", &key]);
                client.send(&["GET", &key]);
            }
            for _ in 0..10 {
                let reply = client.read().text();
                if reply.starts_with(UNKNOWN) {
                    unknown += 1;
                } else {
                    reply.parse::<u64>().unwrap();
                    done += 1;
                }
                let read = client.read().text();
                assert!(read == "(nil)" || read.parse::<u64>().is_ok(), "{read}");
            }
        }
        (done, unknown)
    });
    let mut killer = server.client();
    for _ in 0..CUTS {
        let before = fixture.stats().ops.total;
        wait_for("traffic", || fixture.stats().ops.total > before + 200);
        killer.text(&["CLIENT", "KILL", "TYPE", "normal", "SKIPME", "yes"]);
    }
    for (n, (done, unknown)) in clients.stop().into_iter().enumerate() {
        let value: u64 = server
            .run(&["GET", &format!("n:{n}")])
            .text()
            .parse()
            .unwrap();
        assert!(
            done <= value && value <= done + unknown,
            "{done} <= {value} <= {done}+{unknown}"
        );
        assert!(unknown <= (CUTS * 10) as u64, "{unknown}");
    }
}
