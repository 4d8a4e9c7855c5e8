//! `min-replicas-to-write` of the servers while `proxy_write_ack` is set.

use std::collections::BTreeMap;

use codis_bed::product::{Bed, Proxy, Redis, neighbour, redis_call, until, until_leased};
use redis::{Value, from_redis_value};

const NAME: &str = "min-slaves-to-write";
const ONE: &str = "proxy_write_ack = 1\n";

async fn setting(server: &Redis) -> String {
    let reply = server.call(&["CONFIG", "GET", NAME]).await.unwrap();
    let reply: Vec<String> = from_redis_value(reply).unwrap();
    reply[1].clone()
}

async fn until_set(servers: &[Redis], wanted: &[&str]) {
    until(&format!("{NAME} is {wanted:?}"), async || {
        let mut all = Vec::new();
        for server in servers {
            all.push(setting(server).await);
        }
        all == wanted
    })
    .await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn servers_have_it_while_it_is_needed_and_then_what_they_had() {
    let mut bed = Bed::with_settings(ONE);
    let mut board = bed.dashboard().await;
    let servers = bed.replicated(2).await;
    let own = ["CONFIG", "SET", NAME, "2"];
    servers[1].call(&own).await.unwrap();
    board.fill_group(1, &servers).await;
    until_set(&servers, &["1", "2", "1"]).await;
    let had = [&servers[0], &servers[2]].map(|it| (it.addr.clone(), 0));
    assert_eq!(bed.held().min_replicas, BTreeMap::from(had));

    let path = format!("group/del/X/1/{}", servers[2].addr);
    board.put(&path).await;
    until_set(&servers, &["1", "2", "0"]).await;

    board.process.kill();
    bed.settings.clear();
    board = bed.dashboard().await;
    until_set(&servers, &["0", "2", "0"]).await;
    until("nothing is left to give back", async || {
        bed.held().min_replicas.is_empty()
    })
    .await;
    drop(board);
}

/// The new master refuses writes until the other replica has found it.
#[codis_bed::test(flavor = "multi_thread")]
async fn clients_see_no_refusal_when_the_master_is_replaced() {
    let bed = Bed::with_settings(ONE);
    let board = bed.dashboard().await;
    let mut servers = bed.replicated(2).await;
    board.fill_group(1, &servers).await;
    board.assign(0..=1023, 1).await;
    let _sentinels = bed.sentinels(&neighbour("codis-sentinel"), &board, 2).await;
    let Proxy {
        data: proxy, admin, ..
    } = &bed.online_proxy(&board).await;
    until_set(&servers, &["1"; 3]).await;
    until_leased(admin).await;
    redis_call(proxy, &["SET", "k", "0"]).await.unwrap();
    servers[0].process.kill();
    let master = servers[0].addr.clone();
    for number in 0..500 {
        let written = redis_call(proxy, &["SET", "k", &number.to_string()]).await;
        assert!(written.is_ok(), "{written:?}");
        if number > 10 && board.order(1).await[0] != master {
            break;
        }
    }
    assert_ne!(board.order(1).await[0], master);
    let read = redis_call(proxy, &["GET", "k"]).await.unwrap();
    assert!(matches!(read, Value::BulkString(_)), "{read:?}");
}
