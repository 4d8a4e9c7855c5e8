//! Blocking reads across groups, holds and failovers. `protocol` compares replies.

use std::collections::BTreeSet;
use std::time::Duration;

use codis_bed::process::{Signal, peer};
use codis_core::units::TimeSpan;
use codis_proxy::settings::Settings;

use super::harness::{Client, Fixture, Server, Text, free_port, key_on, patient, spread, wait_for};
use super::locks::metric;
use super::write_acks::{acked, group, quiet};

fn blocked_at(server: &Server, count: usize) {
    let line = format!("\nblocked_clients:{count}\r");
    wait_for(&line, || {
        server.run(&["INFO", "clients"]).text().contains(&line)
    });
}

fn blocked_in(fixture: &Fixture, count: u64) {
    wait_for("blocked clients", || {
        metric(fixture, "blocked_clients") == count
    });
}

fn send(fixture: &Fixture, line: &str) -> Client {
    let mut client = fixture.client();
    client.send(&line.split(' ').collect::<Vec<_>>());
    client
}

/// With one exclusive connection, all clients wait in the proxy.
fn both_ways() -> [Settings; 2] {
    [256, 1].map(|backend_max_exclusive| Settings {
        backend_max_exclusive,
        ..patient()
    })
}

#[test]
fn clients_of_two_proxies_are_served_in_the_order_of_waiting() {
    let server = Server::start(&[]);
    let proxies = [(); 2].map(|()| Fixture::online(patient(), &[&server]));
    let waiting = [0, 1, 2, 3].map(|n| {
        let mut client = send(&proxies[n % 2], "BLPOP q 0");
        client.send(&["ECHO", "behind"]);
        blocked_at(&server, n + 1);
        client
    });
    assert_eq!(
        proxies[0]
            .client()
            .text(&["RPUSH", "q", "0", "1", "2", "3"]),
        "4"
    );
    for (n, mut client) in waiting.into_iter().enumerate() {
        assert_eq!(client.read().text(), format!("q {n}"));
        assert_eq!(client.read().text(), "behind");
    }
}

#[test]
fn keys_on_two_groups_are_popped_one_at_a_time_in_their_order() {
    let servers = [Server::start(&[]), Server::start(&[])];
    let fixture = Fixture::online(patient(), &[&servers[0], &servers[1]]);
    let (a, b) = (key_on(0, 2, 0), key_on(1, 2, 0));
    let line = format!("BLPOP {a} {b} 0");
    let mut waiting: Vec<Client> = (0..20).map(|_| send(&fixture, &line)).collect();
    blocked_in(&fixture, 20);
    for n in 0..22 {
        servers[n % 2].run(&["RPUSH", [&a, &b][n % 2], &n.to_string()]);
    }
    let served: BTreeSet<String> = waiting.iter_mut().map(|it| it.read().text()).collect();
    assert_eq!(served.len(), 20);
    let mut client = fixture.client();
    let left = [&a, &b].map(|key| client.run(&["LLEN", key]).as_int().unwrap());
    assert_eq!(left[0] + left[1], 2);
    client.text(&["LPUSH", &a, "low"]);
    client.text(&["LPUSH", &b, "high"]);
    assert_eq!(client.text(&["BLPOP", &b, &a, "0"]), format!("{b} high"));
    assert!(
        client
            .text(&["BLMOVE", &a, &b, "LEFT", "LEFT", "0"])
            .starts_with("-CROSSSLOT")
    );
}

#[test]
fn an_entry_that_becomes_idle_is_claimed_without_a_write() {
    let Some(program) = peer("redis-8") else {
        return;
    };
    let servers = [(); 2].map(|()| Server::start_program(&program, free_port(), &[]));
    let fixture = Fixture::online(patient(), &servers.each_ref());
    let (a, b) = (key_on(0, 2, 0), key_on(1, 2, 0));
    let read = |options: &str| format!("XREADGROUP GROUP g {options} STREAMS {a} {b} > >");
    for line in [
        format!("XGROUP CREATE {a} g 0 MKSTREAM"),
        format!("XGROUP CREATE {b} g 0 MKSTREAM"),
        format!("XADD {b} 1-1 f v"),
        format!("XREADGROUP GROUP g dead STREAMS {b} >"),
    ] {
        assert!(send(&fixture, &line).read().as_error().is_none(), "{line}");
    }
    // Earlier clients of the same group, at each worker, cannot take the entry.
    let others = ["idle BLOCK 0", "patient BLOCK 0 CLAIM 900000"].repeat(4);
    let others = Vec::from_iter(others.into_iter().map(|it| send(&fixture, &read(it))));
    blocked_in(&fixture, others.len() as u64);
    servers[1].run(&["XCLAIM", &b, "g", "dead", "0", "1-1", "IDLE", "0"]);
    let claimed = send(&fixture, &read("heir BLOCK 0 CLAIM 400"))
        .read()
        .text();
    assert!(claimed.starts_with(&format!("{b} 1-1 f v")), "{claimed}");
}

#[test]
fn a_wait_continues_through_a_migration_and_skips_no_entry() {
    for settings in both_ways() {
        let servers = [Server::start(&[]), Server::start(&[])];
        let fixture = Fixture::online(settings, &[&servers[0]]);
        for server in &servers {
            server.run(&["XADD", "{t}s", "1-1", "old", "v"]);
        }
        let mut pop = send(&fixture, "BRPOP {t}q 0");
        let mut read = send(&fixture, "XREAD BLOCK 0 STREAMS {t}s $");
        blocked_in(&fixture, 2);
        fixture.route("t", 1, &servers[0], 0, true);
        assert!(
            servers[0]
                .run(&["INFO", "clients"])
                .text()
                .contains("\nblocked_clients:0\r")
        );
        servers[0].run(&["RPUSH", "{t}q", "stale"]);
        servers[1].run(&["XADD", "{t}s", "2-1", "new", "v"]);
        assert!(quiet(&mut pop));
        fixture.route("t", 2, &servers[1], 0, false);
        assert_eq!(read.read().text(), "{t}s 2-1 new v");
        fixture.client().text(&["RPUSH", "{t}q", "fresh"]);
        assert_eq!(pop.read().text(), "{t}q fresh");
    }
}

#[test]
fn a_wait_continues_at_the_successor_of_a_dead_or_frozen_master() {
    for (settings, signal) in both_ways()
        .into_iter()
        .flat_map(|it| [(it.clone(), Signal::KILL), (it, Signal::STOP)])
    {
        let servers = [Server::start(&[]), Server::start(&[])];
        let fixture = Fixture::online(settings, &[&servers[0]]);
        let mut client = send(&fixture, "BZPOPMIN z 0");
        blocked_in(&fixture, 1);
        servers[0].signal(signal);
        assert!(quiet(&mut client));
        fixture.fill(&spread(&[&servers[1]], 1)).unwrap();
        fixture.client().text(&["ZADD", "z", "1", "m"]);
        assert_eq!(client.read().text(), "z m 1");
    }
}

#[test]
fn no_element_is_lost_or_doubled_by_recalls_and_timeouts() {
    const ELEMENTS: usize = 300;
    for settings in both_ways() {
        let server = Server::start(&[]);
        let fixture = Fixture::online(settings, &[&server]);
        let consume = |(mut client, timeout): (Client, &str)| {
            let replies = std::iter::repeat_with(|| client.text(&["BLPOP", "q", timeout]));
            let elements = replies.filter(|it| it != "(nil array)");
            elements.take_while(|it| it != "q end").collect::<Vec<_>>()
        };
        let mut all: Vec<String> = std::thread::scope(|scope| {
            let clients = ["0", "0", "0.001"].map(|timeout| (fixture.client(), timeout));
            let consumers = clients.map(|it| scope.spawn(move || consume(it)));
            for n in 0..ELEMENTS {
                server.run(&["RPUSH", "q", &format!("{n:03}")]);
                if n % 5 == 0 {
                    fixture.route("q", 1, &server, 0, n % 10 == 0);
                }
            }
            server.run(&["RPUSH", "q", "end", "end", "end"]);
            consumers
                .into_iter()
                .flat_map(|it| it.join().unwrap())
                .collect()
        });
        all.sort();
        assert_eq!(
            all,
            (0..ELEMENTS)
                .map(|n| format!("q {n:03}"))
                .collect::<Vec<_>>()
        );
    }
}

#[test]
fn an_element_waits_for_replicas_and_returns_if_its_client_has_gone() {
    let (master, replicas) = group(1);
    let fixture = Fixture::online(acked(1, 20_000), &[&master]);
    let mut gone = send(&fixture, "BLPOP q 0");
    blocked_at(&master, 1);
    let mut stays = send(&fixture, "BLPOP q 0");
    blocked_at(&master, 2);
    replicas[0].signal(Signal::STOP);
    master.run(&["RPUSH", "q", "a", "b", "c"]);
    assert!(quiet(&mut gone) && quiet(&mut stays));
    drop(gone);
    assert!(quiet(&mut stays));
    replicas[0].signal(Signal::CONT);
    assert_eq!(stays.read().text(), "q b");
    wait_for("the element is back", || {
        master.run(&["LRANGE", "q", "0", "-1"]).text() == "a c"
    });
}

#[test]
fn blocked_clients_are_limited_but_exempt_from_timeouts() {
    for settings in both_ways() {
        let server = Server::start(&[]);
        let settings = Settings {
            proxy_max_blocked: 2,
            session_recv_timeout: TimeSpan::from_millis(1000),
            ..settings
        };
        let fixture = Fixture::online(settings, &[&server]);
        let [mut stays, gone] = [(); 2].map(|()| send(&fixture, "BLPOP q 0"));
        blocked_in(&fixture, 2);
        let refusal = send(&fixture, "BLPOP q 0").read().text();
        assert!(refusal.contains("raise proxy_max_blocked"), "{refusal}");
        drop(gone);
        blocked_in(&fixture, 1);
        assert!(stays.is_silent_for(Duration::from_millis(1500)));
        server.run(&["RPUSH", "q", "a", "b"]);
        assert_eq!(stays.read().text(), "q a");
        assert_eq!(server.run(&["LLEN", "q"]).text(), "1");
    }
}

#[test]
fn a_proxy_that_stops_ends_busy_consumers_without_losing_an_element() {
    let server = Server::start(&[]);
    let fixture = Fixture::online(patient(), &[&server]);
    let fill = "for n = 1, 200000 do redis.call('RPUSH', 'q', n) end";
    server.run(&["EVAL", fill, "0"]);
    let mut client = fixture.client();
    assert_eq!(client.text(&["BLPOP", "q", "0"]), "q 1");
    let consumer = std::thread::spawn(move || {
        std::iter::from_fn(|| client.try_run(&["BLPOP", "q", "0"])).count() as i64
    });
    drop(fixture);
    let received = 1 + consumer.join().unwrap();
    let left = server.run(&["LLEN", "q"]).as_int().unwrap();
    assert!(
        left > 0 && received + left == 200_000,
        "{received} + {left}"
    );
}
