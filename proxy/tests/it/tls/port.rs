//! What the TLS port serves.

use std::io::Write;
use std::net::Shutdown;

use codis_bed::certs::Authority;

use super::{HOST, TlsClient, TlsProxy, config, value};
use crate::harness::{Client, Server, Text, free_port, wait_for};
use crate::http::ask;

#[codis_bed::test]
fn blocked_and_subscribed_clients_are_served_beside_plaintext_ones() {
    let (server, site) = (
        Server::start(&[]),
        TlsProxy::new("proxy_cluster_commands = true"),
    );
    let _proxy = site.start(&server.addr());
    let (mut blocked, mut subscriber) = (site.client(), site.client());
    let port = site.addr.rsplit_once(':').unwrap().1;
    let slots = blocked.text(&["CLUSTER", "SLOTS"]);
    assert!(slots.contains(&format!("127.0.0.1 {port} ")), "{slots}");
    blocked.send(&["BLPOP", "list", "0"]).unwrap();
    assert_eq!(subscriber.text(&["SUBSCRIBE", "news"]), "subscribe news 1");
    wait_for("it blocks", || site.metric("blocked_clients") == 1);
    let (mut plain, large) = (site.place.client(), value(1_000_000));
    assert_eq!(plain.text(&["RPUSH", "list", "element"]), "1");
    assert_eq!(plain.text(&["PUBLISH", "news", &large]), "1");
    assert_eq!(blocked.read(), "list element");
    assert!(subscriber.read() == format!("message news {large}"));
    // Only close_notify says that this client has left.
    blocked.send(&["BLPOP", "list", "0"]).unwrap();
    wait_for("it blocks", || site.metric("blocked_clients") == 1);
    blocked.stream.conn.send_close_notify();
    blocked.stream.flush().unwrap();
    wait_for("it has left", || site.metric("blocked_clients") == 0);
    assert_eq!(site.metric("tls_handshakes_total"), 2);
}

/// The client writes everything before it reads, so every buffer on the way fills up.
#[codis_bed::test]
fn large_pipelines_and_values_reach_a_slow_reader_before_the_close() {
    let site = TlsProxy::new("tls_redis = \"on\"");
    let (_server, backend) = site.server(&site.authority.issue("server", HOST));
    let _proxy = site.start(&backend);
    let (mut client, large) = (site.client(), value(8_000_000));
    let socket = socket2::SockRef::from(&client.stream.sock);
    socket.set_recv_buffer_size(128 * 1024).unwrap();
    client.send(&["SET", "large", &large]).unwrap();
    let pipeline =
        "GET large\r\n".repeat(2) + &"INCR n\r\n".repeat(5_000) + "GET large\r\nQUIT\r\n";
    client.stream.write_all(pipeline.as_bytes()).unwrap();
    let buffered = || site.metric("sessions_buffered_bytes") > 0;
    wait_for("replies wait in the proxy", || {
        buffered() && site.metric("session_written_bytes_total") > 100_000
    });
    assert_eq!(client.read(), "OK");
    assert!(client.read() == large && client.read() == large);
    for n in 1..=5_000 {
        assert_eq!(client.read(), n.to_string());
    }
    assert!(client.read() == large);
    assert_eq!(client.read(), "OK");
    assert_eq!(client.receive().unwrap(), None, "close_notify");
}

#[codis_bed::test]
fn a_client_that_shuts_down_its_side_gets_its_replies() {
    let (server, site) = (Server::start(&[]), TlsProxy::new(""));
    let _proxy = site.start(&server.addr());
    for notifies in [false, true] {
        let (mut client, large) = (site.client(), value(5_000_000));
        client.send(&["SET", "k", &large]).unwrap();
        client.send(&["GET", "k"]).unwrap();
        if notifies {
            client.stream.conn.send_close_notify();
            client.stream.flush().unwrap();
        }
        client.stream.sock.shutdown(Shutdown::Write).unwrap();
        assert_eq!(client.read(), "OK");
        assert!(client.read() == large);
    }
}

#[codis_bed::test]
fn both_ports_share_the_client_limit() {
    let (server, site) = (Server::start(&[]), TlsProxy::new("proxy_max_clients = 2"));
    let _proxy = site.start(&server.addr());
    let (mut first, mut second) = (site.client(), site.place.client());
    assert_eq!(first.text(&["PING"]), "PONG");
    assert_eq!(second.text(&["PING"]), "PONG");
    let refusal = site.client().text(&["PING"]);
    assert_eq!(refusal, "-ERR max number of clients reached");
}

#[codis_bed::test]
fn client_certificates_are_verified() {
    let (server, site, clients) = (Server::start(&[]), TlsProxy::new(""), Authority::new());
    let ca = format!("proxy_tls_ca_file = {:?}", clients.ca_file());
    let good = clients.issue("good", HOST);
    let expired = clients.issue_until("old", HOST, -1);
    let foreign = site.authority.issue("foreign", HOST);
    for (rule, refused) in [("yes", 3), ("optional", 2)] {
        site.write_settings(&format!("{ca}\nproxy_tls_auth_clients = {rule:?}"));
        let _proxy = site.start(&server.addr());
        let ping = |own| {
            let client = TlsClient::connect(&site.addr, &config(&site.authority, own));
            let reply = client.unwrap().try_text(&["PING"]);
            reply.unwrap_or_else(|error| error.to_string())
        };
        assert_eq!(ping(Some(&good)), "PONG");
        assert!(ping(Some(&expired)).contains("CertificateExpired"));
        site.wait_logged("expired");
        assert!(ping(Some(&foreign)).contains("UnknownCA"));
        let without = if rule == "yes" { "Required" } else { "PONG" };
        assert!(ping(None).contains(without));
        wait_for("they count", || site.failures("certificate") == refused);
    }
    let lines = site.place.said().matches("TLS handshake failed").count();
    assert!(lines <= 2, "one line for each run: {}", site.place.said());
}

#[codis_bed::test]
fn a_new_certificate_is_loaded_without_closing_connections() {
    let (server, site, other) = (Server::start(&[]), TlsProxy::new(""), Authority::new());
    let own = site.authority.issue("port", HOST);
    let (cert, key) = (&own.cert, &own.key);
    let files = format!("proxy_tls_cert_file = {cert:?}\nproxy_tls_key_file = {key:?}");
    site.write_settings(&files);
    let _proxy = site.start(&server.addr());
    let mut open = site.client();
    assert_eq!(open.text(&["INCR", "n"]), "1");
    std::fs::write(cert, "damaged").unwrap();
    site.wait_logged("cannot reload");
    assert_eq!(site.client().text(&["INCR", "n"]), "2");
    let new = other.issue("port", HOST);
    std::fs::rename(new.key, key).unwrap();
    std::fs::rename(new.cert, cert).unwrap();
    site.wait_logged("reloaded");
    let mut trusting = TlsClient::connect(&site.addr, &config(&other, None)).unwrap();
    assert_eq!(trusting.text(&["INCR", "n"]), "3");
    assert!(site.client().try_text(&["PING"]).is_err());
    assert_eq!(open.text(&["INCR", "n"]), "4");
}

#[codis_bed::test]
fn tls_only_serves_no_plaintext_and_publishes_the_tls_port() {
    let pinned = format!("127.0.0.1:{}", free_port());
    let more = format!("proxy_tls_only = true\nproxy_pinned_addr = {pinned:?}");
    let (server, site) = (Server::start(&[]), TlsProxy::new(&more));
    let _proxy = site.start(&server.addr());
    let mut plain = site.place.client();
    let refusal = plain.text(&["SET", "k", "plain"]);
    let advice = "-ERR this proxy accepts only TLS: connect with TLS to port ";
    let advised = format!(
        "127.0.0.1:{}",
        refusal.strip_prefix(advice).expect(&refusal)
    );
    assert!(plain.try_read().is_none());
    let mut client = TlsClient::connect(&advised, &site.trusting).unwrap();
    assert_eq!(client.text(&["GET", "k"]), "(nil)");
    let refusal = Client::connect(&pinned).text(&["PING"]);
    assert!(refusal.starts_with("-ERR this port requires TLS"));
    let mut client = TlsClient::connect(&pinned, &site.trusting).unwrap();
    assert_eq!(client.text(&["SET", "k", "v"]), "OK");
    let info = server.run(&["INFO", "keyspace"]).text();
    assert!(
        info.contains("db1:keys=1") && !info.contains("db0"),
        "{info}"
    );
    let model = ask(&site.place.admin, "GET", "/proxy/model", "", b"").json();
    assert_eq!(model["proxy_addr"], site.addr);
    assert_eq!(site.metric("tls_only_refusals_total"), 1);
    assert_eq!(site.metric("fails_total"), 0);
}

#[codis_bed::test]
fn the_password_of_the_key_is_not_shown() {
    let (server, site) = (
        Server::start(&[]),
        TlsProxy::new("tls_key_file_pass = \"sesame\""),
    );
    let _proxy = site.start(&server.addr());
    let overview = ask(&site.place.admin, "GET", "/proxy", "", b"").text();
    assert!(overview.contains("tls_key_file") && overview.contains("proxy_tls_addr"));
    assert!(!(overview + &site.place.said()).contains("sesame"));
}

#[codis_bed::test]
fn check_config_finds_wrong_settings_and_files() {
    let site = TlsProxy::new("");
    let check = || site.place.command(&["--check-config"]).output().unwrap();
    assert!(check().status.success());
    let expired = site.authority.issue_until("old", HOST, -1);
    let (port, files) = (format!("proxy_tls_addr = {:?}", site.addr), &site.files);
    let own = |cert: &std::path::Path| {
        let key = &expired.key;
        format!("{port}\nproxy_tls_cert_file = {cert:?}\nproxy_tls_key_file = {key:?}")
    };
    let addr = |addr: &str| format!("{files}\nproxy_tls_addr = {addr:?}");
    for (lines, error) in [
        (port.clone(), "it needs a certificate"),
        ("proxy_tls_only = true".to_owned(), "set proxy_tls_addr"),
        (
            "tls_http = \"on\"".to_owned(),
            "tls_http needs a certificate",
        ),
        (addr("19443"), "expected host:port"),
        (addr(&site.place.addr), "expected an address other than"),
        (own(&expired.cert), "expired"),
        (own("missing.crt".as_ref()), "cannot read missing.crt"),
        (
            own(&expired.cert) + "\nproxy_tls_auth_clients = \"yes\"",
            "the CA of the clients",
        ),
    ] {
        site.place.write_settings(&lines);
        let output = check();
        let printed = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(1), "{lines}: {printed}");
        assert!(printed.contains(error), "{lines}: {printed}");
    }
}
