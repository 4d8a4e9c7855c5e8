//! Advice about migrations that cannot start.

use codis_bed::product::{Dashboard, Product, Redis, redis_call};
use codis_core::slot::SlotId;
use redis::Value;

use super::operator::{commands, refused, run, until_served_by};

#[codis_bed::test(flavor = "multi_thread")]
async fn advice_about_keys_and_memory_of_a_move_works() {
    let product = Product::groups(&[0, 0])
        .without_sentinels()
        .proxies(1)
        .start()
        .await;
    let (board, target, data) = (&product.board, &product.groups[1], product.data());
    unreachable_keys(board, &target[0], data).await;
    outdated_keys(board, &target[0], data).await;
    full_target(board, &target[0], data).await;
}

async fn unreachable_keys(board: &Dashboard, target: &Redis, data: &str) {
    target.call(&["SET", "stray", "v"]).await.unwrap();
    let slot = SlotId::of_key(b"stray").get();
    let start = format!("codis-admin --slot-action --create --sid={slot} --gid=2 --wait");
    let error = refused(board, &start, "that no client can reach");
    board.finding("migration-fails").await;
    for command in &commands(&error, "codis-admin ")[1..] {
        run(board, command, &[]);
    }
    until_served_by(board, slot, 2).await;
    let found = redis_call(data, &["EXISTS", "stray"]).await.unwrap();
    assert_eq!(found, Value::Int(1));
}

async fn outdated_keys(board: &Dashboard, target: &Redis, data: &str) {
    target.call(&["SET", "{twin}old", "v"]).await.unwrap();
    redis_call(data, &["SET", "{twin}new", "v"]).await.unwrap();
    let slot = SlotId::of_key(b"twin").get();
    let at_owner = format!("codis-admin slots discard {slot} --from 1 --confirm");
    refused(board, &at_owner, "may have its only keys");
    let start = format!("codis-admin slots move {slot} --to 2 --wait");
    let error = refused(board, &start, "that no client can reach");
    run(board, commands(&error, "codis-admin ")[0], &[]);
    until_served_by(board, slot, 2).await;
    for (key, count) in [("{twin}old", 0), ("{twin}new", 1)] {
        let found = redis_call(data, &["EXISTS", key]).await.unwrap();
        assert_eq!(found, Value::Int(count), "{key}");
    }
}

async fn full_target(board: &Dashboard, target: &Redis, data: &str) {
    let value = "x".repeat(1 << 20);
    for index in 0..16 {
        let key = format!("{{large}}{index}");
        redis_call(data, &["SET", &key, &value]).await.unwrap();
    }
    let limit = async |bytes| target.call(&["CONFIG", "SET", "maxmemory", bytes]).await;
    limit("8mb").await.unwrap();
    let slot = SlotId::of_key(b"large").get();
    let start = format!("codis-admin --slot-action --create --sid={slot} --gid=2 --wait");
    let message = refused(board, &start, "too little room");
    run(board, commands(&message, "codis-admin ")[0], &[]);
    until_served_by(board, slot, 1).await;

    limit("1gb").await.unwrap();
    run(board, &start, &[]);
    let found = target.call(&["EXISTS", "{large}0"]).await.unwrap();
    assert_eq!(found, Value::Int(1));
}
