//! Advice of findings about the records of groups, and about servers that do not answer.

use codis_bed::product::{Bed, until};
use codis_core::model::ActionState;

use super::operator::{attempt, follow_finding, run, shown, until_writes};
use super::relay::RelayedProxy;

#[codis_bed::test(flavor = "multi_thread")]
async fn advice_about_a_lost_group_and_its_proxies_works() {
    let bed = Bed::new();
    let mut board = bed.dashboard().await;
    let servers = bed.replicated(1).await;
    board.fill_group(1, &servers).await;
    board.give(0..=1023, 1).await;
    board.put("group/create/X/2").await;
    let proxy = RelayedProxy::start(&bed).await;
    let addr = &proxy.relay.addr;
    board.put(&format!("proxy/create/X/{addr}")).await;

    board.process.stop();
    std::fs::remove_file(bed.path("store/data/codis3/demo/group/group-0001")).unwrap();
    board = bed.dashboard().await;
    follow_finding(&board, "slots-lost", &[]).await;
    follow_finding(&board, "group-empty", &[("HOST:PORT", &servers[0].addr)]).await;
    assert_eq!(board.order(1).await, [servers[0].addr.as_str()]);
    until_writes(&proxy.data, "k").await;

    let replica = &servers[1].addr;
    board.put(&format!("group/add/X/1/{replica}")).await;
    proxy.relay.reject(&["fillslots"]);
    let path = format!("group/replica-groups/X/1/{replica}/1");
    board.put(&path).await;
    let resync = board.finding("group-out-of-sync").await.command;
    assert!(!attempt(&board, &resync, &[]).status.success());
    proxy.relay.reject(&[]);
    run(&board, &resync, &[]);
    assert!(!board.group(1).await.out_of_sync);
}

#[codis_bed::test(flavor = "multi_thread")]
async fn advice_about_a_failing_replica_works() {
    let bed = Bed::new();
    let board = bed.dashboard().await;
    let mut servers = bed.replicated(1).await;
    board.fill_group(1, &servers).await;
    board.give(0..=1023, 1).await;
    let replica = &mut servers[1];

    let deny = ["ACL", "SETUSER", "default", "-slaveof", "-replicaof"];
    replica.call(&deny).await.unwrap();
    let path = format!("group/action/create/X/{}", replica.addr);
    board.put(&path).await;
    let sync = board.finding("sync-failed").await.command;
    let allow = ["ACL", "SETUSER", "default", "+@all"];
    replica.call(&allow).await.unwrap();
    run(&board, &sync, &[]);
    until("the sync action succeeds", async || {
        board.group(1).await.servers[1].action.state == ActionState::Synced
    })
    .await;

    replica.process.kill();
    let ping = board.finding("replica-down").await.command;
    assert!(!attempt(&board, &ping, &[]).status.success());
    bed.redis_again(replica).await;
    assert_eq!(shown(&board, &ping, &[]), "PONG\n");
}
