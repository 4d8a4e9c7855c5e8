//! `proxy_write_ack = "sync"`: changes of the mode, restarts and unfit replicas.

use std::path::Path;
use std::time::Duration;

use codis_bed::operator::{attempt, until_absent};
use codis_bed::process::Signal;
use codis_bed::product::{Product, figure, redis_call, until};

use super::operator::{
    admin, advised, commands, follow_alert, notes_with, refused, run, until_figure, until_gone,
    until_members, until_writes,
};

async fn until_detail(product: &Product, code: &str, text: &str) {
    until(text, async || {
        product.board.finding(code).await.detail.contains(text)
    })
    .await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn the_mode_changes_without_a_restart_and_is_stored() {
    let mut product = Product::groups(&[1])
        .asynchronous()
        .proxies(1)
        .start()
        .await;
    let required = "codis_proxy_write_ack_replicas";
    refused(
        &product.board,
        "codis-admin --write-ack=2",
        "group-[1] has too few replicas",
    );
    refused(
        &product.board,
        "codis-admin --write-ack=all",
        "invalid mode",
    );
    assert_eq!(
        admin(&product.board, "--write-ack=1"),
        "proxy_write_ack = 1\n"
    );
    assert_eq!(figure(&product.proxies[0].admin, required).await, Some(1.0));
    product.set("a").await;

    assert!(admin(&product.board, "--write-ack=sync").starts_with("proxy_write_ack = sync\n"));
    assert_eq!(figure(&product.proxies[0].admin, required).await, Some(0.0));
    product.board.process.stop();
    product.board = product.bed.dashboard().await;
    until_members(&product.board, 1).await;
    until_figure(
        &product.board.addr,
        "codis_dashboard_write_ack{mode=\"sync\"}",
        1.0,
    )
    .await;

    assert_eq!(
        admin(&product.board, "--write-ack=file"),
        "proxy_write_ack = 0\n"
    );
    assert!(!admin(&product.board, "--group-status").contains("[in sync]"));
    product.groups[0][1].process.signal(Signal::STOP);
    product.set("b").await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn the_default_starts_when_the_last_old_server_is_gone_and_then_stays() {
    let mut product = Product::groups(&[1]).without_ids().start_strict().await;
    admin(&product.board, "write-ack 0");
    let old = (product.bed.redis_with("rename-command LOLWUT SLOTSINFO")).await;
    admin(&product.board, "group create 2");
    admin(&product.board, &format!("group add-server 2 {}", old.addr));
    assert!(admin(&product.board, "write-ack file").starts_with("proxy_write_ack = 0\n"));
    let cause = format!("server-[{}] is codis-server 3.2", old.addr);
    until("the status names the server", async || {
        let output = attempt(&product.board, "codis-admin status", &[]);
        String::from_utf8_lossy(&output.stdout).contains(&cause)
    })
    .await;
    until_absent(&product.board, "sync-pending").await;

    admin(
        &product.board,
        &format!("group remove-server 2 {}", old.addr),
    );
    until_members(&product.board, 1).await;
    let leaving = &product.sentinels[2].addr;
    admin(
        &product.board,
        &format!("sentinel remove {leaving} --force"),
    );
    product.board.process.stop();
    product.board = product.bed.dashboard().await;
    until_members(&product.board, 1).await;
    let section = product.board.stats().await.write_ack;
    assert_eq!(section.mode.to_string(), "sync");
    assert!(section.is_default && !section.stored, "{section:?}");
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_stock_sentinel_and_the_mode_exclude_each_other() {
    let mut product = Product::groups(&[1]).start_strict().await;
    let stock = product.bed.sentinel(Path::new("redis-sentinel")).await;
    let add = format!("codis-admin --sentinel-add --addr={}", stock.addr);
    let cause = format!("sentinel-[{}] is redis-sentinel", stock.addr);
    let message = refused(&product.board, &add, &cause);
    run(
        &product.board,
        commands(&message, "codis-admin write-ack")[0],
        &[],
    );
    run(&product.board, &add, &[]);
    until("the stock sentinel monitors the group", async || {
        let mut polled = product.board.stats().await.sentinels.stats;
        polled
            .remove(&stock.addr)
            .is_some_and(|it| !it.sentinel.is_empty())
    })
    .await;
    refused(&product.board, "codis-admin --write-ack=sync", &cause);
    admin(
        &product.board,
        &format!("--sentinel-del --addr={}", stock.addr),
    );
    admin(&product.board, "--write-ack=sync");

    // It takes the place of one of ours without asking the dashboard.
    let replaced = &mut product.sentinels[0];
    replaced.process.kill();
    product
        .bed
        .restart_sentinel(replaced, Path::new("redis-sentinel"))
        .await;
    let cause = format!("sentinel-[{}] monitors no group", replaced.addr);
    notes_with(&product.board, &cause).await;
    product.board.finding("sync-pending").await;
    assert!(follow_alert(&product.board, "CodisSyncNotInForce", &[]).contains(&cause));
    until_members(&product.board, 1).await;
    product.set("k").await;
    product.groups[0][0].process.kill();
    until_writes(product.data(), "after").await;
    assert!(admin(&product.board, "--failovers").contains("in sync: 127."));
}

#[codis_bed::test(flavor = "multi_thread")]
async fn after_a_restart_of_all_servers_the_whole_file_wins() {
    let mut product = Product::groups(&[1]).without_ids().start_strict().await;
    // After its restart the replica would copy the master within a second, perhaps before it is
    // promoted. A password that the master rejects keeps it from that.
    let wrong = ["CONFIG", "SET", "masterauth", "wrong"];
    product.groups[0][1].call(&wrong).await.unwrap();
    for server in &product.groups[0] {
        server
            .call(&["CONFIG", "SET", "appendonly", "yes"])
            .await
            .unwrap();
        server.call(&["CONFIG", "REWRITE"]).await.unwrap();
        until("the file is written", async || {
            server.info("aof_rewrite_in_progress").await.as_deref() == Some("0")
                && server.info("aof_rewrite_scheduled").await.as_deref() == Some("0")
        })
        .await;
    }
    for value in ["old", "new"] {
        redis_call(product.data(), &["SET", "k", value])
            .await
            .unwrap();
    }
    // The sentinels read the sizes each second.
    tokio::time::sleep(Duration::from_millis(2500)).await;
    product.groups[0][1].process.kill();
    product.groups[0][0].process.kill();
    let advice = advised(&product.board, "no member of its in-sync set answers").await;
    let removal = format!("{} --force", product.groups[0][1].addr);
    assert!(advice[0].ends_with(&removal), "{advice:?}");

    let folder = product
        .bed
        .redis_dir(&product.groups[0][0])
        .join("appendonlydir");
    let mut files = std::fs::read_dir(folder)
        .unwrap()
        .map(|it| it.unwrap().path());
    let file = files
        .find(|it| it.to_string_lossy().ends_with("incr.aof"))
        .unwrap();
    let text = std::fs::read_to_string(&file).unwrap();
    std::fs::write(&file, &text[..text.rfind("*3").unwrap()]).unwrap();
    product.bed.redis_again(&mut product.groups[0][1]).await;
    product.bed.redis_again(&mut product.groups[0][0]).await;
    until_writes(product.data(), "after").await;
    let value = redis_call(product.data(), &["GET", "k"]).await.unwrap();
    assert_eq!(value, redis::Value::BulkString(b"new".to_vec()));
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_restarted_master_serves_once_its_dead_member_is_removed() {
    let mut product = Product::groups(&[1]).without_ids().start_strict().await;
    product.groups[0][1].process.kill();
    product.groups[0][0].process.kill();
    let advice = advised(&product.board, "no member of its in-sync set answers").await;
    product.bed.redis_again(&mut product.groups[0][0]).await;
    run(&product.board, &advice[0], &[]);
    until_writes(product.data(), "k").await;
    notes_with(&product.board, "Data was lost").await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_proxy_that_cannot_subscribe_costs_no_member() {
    let product = Product::groups(&[1]).start_strict().await;
    let (board, [master]) = (&product.board, product.masters());
    let replica = &product.groups[0][1];
    let before = board.stats().await.write_ack.sets["1"].clone();
    let deny = [
        "ACL",
        "SETUSER",
        "default",
        "resetchannels",
        "&__sentinel__:hello",
    ];
    replica.call(&deny).await.unwrap();
    for key in ["a", "b", "c"] {
        product.set(key).await;
        assert!(master.has(key).await && replica.has(key).await);
    }
    let finding = board.finding("proxy-misses-replica").await;
    assert_eq!(finding.object, product.proxies[0].admin);
    assert!(finding.summary.contains(&replica.addr), "{finding:?}");

    let allow = ["ACL", "SETUSER", "default", "allchannels"];
    replica.call(&allow).await.unwrap();
    until_gone(board, "receives no confirmations").await;
    assert_eq!(board.stats().await.write_ack.sets["1"], before);
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_replica_that_skips_writes_is_no_member_until_it_has_a_new_copy() {
    let product = Product::groups(&[1]).without_ids().start_strict().await;
    // A key of another type makes the replicated command fail.
    let replica = &product.groups[0][1];
    let writable = ["CONFIG", "SET", "replica-read-only", "no"];
    replica.call(&writable).await.unwrap();
    replica.call(&["SET", "k", "v"]).await.unwrap();
    let forbid = ["ACL", "SETUSER", "default", "-config|resetstat"];
    replica.call(&forbid).await.unwrap();
    redis_call(product.data(), &["RPUSH", "k", "job"])
        .await
        .unwrap();
    let finding = product.board.finding("replica-incompatible").await;
    assert!(finding.summary.contains("skipped 1 writes"), "{finding:?}");
    until_members(&product.board, 0).await;
    until_detail(&product, "replica-incompatible", "failed to apply: RPUSH").await;

    // The dashboard starts the full sync as soon as it may.
    replica
        .call(&["ACL", "SETUSER", "default", "+config"])
        .await
        .unwrap();
    until_members(&product.board, 1).await;
    until_gone(&product.board, "has skipped").await;
    let length = product.groups[0][1].call(&["LLEN", "k"]).await.unwrap();
    assert_eq!(length, redis::Value::Int(1));
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_single_copy_names_the_delay_and_the_slow_command_of_its_replica() {
    let product = Product::groups(&[1]).start_strict().await;
    let replica = &product.groups[0][1];
    let slow = "local function now() local t = redis.call('TIME') return t[1] * 1e6 + t[2] end \
                local began = now() while now() < began + 250000 do end";
    replica.call(&["EVAL_RO", slow, "0"]).await.unwrap();
    // The replica answers, and applies nothing.
    let pause = ["CLIENT", "PAUSE", "60000", "WRITE"];
    replica.call(&pause).await.unwrap();
    product.set("k").await;
    until_detail(&product, "single-copy", "has run EVAL_RO for ").await;
    until_detail(&product, "single-copy", "ms behind, at a round trip of").await;
    replica.call(&["CLIENT", "UNPAUSE"]).await.unwrap();
    until_members(&product.board, 1).await;
    until_gone(&product.board, "No replica is in sync").await;
}
