//! Real servers whose commands are renamed or whose password is another, as hardening guides say.

use crate::support::{Kind, Quorum, Sentinel, Server, field, show, wait_for};

/// `CONFIG` and `CLIENT` are off: the change of role is all that is needed.
#[test]
fn servers_without_config_are_promoted() {
    let lines = "rename-command CONFIG \"\"\nrename-command CLIENT \"\"\n";
    let master = Server::with(lines);
    let mut quorum = Quorum::with(master, &[Kind::Ours; 3], 2, "");
    quorum.servers[0].process.kill();
    let (new, _) = quorum.wait_for_switch(0);
    let other = 3 - new;
    let (host, port) = (&quorum.servers[new].host, quorum.servers[new].port);
    wait_for("the other replica follows", || {
        show(&quorum.servers[other].call("ROLE")).starts_with(&format!("[slave, {host}, :{port}, "))
    });
}

/// `SLAVEOF` has another name that nobody told the sentinel: it says so while the master lives, and
/// once it knows the name it is used.
#[test]
fn a_renamed_slaveof_is_told_before_it_is_needed() {
    let mut master = Server::start();
    let lines = format!(
        "replicaof {}\nrename-command SLAVEOF hidden\nrename-command REPLICAOF \"\"\n",
        master.words()
    );
    let replica = Server::with(&lines);
    let sentinel = Sentinel::ours(&format!(
        "sentinel monitor m {} 1\nsentinel down-after-milliseconds m 1000\n",
        master.words()
    ));
    let blocked = format!("renamed-commands {}:{}", replica.host, replica.port);
    wait_for("the obstacle is told", || {
        sentinel.master_field("failover-blocked") == blocked
    });
    let candidates = sentinel.call("SENTINEL CANDIDATES m");
    assert!(
        show(&candidates).contains("refused-words, [renamed-commands]"),
        "{}",
        show(&candidates)
    );
    let topology = show(&sentinel.call("SENTINEL TOPOLOGY m"));
    assert!(
        topology.contains("\"blocked\":[{\"reason\":\"renamed-commands\""),
        "{topology}"
    );
    let replicas = sentinel.call("SENTINEL REPLICAS m");
    let first = &replicas.as_array().unwrap()[0];
    assert_eq!(
        field(first, "promotion-refused").as_deref(),
        Some("renamed-commands")
    );
    sentinel.call("SENTINEL SET m rename-command SLAVEOF hidden");
    wait_for("the obstacle is gone", || {
        sentinel.master_field("failover-blocked").is_empty()
    });
    sentinel.wait_for_log("-failover-blocked ");
    assert_eq!(sentinel.log().matches("+failover-blocked ").count(), 1);
    master.process.kill();
    wait_for("the replica is promoted", || {
        sentinel.master() == replica.words()
    });
    assert_eq!(replica.role(), "master");
}

/// As stock sentinels show it; and everybody is reached as soon as the password is right.
#[test]
fn a_wrong_password_is_shown_until_it_is_corrected() {
    let master = Server::with("requirepass secret\nmasterauth secret\n");
    let _replica = Server::replica_of(&master);
    let sentinel = Sentinel::ours(&format!(
        "sentinel monitor m {} 2\nsentinel auth-pass m wrong\n",
        master.words()
    ));
    for _ in 0..50 {
        assert_eq!(sentinel.master_field("flags"), "master,disconnected");
    }
    wait_for("the reason is told", || {
        sentinel
            .master_field("failover-blocked")
            .contains("wrong-password")
    });
    sentinel.call("SENTINEL SET m auth-pass secret");
    wait_for("master and replica are reached", || {
        sentinel.master_field("flags") == "master" && sentinel.master_field("num-slaves") == "1"
    });
}

/// A new user of Redis 7 may use no channel, so sentinels do not hear each other through such a
/// server. It is watched all the same.
#[test]
fn a_server_that_refuses_subscriptions_is_connected() {
    let master = Server::with("user watch on >secret resetchannels +@all\n");
    let sentinel = Sentinel::ours(&format!(
        "sentinel monitor m {} 1\nsentinel auth-user m watch\nsentinel auth-pass m secret\n",
        master.words()
    ));
    wait_for("it is connected", || {
        sentinel.master_field("flags") == "master"
    });
    wait_for("the log says why hellos are missing", || {
        sentinel.log().contains("refuses SUBSCRIBE")
    });
}

/// INFO of a server that is in its place is up to ten seconds old. An order that names a replica
/// which was added since then is carried out all the same.
#[test]
fn a_replica_that_was_just_added_can_be_promoted_at_once() {
    let master = Server::start();
    let _first = Server::replica_of(&master);
    let sentinel = Sentinel::ours(&format!("sentinel monitor m {} 1\n", master.words()));
    wait_for("the first replica is known", || {
        sentinel.master_field("num-slaves") == "1"
    });
    let added = Server::replica_of(&master);
    let order = format!("SENTINEL FAILOVER m TO {}", added.words());
    assert_eq!(show(&sentinel.call(&order)), "+OK");
    wait_for("it is promoted", || sentinel.master() == added.words());
    let refused = show(&sentinel.call("SENTINEL FAILOVER m TO 127.0.0.9 1"));
    let expected = "cannot be promoted: it is not a known replica";
    assert!(
        refused.ends_with(expected) || refused.starts_with("-INPROG"),
        "{refused}"
    );
}
