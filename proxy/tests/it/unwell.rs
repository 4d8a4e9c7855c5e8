//! Servers that answer, but not as they should: full, busy, slow.

mod connections;

use std::sync::mpsc::{Sender, channel};
use std::time::{Duration, Instant};

use codis_core::units::TimeSpan;

use super::harness::{Fixture, Server, Text, settings, slot, spread, wait_for};
use codis_bed::condition::Condition;
use codis_bed::double::Double;
use codis_bed::fake::Fake;

/// A server whose snapshots fail refuses writes and `PING`, and serves reads. So does the proxy,
/// over connections that are opened then.
#[codis_bed::test]
fn a_server_that_cannot_save_is_read() {
    let server = Server::start(&[]);
    server.run(&["SET", "k", "v"]);
    let _unsavable = Condition::Unsavable.enter(&server.addr());
    let fixture = Fixture::online(settings(), &[&server]);
    let mut client = fixture.client();
    assert_eq!(client.text(&["GET", "k"]), "v");
    let told = client.text(&["SET", "k", "w"]);
    assert!(told.starts_with("-MISCONF"), "{told}");
    assert_eq!(client.text(&["GET", "k"]), "v");
}

/// Whatever a server answers to `PING`, it is there.
#[codis_bed::test]
fn any_answer_is_a_sign_of_life() {
    for refusal in [
        "-BUSY Redis is busy running a script.",
        "-NOAUTH Authentication required.",
        "-NOPERM this user has no permissions to run the 'ping' command",
        "-ERR unknown command 'PING'",
    ] {
        let server = Server::start(&[]);
        let front = Double::before(&server);
        for _ in 0..50 {
            front.knobs().answer("PING", &format!("{refusal}\r\n"));
        }
        let fixture = Fixture::start(settings());
        let mut slots = spread(&[&server], 0);
        for slot in &mut slots {
            slot.backend_addr.clone_from(&front.addr);
        }
        fixture.fill(&slots).unwrap();
        fixture.put("start").unwrap();
        assert_eq!(fixture.client().text(&["INCR", "n"]), "1", "{refusal}");
    }
}

/// Starts a server that drops a connection unnoticed when it gets `silenced`, as after a reset that
/// reached only its end: the connection closes when more data arrives.
fn forgetful_server(silenced: &'static str, closed: Sender<()>) -> Fake {
    let mut is_silent = false;
    Fake::raw(move |bytes, proxy| {
        let text = String::from_utf8_lossy(bytes);
        if is_silent {
            proxy.close();
            let _ = closed.send(());
        } else if text.contains(silenced) {
            is_silent = true;
        } else {
            proxy.send("+OK\r\n".repeat(text.matches('*').count()));
        }
    })
}

#[codis_bed::test]
fn a_half_open_connection_is_noticed_without_a_timeout() {
    for (silenced, write_ack) in [("SET\r\n", 0), ("WAIT", 1)] {
        let (closed, has_closed) = channel();
        let server = forgetful_server(silenced, closed);
        let mut with = settings();
        with.backend_recv_timeout = TimeSpan::from_millis(0);
        with.proxy_write_ack = write_ack;
        let slots: Vec<_> = (0..1024).map(|id| slot(id, 1, &server.addr, 0)).collect();
        let fixture = Fixture::serving(with, &slots);
        let reply = fixture.client().text(&["SET", "k", "v"]);
        assert!(reply.starts_with('-'), "{reply}");
        has_closed.recv_timeout(Duration::from_secs(30)).unwrap();
    }
}

/// A read that is too slow has had its time on the server; it would take as long again.
#[codis_bed::test]
fn a_read_that_takes_too_long_runs_once() {
    let server = Server::start(&[]);
    let mut with = settings();
    with.backend_recv_timeout = TimeSpan::from_millis(300);
    let fixture = Fixture::online(with, &[&server]);
    let mut client = fixture.client();
    assert_eq!(client.text(&["SET", "k", "v"]), "OK");
    let script =
        "local function now() local t = redis.call('TIME') return t[1] * 1000000 + t[2] end
        local start = now() repeat until now() - start > 1200000 return 1";
    let began = Instant::now();
    let told = client.text(&["EVAL_RO", script, "1", "k"]);
    assert!(
        told.ends_with("backend conn failure, i/o timeout"),
        "{told}"
    );
    // What was sent again would run before this.
    assert_eq!(server.run(&["PING"]).text(), "PONG");
    assert!(began.elapsed() > Duration::from_millis(1_200));
    assert_eq!(client.text(&["GET", "k"]), "v");
    let ran = server.run(&["INFO", "commandstats"]).text();
    assert!(ran.contains("cmdstat_eval_ro:calls=1,"), "{ran}");
}

/// A read that a replica does not answer goes to the master, and not to one replica after the
/// other.
#[codis_bed::test]
fn a_read_that_a_replica_does_not_answer_is_asked_once_more() {
    let servers = ["master", "replica", "replica"].map(|name| {
        let server = Server::start(&[]);
        server.run(&["SET", "k", name]);
        server
    });
    let replicas = [Double::before(&servers[1]), Double::before(&servers[2])];
    let fixture = Fixture::online(settings(), &[&servers[0]]);
    let mut slots = spread(&[&servers[0]], 0);
    for slot in &mut slots {
        slot.replica_groups = vec![replicas.iter().map(|front| front.addr.clone()).collect()];
    }
    fixture.fill(&slots).unwrap();
    let mut client = fixture.client();
    let seen = || replicas.each_ref().map(|front| front.knobs().seen("GET"));
    wait_for("both replicas are read", || {
        client.text(&["GET", "k"]);
        seen().iter().all(|count| *count > 0)
    });
    let before: u64 = seen().iter().sum();
    for front in &replicas {
        front
            .knobs()
            .hang
            .store(true, std::sync::atomic::Ordering::Relaxed);
    }
    assert_eq!(client.text(&["GET", "k"]), "master");
    assert_eq!(seen().iter().sum::<u64>(), before + 1);
}
