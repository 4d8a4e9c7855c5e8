//! How long requests wait while a master is being replaced.

use std::time::Duration;

use codis_core::model;

use super::harness::{Client, Fixture, Server, Text, patient, settings, spread, wait_for};
use super::http::get;
use super::locks::metric;
use super::sentinels::Sentinel;

fn hold_is(fixture: &Fixture, seconds: &str) -> bool {
    let line = format!("\ncodis_proxy_hold_seconds {seconds}\n");
    get(fixture, "/metrics").text().contains(&line)
}

/// Sentinels that wait for 2 s before they do anything have replaced a master after 7 s at the
/// latest.
#[codis_bed::test]
fn a_request_waits_for_as_long_as_the_sentinels_of_the_product_need() {
    let mut server = Server::start(&[]);
    let sentinel = Sentinel::start("codis-demo-1", &server);
    let fixture = Fixture::online(settings(), &[&server]);
    assert!(hold_is(&fixture, "3.0"), "nobody replaces a master");
    let named = model::Sentinel {
        servers: vec![sentinel.addr()],
        out_of_sync: false,
    };
    fixture.put_body("sentinels", &named).unwrap();
    wait_for("the sentinel is asked", || hold_is(&fixture, "7.0"));
    let mut client = fixture.client();
    assert_eq!(client.text(&["SET", "k", "v"]), "OK");
    server.kill();
    client.send(&["SET", "k", "held"]);
    assert!(client.is_silent_for(Duration::from_millis(3500)));
    let again = Server::start_at(server.port, &[]);
    assert_eq!(client.read().text(), "OK");
    drop(again);
    fixture
        .put_body("sentinels", &model::Sentinel::default())
        .unwrap();
    assert!(hold_is(&fixture, "3.0"));
}

/// A dashboard sets down-after just after `SENTINEL MONITOR`.
#[codis_bed::test]
fn a_new_down_after_is_read_again_before_the_next_regular_poll() {
    let server = Server::start(&[]);
    let sentinel = Sentinel::start("codis-demo-1", &server);
    let fixture = Fixture::online(settings(), &[&server]);
    let named = model::Sentinel {
        servers: vec![sentinel.addr()],
        out_of_sync: false,
    };
    fixture.put_body("sentinels", &named).unwrap();
    wait_for("the sentinel is asked", || hold_is(&fixture, "7.0"));
    let began = std::time::Instant::now();
    let set = "SENTINEL SET codis-demo-1 down-after-milliseconds 3000".split(' ');
    let reply = Client::connect(&sentinel.addr()).text(&set.collect::<Vec<_>>());
    assert_eq!(reply, "OK");
    wait_for("it is asked again", || hold_is(&fixture, "8.0"));
    assert!(began.elapsed() < Duration::from_secs(9));
}

const VALUE: usize = 64 * 1024;

/// A proxy without its server, for which as much waits as may, and the client that it came from.
fn full(server: &mut Server) -> (Fixture, Client) {
    const LIMIT: usize = 1024 * 1024;
    let mut with = patient();
    with.ha_hold_bytes = codis_core::units::ByteSize::from_mib(1);
    let fixture = Fixture::online(with, &[server]);
    let mut client = fixture.client();
    assert_eq!(client.text(&["SET", "k", "v"]), "OK");
    server.kill();
    wait_for("it is missed", || metric(&fixture, "backend_links") == 0);
    for _ in 0..LIMIT / VALUE {
        client.send(&["SET", "k", &"x".repeat(VALUE)]);
    }
    wait_for("the limit is reached", || {
        metric(&fixture, "held_bytes") >= LIMIT as u64
    });
    (fixture, client)
}

/// One more client, which uses a connection that was never made.
fn late(fixture: &Fixture) -> Client {
    let mut client = fixture.client();
    assert_eq!(client.text(&["SELECT", "1"]), "OK");
    client.send(&["SET", "k", "late"]);
    assert!(client.is_silent_for(Duration::from_millis(300)));
    client
}

#[codis_bed::test]
fn a_client_that_found_no_room_goes_on_when_the_server_is_back() {
    let mut server = Server::start(&[]);
    let (fixture, mut first) = full(&mut server);
    let mut late = late(&fixture);
    let _again = Server::start_at(server.port, &[]);
    assert_eq!(late.read().text(), "OK");
    assert_eq!(first.read().text(), "OK");
}

#[codis_bed::test]
fn a_client_that_found_no_room_goes_on_with_the_next_master() {
    let (mut server, next) = (Server::start(&[]), Server::start(&[]));
    let (fixture, mut first) = full(&mut server);
    let mut late = late(&fixture);
    fixture.fill(&spread(&[&next], 2)).unwrap();
    assert_eq!(late.read().text(), "OK");
    assert_eq!(first.read().text(), "OK");
}

/// Clients that would take more memory than all may have wait to be read, and get no error.
#[codis_bed::test]
fn the_memory_of_waiting_requests_is_bounded() {
    const LIMIT: u64 = 1024 * 1024;
    const CLIENTS: usize = 16;
    const EACH: usize = 16;
    let mut server = Server::start(&[]);
    let mut with = patient();
    with.ha_hold_bytes = codis_core::units::ByteSize::from_mib(1);
    let fixture = Fixture::online(with, &[&server]);
    let mut clients: Vec<_> = (0..CLIENTS).map(|_| fixture.client()).collect();
    assert_eq!(clients[0].text(&["SET", "k", "v"]), "OK");
    server.kill();
    wait_for("it is missed", || metric(&fixture, "backend_links") == 0);
    let value = "x".repeat(VALUE);
    let again = std::thread::scope(|scope| {
        for client in &mut clients {
            let value = &value;
            scope.spawn(move || {
                for _ in 0..EACH {
                    client.send(&["SET", "k", value]);
                }
            });
        }
        wait_for("the limit is reached", || {
            metric(&fixture, "held_bytes") >= LIMIT
        });
        std::thread::sleep(Duration::from_millis(300));
        let held = metric(&fixture, "held_bytes");
        assert!(held < LIMIT + (CLIENTS * VALUE) as u64 * 2, "{held}");
        let again = Server::start_at(server.port, &[]);
        wait_for("all is sent", || metric(&fixture, "held_bytes") == 0);
        again
    });
    for client in &mut clients {
        for _ in 0..EACH {
            assert_eq!(client.read().text(), "OK");
        }
    }
    drop(again);
}
