//! `/ready` while leases or masters are missing, and reads that block a master.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use codis_bed::double::Double;
use codis_bed::process::Signal;

use super::harness::{Fixture, Server, Text, elected, patient, settings, spread, wait_for};
use super::http::get;
use super::leases::{follow, sentinels};

fn says(fixture: &Fixture, path: &str, status: u16, text: &str) -> bool {
    let answer = get(fixture, path);
    answer.status == status && answer.text().contains(text)
}

#[codis_bed::test]
fn without_a_lease_only_reads_are_ready() {
    let server = Server::start(&[]);
    let sentinels = sentinels(&server, 0);
    let fixture = Fixture::online(settings(), &[&server]);
    follow(&fixture, &sentinels, "held");
    sentinels[1..].iter().for_each(|it| it.signal(Signal::STOP));
    wait_for("it is not ready", || {
        says(
            &fixture,
            "/ready",
            503,
            "no lease: the proxy reaches 1 of 3",
        )
    });
    assert!(says(&fixture, "/ready/reads", 200, "writes fail: group 1"));
    assert_eq!(fixture.stats().problems[0].reason, "no-lease");
    sentinels[1..].iter().for_each(|it| it.signal(Signal::CONT));
    wait_for("it is ready", || says(&fixture, "/ready", 200, "ready"));
}

#[codis_bed::test]
fn an_idle_proxy_is_not_ready_while_only_the_sentinels_reach_a_master() {
    let server = Server::start(&[]);
    let (sentinels, front) = (sentinels(&server, 0), Double::before(&server));
    let mut slots = spread(&[&server], 0);
    for slot in &mut slots {
        slot.backend_addr.clone_from(&front.addr);
    }
    let fixture = Fixture::serving(settings(), &slots);
    follow(&fixture, &sentinels, "held");
    front.knobs().hang.store(true, Ordering::Relaxed);
    wait_for("it is not ready", || {
        says(&fixture, "/ready/reads", 503, "the sentinels see it as up")
    });
    assert!(says(&fixture, "/ready", 503, &front.addr));
    front.knobs().hang.store(false, Ordering::Relaxed);
    wait_for("it is ready", || says(&fixture, "/ready", 200, "ready"));
}

#[codis_bed::test]
fn a_group_that_is_down_for_all_is_reported_and_the_proxy_stays_ready() {
    let mut server = Server::start(&[]);
    let sentinels = sentinels(&server, 0);
    let fixture = Fixture::online(settings(), &[&server]);
    follow(&fixture, &sentinels, "held");
    server.kill();
    let killed = Instant::now();
    wait_for("the sentinels have tried a failover", || {
        let answer = get(&fixture, "/ready");
        assert_eq!(answer.status, 200, "{}", answer.text());
        answer.text().contains("see it as down") && killed.elapsed() > Duration::from_secs(5)
    });
}

#[codis_bed::test]
fn a_proxy_that_refuses_new_clients_is_not_ready() {
    let server = Server::start(&[]);
    let mut settings = settings();
    settings.proxy_max_clients = 1;
    let fixture = Fixture::online(settings, &[&server]);
    let client = fixture.client();
    wait_for("it is full", || {
        says(&fixture, "/ready", 503, "proxy_max_clients")
    });
    drop(client);
    wait_for("it has room", || says(&fixture, "/ready", 200, "ready"));
}

#[codis_bed::test]
fn a_full_master_is_reported() {
    let server = Server::start(&["--maxmemory", "1"]);
    let fixture = Fixture::online(settings(), &[&server]);
    let mut client = fixture.client();
    wait_for("the refusal is reported", || {
        assert!(client.text(&["SET", "k", "v"]).starts_with("-OOM"));
        says(&fixture, "/ready", 200, "is at maxmemory")
    });
}

#[codis_bed::test]
fn a_read_that_blocks_its_master_is_not_sent_to_the_next_one() {
    let (old, new) = (Server::start(&[]), Server::start(&[]));
    new.run(&["SET", "k", "new"]);
    let fixture = Fixture::online(patient(), &[&old]);
    let mut client = fixture.client();
    client.text(&["GET", "k"]);
    let mut batch = Vec::new();
    let slow = ["EVAL_RO", "while true do end", "1", "k"];
    for words in [&slow[..], &["GET", "k"]] {
        codis_core::resp::encode_command(&mut batch, words);
    }
    client.send_raw(&batch);
    assert!(client.is_silent_for(Duration::from_millis(700)));
    fixture.proxy().control.adopt(elected(1, 1, &new.addr()));
    let reply = client.read().text();
    assert!(reply.contains("the read was not retried"), "{reply}");
    assert_eq!(client.read().text(), "new", "the read behind it is served");
    assert!(!new.run(&["INFO", "commandstats"]).text().contains("eval"));
}

/// A stopped server's receive buffer is too small for the request, so its host does not acknowledge
/// all of it, like one that is lost.
#[codis_bed::test]
fn a_read_that_has_not_reached_its_master_is_sent_to_the_next_one() {
    let (old, new) = (Server::start(&[]), Server::start(&[]));
    let fixture = Fixture::online(patient(), &[&old]);
    let mut client = fixture.client();
    client.text(&["GET", "k"]);
    old.signal(Signal::STOP);
    let (mut request, padding) = (Vec::new(), "x".repeat(600_000));
    let words = ["EVAL_RO", "return 'served'", "1", "k", &padding];
    codis_core::resp::encode_command(&mut request, &words);
    client.send_raw(&request);
    assert!(client.is_silent_for(Duration::from_millis(700)));
    fixture.proxy().control.adopt(elected(1, 1, &new.addr()));
    assert_eq!(client.read().text(), "served");
}
