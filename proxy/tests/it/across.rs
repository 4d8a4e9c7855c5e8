//! Reads and stores with keys on several groups, compared with one server.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use codis_core::api::Slot;
use codis_core::resp::Value;
use codis_core::slot::SlotId;
use codis_core::units::{ByteSize, TimeSpan};
use codis_proxy::Settings;

use super::harness::{Client, Fixture, Server, Text, key_on, patient, slot, spread, wait_for};
use super::process::Process;
use super::together::CROSSSLOT;

/// `A` and `D` are on the first group, `B` on the second, `C` and `E` on the third.
fn key(letter: &str) -> String {
    match "ABCD.E".find(letter).filter(|_| letter.len() == 1) {
        Some(index) => key_on(index % 3, 3, index / 3),
        None => letter.to_owned(),
    }
}

fn send(client: &mut Client, line: &str) {
    let words: Vec<String> = line.split(' ').map(key).collect();
    client.send(&words.iter().map(String::as_str).collect::<Vec<_>>());
}

fn run(client: &mut Client, line: &str) -> Value {
    send(client, line);
    client.read()
}

fn text(client: &mut Client, line: &str) -> String {
    run(client, line).text()
}

fn start(settings: Settings) -> ([Server; 3], Fixture) {
    let servers = [(); 3].map(|()| Server::start(&[]));
    let fixture = Fixture::online(settings, &servers.each_ref());
    (servers, fixture)
}

fn assert_no_temporary_keys(servers: &[Server]) {
    for server in servers {
        assert_eq!(server.run(&["KEYS", "codis:tmp:*"]).text(), "");
    }
}

/// Each case has the commands that create its keys, and requests that each run on fresh keys.
const CASES: [(&str, &str); 7] = [
    (
        "SADD A 1 2 3 4; SADD B 2 3 5; SADD C 3 4 5 6; SET E text",
        "SUNION A B C; SINTER A B C; SDIFF C A; SDIFF B B A; SINTER B D; SUNION D B; SUNION A E; \
         SINTERCARD 2 A B LIMIT 1; SINTERCARD 2 A B LIMIT x; SUNIONSTORE D A B C; \
         SUNIONSTORE A A B; SINTERSTORE E A B; SDIFFSTORE A B B; SUNIONSTORE A B E; \
         SINTERSTORE B D; SORT B DESC LIMIT 0 2 STORE D; SORT B BY nosort GET # STORE E; \
         SORT E STORE A; ZUNIONSTORE D 2 A B",
    ),
    (
        "ZADD A 1 x 2.5 y; ZADD B 3 y inf z; ZADD C 0.1 y; PEXPIRE A 900000",
        "ZUNION 3 A B C WITHSCORES; ZINTER 2 A B WEIGHTS 2 3 AGGREGATE MAX WITHSCORES; \
         ZDIFF 2 B A; ZINTERCARD 2 A C; ZUNION 2 A B WEIGHTS 1; ZUNIONSTORE A 3 A B B; \
         ZINTERSTORE D 2 B C AGGREGATE MIN; ZDIFFSTORE E 2 A B; ZRANGESTORE D B 0 0; \
         ZRANGESTORE A B 5 9; ZRANGESTORE A B x y; ZRANGESTORE A B",
    ),
    (
        "PFADD A a b c; PFADD B c d; PFADD C e; SET E text",
        "PFCOUNT A B C D; PFCOUNT A E; PFMERGE A B C; PFMERGE D B; PFMERGE E A; PFMERGE A E",
    ),
    (
        "SET A ohmytext; SET B mynewtext; RPUSH C x",
        "LCS A B; LCS A B IDX WITHMATCHLEN; LCS A C; LCS B D LEN; BITOP XOR D A B; \
         BITOP NOT E B; BITOP AND A A B E; BITOP OR A B C; BITOP NOT D A B",
    ),
    (
        "HSET B f v; SET A old; RPUSH C x; PEXPIRE C 900000; PEXPIRE A 500000",
        "COPY B D; COPY B A; COPY B A REPLACE; COPY C A REPLACE; COPY E A REPLACE; COPY B D WHAT",
    ),
    (
        "GEOADD B 13.36 38.11 p 15.08 37.5 q",
        "GEOSEARCHSTORE A B FROMMEMBER p BYRADIUS 200 km STOREDIST; \
         GEOSEARCHSTORE A B FROMMEMBER none BYRADIUS 1 km; GEORADIUS B 15 37 100 km STORE A; \
         GEORADIUSBYMEMBER B p 500 km STOREDIST C",
    ),
    (
        "XADD A 1-1 f 1; XADD A 2-1 f 2; XADD B 1-1 g 1; XADD D 3-1 h 1; SET E text",
        "XREAD STREAMS A B D 0 0 0; XREAD COUNT 1 STREAMS B C A A 0 0 0 1-1; \
         XREAD STREAMS A B $ $; XREAD STREAMS A E 0 0; XREAD STREAMS A B 0 x; \
         XREAD COUNT x STREAMS A B 0 0",
    ),
];

/// Returns the reply to `request`, and the value and time to live of each key after it.
fn outcome(client: &mut Client, setup: &str, request: &str) -> Vec<Value> {
    run(client, "DEL A B C D E");
    for line in setup.split("; ") {
        assert!(run(client, line).as_error().is_none(), "{line}");
    }
    let mut seen = vec![run(client, request)];
    for letter in ["A", "B", "C", "D", "E"] {
        seen.push(run(client, &format!("DUMP {letter}")));
        let seconds = run(client, &format!("TTL {letter}")).as_int().unwrap();
        seen.push(Value::Integer((seconds + 99) / 100));
    }
    seen
}

#[codis_bed::test]
fn replies_and_effects_are_those_of_one_server() {
    let (servers, fixture) = start(patient());
    let single = Server::start(&[]);
    let (mut ours, mut real) = (fixture.client(), single.client());
    for hello in ["HELLO 2", "HELLO 3"] {
        run(&mut ours, hello);
        run(&mut real, hello);
        for (setup, requests) in CASES {
            for request in requests.split("; ") {
                let wanted = outcome(&mut real, setup, request);
                assert_eq!(outcome(&mut ours, setup, request), wanted, "{request}");
            }
        }
    }
    assert_no_temporary_keys(&servers);
}

#[codis_bed::test]
fn what_writes_two_groups_or_has_patterns_is_refused() {
    let (_servers, fixture) = start(patient());
    let mut client = fixture.client();
    run(&mut client, "SADD A 1");
    let requests = "RENAME A B; SMOVE A B 1; LMOVE A B LEFT LEFT; MSETNX B 1 C 1; \
                    LMPOP 2 A B LEFT; EVAL return 2 A B; SORT A BY w* STORE B";
    for request in requests.split("; ") {
        assert_eq!(text(&mut client, request), CROSSSLOT, "{request}");
    }
    assert_eq!(text(&mut client, "EXISTS A B C"), "1");
}

#[codis_bed::test]
fn the_limit_applies_to_what_is_transferred_and_precedes_the_transfer() {
    let (servers, fixture) = start(Settings {
        proxy_cross_group_max_bytes: ByteSize::from_kib(64),
        ..patient()
    });
    let mut client = fixture.client();
    // The estimate from the first elements of a list misses the large one.
    let (small, large) = ("x".repeat(9000), "x".repeat(100_000));
    let elements = [small.as_str(); 5].join(" ");
    run(&mut client, &format!("RPUSH C {elements} {large}"));
    run(&mut client, &format!("SADD B {large} y"));
    run(&mut client, "SADD A y");
    for request in ["SUNIONSTORE D B", "COPY C D"] {
        let error = text(&mut client, request);
        assert!(error.starts_with("-CROSSSLOT"), "{error}");
        assert!(error.contains("proxy_cross_group_max_bytes is 65536"));
    }
    assert_eq!(text(&mut client, "SINTER A B"), "y");
    assert_eq!(text(&mut client, "SINTERSTORE B A B"), "1");
    for server in &servers[1..] {
        let calls = server.run(&["INFO", "commandstats"]).text();
        assert!(!calls.contains("cmdstat_dump"), "{calls}");
    }
}

#[codis_bed::test]
fn a_value_that_cannot_be_restored_leaves_the_destination_unchanged() {
    // This server fails each `RESTORE` inside the transaction, as it would for a newer format.
    let renamed = ["--rename-command", "RESTORE", ""];
    let replaced = ["--rename-command", "SET", "RESTORE"];
    let old = Server::start(&[renamed, replaced].concat());
    let servers = [old, Server::start(&[]), Server::start(&[])];
    let fixture = Fixture::online(patient(), &servers.each_ref());
    let mut client = fixture.client();
    run(&mut client, "SADD A 1 2 3 4 5 6 7 8 9 x");
    run(&mut client, "SADD B 2");
    for request in ["SINTERSTORE A A B", "COPY B A REPLACE", "SUNION A B"] {
        let error = text(&mut client, request);
        assert!(error.contains("cannot restore a value"), "{error}");
        assert_eq!(text(&mut client, "SCARD A"), "10");
    }
    assert_no_temporary_keys(&servers);
    servers[0].run(&["CONFIG", "SET", "maxmemory", "1"]);
    assert!(text(&mut client, "SUNIONSTORE D B").starts_with("-OOM "));
}

/// Calls `check` while another client repeats `writes`.
fn while_writing(fixture: &Fixture, writes: &[&str], check: impl FnOnce()) {
    struct Done<'a>(&'a AtomicBool);
    impl Drop for Done<'_> {
        fn drop(&mut self) {
            self.0.store(true, Ordering::Relaxed);
        }
    }
    let (is_done, mut writer) = (AtomicBool::new(false), fixture.client());
    thread::scope(|scope| {
        scope.spawn(|| {
            while !is_done.load(Ordering::Relaxed) {
                for line in writes {
                    run(&mut writer, line);
                }
            }
        });
        let _done = Done(&is_done);
        check();
    });
}

#[codis_bed::test]
fn sources_are_those_of_one_instant() {
    let (_servers, fixture) = start(patient());
    let mut client = fixture.client();
    run(&mut client, "SADD A m");
    // The member is always in at least one of the sets.
    let writes = ["SADD B m", "SREM A m", "SADD A m", "SREM B m"];
    while_writing(&fixture, &writes, || {
        for (request, wanted) in [("SUNION A B", "m"), ("SUNIONSTORE D A B", "1")].repeat(15) {
            let reply = text(&mut client, request);
            assert!(reply == wanted || reply.starts_with("-TRYAGAIN"), "{reply}");
        }
    });
}

#[codis_bed::test]
fn busy_keys_on_one_group_never_fail_a_request() {
    let (_servers, fixture) = start(patient());
    let mut client = fixture.client();
    run(&mut client, "SADD A m");
    run(&mut client, "SADD B m");
    run(&mut client, "SADD C m");
    for busy in ["A", "B", "C"] {
        let writes = [format!("SADD {busy} x"), format!("SREM {busy} x")];
        while_writing(&fixture, &[&writes[0], &writes[1]], || {
            for _ in 0..30 {
                assert_eq!(text(&mut client, "SINTER A B C"), "m");
                assert_eq!(text(&mut client, "SINTERSTORE D A B C"), "1");
            }
        });
    }
}

#[codis_bed::test]
fn concurrent_stores_into_a_source_lose_no_update() {
    let (_servers, fixture) = start(patient());
    run(&mut fixture.client(), "ZADD B 1 m");
    let add = |mut client: Client| {
        let stored = |_: &u32| text(&mut client, "ZUNIONSTORE A 2 A B") == "1";
        (0..25).filter(stored).count()
    };
    let threads = [(); 4]
        .map(|()| fixture.client())
        .map(|it| thread::spawn(move || add(it)));
    let stored: usize = threads.into_iter().map(|it| it.join().unwrap()).sum();
    assert!(stored >= 25, "{stored}");
    assert_eq!(
        text(&mut fixture.client(), "ZSCORE A m"),
        stored.to_string()
    );
}

#[codis_bed::test]
fn a_request_waits_for_a_held_slot_and_follows_it_to_another_group() {
    let (servers, fixture) = start(patient());
    let mut client = fixture.client();
    run(&mut client, "SADD A 1");
    servers[1].run(&["SADD", &key("D"), "2"]);
    let id = SlotId::of_key(key("D").as_bytes()).get();
    let held = Slot {
        locked: true,
        ..slot(id, 1, &servers[0].addr(), 0)
    };
    fixture.fill(&[held]).unwrap();
    send(&mut client, "SUNIONSTORE A A D");
    send(&mut client, "SADD A 3");
    wait_for("the request has begun", || {
        let metrics = super::http::get(&fixture, "/metrics").text();
        metrics.contains("codis_proxy_cross_group_requests_total 1")
    });
    fixture.fill(&[slot(id, 2, &servers[1].addr(), 0)]).unwrap();
    assert_eq!(client.read().text(), "2");
    assert_eq!(client.read().text(), "1");
}

#[codis_bed::test]
fn a_store_needs_the_write_acknowledgement_and_a_read_does_not() {
    let (servers, fixture) = start(Settings {
        proxy_write_ack: 1,
        proxy_write_ack_timeout: TimeSpan::from_millis(100),
        ..patient()
    });
    servers[1].run(&["SADD", &key("B"), "1"]);
    let mut client = fixture.client();
    assert!(text(&mut client, "SUNIONSTORE A B").starts_with("-NOREPLICAS"));
    assert_eq!(text(&mut client, "SUNION A B"), "1");
}

#[codis_bed::test]
fn very_many_keys_are_refused_before_a_server_sees_them() {
    let servers = [(); 3].map(|()| Server::start(&[]));
    let process = Process::start(&spread(&servers.each_ref(), 0));
    let mut client = Client::connect(&process.addr);
    let keys: Vec<String> = (0..600_000).map(|n| format!("missing:{n}")).collect();
    let keys: Vec<&str> = keys.iter().map(String::as_str).collect();
    let request = |before: &[&'static str], count: usize, after: &[&'static str]| {
        [before, &keys[..count], after].concat()
    };
    let ids = vec!["$"; 20_000];
    for (request, error) in [
        (request(&["SUNION"], 600_000, &[]), "the limit is 4096"),
        (request(&["SUNIONSTORE"], 4097, &[]), "the limit is 4096"),
        (
            request(&["XREAD", "STREAMS"], 20_000, &ids),
            "the limit is 4096",
        ),
        (request(&["BLPOP"], 600_000, &["0"]), "may have 16384"),
        (
            request(&["XREAD", "BLOCK", "0", "STREAMS"], 20_000, &ids),
            "may have 16384",
        ),
    ] {
        let reply = client.text(&request);
        assert!(reply.contains(error), "{}: {reply}", request[0]);
    }
    for server in &servers {
        let calls = server.run(&["INFO", "commandstats"]).text();
        let is_dial = |line: &str| line.contains("_ping:") || line.contains("|setname:");
        let is_idle = |line: &str| !line.starts_with("cmdstat_") || is_dial(line);
        assert!(calls.lines().all(is_idle), "{calls}");
    }
    assert_eq!(client.text(&["SADD", keys[4095], "m"]), "1");
    assert_eq!(client.text(&request(&["SUNION"], 4096, &[])), "m");
    assert_eq!(client.text(&["RPUSH", keys[16_383], "e"]), "1");
    client.run(&["DEL", keys[4095]]);
    let popped = client.text(&request(&["BLPOP"], 16_384, &["0"]));
    assert_eq!(popped, "missing:16383 e");
    assert!(process.peak_mib() < 256, "{} MiB", process.peak_mib());
}
