//! The TLS port during a stop, a handover and a restart under systemd.

use std::net::{TcpListener, TcpStream};

use codis_bed::process::Signal;

use super::{TlsClient, TlsProxy};
use crate::harness::{Client, Server, wait_for};
use crate::lifecycle::{activated, without_a_failure};

const HANDOVER: &str = "proxy_handover = \"handover.sock\"";

fn ask_once(site: &TlsProxy) -> Result<(), String> {
    let client = TlsClient::connect(&site.addr, &site.trusting);
    match client.and_then(|mut client| client.try_text(&["SET", "k", "v"])) {
        Ok(reply) if reply == "OK" => Ok(()),
        other => Err(format!("{other:?}")),
    }
}

#[codis_bed::test]
fn a_successor_opens_takes_over_and_closes_the_port() {
    let (server, site) = (Server::start(&[]), TlsProxy::new(""));
    let place = &site.place;
    place.write_settings(HANDOVER);
    let mut running = site.start(&server.addr());
    let mut replace = |workers: usize| {
        wait_for("it offers", || place.path("handover.sock").exists());
        let successor = place.start(&["--takeover", &format!("--ncpu={workers}")]);
        assert_eq!(running.wait(), Some(0), "{}", place.said());
        running = successor;
    };
    site.write_settings(HANDOVER);
    replace(2);
    without_a_failure(
        || ask_once(&site),
        |served| {
            for workers in [3, 1] {
                replace(workers);
                served();
            }
        },
    );
    place.write_settings(HANDOVER);
    replace(2);
    assert!(place.is_served());
    assert!(TcpStream::connect(&site.addr).is_err());
}

#[codis_bed::test]
fn the_socket_unit_and_the_setting_work_with_and_without_each_other() {
    let (server, mut site) = (Server::start(&[]), TlsProxy::new(""));
    let [clients, admin, tls] = [(); 3].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    let addr = |socket: &TcpListener| socket.local_addr().unwrap().to_string();
    (site.place.addr, site.place.admin) = (addr(&clients), addr(&admin));
    site.write_slots(&server.addr());
    site.write_settings("");
    let without_unit = activated(&site.place, &[&clients, &admin], "/nonexistent");
    site.wait_online();
    assert_eq!(ask_once(&site), Ok(()));
    drop(without_unit);

    site.addr = addr(&tls);
    site.write_settings("");
    let start = || activated(&site.place, &[&clients, &admin, &tls], "/nonexistent");
    let mut running = start();
    without_a_failure(
        || ask_once(&site),
        |served| {
            served();
            running.signal(Signal::TERM);
            assert_eq!(running.wait(), Some(0));
            running = start();
            served();
        },
    );
    drop(running);

    site.place.write_settings("");
    let _without_setting = start();
    site.place.wait_served();
    site.wait_logged("refusing the clients of codis-proxy-tls.socket");
    let reply = Client::connect(&site.addr).text(&["PING"]);
    assert_eq!(reply, "-ERR this port is not in use: check proxy_tls_addr");
}

#[codis_bed::test]
fn a_stop_answers_requests_in_flight_and_does_not_wait_for_a_stalled_handshake() {
    let (server, site) = (Server::start(&[]), TlsProxy::new("drain_timeout = \"1h\""));
    let mut proxy = site.start(&server.addr());
    let (mut busy, mut idle) = (site.client(), site.client());
    assert_eq!(busy.text(&["SET", "k", "v"]), "OK");
    assert_eq!(idle.text(&["PING"]), "PONG");
    server.signal(Signal::STOP);
    busy.send(&["APPEND", "k", "w"]).unwrap();
    let _stalled = TcpStream::connect(&site.addr).unwrap();
    wait_for("both have arrived", || {
        site.metric("requests_total") == 3 && site.metric("tls_handshakes_in_progress") == 1
    });
    proxy.signal(Signal::TERM);
    assert_eq!(idle.receive().unwrap(), None);
    server.signal(Signal::CONT);
    assert_eq!(busy.read(), "2");
    assert_eq!(busy.receive().unwrap(), None);
    assert_eq!(proxy.wait(), Some(0));
    site.wait_logged("the proxy was stopping");
}
