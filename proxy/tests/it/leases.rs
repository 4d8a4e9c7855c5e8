//! Writes need the leave of the sentinels.

use std::time::{Duration, Instant};

use codis_bed::process::Signal;
use codis_bed::product::LEASE;
use codis_core::model;
use codis_core::units::TimeSpan;

use super::harness::{Client, Fixture, Server, Text, patient, settings, slot, wait_for};
use super::sentinels::Sentinel;

const NAME: &str = "codis-demo-1";

/// Three sentinels that know each other and `replicas` of the master.
pub(crate) fn sentinels(master: &Server, replicas: usize) -> Vec<Sentinel> {
    sentinels_with(master, replicas, LEASE)
}

/// The same with the product's default lease, for tests that wait until a lease ends.
pub(crate) fn sentinels_with_short_lease(master: &Server) -> Vec<Sentinel> {
    sentinels_with(master, 0, Duration::from_millis(500))
}

fn sentinels_with(master: &Server, replicas: usize, lease: Duration) -> Vec<Sentinel> {
    let lease = format!("sentinel lease-milliseconds {NAME} {}", lease.as_millis());
    let sentinels: Vec<_> = (0..3)
        .map(|_| Sentinel::start_ours(NAME, master, &lease))
        .collect();
    let known = format!("slaves={replicas},sentinels=3");
    wait_for("sentinels know each other", || {
        sentinels.iter().all(|sentinel| {
            std::net::TcpStream::connect(sentinel.addr()).is_ok()
                && Client::connect(&sentinel.addr())
                    .text(&["INFO", "sentinel"])
                    .contains(&known)
        })
    });
    sentinels
}

pub(crate) fn follow(fixture: &Fixture, sentinels: &[Sentinel], lease: &str) {
    let body = model::Sentinel {
        servers: sentinels.iter().map(Sentinel::addr).collect(),
        out_of_sync: false,
    };
    fixture.put_body("sentinels", &body).unwrap();
    wait_for("the sentinels have answered", || lease_is(fixture, lease));
}

fn lease_is(fixture: &Fixture, word: &str) -> bool {
    let leases = fixture.stats().sentinels.leases;
    let known = leases.get("1").map(String::as_str);
    known == Some(word) || known.is_none() && word == "off"
}

#[codis_bed::test]
fn without_a_majority_reads_go_on_and_writes_wait_and_fail() {
    let server = Server::start(&[]);
    let sentinels = sentinels_with_short_lease(&server);
    let mut settings = settings();
    settings.ha_hold = TimeSpan::from_secs(8).into();
    let fixture = Fixture::online(settings, &[&server]);
    follow(&fixture, &sentinels, "held");
    let (mut writer, mut reader) = (fixture.client(), fixture.client());
    assert_eq!(writer.text(&["SET", "k", "1"]), "OK");
    for sentinel in &sentinels[1..] {
        sentinel.signal(Signal::STOP);
    }
    wait_for("the lease ends", || lease_is(&fixture, "lost"));
    writer.send(&["SET", "k", "2"]);
    writer.send(&["GET", "k"]);
    assert_eq!(reader.text(&["GET", "k"]), "1");
    assert!(writer.is_silent_for(Duration::from_millis(300)));
    assert!(writer.read().text().contains("no lease"));
    assert_eq!(writer.read().text(), "1", "in the order of the requests");
    writer.send(&["SET", "k", "3"]);
    for sentinel in &sentinels[1..] {
        sentinel.signal(Signal::CONT);
    }
    assert_eq!(writer.read().text(), "OK");
    assert_eq!(reader.text(&["GET", "k"]), "3");
}

#[codis_bed::test]
fn a_write_that_waits_for_its_lease_survives_a_change_of_the_table() {
    let server = Server::start(&[]);
    let sentinels = sentinels_with_short_lease(&server);
    let mut settings = patient();
    // No probe of an idle link sends the write along.
    settings.backend_ping_period = TimeSpan::from_millis(0);
    let fixture = Fixture::online(settings, &[&server]);
    follow(&fixture, &sentinels, "held");
    let mut writer = fixture.client();
    assert_eq!(writer.text(&["SET", "k", "1"]), "OK");
    for sentinel in &sentinels[1..] {
        sentinel.signal(Signal::STOP);
    }
    wait_for("the lease ends", || lease_is(&fixture, "lost"));
    writer.send(&["SET", "k", "2"]);
    assert!(writer.is_silent_for(Duration::from_millis(100)));
    let mut other = slot(0, 1, &server.addr(), 0);
    other.locked = true;
    fixture.fill(&[other]).unwrap();
    for sentinel in &sentinels[1..] {
        sentinel.signal(Signal::CONT);
    }
    assert_eq!(writer.read().text(), "OK");
}

/// A live master is replaced by order. A client that writes continuously sees only a short pause.
#[codis_bed::test]
fn a_planned_failover_costs_no_write_and_no_error() {
    let (master, replica) = (Server::start(&[]), Server::start(&[]));
    replica.follow(&master);
    let sentinels = sentinels(&master, 1);
    let fixture = Fixture::online(settings(), &[&master]);
    follow(&fixture, &sentinels, "held");
    let mut client = fixture.client();
    let mut order = Client::connect(&sentinels[0].addr());
    let (mut count, mut longest) = (0, Duration::ZERO);
    let mut write = |client: &mut Client| {
        let began = Instant::now();
        count += 1;
        assert_eq!(client.text(&["INCR", "k"]), count.to_string());
        longest = longest.max(began.elapsed());
    };
    write(&mut client);
    let refused = |order: &mut Client| order.text(&["SENTINEL", "FAILOVER", NAME]) != "OK";
    wait_for("a failover is possible", || !refused(&mut order));
    wait_for("the replica is master", || {
        write(&mut client);
        fixture.stats().sentinels.masters.get("1") == Some(&replica.addr())
    });
    for _ in 0..100 {
        write(&mut client);
    }
    println!("the longest of {count} writes took {longest:?}");
    assert_eq!(replica.run(&["GET", "k"]).text(), count.to_string());
    wait_for("the old master follows", || {
        let state = master.run(&["INFO", "replication"]).text();
        state.contains("role:slave") && state.contains("master_link_status:up")
    });
    let syncs = replica.run(&["INFO", "stats"]).text();
    assert!(syncs.contains("sync_full:0"), "it copied everything again");
}

/// Closes the connections of a proxy to a server.
fn cut_off(server: &Server) {
    let of_proxy = |line: &&str| !line.contains("name=sentinel-") && !line.contains("cmd=client");
    let clients = server.run(&["CLIENT", "LIST"]).text();
    for line in clients.lines().filter(of_proxy) {
        let id = line.split(' ').find_map(|word| word.strip_prefix("id="));
        server.run(&["CLIENT", "KILL", "ID", id.unwrap()]);
    }
}

/// With this down-after a sentinel sends PING once a second.
#[codis_bed::test]
fn a_sentinel_looks_at_a_master_when_a_proxy_loses_its_connection() {
    let server = Server::start(&[]);
    let patient = format!("sentinel down-after-milliseconds {NAME} 30000");
    let sentinel = Sentinel::start_ours(NAME, &server, &patient);
    wait_for("the sentinel listens", || {
        std::net::TcpStream::connect(sentinel.addr()).is_ok()
    });
    let fixture = Fixture::online(settings(), &[&server]);
    follow(&fixture, std::slice::from_ref(&sentinel), "off");
    let (mut client, mut observer) = (fixture.client(), Client::connect(&sentinel.addr()));
    let mut since_pong = || -> u64 {
        let state = observer.text(&["SENTINEL", "MASTER", NAME]);
        let mut words = state.split(' ');
        words.find(|word| *word == "last-ok-ping-reply");
        words.next().unwrap().parse().unwrap()
    };
    wait_for("there is time between two PINGs", || since_pong() > 500);
    let mut young = 0;
    for _ in 0..20 {
        client.text(&["GET", "k"]);
        cut_off(&server);
        std::thread::sleep(Duration::from_millis(80));
        young += u32::from(since_pong() < 100);
    }
    assert!(young >= 12, "{young} of 20");
}
