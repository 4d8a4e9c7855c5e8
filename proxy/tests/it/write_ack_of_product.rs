//! `proxy_write_ack` as the dashboard sets it for the whole product, while clients write.

use std::thread;
use std::time::Duration;

use codis_bed::process::Signal;
use codis_core::units::TimeSpan;
use codis_proxy::Settings;

use super::harness::{Fixture, Text, wait_for};
use super::http::put;
use super::write_acks::{LONG, MISSING, acked, group, metric, quiet, writers};

fn set(fixture: &Fixture, replicas: &str) -> String {
    let path = format!("/api/proxy/write-ack/{}/{replicas}", fixture.xauth());
    put(fixture, &path, b"").text()
}

fn replicas(fixture: &Fixture) -> f64 {
    metric(fixture, "codis_proxy_write_ack_replicas")
}

fn confirmed(fixture: &Fixture) -> f64 {
    metric(fixture, "codis_proxy_write_ack_confirmed_total")
}

#[codis_bed::test]
fn writes_begin_and_cease_to_wait_without_an_error() {
    let (master, _replicas) = group(2);
    let fixture = Fixture::online(acked(0, LONG), &[&master]);
    let writers = writers(&fixture, 4);
    for needed in ["1", "2", "0", "2", "1", "0", "1"] {
        let before = confirmed(&fixture);
        assert_eq!(set(&fixture, needed), "\"OK\"");
        if needed == "0" {
            thread::sleep(Duration::from_millis(100));
        } else {
            wait_for("writes are confirmed by replicas", || {
                confirmed(&fixture) > before + 100.0
            });
        }
    }
    assert!(writers.stop().concat().len() > 300);
    for failures in ["write_ack_failures", "writes_unknown"] {
        let failed = metric(&fixture, &format!("codis_proxy_{failures}_total"));
        assert_eq!(failed, 0.0, "{failures}");
    }
}

#[codis_bed::test]
fn a_write_that_waits_is_answered_when_it_need_not_any_more() {
    let (master, servers) = group(1);
    let fixture = Fixture::online(acked(0, LONG), &[&master]);
    let mut client = fixture.client();
    assert_eq!(client.text(&["SET", "k", "old"]), "OK");
    assert_eq!(set(&fixture, "1"), "\"OK\"");
    wait_for("writes wait", || {
        assert_eq!(client.text(&["SET", "k", "old"]), "OK");
        confirmed(&fixture) > 0.0
    });
    servers[0].signal(Signal::STOP);
    client.send(&["SET", "k", "new"]);
    assert!(quiet(&mut client));
    assert_eq!(set(&fixture, "0"), "\"OK\"");
    assert_eq!(client.read().text(), "OK");
    assert_eq!(client.text(&["GET", "k"]), "new");
    servers[0].signal(Signal::CONT);
}

/// What one proxy has in its own settings is the least that counts there.
#[codis_bed::test]
fn the_higher_number_counts_and_nonsense_is_refused() {
    let (master, _replicas) = group(1);
    let fixture = Fixture::online(acked(2, 300), &[&master]);
    assert_eq!(set(&fixture, "1"), "\"OK\"");
    assert_eq!(replicas(&fixture), 2.0);
    let told = fixture.client().text(&["SET", "k", "v"]);
    assert!(told.starts_with(&format!("{MISSING}2 replicas")), "{told}");
    assert_eq!(set(&fixture, "3"), "\"OK\"");
    assert_eq!(replicas(&fixture), 3.0);
    for wrong in ["-1", "256", "one"] {
        assert!(set(&fixture, wrong).contains("Cause"), "{wrong}");
    }
    assert_eq!(replicas(&fixture), 3.0);

    let settings = Settings {
        backend_recv_timeout: TimeSpan::from_millis(300),
        ..acked(0, 300)
    };
    let fixture = Fixture::online(settings, &[&master]);
    assert!(set(&fixture, "1").contains("less than backend_recv_timeout"));
    assert_eq!(replicas(&fixture), 0.0);
}

/// A dashboard that came first is newer than the file of routes that a proxy starts from.
#[codis_bed::test]
fn routes_from_a_file_do_not_replace_what_a_dashboard_has_set() {
    let (master, _replicas) = group(1);
    let fixture = Fixture::online(acked(0, LONG), &[&master]);
    let control = &fixture.proxy().control;
    let old = control.snapshot();
    assert_eq!(set(&fixture, "1"), "\"OK\"");
    assert!(!fixture.runtime.block_on(control.restore(&old)).unwrap());
    assert_eq!(replicas(&fixture), 1.0);
}
