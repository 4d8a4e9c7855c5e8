//! TLS to servers.

use codis_bed::certs::Authority;
use codis_bed::process::Signal;

use super::{HOST, TlsProxy, value};
use crate::harness::{Server, Text, wait_for};

const ON: &str = "tls_redis = \"on\"";
const FAILURE: &str = "-ERR handle response, backend conn failure, ";

#[codis_bed::test]
fn every_kind_of_connection_uses_tls() {
    let site = TlsProxy::new(ON);
    let (server, backend) = site.server(&site.authority.issue("server", HOST));
    let _proxy = site.start(&backend);
    let [mut client, mut blocked, mut subscriber, mut cache] =
        [(); 4].map(|()| site.place.client());
    let large = value(3_000_000);
    blocked.send(&["BLPOP", "list", "0"]);
    assert_eq!(subscriber.text(&["SUBSCRIBE", "news"]), "subscribe news 1");
    cache.run(&["HELLO", "3"]);
    assert_eq!(cache.text(&["CLIENT", "TRACKING", "ON"]), "OK");
    assert_eq!(cache.text(&["GET", "k"]), "(nil)");
    for _ in 0..2 {
        assert_eq!(client.text(&["WATCH", "k"]), "OK");
        assert_eq!(client.text(&["MULTI"]), "OK");
        assert_eq!(client.text(&["SET", "k", &large]), "QUEUED");
        assert_eq!(client.text(&["EXEC"]), "OK");
    }
    assert_eq!(cache.read().text(), "invalidate k");
    assert_eq!(client.text(&["RPUSH", "list", &large]), "1");
    assert!(blocked.read().text() == format!("list {large}"));
    assert_eq!(client.text(&["PUBLISH", "news", &large]), "1");
    assert!(subscriber.read().text() == format!("message news {large}"));
    assert_eq!(client.text(&["KEYS", "*"]), "k");
    assert_eq!(server.run(&["STRLEN", "k"]).text(), "3000000");
}

/// While the server is stopped, the end of the request waits in the proxy as ciphertext.
#[codis_bed::test]
fn a_write_to_a_server_that_does_not_read_is_completed_or_unknown() {
    let site = TlsProxy::new(ON);
    let (mut server, backend) = site.server(&site.authority.issue("server", HOST));
    let _proxy = site.start(&backend);
    let (mut client, large) = (site.place.client(), value(10_000_000));
    assert_eq!(client.text(&["SET", "k", ""]), "OK");
    let in_flight = format!("backend_in_flight_requests{{backend=\"{backend}\"}}");
    server.signal(Signal::STOP);
    client.send(&["APPEND", "k", &large]);
    wait_for("it is in flight", || site.metric(&in_flight) > 0);
    server.signal(Signal::CONT);
    assert_eq!(client.read().text(), "10000000");
    wait_for("it is answered", || site.metric(&in_flight) == 0);
    server.signal(Signal::STOP);
    client.send(&["INCR", "n"]);
    wait_for("it is in flight", || site.metric(&in_flight) > 0);
    server.kill();
    let reply = client.read().text();
    assert!(reply.contains("outcome of the write is unknown"), "{reply}");
}

/// The server changes its certificate while it runs, so the first loss has another reason.
#[codis_bed::test]
fn a_bad_certificate_is_named_in_the_reply_and_in_the_log() {
    for (mode, cause) in [
        ("on", "expired"),
        ("mixed", "wrong name"),
        ("on", "unknown CA"),
    ] {
        let site = TlsProxy::new(&format!("tls_redis = {mode:?}\nha_hold = \"1s\""));
        let (good, foreign) = (site.authority.issue("server", HOST), Authority::new());
        let bad = match cause {
            "expired" => site.authority.issue_until("bad", HOST, -1),
            "wrong name" => site.authority.issue("bad", &["other.example"]),
            _ => foreign.issue("bad", HOST),
        };
        let (server, backend) = site.server(&good);
        let install = |issued: &codis_bed::certs::Issued| {
            let [cert, key] = [&issued.cert, &issued.key].map(|it| it.to_str().unwrap());
            let set = ["CONFIG", "SET", "tls-cert-file", cert, "tls-key-file", key];
            assert_eq!(server.run(&set).text(), "OK");
        };
        let _proxy = site.start(&backend);
        let mut client = site.place.client();
        wait_for("it is served", || client.text(&["GET", "n"]) == "(nil)");
        install(&bad);
        server.run(&["CLIENT", "KILL", "TYPE", "normal"]);
        site.wait_logged(cause);
        let reply = client.text(&["INCR", "n"]);
        let start = format!("{FAILURE}dial {backend}: TLS: ");
        assert!(
            reply.starts_with(&start) && reply.contains(cause),
            "{reply}"
        );
        install(&good);
        wait_for("it is served", || client.text(&["GET", "n"]) == "(nil)");
    }
}

#[codis_bed::test]
fn a_missing_client_certificate_and_a_plaintext_server_are_named() {
    let site = TlsProxy::new("");
    let (server, backend) = site.server(&site.authority.issue("server", HOST));
    let ca = site.authority.ca_file();
    let lines = format!("{ON}\nha_hold = \"1s\"\ntls_ca_file = {ca:?}");
    site.place.write_settings(&lines);
    for (backend, cause) in [
        (backend, "requires a client certificate"),
        (server.addr(), "does not use TLS"),
    ] {
        let _proxy = site.start(&backend);
        let mut client = site.place.client();
        wait_for(cause, || {
            let reply = client.text(&["INCR", "n"]);
            assert!(reply.starts_with(FAILURE), "{reply}");
            reply.contains(cause)
        });
    }
    assert_eq!(server.run(&["DBSIZE"]).text(), "0");
}

#[codis_bed::test]
fn mixed_follows_a_server_that_switches_without_a_client_error() {
    let more = "tls_redis = \"mixed\"\nha_hold = \"30s\"\nproduct_auth = \"secret\"";
    let site = TlsProxy::new(more);
    let (server, _) = site.server(&site.authority.issue("server", HOST));
    let mut control = server.client();
    let set = ["CONFIG", "SET", "requirepass", "secret", "tls-port", "0"];
    assert_eq!(control.text(&set), "OK");
    let _proxy = site.start(&server.addr());
    let (mut client, port) = (site.place.client(), server.port.to_string());
    assert_eq!(client.text(&["INCR", "n"]), "1");
    for (closed, opened, n) in [("port", "tls-port", 2), ("tls-port", "port", 4)] {
        let set = ["CONFIG", "SET", closed, "0", opened, &port];
        assert_eq!(control.text(&set), "OK");
        assert_eq!(client.text(&["INCR", "n"]), n.to_string());
        assert_ne!(control.text(&["CLIENT", "KILL", "TYPE", "normal"]), "0");
        // A read is retried on the new connection, even if it was sent on the old one.
        assert_eq!(client.text(&["GET", "n"]), n.to_string());
        assert_eq!(client.text(&["INCR", "n"]), (n + 1).to_string());
    }
}

#[codis_bed::test]
fn a_unix_socket_stays_plaintext() {
    let site = TlsProxy::new(ON);
    let path = site.place.path("redis.sock").display().to_string();
    let server = Server::start(&["--unixsocket", &path]);
    assert_eq!(server.run(&["SET", "k", "v"]).text(), "OK");
    let _proxy = site.start(&path);
    assert_eq!(site.client().text(&["GET", "k"]), "v");
}
