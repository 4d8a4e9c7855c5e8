//! Client-side caching, compared with one server, and through faults.

use std::collections::BTreeSet;

use codis_bed::process::Signal;
use codis_core::api::Slot;
use codis_core::resp::Value;
use codis_core::slot::SlotId;
use codis_core::units::ByteSize;
use codis_proxy::Settings;

use super::harness::{
    Client, Fixture, Server, Text, elected, key_on, patient, slot, spread, wait_for,
};
use super::migrating::{Migration, tagged};

const FLUSH: &str = "invalidate (nil)";

/// `A` is a key on the first group, and `B` on the second.
fn named(line: &str) -> String {
    let word = |word: &str| match word {
        "A" => key_on(0, 2, 0),
        "B" => key_on(1, 2, 0),
        other => other.to_owned(),
    };
    line.split(' ').map(word).collect::<Vec<_>>().join(" ")
}

fn send(client: &mut Client, line: &str) {
    client.send(&named(line).split(' ').collect::<Vec<_>>());
}

fn run(client: &mut Client, line: &str) -> String {
    send(client, line);
    client.read().text()
}

fn start(settings: Settings) -> ([Server; 2], Fixture) {
    let servers = [(); 2].map(|()| Server::start(&[]));
    let fixture = Fixture::online(settings, &servers.each_ref());
    (servers, fixture)
}

fn tracking(mut client: Client, options: &str) -> Client {
    run(&mut client, "HELLO 3");
    assert_eq!(
        run(&mut client, &format!("CLIENT TRACKING {options}")),
        "OK"
    );
    client
}

fn expect(client: &mut Client, message: &str) {
    let push = client.read();
    assert!(matches!(push, Value::Push(_)), "{push:?}");
    assert_eq!(push.text(), named(message));
}

/// Reads until `message` arrives. A fault may cause several flushes before it.
fn expect_after_flushes(client: &mut Client, message: &str) {
    loop {
        let text = client.read().text();
        if text == named(message) {
            return;
        }
        assert_eq!(text, FLUSH);
    }
}

/// The client sends plain lines, another client writes those with `!`, and `<` reads a message.
/// Each session ends with a message, which a superfluous earlier one would displace.
const SESSIONS: [&str; 11] = [
    "CLIENT TRACKING ON; MGET {t}1 {t}2; !MSET {t}1 1 {t}2 1; <; <; MGET {t}1 {t}2; \
     DEL {t}1 {t}2; <; <",
    "CLIENT TRACKING ON BCAST; !MSET {t}1 1 {t}2 1; <",
    "CLIENT TRACKING ON; GET A; GET B; !SET B 1; <; !SET B 2; !SET A 1; <; GET A; !DEL A; <",
    "CLIENT TRACKING on; MGET A B; !SET A 1; <; SET B 1; <; SUNION A s; !DEL A; <",
    "CLIENT TRACKING ON OPTIN; GET A; CLIENT CACHING NO; CLIENT CACHING YES; CLIENT TRACKINGINFO; \
     GET B; GET A; !SET A 1; !SET B 1; <",
    "CLIENT TRACKING ON OPTOUT NOLOOP; CLIENT CACHING NO; CLIENT TRACKINGINFO; GET A; GET B; \
     CLIENT TRACKING ON OPTIN; !SET A 1; !SET B 1; <",
    "CLIENT TRACKING ON OPTIN; CLIENT CACHING YES; MULTI; PTTL A; GET A; EXEC; GET B; !SET B 1; \
     !SET A 1; <",
    "CLIENT TRACKING ON BCAST PREFIX k: PREFIX j; CLIENT TRACKINGINFO; !SET x 1; !SET A 1; <; \
     !SET B 1; <; CLIENT TRACKING ON BCAST PREFIX k; CLIENT TRACKING ON; !SET A 2; <",
    "CLIENT TRACKING ON; EVAL_RO return(redis.call('GET',KEYS[1])) 1 B; !SET B 1; <; \
     EVAL return(redis.call('GET',KEYS[1])) 1 A; !SET A 1; <",
    "CLIENT TRACKING ON; GET A; CLIENT GETREDIR; CLIENT TRACKING OFF; CLIENT GETREDIR; \
     CLIENT TRACKINGINFO; GET B; !SET B 1; CLIENT TRACKING ON; GET x; !SET x 1; <; RESET; \
     CLIENT GETREDIR",
    "CLIENT CACHING YES; CLIENT TRACKING MAYBE; CLIENT TRACKING ON PREFIX a; \
     CLIENT TRACKING ON BCAST OPTIN; CLIENT TRACKING ON OPTIN OPTOUT; CLIENT TRACKING ON PREFIX; \
     CLIENT TRACKING ON BCAST PREFIX a PREFIX ab; CLIENT TRACKING; CLIENT TRACKING ON BCAST; \
     CLIENT TRACKINGINFO; !SET B 1; <",
];

fn transcript(session: &str, mut client: Client, mut writer: Client) -> Vec<(&str, Value)> {
    run(&mut writer, "DEL A B x");
    run(&mut client, "HELLO 3");
    let mut seen = Vec::new();
    for line in session.split("; ") {
        if let Some(write) = line.strip_prefix('!') {
            run(&mut writer, write);
            continue;
        }
        if line != "<" {
            send(&mut client, line);
        }
        seen.push((line, client.read()));
    }
    seen
}

#[codis_bed::test]
fn replies_and_invalidations_are_those_of_one_server() {
    let (_servers, fixture) = start(patient());
    let single = Server::start(&[]);
    for session in SESSIONS {
        let wanted = transcript(session, single.client(), single.client());
        let seen = transcript(session, fixture.client(), fixture.client());
        assert_eq!(seen, wanted);
    }
}

/// `S` is the id of the recipient, `<` reads its next message, and `!` is another client.
const REDIRECTED: [&str; 5] = [
    "CLIENT TRACKING ON REDIRECT S; EXISTS {t}1 {t}2; !MSET {t}1 1 {t}2 1; <; <",
    "CLIENT TRACKING ON REDIRECT S; GET A; ECHO x; !SET B 1; !SET A 1; <; GET B; SET B 2; <",
    "CLIENT TRACKING ON REDIRECT S BCAST PREFIX p; !SET q 1; !SET p\u{e9}\\x41 1; <",
    "CLIENT TRACKING ON REDIRECT S; GET A; RESET; CLIENT GETREDIR; !SET A 2; \
     CLIENT TRACKING ON REDIRECT S; GET B; !DEL B; <",
    "CLIENT TRACKING ON REDIRECT 0; CLIENT TRACKING ON REDIRECT x; CLIENT TRACKING ON REDIRECT; \
     CLIENT TRACKING ON REDIRECT S REDIRECT S; CLIENT GETREDIR",
];

fn redirected(session: &str, protocol: u8, connect: impl Fn() -> Client) -> Vec<String> {
    let (mut client, mut recipient, mut writer) = (connect(), connect(), connect());
    run(&mut recipient, &format!("HELLO {protocol}"));
    let id = run(&mut recipient, "CLIENT ID");
    run(&mut recipient, "SUBSCRIBE __redis__:invalidate");
    let step = |line: &str| match line.strip_prefix('!') {
        Some(line) => run(&mut writer, line),
        None if line == "<" => format!("{:?}", recipient.read()),
        None => run(&mut client, &line.replace("CT S", &format!("CT {id}"))),
    };
    session.split("; ").map(step).collect()
}

#[codis_bed::test]
fn redirected_invalidations_are_those_of_one_server() {
    let (_servers, fixture) = start(patient());
    let single = Server::start(&[]);
    for protocol in [2, 3] {
        for session in REDIRECTED {
            let wanted = redirected(session, protocol, || single.client());
            assert_eq!(redirected(session, protocol, || fixture.client()), wanted);
        }
    }
}

#[codis_bed::test]
fn resp2_without_redirect_is_refused_with_the_remedy() {
    let (_servers, fixture) = start(patient());
    let error = run(&mut fixture.client(), "CLIENT TRACKING ON");
    assert!(
        error.starts_with("-ERR") && error.contains("HELLO 3"),
        "{error}"
    );
    let mut client = tracking(fixture.client(), "ON");
    assert_eq!(run(&mut client, "HELLO 2"), FLUSH);
    client.read();
    assert_eq!(run(&mut client, "CLIENT GETREDIR"), "-1");
}

#[codis_bed::test]
fn an_invalidation_follows_the_reply_that_it_concerns() {
    for options in ["ON", "ON BCAST"] {
        let (servers, fixture) = start(patient());
        let (a, marker) = (key_on(0, 2, 0), key_on(0, 2, 1));
        let mut client = tracking(fixture.client(), options);
        run(&mut client, &format!("GET {marker}"));
        // The reply for `A` waits behind that of a stopped server.
        servers[1].signal(Signal::STOP);
        send(&mut client, "INCRBY B x");
        send(&mut client, "STRLEN A");
        wait_for("the key is read", || {
            let calls = servers[0].run(&["INFO", "commandstats"]).text();
            calls.contains("cmdstat_strlen")
        });
        servers[0].run(&["SET", &a, "new"]);
        servers[0].run(&["SET", &marker, "1"]);
        expect(&mut client, &format!("invalidate {marker}"));
        servers[1].signal(Signal::CONT);
        assert!(client.read().text().starts_with("-ERR"));
        assert_eq!(client.read().text(), "0");
        expect(&mut client, "invalidate A");
        // The client may have stored the value after that message.
        expect(&mut client, "invalidate A");
    }
}

#[codis_bed::test]
fn a_change_between_a_queued_read_and_exec_is_not_lost() {
    let (servers, fixture) = start(patient());
    let (a, marker) = (key_on(0, 2, 0), key_on(0, 2, 1));
    let mut client = tracking(fixture.client(), "ON");
    run(&mut client, &format!("GET {marker}"));
    run(&mut client, "MULTI");
    assert_eq!(run(&mut client, "GET A"), "QUEUED");
    servers[0].run(&["SET", &a, "1"]);
    servers[0].run(&["SET", &marker, "1"]);
    expect(&mut client, &format!("invalidate {marker}"));
    assert_eq!(run(&mut client, "EXEC"), "1");
    expect(&mut client, "invalidate A");
}

#[codis_bed::test]
fn everything_is_invalidated_when_notices_may_be_missing() {
    let (servers, fixture) = start(patient());
    let id = SlotId::of_key(named("A").as_bytes()).get();
    let faults: [&dyn Fn(); 4] = [
        &|| drop(servers[0].run(&["FLUSHDB"])),
        &|| drop(servers[0].run(&["CLIENT", "KILL", "TYPE", "normal"])),
        &|| fixture.fill(&spread(&servers.each_ref(), 1)).unwrap(),
        &|| fixture.fill(&[slot(id, 2, &servers[1].addr(), 1)]).unwrap(),
    ];
    for (number, fault) in faults.iter().enumerate() {
        let mut client = tracking(fixture.client(), "ON");
        run(&mut client, "GET A");
        fault();
        if number > 0 {
            expect(&mut client, "invalidate A");
        }
        expect(&mut client, FLUSH);
        if number > 0 {
            // Lettuce may store a reply after these messages, and ignores the second one.
            expect_after_flushes(&mut client, "invalidate A");
        }
        send(&mut client, "EXISTS A");
        while matches!(client.read(), Value::Push(_)) {}
        wait_for("a write succeeds", || {
            run(&mut fixture.client(), "SET A x") == "OK"
        });
        expect_after_flushes(&mut client, "invalidate A");
    }
}

/// The cache of Lettuce stores a value some time after its reply, and ignores a flush.
#[codis_bed::test]
fn a_cache_that_stores_late_keeps_no_key_that_has_moved() {
    let (servers, fixture) = start(patient());
    let mut client = tracking(fixture.client(), "ON");
    let keys = BTreeSet::from_iter((0..12).map(|it| key_on(0, 2, it)));
    for key in &keys {
        run(&mut client, &format!("GET {key}"));
    }
    fixture
        .fill(&spread(&[&servers[1], &servers[0]], 1))
        .unwrap();
    while client.read().text() != FLUSH {}
    let mut stored = keys;
    while !stored.is_empty() {
        let message = client.read().text();
        stored.retain(|key| message.split(' ').all(|it| it != key));
    }
}

#[codis_bed::test]
fn a_broadcast_continues_at_a_new_master_and_hides_temporary_keys() {
    let (servers, fixture) = start(patient());
    let mut client = tracking(fixture.client(), "ON BCAST");
    let mut writer = fixture.client();
    run(&mut writer, "SADD B m");
    expect(&mut client, "invalidate B");
    run(&mut writer, "SUNIONSTORE A B");
    expect(&mut client, "invalidate A");
    let next = Server::start(&[]);
    fixture.fill(&spread(&[&servers[0], &next], 1)).unwrap();
    // One flush is for the new routes, and one for the time until the connection is open.
    expect(&mut client, FLUSH);
    expect(&mut client, FLUSH);
    run(&mut writer, "SET B 1");
    expect(&mut client, "invalidate B");
}

#[codis_bed::test]
fn a_key_that_cannot_be_tracked_is_invalidated_after_each_read() {
    let (servers, fixture) = start(patient());
    servers[0].run(&["ACL", "SETUSER", "default", "-client|tracking"]);
    for options in ["ON", "ON BCAST"] {
        let mut client = tracking(fixture.client(), options);
        send(&mut client, "EXISTS A");
        expect_after_flushes(&mut client, "0");
        expect(&mut client, "invalidate A");
        // The client may have stored the value after that message.
        expect_after_flushes(&mut client, "invalidate A");
    }
}

#[codis_bed::test]
fn a_key_that_was_read_during_its_migration_is_named_again_after_it() {
    let m = Migration::semi_async();
    let mut client = tracking(m.client(), "ON");
    assert_eq!(run(&mut client, "EXISTS {t}key"), "0");
    expect(&mut client, "invalidate {t}key");
    expect(&mut client, "invalidate {t}key");
    m.fixture
        .fill(&[slot(tagged(), 2, &m.new.addr, 0)])
        .unwrap();
    expect_after_flushes(&mut client, "invalidate {t}key");
}

#[codis_bed::test]
fn the_recipient_of_invalidations_outlives_a_frozen_master() {
    let (master, next) = (Server::start(&[]), Server::start(&[]));
    let fixture = Fixture::online(patient(), &[&master]);
    let (mut recipient, mut other, mut client) =
        (fixture.client(), fixture.client(), fixture.client());
    let id = run(&mut recipient, "CLIENT ID");
    run(&mut recipient, "SUBSCRIBE __redis__:invalidate");
    run(&mut other, "SUBSCRIBE news");
    run(&mut client, &format!("CLIENT TRACKING ON REDIRECT {id}"));
    run(&mut client, "GET old");
    master.signal(Signal::STOP);
    fixture.proxy().control.adopt(elected(1, 1, &next.addr()));
    assert!(other.try_read().is_none());
    assert_eq!(recipient.read().text(), "message __redis__:invalidate old");
    run(&mut client, "GET new");
    next.run(&["SET", "new", "1"]);
    while recipient.read().text() != "message __redis__:invalidate new" {}
}

#[codis_bed::test]
fn keys_beyond_the_limit_are_invalidated_and_reads_go_to_the_master() {
    let (servers, fixture) = start(Settings {
        proxy_max_tracking_bytes: ByteSize::from_kib(16),
        ..patient()
    });
    let replica = Server::start(&[]);
    let with_replica = |slot| Slot {
        replica_groups: vec![vec![replica.addr()]],
        ..slot
    };
    let slots = spread(&servers.each_ref(), 0).into_iter().map(with_replica);
    fixture.fill(&slots.collect::<Vec<_>>()).unwrap();
    let (mut client, mut cached) = (tracking(fixture.client(), "ON"), BTreeSet::new());
    for key in (0..200).map(|number| format!("key{number}")) {
        client.send(&["MGET", &key, &key]);
        loop {
            let message = client.read();
            if !matches!(message, Value::Push(_)) {
                break;
            }
            for key in message.text().split(' ') {
                cached.remove(key);
            }
        }
        cached.insert(key);
        assert!(cached.len() <= 15, "{cached:?}");
    }
    assert!(cached.len() >= 5, "{cached:?}");
    let calls = replica.run(&["INFO", "commandstats"]).text();
    assert!(!calls.contains("cmdstat_mget"), "{calls}");
    drop(client);
    wait_for("the keys of a closed client are freed", || {
        let metrics = super::http::get(&fixture, "/metrics").text();
        metrics.contains("tracking_bytes 0") && metrics.contains("tracking_clients 0")
    });
}

#[codis_bed::test]
fn a_recipient_gets_the_tracked_keys_that_fit_its_limit_when_slots_move() {
    for (kib, expected) in [(1024, 1000..=1000), (16, 100..=999)] {
        let (servers, fixture) = start(Settings {
            session_max_push_bytes: ByteSize::from_kib(kib),
            ..patient()
        });
        let mut recipient = tracking(fixture.client(), "OFF");
        let id = run(&mut recipient, "CLIENT ID");
        let mut client = tracking(fixture.client(), &format!("ON REDIRECT {id}"));
        let keys = Vec::from_iter((0..1000).map(|it| format!("key{it}")));
        run(&mut client, &format!("MGET {}", keys.join(" ")));
        fixture.fill(&[slot(0, 2, &servers[1].addr(), 0)]).unwrap();
        let messages = std::iter::repeat_with(|| recipient.read().text());
        let named = BTreeSet::from_iter(messages.take_while(|it| it != FLUSH));
        assert!(expected.contains(&named.len()), "{}", named.len());
        send(&mut recipient, "ECHO open");
        while recipient.read().text() != "open" {}
    }
}
