//! Real servers with renamed commands or passwords, as hardening guides recommend.

use crate::support::{Kind, Quorum, Sentinel, Server, field, show, wait_for};

/// `CONFIG` and `CLIENT` are disabled; the role change alone is enough.
#[codis_bed::test]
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

/// `SLAVEOF` is renamed without the sentinel's knowledge. The sentinel reports that while the
/// master is up, and uses the new name once it is configured.
#[codis_bed::test]
fn a_renamed_slaveof_is_reported_before_it_is_needed() {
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

/// A wrong password shows as it does in a stock sentinel, and all servers are reached once it is
/// corrected.
#[codis_bed::test]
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

/// A new user in Redis 7 has no channel permissions, so sentinels cannot exchange hellos through
/// such a server. It is still monitored.
#[codis_bed::test]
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

/// An idle server's INFO is up to ten seconds old. A failover to a replica that was added since
/// then still succeeds.
#[codis_bed::test]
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
