//! Each kind of connection to a server in an unusual state.

use codis_bed::condition::{Condition, Entered};
use codis_bed::process::Signal;
use codis_proxy::Settings;

use crate::harness::{Client, Fixture, Server, Text, key_on, patient, wait_for};
use crate::locks::metric;
use crate::pubsub::{messages, subscriber};
use crate::write_acks::{LONG, acked, group, quiet};

/// `A` is on the first group; `B` and `C` are on the second.
fn keys(line: &str) -> String {
    let key = |word: &str| match word {
        "A" => key_on(0, 2, 0),
        "B" => key_on(1, 2, 0),
        "C" => key_on(1, 2, 1),
        _ => word.to_owned(),
    };
    line.split(' ').map(key).collect::<Vec<_>>().join(" ")
}

fn send(client: &mut Client, line: &str) {
    client.send(&keys(line).split(' ').collect::<Vec<_>>());
}

fn run(client: &mut Client, line: &str) -> String {
    send(client, line);
    client.read().text()
}

fn start(settings: Settings) -> ([Server; 2], Fixture) {
    let servers = [(); 2].map(|()| Server::start(&[]));
    let fixture = Fixture::online(settings, &servers.each_ref());
    (servers, fixture)
}

#[codis_bed::test]
fn clients_stay_subscribed_blocked_and_tracking_while_one_master_is_unwell() {
    use Condition::{Busy, Full, Loading, ReadOnly, Stale, Unsavable};
    for state in [Full, Unsavable, Busy, Loading, Stale, ReadOnly] {
        let (servers, fixture) = start(Settings {
            backend_notify_keyspace_events: "El".to_owned(),
            ..patient()
        });
        let mut old = subscriber(&fixture, "SUBSCRIBE news __keyevent@0__:rpush");
        let [mut client, mut blocked, mut caching, mut new] = [(); 4].map(|()| fixture.client());
        for line in ["HELLO 3", "CLIENT TRACKING ON", "GET C"] {
            run(&mut caching, line);
        }
        send(&mut blocked, "BLPOP B A 0");
        wait_for("it waits", || metric(&fixture, "blocked_clients") == 1);

        let entered = state.enter(&servers[1].addr());
        assert_eq!(messages(&mut old), [""; 0], "{state:?}");
        assert_eq!(run(&mut client, "PUBLISH news 1"), "1", "{state:?}");
        assert_eq!(run(&mut client, "RPUSH A job"), "1");
        assert_eq!(blocked.read().text(), keys("A job"), "{state:?}");
        let event = keys("message __keyevent@0__:rpush A");
        assert_eq!(messages(&mut old), ["message news 1", &event], "{state:?}");
        let reply = run(&mut new, "SUBSCRIBE late");
        let expected = if state == Busy { "-BUSY " } else { "subscribe" };
        assert!(reply.starts_with(expected), "{state:?}: {reply}");
        entered.leave();

        assert_eq!(run(&mut client, "RPUSH C x"), "1", "{state:?}");
        assert!(caching.read().text().starts_with("invalidate"));
        let event = keys("message __keyevent@0__:rpush C");
        assert_eq!(messages(&mut old), [event], "{state:?}");
        assert_eq!(metric(&fixture, "pubsub_gaps_total"), 0, "{state:?}");
    }
}

#[codis_bed::test]
fn new_connections_of_each_kind_work_at_a_full_or_unsavable_master() {
    for state in [Condition::Full, Condition::Unsavable] {
        let (servers, fixture) = start(Settings {
            backend_notify_keyspace_events: "Ex".to_owned(),
            ..patient()
        });
        let (mut first, mut second) = (servers[0].client(), servers[1].client());
        run(&mut first, "SADD A 1");
        run(&mut second, "SADD B 1 2 3 4 5 6 7 x");
        run(&mut second, "XADD C 1-1 f v");
        let entered = state.enter(&servers[1].addr());
        let mut listener = subscriber(&fixture, &keys("SSUBSCRIBE B"));
        let mut client = fixture.client();
        run(&mut client, "HELLO 3");
        for (line, expected) in [
            ("CLIENT TRACKING ON", "OK"),
            ("SCARD B", "8"),
            ("CLIENT TRACKING OFF", "OK"),
            ("WATCH B", "OK"),
            ("UNWATCH", "OK"),
            ("SPUBLISH B m", "1"),
            ("WAIT 0 1", "0"),
            ("XREAD BLOCK 1 STREAMS C $", "(nil)"),
            ("XREAD BLOCK 0 STREAMS k:2 C 0 0", "C 1-1 f v"),
            ("XREAD STREAMS k:2 C 0 0", "C 1-1 f v"),
            ("SINTER A B", "1"),
        ] {
            let line = line.replace("k:2", &key_on(0, 2, 1));
            assert_eq!(run(&mut client, &line), keys(expected), "{state:?}: {line}");
        }
        assert_eq!(messages(&mut listener), [keys("smessage B m")]);
        let _both = (entered, state.enter(&servers[0].addr()));
        assert!(run(&mut client, "SINTER A B").starts_with(&format!("-{} ", state.code())));
        let missing = key_on(0, 2, 1);
        assert_eq!(run(&mut client, &format!("SINTERCARD 2 {missing} B")), "0");
    }
}

#[codis_bed::test]
fn full_masters_can_be_drained() {
    // With one exclusive connection, a client with keys on one group waits in the proxy too.
    let (servers, fixture) = start(Settings {
        backend_max_exclusive: 1,
        ..patient()
    });
    let mut client = fixture.client();
    for (fill, pops) in [
        (
            "RPUSH B 1 2 3 4",
            "BRPOP A B 0: B 4; BLPOP B 0: B 1; BLPOP C B 0: B 2; BLMPOP 0 2 A B LEFT: B 3",
        ),
        (
            "ZADD B 1 a 2 b 3 c",
            "BZPOPMAX A B 0: B c 3; BZPOPMIN B 0: B a 1; BZMPOP 0 2 C B MIN: B b 2",
        ),
        (
            "XGROUP CREATE A g 0 MKSTREAM; XADD B 1-1 f v; XGROUP CREATE B g 0",
            "XREADGROUP GROUP g c BLOCK 0 STREAMS A B > >: B 1-1 f v",
        ),
    ] {
        for line in fill.split("; ") {
            run(&mut client, line);
        }
        let full = servers
            .each_ref()
            .map(|it| Condition::Full.enter(&it.addr()));
        for (pop, expected) in pops.split("; ").filter_map(|it| it.split_once(": ")) {
            assert_eq!(run(&mut client, pop), keys(expected), "{pop}");
        }
        full.into_iter().for_each(Entered::leave);
    }
}

#[codis_bed::test]
fn an_element_returns_to_a_full_master_if_its_client_has_gone() {
    let (master, replicas) = group(1);
    let fixture = Fixture::online(acked(1, LONG), &[&master]);
    master.run(&["RPUSH", "q", "a", "b"]);
    let _full = Condition::Full.enter(&master.addr());
    let has = |expected: &str| master.run(&["LRANGE", "q", "0", "-1"]).text() == expected;
    replicas[0].signal(Signal::STOP);
    let mut gone = fixture.client();
    send(&mut gone, "BLPOP q 0");
    wait_for("the element is popped", || has("b"));
    drop(gone);
    assert!(quiet(&mut fixture.client()));
    replicas[0].signal(Signal::CONT);
    wait_for("the element is back", || has("a b"));
}

#[codis_bed::test]
fn a_busy_master_ends_only_the_subscription_that_it_refuses_too_late() {
    let (servers, fixture) = start(patient());
    let mut old = subscriber(&fixture, "SUBSCRIBE news left");
    let mut control = servers[1].client();
    let busy = Condition::Busy.enter(&servers[1].addr());
    servers[1].signal(Signal::STOP);
    let mut late = subscriber(&fixture, "SUBSCRIBE late");
    servers[1].signal(Signal::CONT);
    assert!(late.try_read().is_none());
    assert_eq!(run(&mut old, "UNSUBSCRIBE left"), "unsubscribe left 1");
    busy.leave();
    wait_for("the master has ended the subscription", || {
        run(&mut control, "PUBSUB NUMSUB news left") == "news 1 left 0"
    });
    run(&mut control, "PUBLISH news 1");
    assert_eq!(messages(&mut old), ["message news 1"]);
}
