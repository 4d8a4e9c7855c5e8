//! Obstacles to a failover are reported while the master is still alive.

use std::path::Path;

use rustix::process::Signal;

use codis_bed::product::{Bed, Dashboard, Redis, neighbour, until};

/// The reasons of group 1.
async fn reasons(board: &Dashboard) -> Vec<String> {
    let blocked = board.stats().await.group.blocked;
    let of_group = blocked.get("1").into_iter().flatten();
    of_group.map(|one| one.reason.clone()).collect()
}

async fn until_blocked(board: &Dashboard, wanted: &[&str]) {
    until(&format!("the reasons are {wanted:?}"), async || {
        reasons(board).await == wanted
    })
    .await;
}

async fn set_priority(server: &Redis, priority: &str) {
    let set = ["CONFIG", "SET", "replica-priority", priority];
    server.call(&set).await.unwrap();
}

#[codis_bed::test(flavor = "multi_thread")]
async fn each_condition_of_a_failover_is_looked_at() {
    let bed = Bed::new();
    let board = bed.dashboard().await;
    let servers = bed.replicated(1).await;
    board.fill_group(1, &servers[..1]).await;
    until_blocked(&board, &["no-replica", "no-sentinels"]).await;
    board
        .put(&format!("group/add/X/1/{}", servers[1].addr))
        .await;
    until_blocked(&board, &["no-sentinels"]).await;
    let sentinels = bed.sentinels(&neighbour("codis-sentinel"), &board, 1).await;
    until_blocked(&board, &[]).await;

    set_priority(&servers[1], "0").await;
    until_blocked(&board, &["priority-zero"]).await;
    set_priority(&servers[1], "100").await;
    until_blocked(&board, &[]).await;

    sentinels[0].process.signal(Signal::STOP);
    sentinels[1].process.signal(Signal::STOP);
    until_blocked(&board, &["too-few-sentinels"]).await;
    sentinels[0].process.signal(Signal::CONT);
    sentinels[1].process.signal(Signal::CONT);
    until_blocked(&board, &[]).await;

    servers[1].call(&["REPLICAOF", "NO", "ONE"]).await.unwrap();
    until("it is not in step", async || {
        reasons(&board)
            .await
            .contains(&"no-replica-in-step".to_owned())
    })
    .await;
}

/// Stock sentinels promote in a transaction that a missing command spoils.
#[codis_bed::test(flavor = "multi_thread")]
async fn renamed_commands_are_told_of() {
    let bed = Bed::new();
    let board = bed.dashboard().await;
    let master = bed.redis().await;
    let replica = bed.redis_with("rename-command CONFIG \"\"\n").await;
    let (host, port) = master.addr.split_once(':').unwrap();
    replica.call(&["REPLICAOF", host, port]).await.unwrap();
    let servers = [master, replica];
    board.fill_group(1, &servers).await;
    let _sentinels = bed.sentinels(Path::new("redis-sentinel"), &board, 1).await;
    until_blocked(&board, &["renamed-commands"]).await;
    let told = board.stats().await.group.blocked["1"][0].clone();
    assert_eq!(told.server, servers[1].addr);
    assert!(told.text.contains("CONFIG"), "{}", told.text);
}

/// Without sentinels the dashboard promotes, which takes no more than SLAVEOF.
#[codis_bed::test(flavor = "multi_thread")]
async fn a_server_without_config_is_promoted_by_the_dashboard() {
    let bed = Bed::new();
    let board = bed.dashboard().await;
    let master = bed.redis().await;
    let lines = "rename-command CONFIG \"\"\nrename-command CLIENT \"\"\n";
    let replica = bed.redis_with(lines).await;
    let (host, port) = master.addr.split_once(':').unwrap();
    replica.call(&["REPLICAOF", host, port]).await.unwrap();
    until("it is in step", async || {
        replica.info("master_link_status").await.as_deref() == Some("up")
    })
    .await;
    let servers = [master, replica];
    board.fill_group(1, &servers).await;
    let path = format!("group/promote/X/1/{}", servers[1].addr);
    board.put(&path).await;
    assert_eq!(servers[1].info("role").await.as_deref(), Some("master"));
    assert_eq!(board.order(1).await[0], servers[1].addr);
}
