//! `proxy_write_ack = "sync"` from the operator's side: changes of the mode, and second faults.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use codis_bed::process::Signal;
use codis_bed::product::{Builder, PRODUCT, Product, Redis, figure, redis_call, until};
use codis_core::slot::SlotId;

use super::operator::{
    Alert, advised, commands, follow_alert, notes_with, refused, run, shown, until_figure,
    until_gone, until_served_by, until_writes,
};

/// Starts the standard product with a proxy, and the product's own limit for a late member.
async fn in_sync(builder: Builder) -> Product {
    builder.timers("late-member=1").proxies(1).start().await
}

fn admin(product: &Product, flags: &str) -> String {
    shown(&product.board, &format!("codis-admin {flags}"), &[])
}

async fn until_members(product: &Product, count: usize) {
    until(&format!("{count} members"), async || {
        admin(product, "--group-status")
            .matches("[in sync]")
            .count()
            == count
    })
    .await;
}

async fn until_detail(product: &Product, code: &str, text: &str) {
    until(text, async || {
        product.board.finding(code).await.detail.contains(text)
    })
    .await;
}

async fn set(product: &Product, key: &str) {
    redis_call(product.data(), &["SET", key, "v"])
        .await
        .unwrap();
}

/// A replica hangs and misses a write; then its master dies, and the replica returns.
async fn second_fault(product: &mut Product) {
    set(product, "kept").await;
    let servers = &product.groups[0];
    servers[1].process.signal(Signal::STOP);
    set(product, "waits for the removal").await;
    servers[0]
        .call(&["CLIENT", "KILL", "TYPE", "replica"])
        .await
        .unwrap();
    set(product, "lost").await;
    notes_with(&product.board, "has the writes of the last").await;
    until(
        "the sentinels have seen the replica fall behind",
        async || product.board.stats().await.write_ack.sets["1"].single_copy_ms > Some(2000),
    )
    .await;
    product.groups[0][0].process.kill();
    product.groups[0][1].process.signal(Signal::CONT);
}

async fn has(server: &Redis, key: &str) -> bool {
    server.call(&["EXISTS", key]).await.unwrap() == redis::Value::Int(1)
}

#[tokio::test(flavor = "multi_thread")]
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
    assert_eq!(admin(&product, "--write-ack=1"), "proxy_write_ack = 1\n");
    assert_eq!(figure(&product.proxies[0].admin, required).await, Some(1.0));
    set(&product, "a").await;

    assert!(admin(&product, "--write-ack=sync").starts_with("proxy_write_ack = sync\n"));
    assert_eq!(figure(&product.proxies[0].admin, required).await, Some(0.0));
    product.board.process.stop();
    product.board = product.bed.dashboard().await;
    until_members(&product, 1).await;
    until_figure(
        &product.board.addr,
        "codis_dashboard_write_ack{mode=\"sync\"}",
        1.0,
    )
    .await;

    assert_eq!(admin(&product, "--write-ack=file"), "proxy_write_ack = 0\n");
    assert!(!admin(&product, "--group-status").contains("[in sync]"));
    product.groups[0][1].process.signal(Signal::STOP);
    set(&product, "b").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stock_sentinel_and_the_mode_exclude_each_other() {
    let mut product = in_sync(Product::groups(&[1])).await;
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
    admin(&product, &format!("--sentinel-del --addr={}", stock.addr));
    admin(&product, "--write-ack=sync");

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
    until_members(&product, 1).await;
    set(&product, "k").await;
    product.groups[0][0].process.kill();
    until_writes(product.data(), "after").await;
    assert!(admin(&product, "--failovers").contains("in sync: 127."));
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_second_fault_only_force_promotes() {
    let builder = Product::groups(&[1, 0]).settings("sentinel_master_wait = \"100ms\"");
    let mut product = in_sync(builder).await;
    second_fault(&mut product).await;
    // A move that waits for the master does not prevent its replacement.
    admin(&product, "--slot-action --create --sid=0 --gid=2");
    let (board, replica) = (&product.board, &product.groups[0][1]);
    // The command appears once a poll has seen the replica answer again.
    let advice = advised(board, "Or accept their loss").await;
    notes_with(board, "only a forced promotion accepts the loss").await;
    let promote = advice[0].replace(" --force", "");
    refused(board, &promote, "");
    assert_eq!(replica.info("role").await.unwrap(), "slave");

    let values = [("{{ $labels.group }}", "1"), ("REPLICA", &replica.addr)];
    let command = Alert::new("CodisSecondFault").take("--force", &values);
    run(board, &command, &values);
    until_writes(product.data(), "k").await;
    assert!(has(replica, "kept").await && !has(replica, "lost").await);
    notes_with(board, "Data was lost").await;
    let failovers = admin(&product, "--failovers");
    assert!(
        failovers.contains("in sync: none; data lost"),
        "{failovers}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn ha_unclean_after_accepts_the_loss_and_reports_it() {
    let mut product = in_sync(Product::groups(&[1]).settings("ha_unclean_after = \"2s\"")).await;
    second_fault(&mut product).await;
    until_writes(product.data(), "k").await;
    notes_with(&product.board, "Data was lost").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn ha_min_sync_refuses_writes_until_a_replica_has_joined() {
    // The first write waits for this timeout.
    let builder = Product::groups(&[1]).proxy_settings("proxy_write_ack_timeout = \"1s\"");
    let mut product = in_sync(builder.settings("ha_min_sync = 1")).await;
    product.groups[0][1].process.kill();
    // Its outcome is unknown; it makes the proxy report the member.
    drop(redis_call(product.data(), &["SET", "first", "v"]).await);
    notes_with(&product.board, "ha_min_sync is 1").await;
    let error = redis_call(product.data(), &["SET", "k", "v"])
        .await
        .unwrap_err();
    assert_eq!(error.code(), Some("NOREPLICAS"), "{error}");
    assert!(!has(&product.groups[0][0], "k").await);
    redis_call(product.data(), &["GET", "k"]).await.unwrap();

    let spare = product.bed.redis().await;
    let values = [("{{ $labels.group }}", "1"), ("SERVER", &spare.addr)];
    follow_alert(&product.board, "CodisNoReplica", &values);
    until_gone(&product.board, "Writes are failing").await;
    set(&product, "k").await;
    assert!(has(&spare, "k").await);
}

#[tokio::test(flavor = "multi_thread")]
async fn moves_imports_and_switchovers_use_the_members() {
    let mut product = in_sync(Product::groups(&[1, 2])).await;
    product.groups[1][2].process.kill();
    let slot = SlotId::of_key(b"moved").get();
    set(&product, "moved").await;
    set(&product, "{moved}2").await;
    admin(
        &product,
        &format!("--slot-action --create --sid={slot} --gid=2"),
    );
    until_served_by(&product.board, slot, 2).await;
    let member = &product.groups[1][1];
    assert!(has(member, "moved").await);

    let source = product.bed.redis().await;
    source.call(&["SET", "{moved}imported", "v"]).await.unwrap();
    admin(
        &product,
        &format!("--import --from={} --cut-over", source.addr),
    );
    assert!(has(member, "{moved}imported").await);

    admin(
        &product,
        &format!("--promote-server --gid=2 --addr={}", member.addr),
    );
    set(&product, "moved").await;
    until_members(&product, 2).await;
    let failovers = admin(&product, "--failovers");
    assert!(
        failovers.contains(&format!("in sync: {}", member.addr)),
        "{failovers}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removed_member_is_not_promoted() {
    let mut product = in_sync(Product::groups(&[2])).await;
    let removed = &product.groups[0][1];
    removed
        .call(&["CONFIG", "SET", "replica-priority", "1"])
        .await
        .unwrap();
    set(&product, "k").await;
    admin(
        &product,
        &format!("--group-del --gid=1 --addr={}", removed.addr),
    );
    until("the sentinels have the record", async || {
        let asked = ["SENTINEL", "MASTER", &format!("{PRODUCT}-1")];
        let shown = product.sentinels[0].call(&asked).await.unwrap();
        let fields: BTreeMap<String, String> = redis::from_redis_value(shown).unwrap();
        !fields["product-servers"].contains(&removed.addr)
    })
    .await;
    product.groups[0][0].process.kill();
    until_writes(product.data(), "after").await;
    assert!(has(&product.groups[0][2], "after").await);
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_restart_of_all_servers_the_whole_file_wins() {
    let mut product = in_sync(Product::groups(&[1]).without_ids()).await;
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

#[tokio::test(flavor = "multi_thread")]
async fn a_restarted_master_serves_once_its_dead_member_is_removed() {
    let mut product = in_sync(Product::groups(&[1]).without_ids()).await;
    product.groups[0][1].process.kill();
    product.groups[0][0].process.kill();
    let advice = advised(&product.board, "no member of its in-sync set answers").await;
    product.bed.redis_again(&mut product.groups[0][0]).await;
    run(&product.board, &advice[0], &[]);
    until_writes(product.data(), "k").await;
    notes_with(&product.board, "Data was lost").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_proxy_that_cannot_subscribe_costs_no_member() {
    let product = in_sync(Product::groups(&[1])).await;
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
        set(&product, key).await;
        assert!(has(master, key).await && has(replica, key).await);
    }
    let finding = board.finding("proxy-misses-replica").await;
    assert_eq!(finding.object, product.proxies[0].admin);
    assert!(finding.summary.contains(&replica.addr), "{finding:?}");

    let allow = ["ACL", "SETUSER", "default", "allchannels"];
    replica.call(&allow).await.unwrap();
    until_gone(board, "receives no confirmations").await;
    assert_eq!(board.stats().await.write_ack.sets["1"], before);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_that_skips_writes_is_no_member_until_it_has_a_new_copy() {
    let product = in_sync(Product::groups(&[1]).without_ids()).await;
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
    until_members(&product, 0).await;
    until_detail(&product, "replica-incompatible", "failed to apply: RPUSH").await;

    // The dashboard starts the full sync as soon as it may.
    replica
        .call(&["ACL", "SETUSER", "default", "+config"])
        .await
        .unwrap();
    until_members(&product, 1).await;
    until_gone(&product.board, "has skipped").await;
    let length = product.groups[0][1].call(&["LLEN", "k"]).await.unwrap();
    assert_eq!(length, redis::Value::Int(1));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_single_copy_names_the_delay_and_the_slow_command_of_its_replica() {
    let product = in_sync(Product::groups(&[1])).await;
    let replica = &product.groups[0][1];
    let slow = "local function now() local t = redis.call('TIME') return t[1] * 1e6 + t[2] end \
                local began = now() while now() < began + 250000 do end";
    replica.call(&["EVAL_RO", slow, "0"]).await.unwrap();
    // The replica answers, and applies nothing.
    let pause = ["CLIENT", "PAUSE", "60000", "WRITE"];
    replica.call(&pause).await.unwrap();
    set(&product, "k").await;
    until_detail(&product, "single-copy", "has run EVAL_RO for ").await;
    until_detail(&product, "single-copy", "ms behind, at a round trip of").await;
    replica.call(&["CLIENT", "UNPAUSE"]).await.unwrap();
    until_members(&product, 1).await;
    until_gone(&product.board, "No replica is in sync").await;
}
