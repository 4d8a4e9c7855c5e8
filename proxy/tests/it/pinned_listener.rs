//! The second listener, whose database 0 is a pinned database.

use std::net::TcpStream;
use std::os::unix::net::UnixStream;

use codis_bed::process::Signal;
use codis_core::api::Slot;
use codis_proxy::Settings;

use super::daemon::Place;
use super::harness::{Client, Fixture, Server, free_port, key_on, settings, spread, wait_for};
use super::lifecycle::without_a_refused_client;

const HANDOVER: &str = "proxy_handover = \"handover.sock\"";

/// Returns all slots, with database 3 pinned to a slot of the first server.
fn pinned(servers: &[&Server]) -> Vec<Slot> {
    let mut slots = spread(servers, 0);
    slots[0].pinned = vec![3];
    slots
}

fn start(servers: &[&Server]) -> (Fixture, Client) {
    let settings = Settings {
        proxy_pinned_addr: "127.0.0.1:0".to_owned(),
        proxy_pinned_database: 3,
        ..settings()
    };
    let fixture = Fixture::online(settings, servers);
    let addr = fixture.proxy().pinned_addr.as_ref().unwrap().to_string();
    (fixture, Client::connect(&addr))
}

fn listener(addr: &str) -> String {
    format!("proxy_pinned_addr = \"{addr}\"\nproxy_pinned_database = 3\n")
}

fn get(server: &Server, db: &str, key: &str) -> String {
    let mut client = server.client();
    assert_eq!(client.text(&["SELECT", db]), "OK");
    client.text(&["GET", key])
}

#[codis_bed::test]
fn database_0_is_the_pinned_database() {
    let servers = [&Server::start(&[]), &Server::start(&[])];
    let (fixture, mut client) = start(&servers);
    fixture.fill(&pinned(&servers)).unwrap();
    let key = key_on(1, 2, 0);
    assert_eq!(client.text(&["INCR", &key]), "1");
    assert!(client.text(&["CLIENT", "INFO"]).contains(" db=0 "));
    for (back, value) in [(&["SELECT", "0"][..], "2"), (&["RESET"], "3")] {
        assert_eq!(client.text(&["SELECT", "5"]), "OK");
        assert!(client.text(&["CLIENT", "INFO"]).contains(" db=5 "));
        assert_eq!(client.text(&["GET", &key]), "(nil)");
        assert_eq!(client.run(back).as_error(), None);
        assert_eq!(client.text(&["INCR", &key]), value);
        assert!(client.text(&["CLIENT", "INFO"]).contains(" db=0 "));
    }
    assert_eq!(get(servers[0], "3", &key), "3");
    assert!(
        client
            .text(&["SWAPDB", "5", "0"])
            .contains("cannot name database 0")
    );
    let mut plain = fixture.client();
    assert_eq!(plain.text(&["GET", &key]), "(nil)");
    assert_eq!(plain.text(&["SELECT", "3"]), "OK");
    assert_eq!(plain.text(&["GET", &key]), "3");
}

#[codis_bed::test]
fn requests_are_refused_while_the_database_is_not_pinned() {
    let servers = [&Server::start(&[]), &Server::start(&[])];
    let (fixture, mut client) = start(&servers);
    let is_refused = |client: &mut Client, request: &[&str]| {
        let reply = client.text(request);
        let refusal = "-ERR proxy_pinned_addr serves database 3, which is not pinned";
        assert!(reply.starts_with(refusal), "{request:?}: {reply}");
    };
    is_refused(&mut client, &["SET", "k", "v"]);
    is_refused(&mut client, &["MSET", "a", "1", "b", "2"]);
    is_refused(&mut client, &["DBSIZE"]);
    assert_eq!(client.text(&["SELECT", "5"]), "OK");
    assert_eq!(client.text(&["GET", "k"]), "(nil)");
    assert_eq!(client.text(&["MULTI"]), "OK");
    assert_eq!(client.text(&["SELECT", "0"]), "QUEUED");
    is_refused(&mut client, &["SET", "k", "v"]);
    assert!(client.text(&["EXEC"]).starts_with("-EXECABORT"));
    assert_eq!(client.text(&["SELECT", "0"]), "OK");
    fixture.fill(&pinned(&servers)).unwrap();
    assert_eq!(client.text(&["EXISTS", "k", "a", "b"]), "0");
    fixture.fill(&spread(&servers, 0)).unwrap();
    is_refused(&mut client, &["GET", "k"]);
}

#[codis_bed::test]
fn a_successor_opens_takes_over_and_closes_the_listener() {
    let server = Server::start(&[]);
    let place = Place::new(HANDOVER);
    place.write_slots(&pinned(&[&server]));
    let mut running = place.start(&["--fillslots=slots.json"]);
    place.wait_served();
    let mut replace = |workers: usize| {
        wait_for("it offers", || place.path("handover.sock").exists());
        let successor = place.start(&["--takeover", &format!("--ncpu={workers}")]);
        assert_eq!(running.wait(), Some(0), "{}", place.said());
        running = successor;
    };
    let addr = format!("127.0.0.1:{}", free_port());
    place.write_settings(&(listener(&addr) + HANDOVER));
    replace(2);
    without_a_refused_client(&addr, |served| {
        for workers in [3, 1, 2] {
            replace(workers);
            served();
        }
    });
    assert_eq!(get(&server, "3", "k"), "v");
    assert_eq!(get(&server, "0", "k"), "(nil)");
    for _ in 0..20 {
        assert_eq!(place.client().text(&["GET", "k"]), "(nil)");
    }
    place.write_settings(HANDOVER);
    replace(2);
    assert!(place.is_served());
    assert!(TcpStream::connect(&addr).is_err());
}

#[codis_bed::test]
fn its_socket_file_is_removed_at_the_end() {
    let mut place = Place::new("");
    place.addr = place.path("clients.sock").display().to_string();
    let path = place.path("pinned.sock");
    place.write_settings(&(listener(path.to_str().unwrap()) + "proto_type = \"unix\""));
    let mut running = place.start(&[]);
    wait_for("it runs", || place.status("/live") == 200);
    UnixStream::connect(&path).unwrap();
    running.signal(Signal::TERM);
    assert_eq!(running.wait(), Some(0));
    assert!(!path.exists());
}

#[codis_bed::test]
fn wrong_settings_end_the_start() {
    let place = Place::new("");
    let free = format!("127.0.0.1:{}", free_port());
    let alias = place.addr.replace("127.0.0.1", "localhost");
    for (lines, error) in [
        (listener(&place.addr), "expected an address other than"),
        (listener(&place.admin), "expected an address other than"),
        (listener(&alias), "proxy_pinned_addr: listen on"),
        (
            listener(&free) + "backend_number_databases = 3",
            "expected less than backend_number_databases",
        ),
        (
            "proxy_pinned_database = 0".to_owned(),
            "proxy_pinned_database",
        ),
    ] {
        place.write_settings(&lines);
        let output = place.command(&[]).output().unwrap();
        let printed = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(1), "{lines}: {printed}");
        assert!(printed.contains(error), "{lines}: {printed}");
    }
}
