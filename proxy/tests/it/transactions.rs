//! `MULTI`, `EXEC` and `WATCH` across groups, holds and failovers. `protocol` compares replies.

use std::net::TcpListener;

use codis_bed::process::Signal;
use codis_bed::product::TIMERS;
use codis_bed::relay::{Mode, Relay};
use codis_core::api::Slot;
use codis_core::slot::SlotId;
use codis_core::xauth;
use codis_proxy::{Multi, Settings};

use super::daemon::{Daemon, Place};
use super::harness::{
    Client, Fixture, ONE_GROUP, Server, Text, free_port, key_on, patient, pipeline, slot, spread,
    wait_for,
};
use super::http::ask;
use super::write_acks::{MISSING, acked, group, quiet};

const PREVIOUS_ERRORS: &str = "-EXECABORT Transaction discarded because of previous errors.";

fn two_groups(settings: Settings) -> ([Server; 2], Fixture, [String; 2]) {
    let servers = [Server::start(&[]), Server::start(&[])];
    let fixture = Fixture::online(settings, &[&servers[0], &servers[1]]);
    (servers, fixture, [key_on(0, 2, 0), key_on(1, 2, 0)])
}

/// Returns the reply to the `EXEC` of these commands.
fn exec(client: &mut Client, commands: &[&str]) -> String {
    let lines = [&["MULTI"], commands, &["EXEC"]].concat();
    pipeline(client, &lines).pop().unwrap()
}

#[codis_bed::test]
fn keys_on_two_groups_are_refused_and_the_remedies_work() {
    let (servers, fixture, [a, b]) = two_groups(patient());
    let mut client = fixture.client();
    let (set_a, set_b) = (format!("SET {a} 1"), format!("SET {b} 1"));
    let replies = pipeline(&mut client, &["MULTI", &set_a, &set_b, &set_a, "EXEC"]);
    assert!(replies[2].starts_with("-CROSSSLOT") && replies[2].contains("pinned database"));
    assert!(replies[3].starts_with("-EXECABORT") && replies[3].contains("send DISCARD"));
    assert_eq!(replies[4], PREVIOUS_ERRORS);
    // A watch that has failed must not leave a pipelined transaction unguarded.
    let watch = format!("WATCH {a} {b}");
    let replies = pipeline(&mut client, &[&watch, "MULTI", &set_a, "EXEC"]);
    assert!(replies[3].starts_with("-EXECABORT Transaction discarded because of: CROSSSLOT"));
    assert_eq!(client.text(&["WATCH", &b]), "OK");
    assert!(exec(&mut client, &[&set_a]).starts_with("-EXECABORT"));
    assert_eq!(exec(&mut client, &[&set_a, "SHUTDOWN"]), PREVIOUS_ERRORS);
    assert_eq!(client.text(&["EXISTS", &a, &b]), "0");

    assert_eq!(exec(&mut client, &["SET {t}a 1", "SET {t}b 1"]), "OK OK");
    let pinned = vec![1, 2];
    let home = slot(1, 2, &servers[1].addr(), 0);
    fixture.fill(&[Slot { pinned, ..home }]).unwrap();
    assert_eq!(exec(&mut client, &["SELECT 1", &set_a, &set_b]), "OK OK OK");
    assert_eq!(client.text(&["MGET", &a, &b]), "1 1");
    assert_eq!(client.text(&["MOVE", &a, "2"]), "1");
    servers[1].run(&[
        "EVAL",
        "redis.call('SELECT', 2) redis.call('RPUSH', 'q', 'job')",
        "0",
    ]);
    let mut consumer = fixture.client();
    consumer.text(&["SELECT", "1"]);
    consumer.send(&["BLPOP", "q", "0"]);
    super::blocking::blocked_in(&fixture, 1);
    assert_eq!(client.text(&["SWAPDB", "1", "2"]), "OK");
    assert_eq!(consumer.read().text(), "q job");
    assert_eq!(client.text(&["MGET", &a, &b]), "1 (nil)");
    let apart = client.text(&["MOVE", &a, "0"]);
    assert!(
        apart.starts_with("-CROSSSLOT") && apart.ends_with("db pin --slot)"),
        "{apart}"
    );
    assert!(!servers[0].run(&["INFO", "keyspace"]).text().contains("db1"));
}

#[codis_bed::test]
fn a_split_transaction_has_its_replies_in_order() {
    let (servers, fixture, [a, b]) = two_groups(Settings {
        proxy_multi: Multi::Split,
        ..patient()
    });
    let mut client = fixture.client();
    let commands = [
        &format!("MSET {a} 1 {b} 5")[..],
        &format!("INCR {b}"),
        "PING",
        &format!("MGET {b} {a}"),
        &format!("LPOP {a}"),
        &format!("DEL {a} missing"),
    ];
    let wrong = "-WRONGTYPE Operation against a key holding the wrong kind of value";
    assert_eq!(
        exec(&mut client, &commands),
        format!("OK 6 PONG 6 1 {wrong} 1")
    );
    assert_eq!(servers[1].run(&["GET", &b]).text(), "6");
    assert_eq!(client.text(&["WATCH", &a]), "OK");
    assert_eq!(exec(&mut client, &commands), PREVIOUS_ERRORS);
}

#[codis_bed::test]
fn clients_of_one_connection_never_see_half_a_transaction() {
    let (_servers, fixture, _) = two_groups(patient());
    std::thread::scope(|scope| {
        for (watches, mut client) in [false, true, false, true].map(|it| (it, fixture.client())) {
            scope.spawn(move || {
                let mut done = 0;
                while done < 50 {
                    if watches {
                        assert_eq!(client.text(&["WATCH", "{t}a"]), "OK");
                    }
                    let reply = exec(&mut client, &["INCR {t}a", "INCR {t}b"]);
                    if reply != "(nil array)" {
                        let (a, b) = reply.split_once(' ').unwrap();
                        assert_eq!(a, b);
                        done += 1;
                    }
                }
            });
        }
    });
    assert_eq!(fixture.client().text(&["MGET", "{t}a", "{t}b"]), "200 200");
}

#[codis_bed::test]
fn a_transaction_waits_for_a_held_slot_and_an_old_watch_is_a_conflict() {
    let (servers, fixture, [a, _]) = two_groups(patient());
    let (mut plain, mut watcher) = (fixture.client(), fixture.client());
    assert_eq!(watcher.text(&["WATCH", &a]), "OK");
    fixture.route(&a, 1, &servers[0], 0, true);
    let incr = format!("INCR {a}");
    for client in [&mut plain, &mut watcher] {
        assert_eq!(pipeline(client, &["MULTI", &incr]), ["OK", "QUEUED"]);
        client.send(&["EXEC"]);
        assert!(quiet(client));
    }
    fixture.route(&a, 2, &servers[1], 0, false);
    assert_eq!(plain.read().text(), "1");
    assert_eq!(watcher.read().text(), "(nil array)");
    assert_eq!(
        servers.map(|it| it.run(&["GET", &a]).text()),
        ["(nil)", "1"]
    );
}

/// The grace period is 50 s here, so that the order of the steps does not depend on the machine.
#[codis_bed::test]
fn a_hold_lets_a_watch_finish_that_has_just_begun() {
    let server = Server::start(&[]);
    let place = Place::new("ha_hold = \"60s\"");
    place.write_slots(&spread(&[&server], 0));
    let mut command = place.command(&["--fillslots=slots.json"]);
    command.env(TIMERS, "watch-grace=1000");
    let _proxy = Daemon::of(command, &place.path("err.log"));
    place.wait_served();
    let read = |path| ask(&place.admin, "GET", path, "", b"");
    let model = read("/proxy/model").json();
    let xauth = xauth::proxy("t", "", model["token"].as_str().unwrap());
    let id = SlotId::of_key(b"a").get();
    let hold = Slot {
        locked: true,
        ..slot(id, 1, &server.addr(), 0)
    };
    let hold = serde_json::to_vec(&[hold]).unwrap();
    let script = server.run(&["SCRIPT", "LOAD", "return 7"]).text();
    let call = format!("EVALSHA {script} 1 a");
    let mut client = place.client();
    assert_eq!(client.text(&["WATCH", "a"]), "OK");
    std::thread::scope(|scope| {
        let path = format!("/api/proxy/fillslots/{xauth}");
        let (admin, hold) = (&place.admin, &hold);
        let fill = scope.spawn(move || ask(admin, "PUT", &path, "", hold).text());
        wait_for("the slot is held", || {
            let metrics = read("/metrics").text();
            metrics.contains("codis_proxy_slots{state=\"held\"} 1\n")
        });
        assert!(!fill.is_finished(), "the hold waits for the watch");
        let lines = ["EXISTS a", "HSCAN a 0", "MULTI", "INCR a", &call, "EXEC"];
        let replies = pipeline(&mut client, &lines);
        assert_eq!((&*replies[0], replies[1].trim()), ("0", "0"));
        assert_eq!(replies[2..], ["OK", "QUEUED", "QUEUED", "1 7"]);
        assert_eq!(fill.join().unwrap(), "\"OK\"");
    });
    client.send(&["INCR", "a"]);
    assert!(quiet(&mut client), "the next request is held");
}

#[codis_bed::test]
fn a_watch_whose_connection_was_lost_reports_a_conflict() {
    let (servers, fixture, [a, _]) = two_groups(patient());
    let mut client = fixture.client();
    assert_eq!(client.text(&["WATCH", &a]), "OK");
    servers[0].run(&["CLIENT", "KILL", "TYPE", "normal"]);
    assert_eq!(exec(&mut client, &[&format!("INCR {a}")]), "(nil array)");
    assert_eq!(client.text(&["WATCH", &a]), "OK");
    assert_eq!(exec(&mut client, &[&format!("INCR {a}")]), "1");
}

/// Sends a transaction to a demoted master, and returns when that server has refused it.
fn refused_transaction(fixture: &Fixture, demoted: &Server, key: &str) -> Client {
    let mut client = fixture.client();
    demoted.run(&["REPLICAOF", "127.0.0.1", &free_port().to_string()]);
    pipeline(
        &mut client,
        &["MULTI", &format!("GET {key}"), &format!("INCR {key}")],
    );
    client.send(&["EXEC"]);
    wait_for("the server refuses the transaction", || {
        let errors = demoted.run(&["INFO", "errorstats"]).text();
        errors.contains("errorstat_READONLY")
    });
    assert!(quiet(&mut client));
    client
}

#[codis_bed::test]
fn a_demoted_master_runs_nothing_and_its_successor_runs_it_once() {
    let (servers, fixture, [a, _]) = two_groups(patient());
    let mut client = refused_transaction(&fixture, &servers[0], &a);
    // The hold returns when no retry is in flight, and prevents the next one.
    fixture.route(&a, 1, &servers[0], 0, true);
    fixture.fill(&spread(&[&servers[1]], 1)).unwrap();
    assert_eq!(client.read().text(), "(nil) 1");
    assert_eq!(servers[0].run(&["EXISTS", &a]).text(), "0");

    servers[1].run(&["CONFIG", "SET", "maxmemory", "1"]);
    let full = exec(&mut client, &[&format!("INCR {a}")]);
    assert!(
        full.starts_with("-EXECABORT Transaction discarded because of: OOM"),
        "{full}"
    );
}

#[codis_bed::test]
fn a_transaction_without_a_reply_is_not_repeated_at_the_successor() {
    let servers = [Server::start(&[]), Server::start(&[])];
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let relay = Relay::over(listener, &servers[0].addr());
    let slots: Vec<Slot> = (0..1024).map(|id| slot(id, 1, &relay.addr, 0)).collect();
    let fixture = Fixture::serving(patient(), &slots);
    relay.set(Mode::LoseAnswer(b"EXEC"));
    let mut client = refused_transaction(&fixture, &servers[0], "k");
    fixture.fill(&spread(&[&servers[1]], 1)).unwrap();
    let reply = client.read().text();
    assert!(
        reply.ends_with("unknown: the slot has a new master"),
        "{reply}"
    );
    assert_eq!(client.text(&["EXISTS", "k"]), "0");
}

#[codis_bed::test]
fn a_transaction_is_confirmed_only_when_replicas_have_it() {
    let (master, replicas) = group(1);
    let fixture = Fixture::online(acked(1, 20_000), &[&master]);
    let hasty = Fixture::online(acked(1, 200), &[&master]);
    for watches in [false, true] {
        let (mut client, mut impatient) = (fixture.client(), hasty.client());
        if watches {
            assert_eq!(client.text(&["WATCH", "k"]), "OK");
            assert_eq!(impatient.text(&["WATCH", "j"]), "OK");
        }
        replicas[0].signal(Signal::STOP);
        pipeline(&mut client, &["MULTI", "SET k v", "INCR k"]);
        client.send(&["EXEC"]);
        assert!(exec(&mut impatient, &["SET j v"]).starts_with(MISSING));
        assert_eq!(exec(&mut impatient, &["GET j"]), "v");
        assert!(quiet(&mut client));
        replicas[0].signal(Signal::CONT);
        assert!(client.read().text().starts_with("OK -ERR value is not"));
    }
}

#[codis_bed::test]
fn a_transaction_brings_its_scripts() {
    let (servers, fixture, [a, _]) = two_groups(patient());
    let mut client = fixture.client();
    let name = client.text(&["SCRIPT", "LOAD", "return 7"]);
    servers[0].run(&["SCRIPT", "FLUSH"]);
    let commands = [&format!("INCR {a}")[..], &format!("EVALSHA {name} 1 {a}")];
    assert_eq!(exec(&mut client, &commands), "1 7");
}

#[codis_bed::test]
fn a_transaction_runs_only_with_all_of_its_code() {
    const LIBRARY: &str = "#!lua name=l\nredis.register_function('f', function() return 8 end)";
    let (servers, fixture, [a, b]) = two_groups(Settings {
        proxy_multi: Multi::Split,
        ..patient()
    });
    let other = Fixture::online(patient(), &servers.each_ref());
    let mut client = fixture.client();
    let shared = other.client().text(&["SCRIPT", "LOAD", "return 6"]);
    // A proxy subscribes to the questions of others in the background, after its first script.
    wait_for("the other proxy listens", || {
        let channels = |server: &Server| server.run(&["PUBSUB", "CHANNELS"]).text();
        servers
            .iter()
            .any(|it| channels(it).contains("codis:pubsub:ask"))
    });
    servers[1].run(&["SCRIPT", "FLUSH"]);
    let own = servers[0].run(&["SCRIPT", "LOAD", "return 7"]).text();
    servers[0].run(&["FUNCTION", "LOAD", LIBRARY]);
    let mut call = |line: String| exec(&mut client, &[&format!("INCR {a}"), &line]);
    assert_eq!(call(format!("EVALSHA {shared} 1 {b}")), "1 6");
    assert_eq!(call(format!("EVALSHA {own} 1 {a}")), "2 7");
    assert_eq!(call(format!("FCALL f 1 {a}")), "3 8");
    fixture.client().text(&["EVAL", "no Lua", "0"]);
    let broken = servers[0].run(&["EVAL", "return redis.sha1hex('no Lua')", "0"]);
    for (line, cause) in [
        (format!("EVALSHA {own} 1 {b}"), "because of: NOSCRIPT "),
        (
            format!("EVALSHA {} 1 {a}", broken.text()),
            "because of: NOSCRIPT ",
        ),
        (
            format!("FCALL f 1 {b}"),
            "because of: ERR Function not found",
        ),
    ] {
        let reply = call(line);
        assert!(
            reply.starts_with("-EXECABORT") && reply.contains(cause),
            "{reply}"
        );
    }
    client.text(&["WATCH", &a]);
    let missing = [&format!("INCR {a}")[..], &format!("FCALL g 1 {a}")];
    assert!(exec(&mut client, &missing).starts_with("-EXECABORT"));
    assert_eq!(client.text(&["GET", &a]), "3");
}

#[codis_bed::test]
fn watches_share_a_bounded_pool() {
    let [server] = ONE_GROUP.masters();
    let settings = Settings {
        backend_max_exclusive: 1,
        ..super::harness::settings()
    };
    let fixture = Fixture::online(settings, &[&server]);
    // Each of the two workers has one connection.
    let mut clients = [(); 3].map(|()| fixture.client());
    clients.iter_mut().for_each(|it| it.send(&["WATCH", "k"]));
    let replies = clients.each_mut().map(|it| it.read().text());
    assert!(
        replies
            .iter()
            .any(|it| it.contains("raise backend_max_exclusive")),
        "{replies:?}"
    );
    for client in &mut clients {
        assert_eq!(client.text(&["UNWATCH"]), "OK");
    }
    server.run(&["SET", "k", "changed"]);
    for client in &mut clients {
        assert_eq!(client.text(&["WATCH", "j"]), "OK");
        assert_eq!(exec(client, &["PING"]), "PONG");
    }
    wait_for("connections are reused", || {
        let list = server.run(&["CLIENT", "LIST"]).text();
        list.matches("codis-proxy-exclusive").count() <= 2
    });
}
