//! The rights of the shipped users against the whole command table, on each version.

use codis_bed::plain::Client;
use codis_bed::process::peer;
use codis_core::command::{self, Access, Command, Handling, Keyspace, Local, Special};

use super::servers::{DEBIAN, Server, bed, run};

/// Returns a request for each command and sub-command that `is_sent` accepts.
fn requests(is_sent: impl Fn(Command) -> bool) -> Vec<Vec<&'static str>> {
    let mut all = Vec::new();
    for name in command::names() {
        let whole = command::lookup(name.as_bytes()).unwrap();
        all.push((whole, vec![name]));
        all.extend(whole.parts().map(|part| (part, vec![name, part.name()])));
    }
    all.retain(|(command, _)| is_sent(*command));
    let complete = |(command, mut words): (Command, Vec<&'static str>)| {
        let count = (words.len()..).find(|count| command.takes(*count));
        words.resize(count.unwrap(), "1");
        words
    };
    all.into_iter().map(complete).collect()
}

/// Returns true if a proxy with the default settings may pass the command to a server.
fn is_passed(command: Command) -> bool {
    match command.handling() {
        Handling::Local(local) => matches!(local, Local::Echo | Local::Select | Local::Time),
        Handling::Refuse
        | Handling::Parts(_)
        | Handling::Special(Special::Cluster(_) | Special::ConfigSet)
        | Handling::Keyspace(Keyspace::FlushAll | Keyspace::FlushDb) => false,
        _ => true,
    }
}

/// Returns true if a copy may repeat the command at its target. After `SORT` it reads the keys.
fn is_repeated(command: Command) -> bool {
    let is_plain = matches!(command.handling(), Handling::Forward | Handling::Split(_));
    is_plain && command.access() == Access::Write && command.name() != "SORT"
}

fn login(server: &Server, user: &str) -> Client {
    let mut client = Client::connect(&server.addr);
    assert_eq!(
        run(&mut client, &format!("AUTH {user} secret-{user}")),
        "OK"
    );
    client
}

/// Queues each request without running it, which makes the server check the rights.
fn assert_allowed(server: &Server, user: &str, requests: &[Vec<&str>]) {
    let (mut client, mut queued) = (login(server, user), 0);
    for request in requests {
        assert_eq!(run(&mut client, "MULTI"), "OK");
        let reply = client.text(request);
        assert!(!reply.contains("NOPERM"), "{user}, {request:?}: {reply}");
        queued += usize::from(reply == "QUEUED");
        run(&mut client, "DISCARD");
    }
    assert!(queued > 70, "{user}: {queued} of {}", requests.len());
}

#[codis_bed::test(flavor = "multi_thread")]
async fn each_version_allows_the_whole_table_and_no_flush_in_a_script() {
    let bed = bed();
    let others = ["redis-6.2", "redis-8", "valkey-9"].into_iter();
    for version in others.filter(|it| peer(it).is_some()).chain([DEBIAN]) {
        let server = Server::start(&bed, version).await;
        assert_allowed(&server, "codis-proxy", &requests(is_passed));
        assert_allowed(&server, "codis-dashboard", &requests(is_repeated));
        assert_allowed(&server, "codis-import", &requests(is_repeated));
        server.audit();

        let mut client = login(&server, "codis-proxy");
        assert_eq!(run(&mut client, "SET kept 1"), "OK");
        for flush in ["flushall", "flushdb"] {
            let reply = run(&mut client, &format!("EVAL redis.call('{flush}') 0"));
            assert!(reply.starts_with('-'), "{version}: {reply}");
        }
        assert_eq!(run(&mut client, "GET kept"), "1", "{version}");
    }
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_replica_loads_its_snapshot_over_a_second_connection() {
    let bed = bed();
    for (version, setting, command) in [
        ("valkey-9", "dual-channel-replication-enabled", "sync"),
        ("redis-8", "repl-rdb-channel", "psync"),
    ] {
        if peer(version).is_none() {
            continue;
        }
        let master = Server::start(&bed, version).await;
        let replica = Server::start(&bed, version).await;
        for server in [&master, &replica] {
            assert_eq!(server.run(&format!("CONFIG SET {setting} yes")), "OK");
        }
        master.run("SET k v");
        replica.run(&format!("REPLICAOF {}", master.addr.replace(':', " ")));
        replica.until_follows(&master).await;
        assert_eq!(replica.run("GET k"), "v");
        assert!(master.audit().contains(command), "{version}");
    }
}
