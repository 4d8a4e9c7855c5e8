//! `proxy_write_ack`: a write is confirmed once replicas have it.

use std::time::{Duration, Instant};

use codis_bed::load::Clients;
use codis_bed::process::Signal;
use codis_bed::relay::{Mode, Relay};
use codis_core::units::TimeSpan;
use codis_proxy::Settings;

use super::harness::{
    Client, Fixture, Server, Text, key_on, patient, settings, slot, spread, wait_for,
};
use super::http::get;
use super::migrating::Migration;

pub(crate) const MISSING: &str = "-NOREPLICAS the master has executed the write, but fewer than ";
const UNKNOWN: &str =
    "-ERR handle response, backend conn failure, outcome of the write is unknown: ";
/// Long enough for a replica that is well, on a busy machine.
pub(crate) const LONG: i64 = 20_000;

/// Writes need `replicas`, within so many milliseconds.
pub(crate) fn acked(replicas: u16, millis: i64) -> Settings {
    Settings {
        proxy_write_ack: replicas,
        proxy_write_ack_timeout: TimeSpan::from_millis(millis),
        ..patient()
    }
}

/// A master and its replicas, in sync.
pub(crate) fn group(replicas: usize) -> (Server, Vec<Server>) {
    let master = Server::start(&[]);
    let replicas: Vec<Server> = (0..replicas).map(|_| Server::start(&[])).collect();
    for replica in &replicas {
        replica.follow(&master);
    }
    wait_for("replicas are online", || {
        let info = master.run(&["INFO", "replication"]).text();
        info.matches("state=online").count() == replicas.len()
    });
    (master, replicas)
}

pub(crate) fn metric(fixture: &Fixture, name: &str) -> f64 {
    let text = get(fixture, "/metrics").text();
    let line = text
        .lines()
        .find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    line.unwrap_or_else(|| panic!("{name} in {text}"))
        .parse()
        .unwrap()
}

pub(crate) fn quiet(client: &mut Client) -> bool {
    client.is_silent_for(Duration::from_millis(200))
}

/// Whatever a client has in flight: its replies come in order, and a write that replicas do not
/// have holds back only its own client.
#[codis_bed::test]
fn a_reply_waits_for_the_replica_and_reads_of_others_do_not() {
    let (master, replicas) = group(1);
    let fixture = Fixture::online(acked(1, LONG), &[&master]);
    let (mut writer, mut reader) = (fixture.client(), fixture.client());
    for n in 0..200 {
        let value = n.to_string();
        assert_eq!(writer.text(&["SET", "k", &value]), "OK");
        assert_eq!(
            replicas[0].run(&["GET", "k"]).text(),
            value,
            "the replica has it"
        );
    }
    replicas[0].signal(Signal::STOP);
    for call in [
        &["GET", "k"][..],
        &["SET", "k", "new"],
        &["GET", "k"],
        &["APPEND", "k", "er"],
        &["LPUSH", "k", "x"],
        &["GETRANGE", "k", "0", "-1"],
    ] {
        writer.send(call);
    }
    assert_eq!(
        writer.read().text(),
        "199",
        "what is ahead of the write is there"
    );
    assert!(quiet(&mut writer));
    let began = Instant::now();
    for _ in 0..50 {
        assert_eq!(reader.text(&["GET", "k"]), "newer");
    }
    assert!(
        began.elapsed() < Duration::from_millis(LONG as u64 / 2),
        "reads do not wait"
    );
    // A command that failed promises nothing.
    assert!(reader.text(&["LPUSH", "k", "x"]).starts_with("-WRONGTYPE"));
    wait_for("the metric", || {
        metric(&fixture, "codis_proxy_write_ack_waiting") == 2.0
    });
    replicas[0].signal(Signal::CONT);
    let replies: Vec<String> = (0..5).map(|_| writer.read().text()).collect();
    assert_eq!(replies[..3], ["OK", "new", "5"]);
    assert!(replies[3].starts_with("-WRONGTYPE"), "{replies:?}");
    assert_eq!(replies[4], "newer");
    assert_eq!(
        metric(&fixture, "codis_proxy_write_ack_confirmed_total"),
        202.0
    );
    assert_eq!(
        metric(&fixture, "codis_proxy_write_ack_failures_total"),
        0.0
    );
    assert!(metric(&fixture, "codis_proxy_write_ack_seconds_total") > 0.2);
}

/// The writes of a pipeline, and of all clients at that moment, share one `WAIT`.
#[codis_bed::test]
fn one_wait_serves_many_writes() {
    let (master, _replicas) = group(1);
    let fixture = Fixture::online(acked(1, LONG), &[&master]);
    let mut client = fixture.client();
    assert_eq!(client.text(&["SET", "n", "0"]), "OK");
    let calls = "*2\r\n$4\r\nINCR\r\n$1\r\nn\r\n".repeat(5000);
    client.send_raw(calls.as_bytes());
    for n in 1..=5000 {
        assert_eq!(client.read().text(), n.to_string());
    }
    let rounds = metric(&fixture, "codis_proxy_write_ack_rounds_total");
    assert!((2.0..=1000.0).contains(&rounds), "{rounds}");
    // A long reply is kept as well, and comes whole.
    let long = "x".repeat(300_000);
    assert_eq!(client.text(&["SET", "long", &long]), "OK");
    assert_eq!(client.text(&["GETDEL", "long"]), long);
}

#[codis_bed::test]
fn too_few_replicas_are_an_error_and_the_master_has_the_write() {
    let (master, _replicas) = group(1);
    let fixture = Fixture::online(acked(2, 300), &[&master]);
    let mut client = fixture.client();
    let began = Instant::now();
    let told = client.text(&["SET", "k", "v"]);
    assert!(
        told.starts_with(&format!("{MISSING}2 replicas confirmed it within 300ms")),
        "{told}"
    );
    assert!(began.elapsed() >= Duration::from_millis(290));
    assert_eq!(client.text(&["GET", "k"]), "v");
    assert_eq!(
        metric(&fixture, "codis_proxy_write_ack_failures_total"),
        1.0
    );
    let code = "codis_proxy_error_replies_by_code_total{code=\"NOREPLICAS\"}";
    assert_eq!(metric(&fixture, code), 1.0);
    // What comes while a round waits has a time limit of its own, not that of two rounds.
    let mut clients: Vec<Client> = (0..5).map(|_| fixture.client()).collect();
    let began = Instant::now();
    for client in &mut clients {
        client.send(&["INCR", "n"]);
        std::thread::sleep(Duration::from_millis(20));
    }
    for client in &mut clients {
        assert!(client.read().text().starts_with(MISSING));
    }
    assert!(
        began.elapsed() < Duration::from_secs(5),
        "{:?}",
        began.elapsed()
    );
    // A server that refuses writes without replicas answers at once, with the same code.
    master.run(&["CONFIG", "SET", "min-replicas-to-write", "2"]);
    assert_eq!(
        client.text(&["SET", "k", "w"]),
        "-NOREPLICAS Not enough good replicas to write."
    );
    assert_eq!(client.text(&["GET", "k"]), "v");
}

/// Scripts, commands that may write, commands over several servers, RESP3.
#[codis_bed::test]
fn every_kind_of_write_waits() {
    let ((one, ones), (two, twos)) = (group(1), group(1));
    let fixture = Fixture::online(acked(1, 1500), &[&one, &two]);
    let (a, b, other) = (key_on(0, 2, 0), key_on(1, 2, 0), key_on(0, 2, 1));
    let mut client = fixture.client();
    let write = format!("return redis.call('SET', '{b}', ARGV[1])");
    let read = format!("return redis.call('GET', '{b}')");
    let fails = format!("redis.call('SET', '{b}', 'failed'); return redis.error_reply('ERR no')");
    assert_eq!(client.text(&["MSET", &a, "1", &b, "2"]), "OK");
    let sha = client.text(&["SCRIPT", "LOAD", &write]);
    assert_eq!(client.text(&["EVALSHA", &sha, "1", &b, "3"]), "OK");
    assert_eq!(twos[0].run(&["GET", &b]).text(), "3");
    twos[0].signal(Signal::STOP);
    let calls = [
        &["MSET", &a, "5", &b, "5"][..],
        &["DEL", &other, &b],
        &["EVAL", &write, "1", &b, "6"],
        &["EVALSHA", &sha, "1", &b, "7"],
        &["EVAL", &read, "1", &b],
        &["SETNX", &b, "8"],
        &["GETEX", &b],
    ];
    let sent = calls.iter().flat_map(|call| {
        let (mut two, mut three) = (fixture.client(), fixture.client());
        assert!(three.text(&["HELLO", "3"]).contains("proto 3"));
        two.send(call);
        three.send(call);
        [(call, two), (call, three)]
    });
    for (call, mut client) in sent.collect::<Vec<_>>() {
        let told = client.read().text();
        assert!(told.starts_with(MISSING), "{call:?}: {told}");
    }
    // Not these: a script that failed, what only reads, and what another group has.
    assert_eq!(client.text(&["EVAL", &fails, "1", &b]), "-ERR no");
    assert_eq!(client.text(&["EVAL_RO", &read, "1", &b]), "failed");
    assert_eq!(client.text(&["MGET", &a, &b]), "5 failed");
    assert_eq!(client.text(&["SET", &a, "9"]), "OK");
    assert_eq!(ones[0].run(&["GET", &a]).text(), "9");
    assert_eq!(client.text(&["SCRIPT", "EXISTS", &sha]), "1");
    assert!(client.text(&["MONITOR"]).contains("is not allowed"));
}

/// Moves all slots to `server` at an epoch, as a dashboard that followed an election would.
fn switch(fixture: &Fixture, server: &Server, epoch: u64) {
    fixture.fill(&spread(&[server], epoch)).unwrap();
}

#[codis_bed::test]
fn a_write_that_waits_during_a_failover_has_an_unknown_outcome() {
    let (mut old, mut replicas) = group(2);
    let fixture = Fixture::online(acked(2, LONG), &[&old]);
    let (mut killed, mut replaced) = (fixture.client(), fixture.client());
    assert_eq!(killed.text(&["SET", "k", "1"]), "OK");
    replicas[0].signal(Signal::STOP);
    replaced.send(&["SET", "k", "2"]);
    assert!(quiet(&mut replaced));
    // Another master, while the old one is well.
    replicas[1].run(&["REPLICAOF", "NO", "ONE"]);
    switch(&fixture, &replicas[1], 1);
    let told = replaced.read().text();
    assert!(
        told.starts_with(UNKNOWN) && told.contains("new master"),
        "{told}"
    );
    replicas[0].signal(Signal::CONT);
    replicas[0].follow(&replicas[1]);
    old.follow(&replicas[1]);
    assert_eq!(killed.text(&["SET", "k", "3"]), "OK");
    // A master that dies.
    old.kill();
    killed.send(&["SET", "k", "4"]);
    assert!(quiet(&mut killed), "one replica is not enough");
    replicas[1].kill();
    let told = killed.read().text();
    assert!(told.starts_with(UNKNOWN), "{told}");
}

/// The replicas of a master that comes back empty would confirm a write that it has lost.
#[codis_bed::test]
fn a_master_that_restarts_empty_confirms_nothing_of_before() {
    let (mut master, replicas) = group(1);
    let port = master.port;
    let fixture = Fixture::online(acked(1, LONG), &[&master]);
    let mut clients: Vec<Client> = (0..8).map(|_| fixture.client()).collect();
    for client in &mut clients {
        client.run(&["INCR", "n"]);
    }
    replicas[0].signal(Signal::STOP);
    for client in &mut clients {
        client.send(&["INCR", "n"]);
    }
    wait_for("the master has them", || {
        master.run(&["GET", "n"]).text() == "16"
    });
    master.kill();
    let master = Server::start_at(port, &[]);
    replicas[0].signal(Signal::CONT);
    for client in &mut clients {
        let told = client.read().text();
        assert!(told.starts_with(UNKNOWN), "{told}");
    }
    replicas[0].follow(&master);
    assert_eq!(clients[0].text(&["INCR", "n"]), "1");
    assert_eq!(replicas[0].run(&["GET", "n"]).text(), "1");
}

/// A slot that is held counts as busy until its writes are confirmed, so that a planned change of
/// the master cuts none of them off.
#[codis_bed::test]
fn a_held_slot_is_drained_when_its_writes_are_confirmed() {
    let (master, replicas) = group(1);
    let fixture = Fixture::online(acked(1, LONG), &[&master]);
    let mut client = fixture.client();
    assert_eq!(client.text(&["SET", "k", "1"]), "OK");
    replicas[0].signal(Signal::STOP);
    client.send(&["SET", "k", "2"]);
    assert!(quiet(&mut client));
    let id = codis_core::slot::SlotId::of_key(b"k").get();
    let mut locked = slot(id, 1, &master.addr(), 0);
    locked.locked = true;
    std::thread::scope(|scope| {
        let filled = scope.spawn(|| fixture.fill(std::slice::from_ref(&locked)));
        std::thread::sleep(Duration::from_millis(300));
        assert!(!filled.is_finished());
        replicas[0].signal(Signal::CONT);
        filled.join().unwrap().unwrap();
    });
    assert_eq!(client.read().text(), "OK");
}

#[codis_bed::test]
fn writes_of_a_migrating_slot_wait_for_the_replicas_of_the_server_that_ran_them() {
    let m = Migration::begin(1, acked(1, 1500));
    m.at_old(&["SET", "{t}old", "1"]);
    let mut client = m.client();
    assert_eq!(client.text(&["GET", "{t}old"]), "1");
    for key in ["{t}old", "{t}new"] {
        let told = client.text(&["INCR", key]);
        assert!(told.starts_with(MISSING), "{key}: {told}");
    }
    let replica = Server::start(&[]);
    replica.follow(&m.old_data);
    assert_eq!(client.text(&["INCR", "{t}old"]), "3");
    assert_eq!(replica.run(&["GET", "{t}old"]).text(), "3");
    assert!(client.text(&["INCR", "{t}new"]).starts_with(MISSING));
}

/// Offset of a replica in the history of its master.
fn offset(server: &Server) -> u64 {
    let info = server.run(&["INFO", "replication"]).text();
    let value = info
        .lines()
        .find_map(|line| line.strip_prefix("slave_repl_offset:"));
    value.unwrap().trim().parse().unwrap()
}

/// Starts clients that write one key after the other. Each returns the keys that were confirmed.
pub(crate) fn writers(fixture: &Fixture, count: usize) -> Clients<Vec<String>> {
    let clients = (0..count).map(|family| (fixture.client(), family));
    Clients::start(clients, |(mut client, family), control| {
        let mut confirmed = Vec::new();
        for n in (0..).take_while(|_| control.is_running()) {
            let keys: Vec<String> = (0..8).map(|i| format!("k:{family}:{n}:{i}")).collect();
            for key in &keys {
                client.send(&["SET", key, "v"]);
            }
            for key in keys {
                match client.read().text() {
                    reply if reply == "OK" => confirmed.push(key),
                    reply => assert!(reply.starts_with(UNKNOWN), "{reply}"),
                }
            }
        }
        confirmed
    })
}

/// A master, replicas that reach it over networks of their own, and the proxy.
fn behind_networks(with: Settings) -> (Fixture, Server, Vec<(Server, Relay)>) {
    let master = Server::start(&[]);
    let fixture = Fixture::online(with, &[&master]);
    let replicas = (0..2).map(|_| {
        let (replica, addr) = (Server::start(&[]), master.addr());
        let net = fixture.runtime.block_on(Relay::before(&addr));
        let port = net.addr.rsplit(':').next().unwrap().to_owned();
        replica.run(&["REPLICAOF", "127.0.0.1", &port]);
        (replica, net)
    });
    let replicas: Vec<_> = replicas.collect();
    wait_for("replicas are online", || {
        let info = master.run(&["INFO", "replication"]).text();
        info.matches("state=online").count() == 2
    });
    (fixture, master, replicas)
}

/// The master's host is lost, with all writes that have not reached the replicas. Replica number
/// `late` is cut off earlier. Promotes the replica with the highest offset, and returns it and the
/// other one, which follows it.
fn lose_master(
    fixture: &Fixture,
    mut master: Server,
    replicas: Vec<(Server, Relay)>,
    late: usize,
) -> [Server; 2] {
    for index in [late, 1 - late] {
        fixture.runtime.block_on(replicas[index].1.make(Mode::Mute));
        std::thread::sleep(Duration::from_millis(100));
    }
    master.kill();
    let mut replicas: Vec<Server> = replicas.into_iter().map(|(replica, _)| replica).collect();
    wait_for("the replicas notice", || {
        let is_down = |replica: &Server| {
            let info = replica.run(&["INFO", "replication"]).text();
            info.contains("master_link_status:down")
        };
        replicas.iter().all(is_down)
    });
    replicas.sort_by_key(offset);
    let (best, other) = (replicas.pop().unwrap(), replicas.pop().unwrap());
    best.run(&["REPLICAOF", "NO", "ONE"]);
    other.follow(&best);
    [best, other]
}

/// Writes from many clients, loses the master's host, and continues with the best replica. Returns
/// the number of confirmed writes, and how many of them are lost.
fn lost_writes(with: Settings, late: usize) -> (usize, usize) {
    let (fixture, master, replicas) = behind_networks(with);
    let answered = || {
        let calls = "codis_proxy_command_calls_total{command=\"SET\"}";
        let text = get(&fixture, "/metrics").text();
        let line = text.lines().find_map(|line| line.strip_prefix(calls));
        line.map_or(0, |count| count.trim().parse().unwrap())
    };
    let writers = writers(&fixture, 8);
    wait_for("writes are in flight", || answered() > 500);
    let [best, _other] = lose_master(&fixture, master, replicas, late);
    let before = answered();
    switch(&fixture, &best, 1);
    wait_for("writes continue", || answered() > before + 500);
    let confirmed = writers.stop().concat();
    let mut client = best.client();
    let is_lost = |key: &&String| client.text(&["EXISTS", key]) != "1";
    let lost = confirmed.iter().filter(is_lost).count();
    (confirmed.len(), lost)
}

#[codis_bed::test]
fn no_confirmed_write_is_lost_with_a_master_under_load() {
    for late in [0, 1, 0] {
        let (confirmed, lost) = lost_writes(acked(1, LONG), late);
        assert!(confirmed > 500, "{confirmed}");
        assert_eq!(lost, 0, "of {confirmed}");
    }
    let (confirmed, lost) = lost_writes(patient(), 0);
    assert!(
        lost > 0,
        "the test would notice: without it some of {confirmed} are lost"
    );
}

/// Off is off: no further connection, no `WAIT`.
#[codis_bed::test]
fn without_the_setting_nothing_waits() {
    let master = Server::start(&[]);
    let fixture = Fixture::online(settings(), &[&master]);
    assert_eq!(fixture.client().text(&["SET", "k", "v"]), "OK");
    let stats = master.run(&["INFO", "commandstats"]).text();
    assert!(stats.contains("cmdstat_set:calls=1"), "{stats}");
    assert!(
        !stats.contains("cmdstat_wait") && !stats.contains("publish:"),
        "{stats}"
    );
    assert_eq!(metric(&fixture, "codis_proxy_write_ack_replicas"), 0.0);
}

/// A replica that was promoted refuses writes until others follow it.
#[codis_bed::test]
fn a_new_master_that_lacks_replicas_gets_time_to_find_them() {
    let (old, next) = (Server::start(&[]), Server::start(&[]));
    let fixture = Fixture::online(patient(), &[&old]);
    next.run(&["CONFIG", "SET", "min-replicas-to-write", "1"]);
    fixture.fill(&spread(&[&next], 2)).unwrap();
    let mut client = fixture.client();
    client.send(&["SET", "k", "v"]);
    assert!(quiet(&mut client));
    let replica = Server::start(&["--repl-diskless-sync-delay", "0"]);
    replica.follow(&next);
    assert_eq!(client.read().text(), "OK");
}
