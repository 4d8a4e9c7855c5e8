//! Servers that come back after failovers, power cuts and without sentinels.

use std::collections::HashMap;

use std::path::Path;

use codis_bed::redis::call;
use codis_bed::wait::until;

use super::bed::{GROUP, Group, Kind, Sentinel, Server};

/// The old master never takes a write, from its first answer on.
async fn a_replaced_master_returns_as_a_replica(kind: Kind) {
    let mut group = Group::start(kind).await;
    group.fail_over().await;
    group.servers[1].call("SET k new").await;
    let [old, new] = &mut group.servers;
    assert_eq!(old.start().await, "slave", "{}", old.log());
    let refused = call(&old.addr(), &["SET", "k", "old"]).await.unwrap_err();
    assert!(!refused.is_io_error(), "{refused}");
    assert!(old.log().contains("starts as replica of 127.0.0.1:"));
    until("the old master is in sync", async || old.is_in_sync().await).await;
    let value = old.call("GET k").await;
    assert_eq!(redis::from_redis_value::<String>(value).unwrap(), "new");
    assert_eq!(new.role().await, "master");
}

#[codis_bed::test]
async fn a_replaced_master_returns_as_a_replica_with_our_sentinels() {
    a_replaced_master_returns_as_a_replica(Kind::Ours).await;
}

#[codis_bed::test]
async fn a_replaced_master_returns_as_a_replica_with_stock_sentinels() {
    a_replaced_master_returns_as_a_replica(Kind::Stock).await;
}

/// `SENTINEL RESET` is how operators drop a dead server from the lists.
#[codis_bed::test]
async fn a_master_that_the_sentinels_forgot_returns_as_a_replica() {
    let mut group = Group::start(Kind::Ours).await;
    // Started once more, it knows of which group it is the master.
    group.servers[0].kill();
    assert_eq!(group.servers[0].start().await, "master");
    let replica = &group.servers[1];
    until("the replica is back in sync", async || {
        replica.is_in_sync().await
    })
    .await;
    group.fail_over().await;
    for sentinel in &group.sentinels {
        let addr = sentinel.addr();
        until("the failover has ended", async || {
            let master = call(&addr, &["SENTINEL", "MASTER", GROUP]).await.unwrap();
            let fields: HashMap<String, String> = redis::from_redis_value(master).unwrap();
            fields["flags"] == "master" && fields["port"] == group.servers[1].port.to_string()
        })
        .await;
        call(&addr, &["SENTINEL", "RESET", GROUP]).await.unwrap();
        let replicas = call(&addr, &["SENTINEL", "REPLICAS", GROUP]).await.unwrap();
        assert_eq!(replicas, redis::Value::Array(Vec::new()));
    }
    let old = &mut group.servers[0];
    assert_eq!(old.start().await, "slave", "{}", old.log());
}

#[codis_bed::test]
async fn a_master_that_is_back_before_its_failover_stays_master() {
    let mut group = Group::start(Kind::Mixed).await;
    expect_no_failover(&group).await;
    let [master, replica] = &mut group.servers;
    master.kill();
    assert_eq!(master.start().await, "master", "{}", master.log());
    until("the replica is back in sync", async || {
        replica.is_in_sync().await
    })
    .await;
    assert!(
        master
            .log()
            .contains("starts as master: codis-demo-1 has the master")
    );
}

/// On a busy machine a master may start too slowly for the sentinels.
async fn expect_no_failover(group: &Group) {
    for sentinel in &group.sentinels {
        let set = ["SENTINEL", "SET", GROUP, "down-after-milliseconds", "60000"];
        call(&sentinel.addr(), &set).await.unwrap();
    }
}

/// The roles after a failover are not those of the operator's files.
#[codis_bed::test]
async fn a_power_cut_of_all_hosts_keeps_the_roles() {
    let mut group = Group::start(Kind::Mixed).await;
    group.fail_over().await;
    assert_eq!(group.servers[0].start().await, "slave");
    let old = &group.servers[0];
    until("the old master is in sync", async || old.is_in_sync().await).await;
    expect_no_failover(&group).await;
    group.servers[1].call("SET k v").await;
    group.servers[1].save().await;
    group.sentinels.iter_mut().for_each(Sentinel::kill);
    group.servers.iter_mut().for_each(Server::kill);
    // Without sentinels at first: the last role counts.
    for server in &mut group.servers {
        server.set("CODIS_SENTINEL_WAIT", "1");
        server.launch();
    }
    let [old, new] = &mut group.servers;
    assert_eq!(old.first_role().await, "slave", "{}", old.log());
    assert_eq!(new.first_role().await, "master", "{}", new.log());
    assert!(new.log().contains("[WARN]") && new.log().contains("0 of 3 sentinels answered"));
    // Then all at the same time.
    for server in &mut group.servers {
        server.kill();
        server.set("CODIS_SENTINEL_WAIT", "60");
        server.launch();
    }
    group.sentinels.iter_mut().for_each(Sentinel::run);
    let [old, new] = &group.servers;
    assert_eq!(old.first_role().await, "slave", "{}", old.log());
    assert_eq!(new.first_role().await, "master", "{}", new.log());
    until("the replica is back in sync", async || {
        old.is_in_sync().await
    })
    .await;
}

#[codis_bed::test]
async fn sentinels_with_a_password_are_asked_with_it() {
    let mut server = Server::new("");
    let lines = "requirepass secret";
    let sentinel = Sentinel::start(Path::new("redis-sentinel"), &server, 1, lines);
    let file = server.dir.path().join("auth");
    std::fs::write(&file, "secret\n").unwrap();
    server.set("CODIS_SENTINELS", sentinel.addr());
    server.set("CODIS_SENTINEL_AUTH_FILE", file.display());
    server.set("CODIS_SENTINEL_WAIT", "60");
    assert_eq!(server.start().await, "master");
    assert!(
        server.log().contains("codis-demo-1 has the master"),
        "{}",
        server.log()
    );
    server.call("SET k v").await;
    server.save().await;
    server.kill();
    server.set("CODIS_SENTINEL_AUTH_FILE", "");
    server.set("CODIS_SENTINEL_WAIT", "0");
    assert_eq!(server.start().await, "master");
    assert!(server.log().contains("NOAUTH"), "{}", server.log());
}
