//! Writes whose client has closed its side of the connection.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpStream};
use std::thread::sleep;
use std::time::Duration;

use codis_bed::process::Signal;
use codis_core::api::Slot;

use super::daemon::Place;
use super::harness::{Client, Fixture, Server, Text, key_on, patient, spread, wait_for};

/// Longer than a proxy waits for such a client.
const DELAY: Duration = Duration::from_millis(900);

fn send_and_close(mut stream: TcpStream, lines: &str) -> TcpStream {
    stream
        .write_all((lines.replace("; ", "\r\n") + "\r\n").as_bytes())
        .unwrap();
    stream.shutdown(Shutdown::Write).unwrap();
    stream
}

/// Reads all replies, and returns how many writes were dropped.
fn dropped(mut stream: TcpStream) -> usize {
    let mut text = String::new();
    stream.read_to_string(&mut text).unwrap();
    text.matches("the write was not executed").count()
}

#[codis_bed::test]
fn a_held_write_runs_only_if_its_client_wants_no_reply_or_a_part_has_run() {
    let servers = [(); 2].map(|()| Server::start(&[]));
    let slots = spread(&servers.each_ref(), 0);
    let fixture = Fixture::serving(patient(), &slots);
    let (held, open) = (key_on(0, 2, 0), key_on(1, 2, 0));
    for (lines, errors, keys) in [
        ("SET H 1; SET H 2", 2, "0"),
        ("MSET H 1 {H}2 1; MULTI; SET O 1; EXEC; SET O 2", 3, "0"),
        ("GET H; WATCH O; MULTI; SET O 1; EXEC", 1, "0"),
        ("MSET H 1 O 1", 0, "2"),
        ("CLIENT REPLY OFF; SET H 1", 0, "1"),
        ("SET H 1; MULTI; SET O 1; EXEC; QUIT", 0, "2"),
    ] {
        fixture.client().run(&["DEL", &held, &open]);
        let lock = |it: &Slot| Slot {
            locked: it.backend_addr == servers[0].addr(),
            ..it.clone()
        };
        fixture
            .fill(&Vec::from_iter(slots.iter().map(lock)))
            .unwrap();
        let words = lines
            .replace(" H", &format!(" {held}"))
            .replace("{H}", &format!("{{{held}}}"));
        let words = words
            .replace(" O ", &format!(" {open} "))
            .replace(" O;", &format!(" {open};"));
        let before = fixture.stats().ops.total;
        let stream = send_and_close(
            TcpStream::connect(fixture.proxy().addr.to_string()).unwrap(),
            &words,
        );
        wait_for("it is read", || fixture.stats().ops.total > before);
        sleep(DELAY);
        fixture.fill(&slots).unwrap();
        assert_eq!(dropped(stream), errors, "{lines}");
        assert_eq!(
            fixture.client().text(&["EXISTS", &held, &open]),
            keys,
            "{lines}"
        );
    }
}

#[codis_bed::test]
fn a_frozen_proxy_drops_the_writes_of_clients_that_have_left() {
    let (server, place) = (Server::start(&[]), Place::new(""));
    let daemon = place.start(&[]);
    wait_for("the admin port answers", || place.status("/live") == 200);
    place.bring_online(&spread(&[&server], 0), &[]);
    let connect = || TcpStream::connect(&place.addr).unwrap();
    let (old, mut waiting) = (connect(), Client::connect(&place.addr));
    assert_eq!(waiting.text(&["SET", "k", "new"]), "OK");
    daemon.signal(Signal::STOP);
    sleep(DELAY);
    let left = [old, connect()].map(|it| send_and_close(it, "SELECT 0; SET k old"));
    waiting.send(&["INCR", "n"]);
    sleep(DELAY);
    daemon.signal(Signal::CONT);
    assert_eq!(left.map(dropped), [1, 1]);
    assert_eq!(
        [waiting.read().text(), waiting.text(&["GET", "k"])],
        ["1", "new"]
    );
}
