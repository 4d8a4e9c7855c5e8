//! Servers that sentinels and masters list by another address than the records have.

use std::path::Path;

use codis_core::api::MasterFields;
use codis_core::json;

use codis_bed::product::{Bed, Dashboard, Redis, neighbour, peer, redis_call, until};

/// A server that answers on every address of the host, and is known by two: `addr` is the one by
/// which it is added. Its master lists `localhost` as a host does that calls itself 127.0.1.1.
async fn server_at(bed: &Bed, host: &str) -> Redis {
    let announced = match host {
        "localhost" => "replica-announce-ip 127.0.43.22\n",
        _ => "",
    };
    let lines = format!("bind 0.0.0.0\nprotected-mode no\nrepl-diskless-sync-delay 0\n{announced}");
    let mut server = bed.redis_with(&lines).await;
    server.addr = server.addr.replace("127.0.0.1", host);
    server
}

async fn priority(server: &Redis) -> Option<String> {
    server.info("slave_priority").await
}

/// A group whose master lists its replica as 127.0.0.1, and a server that follows and is not of it.
async fn group(bed: &Bed, board: &Dashboard, replica: &str) -> [Redis; 3] {
    let servers = [
        server_at(bed, "127.0.43.20").await,
        server_at(bed, replica).await,
        server_at(bed, "127.0.0.1").await,
    ];
    let port = servers[0].addr.rsplit(':').next().unwrap();
    for follower in &servers[1..] {
        let follow = ["REPLICAOF", "127.0.43.20", port];
        follower.call(&follow).await.unwrap();
        until("it follows", async || {
            follower.info("master_link_status").await.as_deref() == Some("up")
        })
        .await;
    }
    board.fill_group(1, &servers[..2]).await;
    servers
}

async fn is_promoted(binary: &Path, replica: &str) {
    let bed = Bed::new();
    let board = bed.dashboard().await;
    let mut servers = group(&bed, &board, replica).await;
    let _sentinels = bed.sentinels(binary, &board, 2).await;
    // By then, every unlisted replica has been found.
    until("the unlisted replica is shielded", async || {
        priority(&servers[2]).await.as_deref() == Some("0")
    })
    .await;
    assert_eq!(priority(&servers[1]).await.as_deref(), Some("100"));
    assert_eq!(board.stats().await.group.blocked, Default::default());
    until("the sentinels see it", async || {
        let stats = board.stats().await.sentinels.stats;
        let monitored = stats.values().filter_map(|s| s.sentinel.get("demo-1"));
        let slaves = monitored.flat_map(|monitored| &monitored.slaves);
        let is_zero = |slave: &&MasterFields| slave.get("slave-priority").is_some_and(|p| p == "0");
        slaves.filter(is_zero).count() == 3
    })
    .await;
    servers[0].process.kill();
    until("the replica leads, by the address on record", async || {
        board.order(1).await[0] == servers[1].addr
    })
    .await;
    assert_eq!(bed.held().master, servers[1].addr);
}

#[codis_bed::test(flavor = "multi_thread")]
async fn our_sentinels_promote_a_replica_of_two_addresses() {
    is_promoted(&neighbour("codis-sentinel"), "127.0.43.21").await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn stock_sentinels_promote_a_replica_of_two_addresses() {
    is_promoted(Path::new("redis-sentinel"), "127.0.43.21").await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_replica_that_is_added_by_its_name_is_promoted() {
    is_promoted(Path::new("redis-sentinel"), "localhost").await;
}

/// The operator's choice is ordered by the address that the sentinels know.
#[codis_bed::test(flavor = "multi_thread")]
async fn a_replica_of_two_addresses_is_promoted_by_hand_there_and_back() {
    let bed = Bed::new();
    let board = bed.dashboard().await;
    let servers = group(&bed, &board, "127.0.43.21").await;
    servers[2].call(&["REPLICAOF", "NO", "ONE"]).await.unwrap();
    let _sentinels = bed.sentinels(&neighbour("codis-sentinel"), &board, 1).await;
    for chosen in [1, 0] {
        let addr = &servers[chosen].addr;
        board.put(&format!("group/promote/X/1/{addr}")).await;
        assert_eq!(board.order(1).await[0], *addr);
        until("the other follows, as the status shows it", async || {
            let stats = board.stats().await.group.stats;
            let other = &stats[&servers[1 - chosen].addr].stats;
            other.get("master_addr") == Some(addr)
        })
        .await;
    }
}

/// Dashboards that compared text have shielded replicas, and put on record what these had.
#[codis_bed::test(flavor = "multi_thread")]
async fn a_priority_that_was_taken_by_mistake_is_given_back() {
    let bed = Bed::new();
    let mut board = bed.dashboard().await;
    let servers = group(&bed, &board, "127.0.43.21").await;
    let _sentinels = bed.sentinels(&neighbour("codis-sentinel"), &board, 2).await;
    until("there is a record", async || {
        bed.record("/codis3/demo/ha/group-0001")
            .is_some_and(|record| record.contains("strays"))
    })
    .await;
    board.process.kill();
    let zero = ["CONFIG", "SET", "slave-priority", "0"];
    servers[1].call(&zero).await.unwrap();
    let mut held = bed.held();
    let other = servers[1].addr.replace("127.0.43.21", "127.0.0.1");
    held.strays.insert(other.clone(), 70);
    let file = bed.path("store/data/codis3/demo/ha/group-0001");
    std::fs::write(file, json::encode(&held)).unwrap();
    board = bed.dashboard().await;
    until("the priority is given back", async || {
        priority(&servers[1]).await.as_deref() == Some("70")
            && !bed.held().strays.contains_key(&other)
    })
    .await;
    drop(board);
}

/// Valkey has another name for the field that distinguishes a sentinel from a server.
#[codis_bed::test(flavor = "multi_thread")]
async fn a_sentinel_of_valkey_is_no_server() {
    let Some(server) = peer("valkey-9") else {
        return;
    };
    let bed = Bed::new();
    let board = bed.dashboard().await;
    let link = bed.path("valkey-sentinel");
    std::os::unix::fs::symlink(server, &link).unwrap();
    let sentinel = bed.sentinel(&link).await;
    assert!(redis_call(&sentinel.addr, &["PING"]).await.is_ok());
    board.put("group/create/X/1").await;
    let path = format!("group/add/X/1/{}", sentinel.addr);
    let refused = board.refused(&path).await;
    assert!(refused.contains("it is a sentinel"), "{refused}");
}
