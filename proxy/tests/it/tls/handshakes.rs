//! Handshakes that fail or stall.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Command;

use codis_bed::certs::Authority;

use super::{TlsClient, TlsProxy, config};
use crate::daemon::Daemon;
use crate::harness::{Client, SOON, Server, wait_for};

/// The start of a record that announces 512 bytes.
const PARTIAL_HELLO: &[u8] = b"\x16\x03\x01\x02\x00\x01";

#[codis_bed::test]
fn each_failure_is_counted_and_logged_with_its_cause() {
    let (server, site) = (Server::start(&[]), TlsProxy::new(""));
    let _proxy = site.start(&server.addr());
    drop(TcpStream::connect(&site.addr).unwrap());
    let reply = Client::connect(&site.addr).text(&["PING"]);
    assert_eq!(
        reply,
        "-ERR this port requires TLS: enable TLS in the client"
    );
    site.wait_logged("the client does not use TLS");
    let distrusting = TlsClient::connect(&site.addr, &config(&Authority::new(), None));
    assert!(distrusting.unwrap().try_text(&["PING"]).is_err());
    site.wait_logged("rejected our certificate as from an unknown CA");
    let mut garbage = TcpStream::connect(&site.addr).unwrap();
    garbage
        .write_all(b"\x16\x03\x01\x00\x04\x02\0\0\0")
        .unwrap();
    wait_for("it counts", || site.failures("protocol") == 1);
    wait_for("all have ended", || {
        site.metric("tls_handshakes_in_progress") == 0
    });
    let failures = ["plaintext", "certificate", "closed"].map(|it| site.failures(it));
    assert_eq!(failures, [1, 1, 0], "a TCP health check is no failure");
    assert_eq!(site.metric("sessions_total"), 0);
}

#[codis_bed::test]
fn stalled_handshakes_are_bounded_and_lock_out_no_client() {
    const FILES: u64 = 256;
    const STALLED: u64 = 300;
    let (server, site) = (Server::start(&[]), TlsProxy::new("proxy_max_clients = 10"));
    site.write_slots(&server.addr());
    let binary = env!("CARGO_BIN_EXE_codis-proxy");
    let flags = "--config=proxy.toml --fillslots=slots.json --ncpu=2";
    let mut command = Command::new("bash");
    command.current_dir(site.place.dir.path());
    command.args(["-c", &format!("ulimit -n {FILES}; exec {binary} {flags}")]);
    let _proxy = Daemon::of(command, &site.place.path("err.log"));
    site.wait_online();
    let mut established = site.client();
    assert_eq!(established.text(&["INCR", "n"]), "1");
    let stall = |n| {
        let mut stream = TcpStream::connect(&site.addr).unwrap();
        stream.set_read_timeout(Some(SOON)).unwrap();
        if n % 2 == 0 {
            stream.write_all(PARTIAL_HELLO).unwrap();
        }
        stream
    };
    let stalled: Vec<TcpStream> = (0..STALLED).map(stall).collect();
    assert_eq!(established.text(&["INCR", "n"]), "2");
    assert_eq!(site.place.client().text(&["INCR", "n"]), "3");
    assert!(site.metric("tls_handshakes_in_progress") <= FILES / 4);
    assert_eq!(site.client().text(&["INCR", "n"]), "4");
    for mut stream in stalled {
        assert_eq!(stream.read(&mut [0]).unwrap(), 0, "it is closed");
    }
    wait_for("all count", || {
        site.failures("evicted") + site.failures("timeout") == STALLED
    });
    assert!(site.failures("evicted") > 0 && site.failures("timeout") > 0);
    site.wait_logged("did not complete it within 10s");
    assert!(!site.place.said().contains("cannot accept"));
}
