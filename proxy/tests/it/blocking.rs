//! Blocking reads across groups, holds and failovers. `protocol` compares replies.

use std::collections::BTreeSet;
use std::time::Duration;

use codis_bed::process::{Signal, peer};
use codis_bed::relay::Mode;
use codis_core::units::TimeSpan;
use codis_proxy::Settings;

use super::harness::{
    Client, Fixture, ONE_GROUP, Server, TWO_GROUPS, Text, behind_relay, free_port, key_on, patient,
    pipeline, spread, wait_for,
};
use super::locks::metric;
use super::write_acks::{MISSING, acked, group, quiet};

pub(crate) fn blocked_in(fixture: &Fixture, count: u64) {
    wait_for("blocked clients", || {
        metric(fixture, "blocked_clients") == count
    });
}

pub(crate) fn send(fixture: &Fixture, line: &str) -> Client {
    let mut client = fixture.client();
    client.send(&line.split(' ').collect::<Vec<_>>());
    client
}

#[codis_bed::test]
fn the_clients_of_a_proxy_are_served_in_the_order_of_waiting() {
    let [server] = ONE_GROUP.masters();
    let fixture = Fixture::online(patient(), &[&server]);
    let mut waiting: Vec<Client> = (1..=12)
        .map(|count| {
            let client = send(&fixture, "BLPOP q 0");
            blocked_in(&fixture, count);
            client
        })
        .collect();
    let clients = server.run(&["INFO", "clients"]).text();
    assert!(clients.contains("\nblocked_clients:0\r"), "{clients}");
    let numbers: Vec<String> = (0..12).map(|n| n.to_string()).collect();
    let push = ["RPUSH", "q"]
        .into_iter()
        .chain(numbers.iter().map(String::as_str));
    server.run(&push.collect::<Vec<_>>());
    for (n, client) in waiting.iter_mut().enumerate() {
        assert_eq!(client.read().text(), format!("q {n}"));
    }
    for (n, client) in waiting.iter_mut().enumerate() {
        client.send(&["BLPOP", "q", "0"]);
        blocked_in(&fixture, 1 + n as u64);
    }
    // A consumer that returns together with the next element does not overtake the others.
    for client in &mut waiting {
        server.run(&["RPUSH", "q", "next"]);
        assert_eq!(client.read().text(), "q next");
        client.send(&["BLPOP", "q", "0"]);
    }
}

#[codis_bed::test]
fn a_distant_proxy_is_not_starved() {
    let server = Server::start(&[]);
    let near = Fixture::online(patient(), &[&server]);
    let (far, relay) = behind_relay(patient(), &server);
    relay.set(Mode::Delay(Duration::from_millis(5)));
    let (mut eager, mut starved) = (send(&near, "BLPOP q 0"), send(&far, "BLPOP q 0"));
    blocked_in(&far, 1);
    wait_for("the distant client is served", || {
        blocked_in(&near, 1);
        server.run(&["RPUSH", "q", "job"]);
        loop {
            if !starved.is_silent_for(Duration::from_millis(30)) {
                return true;
            }
            if !eager.is_silent_for(Duration::from_millis(1)) {
                eager.read();
                eager.send(&["BLPOP", "q", "0"]);
                return false;
            }
        }
    });
    assert_eq!(starved.read().text(), "q job");
}

#[codis_bed::test]
fn only_a_pop_delivers_an_element_that_replicas_have_not_confirmed() {
    let (master, replicas) = group(1);
    let fixture = Fixture::online(acked(1, 300), &[&master]);
    master.run(&["XGROUP", "CREATE", "s", "g", "$", "MKSTREAM"]);
    let lines = [
        "BLPOP a 0",
        "BLMOVE b taken LEFT LEFT 0",
        "XREADGROUP GROUP g c BLOCK 0 STREAMS s >",
    ];
    let [mut pop, mut moved, mut read] = lines.map(|line| send(&fixture, line));
    blocked_in(&fixture, 3);
    replicas[0].signal(Signal::STOP);
    master.run(&["RPUSH", "a", "1"]);
    master.run(&["RPUSH", "b", "1", "2"]);
    master.run(&["XADD", "s", "1-1", "f", "v"]);
    assert_eq!(pop.read().text(), "a 1");
    assert!(moved.read().text().starts_with(MISSING));
    assert!(read.read().text().starts_with(MISSING));
    assert_eq!(master.run(&["LRANGE", "taken", "0", "-1"]).text(), "1");
}

#[codis_bed::test]
fn a_key_of_another_type_ends_no_wait_and_a_lost_group_does() {
    let [server] = ONE_GROUP.masters();
    let fixture = Fixture::online(patient(), &[&server]);
    server.run(&["XGROUP", "CREATE", "s", "g", "$", "MKSTREAM"]);
    let mut pop = send(&fixture, "BLPOP q 0");
    let readers = ["c", "d"].map(|it| format!("XREADGROUP GROUP g {it} BLOCK 0 STREAMS s >"));
    let mut readers = readers.map(|line| send(&fixture, &line));
    blocked_in(&fixture, 3);
    let malformed = send(&fixture, "BLMOVE q r UP DOWN 0").read().text();
    assert_eq!(malformed, "-ERR syntax error");
    let stranger = send(&fixture, "XREADGROUP GROUP g e COUNT x BLOCK 0 STREAMS s >").read();
    assert!(stranger.text().starts_with("-ERR value is not an integer"));
    server.run(&["SET", "q", "text"]);
    server.run(&["XGROUP", "DESTROY", "s", "g"]);
    for reader in &mut readers {
        assert!(reader.read().text().starts_with("-NOGROUP"));
    }
    server.run(&["DEL", "q"]);
    server.run(&["RPUSH", "q", "job"]);
    assert_eq!(pop.read().text(), "q job");

    let mut read = send(&fixture, "XREAD BLOCK 0 STREAMS a b $ $");
    blocked_in(&fixture, 1);
    server.run(&["SET", "a", "text"]);
    server.run(&["XADD", "b", "1-1", "f", "v"]);
    assert_eq!(read.read().text(), "b 1-1 f v");
}

#[codis_bed::test]
fn commands_that_arrive_at_a_frozen_master_continue_at_its_successor() {
    let servers = [Server::start(&[]), Server::start(&[])];
    let fixture = Fixture::online(patient(), &[&servers[0]]);
    let mut clients = [(); 3].map(|()| fixture.client());
    for client in &mut clients {
        assert_eq!(client.text(&["GET", "k"]), "(nil)");
    }
    servers[0].signal(Signal::STOP);
    let [read, pop, transaction] = &mut clients;
    read.send_raw(b"XREAD BLOCK 0 STREAMS s $\r\n");
    pop.send_raw(b"BRPOP q 0.01\r\n");
    transaction.send_raw(b"MULTI\r\nEXISTS k\r\nEXEC\r\n");
    // Long enough for a read to count as a possible cause of the stall.
    assert!(read.is_silent_for(Duration::from_millis(1200)));
    fixture.fill(&spread(&[&servers[1]], 1)).unwrap();
    assert_eq!(pop.read().text(), "(nil array)");
    let replies = [(); 3].map(|()| transaction.read().text());
    assert_eq!(replies, ["OK", "QUEUED", "0"]);
    blocked_in(&fixture, 1);
    servers[1].run(&["XADD", "s", "1-1", "f", "v"]);
    assert_eq!(read.read().text(), "s 1-1 f v");
}

#[codis_bed::test]
fn a_timeout_ends_the_wait_for_a_master_that_does_not_answer() {
    let server = Server::start(&[]);
    let mut settings = patient();
    settings.ha_hold = TimeSpan::from_millis(200).into();
    settings.backend_recv_timeout = TimeSpan::from_millis(0);
    let fixture = Fixture::online(settings, &[&server]);
    let mut client = fixture.client();
    assert_eq!(client.text(&["GET", "k"]), "(nil)");
    server.signal(Signal::STOP);
    assert!(client.text(&["BLPOP", "q", "0.1"]).ends_with("i/o timeout"));
}

#[codis_bed::test]
fn keys_on_two_groups_are_popped_one_at_a_time_in_their_order() {
    let servers = TWO_GROUPS.masters();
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

#[codis_bed::test]
fn a_move_that_a_full_server_refuses_does_not_stop_the_pops_behind_it() {
    let server = Server::start(&[]);
    let fixture = Fixture::online(patient(), &[&server]);
    let mut mover = send(&fixture, "BLMOVE {t}q {t}d LEFT LEFT 0");
    blocked_in(&fixture, 1);
    let mut popper = send(&fixture, "BLPOP {t}q 0");
    blocked_in(&fixture, 2);
    let fill = ["MULTI", "RPUSH {t}q a b", "CONFIG SET maxmemory 1", "EXEC"];
    pipeline(&mut server.client(), &fill);
    assert_eq!(popper.read().text(), "{t}q a");
    server.run(&["CONFIG", "SET", "maxmemory", "0"]);
    assert_eq!(mover.read().text(), "b");
}

#[codis_bed::test]
fn a_frozen_group_does_not_hold_back_the_entries_of_another() {
    let servers = [Server::start(&[]), Server::start(&[])];
    let fixture = Fixture::online(patient(), &servers.each_ref());
    let (a, b) = (key_on(0, 2, 0), key_on(1, 2, 0));
    for (server, key) in servers.iter().zip([&a, &b]) {
        server.run(&["XGROUP", "CREATE", key, "g", "$", "MKSTREAM"]);
    }
    let line = format!("XREADGROUP GROUP g c BLOCK 0 STREAMS {a} {b} > >");
    let mut reader = send(&fixture, &line);
    blocked_in(&fixture, 1);
    servers[1].signal(Signal::STOP);
    servers[0].run(&["XADD", &a, "1-1", "f", "v"]);
    assert_eq!(reader.read().text(), format!("{a} 1-1 f v"));
}

#[codis_bed::test]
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

#[codis_bed::test]
fn a_wait_continues_through_a_migration_and_skips_no_entry() {
    let servers = [Server::start(&[]), Server::start(&[])];
    let fixture = Fixture::online(patient(), &[&servers[0]]);
    for server in &servers {
        server.run(&["XADD", "{t}s", "1-1", "old", "v"]);
    }
    let mut pop = send(&fixture, "BRPOP {t}q 0");
    let mut read = send(&fixture, "XREAD BLOCK 0 STREAMS {t}s $");
    blocked_in(&fixture, 2);
    fixture.route("t", 1, &servers[0], 0, true);
    servers[0].run(&["RPUSH", "{t}q", "stale"]);
    servers[1].run(&["XADD", "{t}s", "2-1", "new", "v"]);
    assert!(quiet(&mut pop));
    fixture.route("t", 2, &servers[1], 0, false);
    assert_eq!(read.read().text(), "{t}s 2-1 new v");
    fixture.client().text(&["RPUSH", "{t}q", "fresh"]);
    assert_eq!(pop.read().text(), "{t}q fresh");
}

#[codis_bed::test]
fn a_wait_continues_at_the_successor_of_a_dead_or_frozen_master() {
    for signal in [Signal::KILL, Signal::STOP] {
        let servers = [Server::start(&[]), Server::start(&[])];
        let fixture = Fixture::online(patient(), &[&servers[0]]);
        let mut client = send(&fixture, "BZPOPMIN z 0");
        blocked_in(&fixture, 1);
        servers[0].signal(signal);
        assert!(quiet(&mut client));
        fixture.fill(&spread(&[&servers[1]], 1)).unwrap();
        fixture.client().text(&["ZADD", "z", "1", "m"]);
        assert_eq!(client.read().text(), "z m 1");
    }
}

#[codis_bed::test]
fn no_element_is_lost_or_doubled_by_holds_and_timeouts() {
    const ELEMENTS: usize = 300;
    let server = Server::start(&[]);
    let fixture = Fixture::online(patient(), &[&server]);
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

#[codis_bed::test]
fn an_element_waits_for_replicas_and_returns_if_its_client_has_gone() {
    let (master, replicas) = group(1);
    let fixture = Fixture::online(acked(1, 20_000), &[&master]);
    let mut gone = send(&fixture, "BLPOP q 0");
    blocked_in(&fixture, 1);
    let mut stays = send(&fixture, "BLPOP q 0");
    blocked_in(&fixture, 2);
    replicas[0].signal(Signal::STOP);
    master.run(&["RPUSH", "q", "a", "b", "c"]);
    assert!(quiet(&mut gone) && quiet(&mut stays));
    drop(gone);
    assert!(quiet(&mut stays));
    replicas[0].signal(Signal::CONT);
    assert_eq!(stays.read().text(), "q a");
    assert_eq!(master.run(&["LRANGE", "q", "0", "-1"]).text(), "b c");
}

#[codis_bed::test]
fn blocked_clients_are_limited_but_exempt_from_timeouts() {
    let [server] = ONE_GROUP.masters();
    let settings = Settings {
        proxy_max_blocked: 2,
        session_recv_timeout: TimeSpan::from_millis(1000),
        ..patient()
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

#[codis_bed::test]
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
