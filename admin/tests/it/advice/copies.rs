//! Old and empty disks, and commands that would hide keys or overfill a group.

use std::path::Path;
use std::process::Command;

use codis_bed::operator::{admin, refused, until_writes};
use codis_bed::process::Signal;
use codis_bed::product::{PRODUCT, Product, Redis, redis_call, until};
use codis_core::slot::SlotId;
use redis::Value;

use super::sites::{dir_of, has_text};

/// Kills all servers and sentinels, lets `change` edit their disks, and starts them again.
fn crash_all(product: &mut Product, change: impl FnOnce()) {
    let mut all = Vec::from_iter(product.sentinels.iter_mut().chain(&mut product.groups[0]));
    all.iter().for_each(|it| it.process.signal(Signal::STOP));
    all.iter_mut().for_each(|it| it.process.kill());
    change();
    all.iter_mut().for_each(|it| it.process.restart().unwrap());
}

/// The copy has new file times.
fn copy(from: &Path, to: &Path) {
    let status = Command::new("cp").arg("-rT").args([from, to]).status();
    assert!(status.unwrap().success());
}

async fn checkpoints(server: &Redis) -> String {
    let mut find = Command::new("find");
    find.arg(dir_of(server).await);
    find.args(["-name", "checkpoints", "-exec", "cat", "{}", "+"]);
    crate::tool::stdout(&find.output().unwrap())
}

#[codis_bed::test(flavor = "multi_thread")]
async fn an_old_disk_with_as_many_keys_does_not_replace_a_newer_copy() {
    let builder = Product::groups(&[1]).server_setting("appendonly", "yes");
    let mut product = builder.proxies(1).start().await;
    let (data, old) = (product.data().to_owned(), product.bed.path("old"));
    until_writes(&data, "key").await;
    let (master, replica) = (&product.groups[0][0], &product.groups[0][1]);
    let dir = dir_of(master).await;
    copy(&dir, &old);
    redis_call(&data, &["SET", "key", "updated"]).await.unwrap();
    let replica_dir = dir_of(replica).await;
    until("it is on disk", async || has_text(&replica_dir, b"updated")).await;
    let before = checkpoints(master).await;
    for server in [master, replica] {
        server.call(&["BGREWRITEAOF"]).await.unwrap();
    }
    until("the replica has a later checkpoint", async || {
        let stored = checkpoints(replica).await;
        let last = stored
            .trim_end()
            .lines()
            .last()
            .and_then(|it| it.split(' ').next());
        last.is_some_and(|it| !before.contains(it))
    })
    .await;
    crash_all(&mut product, || {
        std::fs::remove_dir_all(&dir).unwrap();
        copy(&old, &dir);
    });
    until_writes(&data, "{key}after").await;
    let value = redis_call(&data, &["GET", "key"]).await.unwrap();
    assert_eq!(value, Value::BulkString(b"updated".to_vec()));
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_group_that_has_lost_all_disks_is_reported_although_the_sentinels_have_restarted() {
    let mut product = Product::groups(&[1]).proxies(1).start().await;
    until_writes(product.data(), "key").await;
    until("the records know of the key", async || {
        let record = product
            .bed
            .record(&codis_core::paths::ha_identities(PRODUCT));
        record.is_some_and(|it| it.contains("has_keys"))
    })
    .await;
    let dirs = [
        dir_of(&product.groups[0][0]).await,
        dir_of(&product.groups[0][1]).await,
    ];
    crash_all(&mut product, || {
        for dir in &dirs {
            std::fs::remove_dir_all(dir).unwrap();
            std::fs::create_dir(dir).unwrap();
        }
    });
    product.board.finding("data-lost").await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn only_slots_with_keys_need_force_to_be_assigned() {
    let mut product = Product::groups(&[0, 0]).without_sentinels().start().await;
    let (board, slot) = (&product.board, SlotId::of_key(b"key").get());
    product.groups[0][0]
        .call(&["SET", "key", "v"])
        .await
        .unwrap();
    for line in [
        format!("slots assign {slot} --to 2 --confirm"),
        "slots assign 0-1023 --offline --confirm".to_owned(),
        format!("--slots-assign --beg={slot} --end={slot} --gid=2 --confirm"),
    ] {
        refused(board, &format!("codis-admin {line}"), "group 1 has keys");
    }
    admin(
        board,
        &format!("slots assign {} --to 2 --confirm", slot + 1),
    );
    admin(
        board,
        &format!("slots assign {slot} --to 2 --confirm --force"),
    );
    admin(board, &format!("slots assign {slot} --to 1 --confirm"));
    product.groups[0][0].process.kill();
    product.board.finding("master-down").await;
    admin(&product.board, "slots assign 0-1023 --to 2 --confirm");
}

#[codis_bed::test(flavor = "multi_thread")]
async fn no_rebalance_fills_a_group_nearly_to_its_limit() {
    let product = Product::groups(&[0, 0]).without_sentinels().start().await;
    let (board, [full, small]) = (&product.board, product.masters());
    let fill = "for i = 1, 2000 do redis.call('SET', i, ('x'):rep(10000)) end";
    full.call(&["EVAL", fill, "0"]).await.unwrap();
    for server in [full, small] {
        let limit = ["CONFIG", "SET", "maxmemory", "11600kb"];
        server.call(&limit).await.unwrap();
    }
    until("the dashboard has polled both", async || {
        let stats = board.stats().await;
        let has_limit = |it: &Redis| {
            let poll = stats.group.stats.get(&it.addr);
            poll.and_then(|it| it.stats.get("maxmemory"))
                .is_some_and(|it| it != "0")
        };
        has_limit(full) && has_limit(small)
    })
    .await;
    for by in ["slots", "keys", "memory"] {
        let line = format!("codis-admin slots rebalance --by {by} --confirm");
        refused(board, &line, "group 2 would use about");
    }
    admin(board, "slots rebalance --confirm --force");
}
