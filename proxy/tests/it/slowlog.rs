//! The slow log, as clients and operators read it.

use std::time::{SystemTime, UNIX_EPOCH};

use codis_bed::process::Signal;
use codis_core::resp::Value;
use codis_core::units::TimeSpan;
use codis_proxy::Settings;

use super::harness::{Client, Fixture, Server, Text, key_on, settings, wait_for};

fn keeping_from(span: TimeSpan) -> Settings {
    Settings {
        slowlog_log_slower_than: span,
        ..settings()
    }
}

/// What takes this long is slow. A machine that is busy does the rest in less.
const SLOW: TimeSpan = TimeSpan::from_secs(5);

/// A request to a server that hangs for long enough from when the proxy has it.
fn slowed(fixture: &Fixture, server: &Server, client: &mut Client, args: &[&str]) {
    let before = fixture.stats().ops.total;
    server.signal(Signal::STOP);
    client.send(args);
    wait_for("the proxy has it", || fixture.stats().ops.total > before);
    std::thread::sleep(SLOW.duration());
    server.signal(Signal::CONT);
    client.read();
}

fn entries(value: &Value) -> Vec<Vec<Value>> {
    let Value::Array(Some(entries)) = value else {
        panic!("no list of entries: {value:?}");
    };
    let members = |entry: &Value| match entry {
        Value::Array(Some(members)) => members.clone(),
        other => panic!("no entry: {other:?}"),
    };
    entries.iter().map(members).collect()
}

#[codis_bed::test]
fn the_victims_of_a_slow_script_do_not_push_it_out() {
    const SCRIPT: &str = "local began = redis.call('TIME') repeat local now = redis.call('TIME') \
                          until (now[1] - began[1]) * 1e6 + now[2] - began[2] > 400000";
    let server = Server::start(&[]);
    let fixture = Fixture::online(keeping_from(TimeSpan::from_millis(100)), &[&server]);
    let mut clients = Vec::from_iter((0..=200).map(|_| fixture.client()));
    clients
        .iter_mut()
        .for_each(|it| drop(it.run(&["EXISTS", "k"])));
    let before = fixture.stats().ops.total;
    server.signal(Signal::STOP);
    clients[0].send(&["EVAL", SCRIPT, "1", "k"]);
    wait_for("the proxy has the script", || {
        fixture.stats().ops.total > before
    });
    clients[1..]
        .iter_mut()
        .for_each(|it| it.send(&["GET", "k"]));
    wait_for("it has all", || fixture.stats().ops.total > before + 200);
    server.signal(Signal::CONT);
    clients.iter_mut().for_each(|it| drop(it.read()));
    let log = entries(&clients[0].run(&["SLOWLOG", "GET", "-1"]));
    let count = |name| {
        log.iter()
            .filter(|it| it[3].text().starts_with(name))
            .count()
    };
    assert_eq!(count("EVAL"), 1);
    assert!((1..20).contains(&count("GET")), "{}", count("GET"));
}

/// A server that sleeps delays the requests of its keys: they, and they alone, are kept, with who
/// sent them.
#[codis_bed::test]
fn slow_requests_are_kept_with_their_arguments() {
    let servers = [Server::start(&[]), Server::start(&[])];
    let fixture = Fixture::online(keeping_from(SLOW), &[&servers[0], &servers[1]]);
    let (slow, fast) = (key_on(0, 2, 0), key_on(1, 2, 0));
    let mut client = fixture.client();
    client.run(&["CLIENT", "SETNAME", "reporter"]);
    client.run(&["SET", &fast, "v"]);
    client.run(&["SET", &slow, "v"]);
    assert_eq!(client.text(&["SLOWLOG", "LEN"]), "0");

    let long = "y".repeat(200);
    slowed(&fixture, &servers[0], &mut client, &["SET", &slow, &long]);
    client.run(&["SET", &fast, "v"]);
    assert_eq!(client.text(&["slowlog", "len"]), "1");
    let got = entries(&client.run(&["SLOWLOG", "GET"]));
    let [id, time, micros, args, peer, name] = got[0].as_slice() else {
        panic!("six members: {got:?}");
    };
    assert_eq!(id.text(), "0");
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    let time: u64 = time.text().parse().unwrap();
    assert!(time.abs_diff(now.as_secs()) < 60, "{time}");
    assert!(micros.text().parse::<u64>().unwrap() >= 5_000_000);
    let cut = format!("SET {slow} {}... (72 more bytes)", "y".repeat(128));
    assert_eq!(args.text(), cut);
    assert_eq!(peer.text(), client.stream.local_addr().unwrap().to_string());
    assert_eq!(name.text(), "reporter");

    // Two parts of a split command: kept once, whole.
    slowed(&fixture, &servers[0], &mut client, &["MGET", &fast, &slow]);
    let got = entries(&client.run(&["SLOWLOG", "GET", "1"]));
    assert_eq!(got[0][3].text(), format!("MGET {fast} {slow}"));
    assert_eq!(client.text(&["SLOWLOG", "RESET"]), "OK");
    assert_eq!(client.text(&["SLOWLOG", "LEN"]), "0");
}

/// The request of a client that did not want to wait is the one that an operator looks for.
#[codis_bed::test]
fn the_request_of_a_client_that_left_is_kept() {
    // Shorter than `backend_ping_period`, so that no timer of the link ends during the stall.
    const SLOW: TimeSpan = TimeSpan::from_secs(1);
    let server = Server::start(&[]);
    let fixture = Fixture::online(keeping_from(SLOW), &[&server]);
    let mut client = fixture.client();
    client.run(&["SET", "k", "v"]);
    let before = fixture.stats().ops.total;
    server.signal(Signal::STOP);
    let mut gone = fixture.client();
    gone.send(&["SET", "k", "w"]);
    wait_for("the proxy has it", || fixture.stats().ops.total > before);
    gone.stream.shutdown(std::net::Shutdown::Both).unwrap();
    drop(gone);
    std::thread::sleep(SLOW.duration());
    server.signal(Signal::CONT);
    wait_for("kept", || client.text(&["SLOWLOG", "LEN"]) == "1");
    assert!(client.text(&["SLOWLOG", "GET"]).contains("SET k w"));
}

#[codis_bed::test]
fn a_limit_of_zero_keeps_everything_but_passwords_and_a_negative_one_nothing() {
    let server = Server::start(&[]);
    let all = Settings {
        session_auth: "secret".to_owned(),
        slowlog_max_len: 3,
        ..keeping_from(TimeSpan::from_secs(0))
    };
    let fixture = Fixture::online(all, &[&server]);
    let mut client = fixture.client();
    assert_eq!(
        client.text(&["SLOWLOG", "GET"]),
        "-NOAUTH Authentication required"
    );
    client.run(&["AUTH", "secret"]);
    client.run(&["ECHO", "x"]);
    client.run(&["GET", "k"]);
    let got = entries(&client.run(&["SLOWLOG", "GET", "-1"]));
    let shown: Vec<String> = got.iter().map(|entry| entry[3].text()).collect();
    assert_eq!(shown, ["GET k", "ECHO x", "AUTH (redacted)"]);

    let fixture = Fixture::online(keeping_from(TimeSpan::from_secs(-1)), &[&server]);
    let mut client = fixture.client();
    client.run(&["GET", "k"]);
    assert_eq!(client.text(&["SLOWLOG", "LEN"]), "0");
}

#[codis_bed::test]
fn no_log_has_the_secret_of_a_refused_or_unknown_command() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("users.acl").display().to_string();
    let users = "user default on nopass +@all ~* &*\nuser limited on nopass +@all ~a*";
    std::fs::write(&path, users).unwrap();
    let server = Server::start(&[]);
    let settings = Settings {
        proxy_acl_file: path,
        ..keeping_from(TimeSpan::from_secs(0))
    };
    let fixture = Fixture::online(settings, &[&server]);
    for user in ["default", "limited"] {
        let mut client = fixture.client();
        assert_eq!(client.text(&["AUTH", user, "marked"]), "OK");
        for request in [
            &["CONFIG", "SET", "requirepass", "marked"][..],
            &[
                "MIGRATE", "host", "1", "k", "0", "1", "AUTH2", "u", "marked",
            ],
            &["SENTINEL", "SET", "m", "auth-pass", "marked"],
            &["NOSUCH", "marked"],
            &["ACL", "SETUSER", "u", ">marked"],
            &["AUTH\0", "marked"],
            &["AUTH marked"],
        ] {
            assert!(client.text(request).starts_with('-'), "{request:?}");
        }
    }
    let mut client = fixture.client();
    let slow = client.text(&["SLOWLOG", "GET", "-1"]);
    let denied = client.text(&["ACL", "LOG"]);
    assert!(slow.contains("CONFIG SET requirepass (redacted)"), "{slow}");
    assert!(denied.contains("object nosuch"), "{denied}");
    assert!(
        !(slow + &denied).to_lowercase().contains("marked"),
        "{denied}"
    );
}

#[codis_bed::test]
fn slowlog_answers_what_redis_answers_to_bad_calls() {
    let server = Server::start(&[]);
    let fixture = Fixture::online(settings(), &[&server]);
    let (mut ours, mut theirs) = (fixture.client(), server.client());
    for call in [
        &["SLOWLOG", "GET", "-2"][..],
        &["SLOWLOG", "GET", "0"],
        &["SLOWLOG", "NOPE"],
        &["SLOWLOG", "LEN"],
    ] {
        assert_eq!(ours.text(call), theirs.text(call), "{call:?}");
    }
    for call in [
        &["SLOWLOG"][..],
        &["SLOWLOG", "LEN", "x"],
        &["SLOWLOG", "GET", "x"],
    ] {
        assert!(ours.text(call).starts_with("-ERR "), "{call:?}");
    }
    assert!(ours.text(&["SLOWLOG", "HELP"]).contains("RESET"));
}

/// Over HTTP an entry also names the server that answered.
#[codis_bed::test]
fn the_slow_log_is_served_over_http() {
    let server = Server::start(&[]);
    let fixture = Fixture::online(keeping_from(TimeSpan::from_secs(0)), &[&server]);
    let mut client = fixture.client();
    client.run(&["SET", "k", "v"]);
    client.run(&["GET", "k"]);
    let xauth = fixture.xauth();
    let all = super::http::get(&fixture, &format!("/api/proxy/slowlog/{xauth}")).json();
    assert_eq!(all.as_array().unwrap().len(), 2);
    let newest = super::http::get(&fixture, &format!("/api/proxy/slowlog/{xauth}/1")).json();
    let members: Vec<&String> = newest[0].as_object().unwrap().keys().collect();
    assert_eq!(
        members,
        ["id", "time", "usecs", "args", "client", "name", "backend"]
    );
    assert_eq!(newest[0]["args"], serde_json::json!(["GET", "k"]));
    assert_eq!(newest[0]["backend"], server.addr());
    let wrong = super::http::get(&fixture, &format!("/api/proxy/slowlog/{xauth}/x"));
    assert_eq!(wrong.status, 800);
    fixture.put("slowlog/reset").unwrap();
    let none = super::http::get(&fixture, &format!("/api/proxy/slowlog/{xauth}")).json();
    assert_eq!(none, serde_json::json!([]));
}
