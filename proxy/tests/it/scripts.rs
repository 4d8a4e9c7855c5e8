//! Scripts that are loaded once and called everywhere.

use std::time::Instant;

use codis_bed::double::Double;
use codis_bed::process::Signal;
use codis_core::api::{Membership, Slot};

use super::harness::{
    Client, Fixture, ONE_GROUP, Server, THREE_GROUPS, TWO_GROUPS, Text, key_on, patient, settings,
    spread, wait_for,
};
use super::http::ask;

const TEXT: &str = "return redis.call('INCRBY', KEYS[1], ARGV[1])";

fn load(client: &mut Client) -> String {
    let name = client.text(&["SCRIPT", "LOAD", TEXT]);
    assert_eq!(name.len(), 40, "{name}");
    name
}

fn has(server: &Server, name: &str) -> bool {
    server.run(&["SCRIPT", "EXISTS", name]).text() == "1"
}

#[codis_bed::test]
fn a_script_is_loaded_on_every_master_and_works_through_any_proxy() {
    let servers = THREE_GROUPS.masters();
    let all: Vec<&Server> = servers.iter().collect();
    let (one, two) = (
        Fixture::online(settings(), &all),
        Fixture::online(settings(), &all),
    );
    let (mut here, mut there) = (one.client(), two.client());
    let name = load(&mut here);
    assert!(servers.iter().all(|server| has(server, &name)));
    for n in 0..3 {
        let key = key_on(n, 3, 0);
        assert_eq!(here.text(&["EVALSHA", &name, "1", &key, "2"]), "2");
        assert_eq!(
            there.text(&["evalsha", &name.to_uppercase(), "1", &key, "3"]),
            "5"
        );
    }
    let other = "0".repeat(40);
    let exists = ["script", "exists", &name, &other, &name];
    assert_eq!(there.text(&exists), "1 0 1");
    servers[1].run(&["SCRIPT", "FLUSH"]);
    assert_eq!(there.text(&exists), "0 0 0", "one lacks it");
    assert_eq!(here.text(&["SCRIPT", "FLUSH", "ASYNC"]), "OK");
    assert!(!servers.iter().any(|server| has(server, &name)));
    let told = here.text(&["EVALSHA", &name, "1", "k", "1"]);
    assert!(told.starts_with("-NOSCRIPT"), "{told}");
}

/// In one pipeline: nothing waits for the name, which the client can compute.
#[codis_bed::test]
fn a_script_may_be_called_right_behind_its_load() {
    let servers = TWO_GROUPS.masters();
    let fixture = Fixture::online(settings(), &[&servers[0], &servers[1]]);
    let mut client = fixture.client();
    let name = servers[0].run(&["SCRIPT", "LOAD", TEXT]).text();
    servers[0].run(&["SCRIPT", "FLUSH"]);
    client.send(&["SCRIPT", "LOAD", TEXT]);
    for n in 0..2 {
        client.send(&["EVALSHA", &name, "1", &key_on(n, 2, 0), "1"]);
    }
    let told = [
        client.read().text(),
        client.read().text(),
        client.read().text(),
    ];
    assert_eq!(told, [&*name, "1", "1"]);
}

fn moved(slots: &mut [Slot], from: &str, to: &str, epoch: u64) {
    for slot in slots.iter_mut().filter(|slot| slot.backend_addr == from) {
        slot.backend_addr = to.to_owned();
        slot.backend_addr_epoch = codis_core::epoch::Epoch(epoch);
    }
}

/// Another proxy may have clients that call a script, so servers get it before anybody does.
#[codis_bed::test]
fn new_masters_get_the_scripts_at_once() {
    let mut servers = [Server::start(&[]), Server::start(&[])];
    let next = Server::start(&[]);
    let fixture = Fixture::online(patient(), &[&servers[0], &servers[1]]);
    let mut client = fixture.client();
    let name = load(&mut client);
    assert!(!has(&next, &name));
    let mut slots = spread(&[&servers[0], &servers[1]], 1);
    moved(&mut slots, &servers[0].addr(), &next.addr(), 2);
    fixture.fill(&slots).unwrap();
    wait_for("the next master has it", || has(&next, &name));
    let port = servers[1].port;
    servers[1].kill();
    servers[1] = Server::start_at(port, &[]);
    wait_for("the restarted master has it", || has(&servers[1], &name));
    for n in 0..2 {
        let key = key_on(n, 2, 0);
        assert_eq!(client.text(&["EVALSHA", &name, "1", &key, "1"]), "1");
    }
}

#[codis_bed::test]
fn a_loaded_script_outlives_its_proxy_and_its_master() {
    let (master, mut replica) = (Server::start(&[]), Server::start(&[]));
    let with_replica = |slot| Slot {
        replica_groups: vec![vec![replica.addr()]],
        ..slot
    };
    let slots = Vec::from_iter(spread(&[&master], 0).into_iter().map(with_replica));
    let fixture = Fixture::serving(patient(), &slots);
    let mut client = fixture.client();
    let name = load(&mut client);
    wait_for("the replica has it", || has(&replica, &name));
    assert_eq!(client.text(&["SCRIPT", "FLUSH"]), "OK");
    wait_for("the replica has lost it", || !has(&replica, &name));
    client.text(&["MULTI"]);
    client.text(&["SCRIPT", "LOAD", TEXT]);
    assert_eq!(client.text(&["EXEC"]), name);
    wait_for("it has that of a transaction", || has(&replica, &name));
    let port = replica.port;
    replica.kill();
    assert_eq!(client.text(&["SCRIPT", "LOAD", "return 2"]).len(), 40);
    replica = Server::start_at(port, &[]);
    wait_for("it has it after a restart", || has(&replica, &name));
    drop((client, fixture, master));
    let next = Fixture::serving(patient(), &spread(&[&replica], 1));
    assert_eq!(next.client().text(&["EVALSHA", &name, "1", "k", "1"]), "1");
}

/// Sends `fixture` the membership with one other proxy, as a dashboard does.
fn introduce(fixture: &Fixture, other: &Fixture) {
    let peer = (other.proxy().control.model.token.clone(), other.admin());
    let membership = Membership {
        peers: [peer].into(),
        is_drained: false,
    };
    let body = serde_json::to_vec(&membership).unwrap();
    let path = format!("/api/proxy/membership/{}", fixture.xauth());
    assert_eq!(ask(&fixture.admin(), "PUT", &path, "", &body).status, 200);
}

#[codis_bed::test]
fn a_script_that_no_client_calls_outlives_all_processes_that_had_it() {
    let (old, new) = (Server::start(&[]), Server::start(&[]));
    let start = || Fixture::serving(patient(), &spread(&[&old], 0));
    let has_text = |it: &Fixture| !it.proxy().control.shared.scripts.is_empty();
    let (first, second) = (start(), start());
    introduce(&first, &second);
    let name = load(&mut first.client());
    wait_for("a running proxy has it", || has_text(&second));
    drop(first);
    let third = start();
    introduce(&third, &second);
    wait_for("a new proxy has it", || has_text(&third));
    drop(second);
    third.fill(&spread(&[&new], 1)).unwrap();
    assert_eq!(third.client().text(&["EVALSHA", &name, "1", "k", "1"]), "1");
}

/// A server can lose its scripts without the proxy's knowledge. Nothing has run then, so the proxy
/// loads the script and retries, unless no client has loaded that script.
#[codis_bed::test]
fn a_script_that_a_server_lost_is_loaded_for_its_call() {
    let [server] = ONE_GROUP.masters();
    let fixture = Fixture::online(patient(), &[&server]);
    let mut client = fixture.client();
    let name = load(&mut client);
    for round in 1..4 {
        server.run(&["SCRIPT", "FLUSH"]);
        let told = client.text(&["EVALSHA", &name, "1", "n", "1"]);
        assert_eq!(told, round.to_string());
    }
    let began = Instant::now();
    let told = client.text(&["EVALSHA", &"ab".repeat(20), "1", "n", "1"]);
    assert!(told.starts_with("-NOSCRIPT No matching script"), "{told}");
    assert!(began.elapsed().as_secs() < 5, "it was held");
    let pretends = "redis.call('INCR', KEYS[1]) \
                    return redis.error_reply('NOSCRIPT No matching script. Says the script')";
    let name = client.text(&["SCRIPT", "LOAD", pretends]);
    server.run(&["DEL", "n"]);
    client.text(&["EVALSHA", &name, "1", "n"]);
    assert_eq!(server.run(&["GET", "n"]).text(), "1", "it ran once");
}

/// Many wait for a server that lost its scripts, and all of them call the same one.
#[codis_bed::test]
fn a_script_is_brought_once_for_all_that_call_it() {
    let server = Server::start(&[]);
    let fixture = Fixture::online(patient(), &[&server]);
    let name = load(&mut fixture.client());
    let mut clients: Vec<Client> = (0..20).map(|_| fixture.client()).collect();
    for client in &mut clients {
        assert_eq!(client.text(&["GET", "n"]), "(nil)");
    }
    server.run(&["SCRIPT", "FLUSH"]);
    server.run(&["CONFIG", "RESETSTAT"]);
    server.signal(Signal::STOP);
    for client in &mut clients {
        client.send(&["EVALSHA", &name, "1", "n", "1"]);
    }
    server.signal(Signal::CONT);
    let counted = clients.iter_mut().map(|client| client.read().text());
    let mut counted: Vec<usize> = counted.map(|text| text.parse().unwrap()).collect();
    counted.sort_unstable();
    assert!(counted.into_iter().eq(1..=20));
    // Each of two workers has its own connection.
    let stats = server.run(&["INFO", "commandstats"]).text();
    let calls = ["calls=1,", "calls=2,"].map(|calls| format!("cmdstat_script|load:{calls}"));
    assert!(calls.iter().any(|calls| stats.contains(calls)), "{stats}");
}

/// One that loads its data takes no scripts, and clients of another proxy may be the first to call
/// them.
#[codis_bed::test]
fn a_server_gets_the_scripts_as_soon_as_it_takes_them() {
    let (first, next) = (Server::start(&[]), Server::start(&[]));
    let front = Double::before(&next);
    let fixture = Fixture::online(patient(), &[&first]);
    let name = load(&mut fixture.client());
    let loading = "-LOADING Redis is loading the dataset in memory\r\n";
    for _ in 0..2 {
        front.knobs().answer("SCRIPT", loading);
    }
    let mut slots = spread(&[&first], 1);
    moved(&mut slots, &first.addr(), &front.addr, 2);
    fixture.fill(&slots).unwrap();
    wait_for("it has the script", || has(&next, &name));
}

/// Locks and job queues keep working on the healthy groups.
#[codis_bed::test]
fn a_dead_master_keeps_no_script_from_the_others() {
    let mut servers = [Server::start(&[]), Server::start(&[])];
    let fixture = Fixture::online(patient(), &[&servers[0], &servers[1]]);
    let mut client = fixture.client();
    let (gone, fine) = (key_on(0, 2, 0), key_on(1, 2, 0));
    assert_eq!(client.text(&["MSET", &gone, "1", &fine, "1"]), "OK");
    servers[0].kill();
    client.send(&["GET", &gone]);
    wait_for("the proxy knows", || {
        let text = fixture.client().text(&["INFO", "proxy"]);
        text.contains("requests_held:1")
    });
    let began = Instant::now();
    let mut other = fixture.client();
    let name = load(&mut other);
    assert_eq!(other.text(&["SCRIPT", "EXISTS", &name]), "1");
    assert_eq!(other.text(&["EVALSHA", &name, "1", &fine, "1"]), "2");
    assert!(began.elapsed().as_secs() < 10, "it waited for the dead one");
    servers[0] = Server::start_at(servers[0].port, &[]);
    assert_eq!(client.read().text(), "(nil)");
    wait_for("it has the script when it is back", || {
        has(&servers[0], &name)
    });
}

#[codis_bed::test]
fn what_is_wrong_with_a_script_is_told() {
    let servers = [Server::start(&[]), Server::start(&[])];
    let fixture = Fixture::online(settings(), &[&servers[0], &servers[1]]);
    let mut client = fixture.client();
    let told = client.text(&["SCRIPT", "LOAD", "return return"]);
    assert!(told.starts_with("-ERR Error compiling script"), "{told}");
    let large = format!("return 1 --{}", "x".repeat(4 * 1024 * 1024));
    let told = client.text(&["SCRIPT", "LOAD", &large]);
    assert_eq!(told, "-ERR handle request, script is larger than 4 MiB");
    for (words, part) in [
        (&["SCRIPT", "LOAD"][..], "load"),
        (&["script", "exists"], "exists"),
    ] {
        let told = client.text(words);
        assert_eq!(
            told,
            format!("-ERR wrong number of arguments for 'script|{part}' command")
        );
    }
    for part in ["DEBUG", "HELP"] {
        let told = client.text(&["SCRIPT", part]);
        assert_eq!(told, "-ERR handle request, command 'SCRIPT' is not allowed");
    }
}
