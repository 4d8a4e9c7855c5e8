//! Only a replica that has every acknowledged write is promoted without an operator.

use std::collections::BTreeMap;

use codis_bed::operator::{
    Alert, admin, advised, follow_alert, notes_with, refused, run, until_gone, until_members,
    until_served_by, until_writes,
};
use codis_bed::plain::{Client, Text as _};
use codis_bed::process::Signal;
use codis_bed::product::{PRODUCT, Product, redis_call, until};
use codis_core::slot::SlotId;

/// A replica hangs and misses a write; then its master dies, and the replica returns.
async fn second_fault(product: &mut Product) {
    product.set("kept").await;
    let servers = &product.groups[0];
    servers[1].process.signal(Signal::STOP);
    product.set("waits for the removal").await;
    servers[0]
        .call(&["CLIENT", "KILL", "TYPE", "replica"])
        .await
        .unwrap();
    product.set("lost").await;
    notes_with(&product.board, "has the writes of the last").await;
    until(
        "the sentinels have seen the replica fall behind",
        async || product.board.stats().await.write_ack.sets["1"].single_copy_ms > Some(2000),
    )
    .await;
    product.groups[0][0].process.kill();
    product.groups[0][1].process.signal(Signal::CONT);
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_second_fault_only_force_promotes() {
    let builder = Product::groups(&[1, 0]).settings("sentinel_master_wait = \"100ms\"");
    let mut product = builder.start_strict().await;
    second_fault(&mut product).await;
    // A move that waits for the master does not prevent its replacement.
    admin(&product.board, "--slot-action --create --sid=0 --gid=2");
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
    assert!(replica.has("kept").await && !replica.has("lost").await);
    notes_with(board, "Data was lost").await;
    let failovers = admin(&product.board, "--failovers");
    assert!(
        failovers.contains("in sync: none; data lost"),
        "{failovers}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn ha_unclean_after_accepts_the_loss_and_reports_it() {
    let mut product = Product::groups(&[1])
        .settings("ha_unclean_after = \"2s\"")
        .start_strict()
        .await;
    second_fault(&mut product).await;
    until_writes(product.data(), "k").await;
    notes_with(&product.board, "Data was lost").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn ha_min_sync_refuses_writes_until_a_replica_has_joined() {
    // The first write waits for this timeout.
    let builder = Product::groups(&[1]).proxy_settings("proxy_write_ack_timeout = \"1s\"");
    let mut product = builder.settings("ha_min_sync = 1").start_strict().await;
    product.groups[0][1].process.kill();
    // Its outcome is unknown; it makes the proxy report the member.
    drop(redis_call(product.data(), &["SET", "first", "v"]).await);
    notes_with(&product.board, "ha_min_sync is 1").await;
    let error = redis_call(product.data(), &["SET", "k", "v"])
        .await
        .unwrap_err();
    assert_eq!(error.code(), Some("NOREPLICAS"), "{error}");
    assert!(!product.groups[0][0].has("k").await);
    redis_call(product.data(), &["GET", "k"]).await.unwrap();

    let spare = product.bed.redis().await;
    let values = [("{{ $labels.group }}", "1"), ("SERVER", &spare.addr)];
    follow_alert(&product.board, "CodisNoReplica", &values);
    until_gone(&product.board, "Writes are failing").await;
    product.set("k").await;
    assert!(spare.has("k").await);
}

#[tokio::test(flavor = "multi_thread")]
async fn moves_imports_and_switchovers_use_the_members() {
    let mut product = Product::groups(&[1, 2]).start_strict().await;
    product.groups[1][2].process.kill();
    let slot = SlotId::of_key(b"moved").get();
    product.set("moved").await;
    product.set("{moved}2").await;
    admin(
        &product.board,
        &format!("--slot-action --create --sid={slot} --gid=2"),
    );
    until_served_by(&product.board, slot, 2).await;
    let member = &product.groups[1][1];
    assert!(member.has("moved").await);

    let source = product.bed.redis().await;
    source.call(&["SET", "{moved}imported", "v"]).await.unwrap();
    admin(
        &product.board,
        &format!("--import --from={} --cut-over", source.addr),
    );
    assert!(member.has("{moved}imported").await);

    admin(
        &product.board,
        &format!("--promote-server --gid=2 --addr={}", member.addr),
    );
    product.set("moved").await;
    until_members(&product.board, 2).await;
    let failovers = admin(&product.board, "--failovers");
    assert!(
        failovers.contains(&format!("in sync: {}", member.addr)),
        "{failovers}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removed_member_is_not_promoted() {
    let mut product = Product::groups(&[2]).start_strict().await;
    let removed = &product.groups[0][1];
    removed
        .call(&["CONFIG", "SET", "replica-priority", "1"])
        .await
        .unwrap();
    product.set("k").await;
    admin(
        &product.board,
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
    assert!(product.groups[0][2].has("after").await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_that_waits_for_the_last_member_is_delivered_when_that_has_left() {
    let builder = Product::groups(&[1]).settings("ha_min_sync = 1");
    let mut product = builder.proxies(1).start().await;
    product.set("k").await;
    let pause = ["CLIENT", "PAUSE", "60000", "WRITE"];
    product.groups[0][1].call(&pause).await.unwrap();
    let mut reader = Client::connect(product.data());
    reader.send(&["GET", "k"]);
    assert!(reader.is_silent_for(std::time::Duration::from_millis(200)));
    product.groups[0][1].process.kill();
    assert_eq!(reader.read().text(), "v");
}
