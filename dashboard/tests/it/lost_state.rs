//! Sentinels and servers that restart without their state.

use codis_bed::product::{Bed, Proxy, neighbour, redis_call, until};
use codis_core::api::Problem;
use codis_core::json;
use codis_core::model::GroupServer;
use redis::Value;

#[codis_bed::test(flavor = "multi_thread")]
async fn a_failover_that_only_the_proxies_remember_is_kept() {
    let (bed, binary) = (Bed::new(), neighbour("codis-sentinel"));
    let mut board = bed.dashboard().await;
    let mut servers = bed.replicated(1).await;
    board.fill_group(1, &servers).await;
    board.assign(0..=1023, 1).await;
    let mut sentinels = bed.sentinels(&binary, &board, 1).await;
    let Proxy { data, .. } = &bed.online_proxy(&board).await;
    let writes = async |key| redis_call(data, &["SET", key, "v"]).await.is_ok();
    until("writes succeed", async || writes("before").await).await;

    board.process.kill();
    servers[0].process.kill();
    until("the replica takes writes", async || writes("during").await).await;
    sentinels.iter_mut().for_each(|it| it.process.kill());
    for sentinel in &mut sentinels {
        bed.restart_sentinel(sentinel, &binary).await;
    }
    bed.redis_again(&mut servers[0]).await;
    board = bed.dashboard().await;

    until("the failover is on record", async || {
        board.order(1).await[0] == servers[1].addr
    })
    .await;
    until("writes resume", async || writes("after").await).await;
    let found = redis_call(data, &["EXISTS", "during"]).await.unwrap();
    assert_eq!(found, Value::Int(1));
}

#[codis_bed::test(flavor = "multi_thread")]
async fn the_loss_of_an_only_server_that_restarts_empty_is_reported() {
    let bed = Bed::new();
    let board = bed.dashboard().await;
    let mut servers = [bed.redis().await];
    let fill = "for i = 1, 600 do redis.call('SET', 'key' .. i, i) end";
    servers[0].call(&["EVAL", fill, "0"]).await.unwrap();
    board.fill_group(1, &servers).await;
    board.assign(0..=1023, 1).await;
    let _sentinels = bed.sentinels(&neighbour("codis-sentinel"), &board, 0).await;

    servers[0].process.kill();
    bed.redis_again(&mut servers[0]).await;
    servers[0].call(&["SET", "new", "v"]).await.unwrap();
    until("the loss is reported with its size", async || {
        let mut problems = board.stats().await.problems.into_iter();
        problems.any(|it| it.kind == Problem::DATA_LOST && it.text.contains("it had 600 keys"))
    })
    .await;
}

/// `codis-server-start` waits for the servers in this list before it opens an empty master.
#[codis_bed::test(flavor = "multi_thread")]
async fn a_replica_whose_name_does_not_resolve_stays_on_the_sentinels_list() {
    let bed = Bed::new();
    let board = bed.dashboard().await;
    let servers = [bed.redis().await];
    board.fill_group(1, &servers).await;
    let mut group = board.group(1).await;
    group.servers.push(GroupServer {
        addr: "gone.invalid:6379".to_owned(),
        ..GroupServer::default()
    });
    let file = bed.path("store/data/codis3/demo/group/group-0001");
    std::fs::write(file, json::encode(&group)).unwrap();
    board.put("reload/X").await;
    let sentinels = bed.sentinels(&neighbour("codis-sentinel"), &board, 0).await;
    let record = sentinels[0].call(&["SENTINEL", "TOPOLOGY", "*"]).await;
    let record = format!("{:?}", record.unwrap());
    assert!(record.contains("gone.invalid:6379"), "{record}");
}
