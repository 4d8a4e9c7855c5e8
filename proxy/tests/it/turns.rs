//! Clients that share one link to a busy server. The simulation in `flow` tests the delays.

use std::io::copy;
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, mpsc};
use std::thread::{sleep, spawn};
use std::time::{Duration, Instant};

use codis_bed::process::Signal;
use codis_core::units::ByteSize;
use codis_proxy::LinkMetrics;
use codis_proxy::Settings;
use socket2::{SockFilter, SockRef};

use crate::harness::{Client, Fixture, Server, Text, key_on, patient, slot, spread, wait_for};

/// Longer than a proxy waits for a client that has closed.
const DELAY: Duration = Duration::from_millis(900);
/// Takes about a millisecond, and counts its runs.
const SLOW: [&str; 4] = [
    "EVAL",
    "for i = 1, 2e5 do end return redis.call('INCR', KEYS[1])",
    "1",
    "runs",
];

/// Starts a proxy with one worker, so that all clients share its links.
fn start(config: Settings, servers: &[&Server]) -> Fixture {
    let fixture = Fixture::with_workers(config, 1);
    fixture.fill(&spread(servers, 0)).unwrap();
    fixture.put("start").unwrap();
    // On a busy machine, one exchange may show a long round trip, which widens the window.
    let mut client = fixture.client();
    (0..20).for_each(|_| drop(client.run(&["EXISTS", &key_on(0, 2, 0)])));
    fixture
}

/// Sends a pipeline on a new connection, and returns when the proxy has read it.
fn sent(fixture: &Fixture, words: &[&str], count: usize) -> Client {
    let (before, mut client, mut raw) = (fixture.stats().ops.total, fixture.client(), Vec::new());
    codis_core::resp::encode_command(&mut raw, words);
    client.send_raw(&raw.repeat(count));
    wait_for("it is read", || {
        (fixture.stats().ops.total - before) as usize >= count
    });
    client
}

/// Sends a request together with the end of the stream, however busy the machine is.
fn sent_and_closed(fixture: &Fixture, words: &[&str]) -> Client {
    let mut client = fixture.client();
    SockRef::from(&client.stream).set_tcp_cork(true).unwrap();
    client.send(words);
    client.stream.shutdown(Shutdown::Write).unwrap();
    client
}

/// Freezes a server, and waits until the proxy sends it nothing more.
fn stall(fixture: &Fixture, server: &Server) -> Client {
    server.signal(Signal::STOP);
    let client = sent(fixture, &["GET", &key_on(0, 2, 0)], 1);
    wait_for("the link is silent", || {
        let links = fixture.proxy().control.shared.ports[0].links();
        links.iter().any(|link| link.failure().is_some())
    });
    client
}

#[codis_bed::test]
fn a_neighbour_overtakes_a_batch_unless_the_window_is_off() {
    for has_window in [true, false] {
        let (server, mut config) = (Server::start(&[]), patient());
        config.backend_window = has_window;
        let fixture = start(config, &[&server]);
        let _first = stall(&fixture, &server);
        let mut batch = sent(&fixture, &SLOW, 600);
        let mut neighbour = sent(&fixture, &["INCRBY", "runs", "0"], 1);
        server.signal(Signal::CONT);
        assert_eq!(neighbour.read().text() != "600", has_window);
        (1..=600).for_each(|run| assert_eq!(batch.read().text(), run.to_string()));
        let commands = server.client().text(&["INFO", "commandstats"]);
        assert_eq!(commands.contains("cmdstat_time"), has_window);
    }
}

#[codis_bed::test]
fn a_client_that_reconnects_does_not_overtake_its_own_write() {
    let server = Server::start(&[]);
    let fixture = start(patient(), &[&server]);
    for timeout in [0, 50, 100, 400] {
        server.signal(Signal::STOP);
        let mut batch = sent(&fixture, &SLOW, 300);
        // It is much heavier than the next write, which would therefore go first.
        let old = sent(&fixture, &["SET", "k", &"old".repeat(20_000)], 3);
        let mut other = sent(&fixture, &["SET", "other", "v"], 900);
        sleep(Duration::from_millis(timeout));
        drop(old);
        let mut new = sent(&fixture, &["SET", "k", "new"], 1);
        server.signal(Signal::CONT);
        (0..300).for_each(|_| drop(batch.read()));
        (0..900).for_each(|_| drop(other.read()));
        assert_eq!([new.read().text(), new.text(&["STRLEN", "k"])], ["OK", "3"]);
    }
}

#[codis_bed::test]
fn the_writes_of_a_client_that_closes_reach_the_server_before_those_of_its_next_connection() {
    let server = Server::start(&[]);
    // A server that is frozen just after a reply reads that connection first when it continues.
    let [second, first] = [(); 2].map(|()| start(patient(), &[&server]));
    server.signal(Signal::STOP);
    let mut old = first.client();
    SockRef::from(&old.stream).set_tcp_cork(true).unwrap();
    (0..100).for_each(|_| old.send(&SLOW));
    old.send(&["SET", "k", "old"]);
    old.stream.shutdown(Shutdown::Write).unwrap();
    wait_for("all of it is sent", || {
        let links = first.proxy().control.shared.ports[0].links();
        let has_all =
            |link: &Arc<LinkMetrics>| link.in_flight.get() > 100 && link.queued.get() == 0;
        links.iter().any(has_all)
    });
    let mut new = sent(&second, &["SET", "k", "new"], 1);
    server.signal(Signal::CONT);
    (1..=100).for_each(|run| assert_eq!(old.read().text(), run.to_string()));
    assert_eq!([old.read().text(), new.read().text()], ["OK", "OK"]);
    assert_eq!(new.text(&["GET", "k"]), "new");
}

/// Forwards one connection as a simple load balancer does. It passes a close on as a half-close,
/// and notices that its client has left only when a write fails.
fn balanced(fixture: &Fixture) -> Client {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let client = Client::connect(&listener.local_addr().unwrap().to_string());
    let (near, far) = (listener.accept().unwrap().0, fixture.client().stream);
    for pair in [[&near, &far], [&far, &near]] {
        let [mut from, mut to] = pair.map(|stream| stream.try_clone().unwrap());
        spawn(move || copy(&mut from, &mut to).and_then(|_| to.shutdown(Shutdown::Write)));
    }
    client
}

#[codis_bed::test]
fn after_a_late_close_the_waiting_writes_run_only_for_a_client_that_still_reads() {
    for (is_balanced, still_reads) in [(false, false), (true, false), (false, true), (true, true)] {
        let server = Server::start(&[]);
        let fixture = start(patient(), &[&server]);
        let mut client = match is_balanced {
            true => balanced(&fixture),
            false => fixture.client(),
        };
        let (before, mut raw) = (fixture.stats().ops.total, Vec::new());
        codis_core::resp::encode_command(&mut raw, &["INCR", "runs"]);
        server.signal(Signal::STOP);
        client.send_raw(&raw.repeat(1000));
        wait_for("it is read", || fixture.stats().ops.total >= before + 1000);
        sleep(Duration::from_millis(60));
        client.stream.shutdown(Shutdown::Write).unwrap();
        let reader = still_reads.then_some(client);
        sleep(Duration::from_millis(20));
        server.signal(Signal::CONT);
        if let Some(mut client) = reader {
            (1..=1000).for_each(|run| assert_eq!(client.read().text(), run.to_string()));
        }
        wait_for("it has ended", || fixture.stats().sessions.alive == 0);
        let runs = fixture.client().text(&["GET", "runs"]);
        assert_eq!(runs == "1000", still_reads, "{runs} {is_balanced}");
    }
}

#[codis_bed::test]
fn the_end_of_a_long_batch_is_dropped_when_its_client_gives_up() {
    let server = Server::start(&[]);
    let fixture = start(patient(), &[&server]);
    let mut batch = sent(&fixture, &SLOW, 9000);
    batch.send(&["SET", "k", "old"]);
    (0..100).for_each(|_| drop(batch.read()));
    sleep(Duration::from_millis(50));
    drop(batch);
    wait_for("it has ended", || fixture.stats().sessions.alive == 0);
    assert_eq!(fixture.client().text(&["GET", "k"]), "(nil)");
    let runs: usize = fixture.client().text(&["GET", "runs"]).parse().unwrap();
    assert!(runs < 9000, "{runs}");
}

#[codis_bed::test]
fn a_job_that_closes_while_it_streams_leaves_its_backlog_only_if_it_still_wants_it() {
    for end in ["killed", "half-closed", "QUIT"] {
        let server = Server::start(&[]);
        let fixture = start(patient(), &[&server]);
        let before = fixture.stats().ops.total;
        let (mut job, began, mut count) = (sent(&fixture, &SLOW, 2000), Instant::now(), 2000);
        while began.elapsed() < Duration::from_millis(400) || count < 2300 {
            job.read();
            job.send(&SLOW);
            count += 1;
        }
        job.send(&["SET", "k", "old"]);
        if end == "half-closed" {
            job.stream.shutdown(Shutdown::Write).unwrap();
            (1..2000).for_each(|_| drop(job.read()));
            let last = [job.read().text(), job.read().text()];
            assert_eq!(last, [&count.to_string(), "OK"]);
        } else if end == "QUIT" {
            job.send(&["QUIT"]);
            wait_for("it is read", || {
                fixture.stats().ops.total >= before + count + 2
            });
        }
        drop(job);
        wait_for("it has ended", || fixture.stats().sessions.alive == 0);
        // Neither request overtakes a write that is still to run.
        let mut next = fixture.client();
        let runs: u64 = next.text(&["GET", "runs"]).parse().unwrap();
        let has_all = [runs == count, next.text(&["GET", "k"]) == "old"];
        assert_eq!(has_all, [end != "killed"; 2], "{end}: {runs} of {count}");
    }
}

#[codis_bed::test]
fn a_burst_is_dropped_at_its_close_only_if_it_is_slow_and_its_client_has_received_replies() {
    const CHEAP: [&str; 2] = ["INCR", "runs"];
    for (earlier, words) in [(40, &SLOW[..]), (3, &SLOW), (40, &CHEAP)] {
        let server = Server::start(&[]);
        let fixture = start(patient(), &[&server]);
        let mut job = fixture.client();
        (0..earlier).for_each(|_| drop(job.run(words)));
        sleep(Duration::from_millis(50));
        let mut raw = Vec::new();
        codis_core::resp::encode_command(&mut raw, words);
        // The requests and the close arrive together, however busy the machine is.
        SockRef::from(&job.stream).set_tcp_cork(true).unwrap();
        job.send_raw(&raw.repeat(600));
        drop(job);
        wait_for("it has ended", || fixture.stats().sessions.alive == 0);
        let runs: u64 = fixture.client().text(&["GET", "runs"]).parse().unwrap();
        let is_dropped = earlier == 40 && words == SLOW;
        assert_eq!(runs < earlier + 600, is_dropped, "{earlier}: {runs}");
    }
}

#[codis_bed::test]
fn a_write_that_waits_for_another_link_delays_no_read_of_another_client() {
    let server = Server::start(&[]);
    let fixture = start(patient(), &[&server]);
    let [mut writer, mut reader] = [(); 2].map(|()| fixture.client());
    for client in [&mut writer, &mut reader] {
        client.run(&["HELLO", "3"]);
        client.run(&["GET", "runs"]);
    }
    let (before, mut job) = (fixture.stats().ops.total, fixture.client());
    job.send(&["CLIENT", "REPLY", "OFF"]);
    (0..4000).for_each(|_| job.send(&SLOW));
    wait_for("it is read", || fixture.stats().ops.total > before + 4000);
    drop(job);
    sleep(Duration::from_millis(500));
    writer.send(&["INCRBY", "runs", "0"]);
    wait_for("it is read", || fixture.stats().ops.total > before + 4001);
    assert_ne!(reader.text(&["GET", "runs"]), "4000");
    assert_eq!(writer.read().text(), "4000");
}

#[codis_bed::test]
fn a_pipeline_of_calls_runs_in_order_at_a_server_that_has_lost_the_script() {
    let server = Server::start(&[]);
    let fixture = start(patient(), &[&server]);
    let text = "return redis.call('INCR', KEYS[1])";
    let name = fixture.client().text(&["SCRIPT", "LOAD", text]);
    for round in 0..3 {
        server.run(&["SCRIPT", "FLUSH"]);
        let mut client = sent(&fixture, &["EVALSHA", &name, "1", "n"], 500);
        (1..=500).for_each(|n| assert_eq!(client.read().text(), (500 * round + n).to_string()));
    }
}

#[codis_bed::test]
fn a_write_on_another_link_does_not_overtake_one_that_was_sent_and_closed_long_before() {
    let server = Server::start(&[]);
    let fixture = start(patient(), &[&server]);
    let mut other = fixture.client();
    other.run(&["HELLO", "3"]);
    other.run(&["GET", "l"]);
    let _first = stall(&fixture, &server);
    let mut old = sent_and_closed(&fixture, &["RPUSH", "l", "old"]);
    sleep(DELAY);
    let before = fixture.stats().ops.total;
    other.send(&["RPUSH", "l", "new"]);
    wait_for("it is read", || fixture.stats().ops.total > before);
    server.signal(Signal::CONT);
    assert_eq!([old.read().text(), other.read().text()], ["1", "2"]);
}

#[codis_bed::test]
fn clients_that_give_up_free_their_places_and_leave_no_work_for_the_next_master() {
    let [frozen, healthy, next] = [(); 3].map(|()| Server::start(&[]));
    let settings = Settings {
        proxy_max_clients: 12,
        ..patient()
    };
    let (fixture, key) = (start(settings, &[&frozen, &healthy]), key_on(0, 2, 0));
    frozen.signal(Signal::STOP);
    for words in [
        &["STRLEN", &key][..],
        &["KEYS", "*"],
        &["MGET", &key, "b"],
        &["INCR", &key],
    ] {
        let _clients = [(); 6].map(|()| sent(&fixture, words, 1));
        sleep(Duration::from_millis(100));
    }
    assert_eq!(fixture.client().text(&["INCR", &key_on(1, 2, 0)]), "1");
    sleep(DELAY);
    fixture.fill(&spread(&[&next, &healthy], 1)).unwrap();
    wait_for("all have ended", || fixture.stats().sessions.alive == 0);
    let commands = next.client().text(&["INFO", "commandstats"]);
    for name in ["strlen", "keys", "scan", "get", "incr"] {
        assert!(!commands.contains(&format!("{name}:")), "{commands}");
    }
}

#[codis_bed::test]
fn a_write_that_is_sent_and_closed_at_once_runs_only_at_a_busy_master_and_within_the_hold() {
    for (is_replaced, hold_bytes, list) in
        [(false, 1000, "0 1 2"), (false, 40, "0 1"), (true, 1000, "")]
    {
        let [busy, next] = [(); 2].map(|()| Server::start(&[]));
        let settings = Settings {
            ha_hold_bytes: ByteSize::from_bytes(hold_bytes),
            ..patient()
        };
        let fixture = start(settings, &[&busy]);
        let _first = stall(&fixture, &busy);
        for value in ["0", "1", "2"] {
            let before = fixture.stats().ops.total;
            sent_and_closed(&fixture, &["RPUSH", "l", value]);
            wait_for("it is read", || fixture.stats().ops.total > before);
        }
        let mut reader = sent_and_closed(&fixture, &["LRANGE", "l", "0", "-1"]);
        sleep(DELAY);
        if is_replaced {
            // Only the slot of the list leaves, so the busy server stays a master.
            fixture.route("l", 2, &next, 1, false);
        }
        busy.signal(Signal::CONT);
        assert_eq!(reader.read().text(), list);
    }
}

#[codis_bed::test]
fn a_read_that_closes_the_link_is_repeated_without_the_requests_of_others() {
    isolates_a_read(
        "client-output-buffer-limit",
        "normal 1mb 0 0",
        "normal 0 0 0",
    );
    isolates_a_read("maxmemory-clients", "1mb", "0");
}

fn isolates_a_read(setting: &str, limited: &str, unlimited: &str) {
    let server = Server::start(&[]);
    // `maxmemory-clients` does not count what fits into the socket.
    server.run(&["SETRANGE", "big", "16000000", "x"]);
    server.run(&["CONFIG", "SET", setting, limited]);
    let fixture = start(patient(), &[&server]);
    for round in 0..2 {
        server.signal(Signal::STOP);
        let mut culprit = sent(&fixture, &["GET", "big"], 1);
        // The first attempt is unsuspected, so only a stall keeps the writes away from it.
        let bystander = (round == 0).then(|| stall(&fixture, &server));
        let mut writer = sent(&fixture, &["INCR", "n"], 10);
        server.signal(Signal::CONT);
        assert!(culprit.read().text().contains(setting));
        assert!(bystander.is_none_or(|mut client| client.read().text() == "(nil)"));
        (1..=10).for_each(|n| assert_eq!(writer.read().text(), (10 * round + n).to_string()));
    }
    server.run(&["CONFIG", "SET", setting, unlimited]);
    assert_eq!(fixture.client().text(&["GET", "big"]).len(), 16_000_001);
}

#[codis_bed::test]
fn a_link_is_replaced_if_only_new_connections_work_but_survives_a_partition() {
    /// A socket filter that accepts no byte of any packet.
    const DROP_ALL: [SockFilter; 1] = [SockFilter::new(6, 0, 0, 0)];
    let (server, listener) = (
        Server::start(&[]),
        TcpListener::bind("127.0.0.1:0").unwrap(),
    );
    let (addr, target) = (listener.local_addr().unwrap().to_string(), server.addr());
    let ((sender, links), gate) = (mpsc::channel(), listener.try_clone().unwrap());
    spawn(move || {
        for near in listener.incoming().flatten() {
            let Ok(far) = TcpStream::connect(&target) else {
                return;
            };
            for pair in [[&near, &far], [&far, &near]] {
                let [mut from, mut to] = pair.map(|stream| stream.try_clone().unwrap());
                spawn(move || copy(&mut from, &mut to));
            }
            let _ = sender.send(near);
        }
    });
    let settings = Settings {
        backend_recv_timeout: codis_core::units::TimeSpan::from_secs(0),
        ..patient()
    };
    let fixture = Fixture::serving(
        settings,
        &Vec::from_iter((0..1024).map(|id| slot(id, 1, &addr, 0))),
    );
    let mut client = fixture.client();
    assert_eq!(client.text(&["INCR", "n"]), "1");
    let mut watcher = fixture.client();
    assert_eq!(watcher.text(&["WATCH", "w"]), "OK");
    let links = Vec::from_iter(links.iter().take(1).chain(links.try_iter()));
    let all = || {
        links
            .iter()
            .map(SockRef::from)
            .chain([SockRef::from(&gate)])
    };

    all().for_each(|socket| socket.attach_filter(&DROP_ALL).unwrap());
    client.send(&["INCR", "n"]);
    sleep(Duration::from_secs(4));
    all().for_each(|socket| socket.detach_filter().unwrap());
    assert_eq!(client.read().text(), "2");

    all()
        .take(links.len())
        .for_each(|socket| socket.attach_filter(&DROP_ALL).unwrap());
    watcher.send_raw(b"MULTI\r\nINCR w\r\nEXEC\r\n");
    assert_eq!(client.text(&["GET", "n"]), "2");
    let [.., exec] = [(); 3].map(|()| watcher.read().text());
    assert!(exec.contains("firewall"), "{exec}");
}
