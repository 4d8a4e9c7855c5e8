//! Requests that wait for their turn follow a new master or owner, in order and only once.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::spawn;

use codis_bed::operator::{admin, until_writes};
use codis_bed::plain::{Client, Text as _};
use codis_bed::product::{Product, until};
use codis_core::slot::SlotId;

use super::send;
use super::series::{append, check, until_redundant};

const BATCH: usize = 500;

/// Keeps the master of `{t}` busy with slow reads. Returns the number of errors.
fn overload(addr: &str, is_over: &AtomicBool) -> usize {
    let (mut client, mut errors) = (Client::connect(addr), 0);
    while !is_over.load(Ordering::Relaxed) {
        send(&mut client, &["BITCOUNT {t}bits"; BATCH].join("; "));
        errors += (0..BATCH).filter(|_| client.read().text() != "1").count();
    }
    errors
}

/// Makes a change during an overload, and checks all writes. Returns the number of errors.
async fn errors_during(product: &mut Product, change: impl AsyncFnOnce(&mut Product)) -> usize {
    until_redundant(product).await;
    let is_over = Arc::new(AtomicBool::new(false));
    let context = || (product.data().to_owned(), is_over.clone());
    let (addr, ends) = context();
    let batch = spawn(move || overload(&addr, &ends));
    let writers = [0, 1, 2].map(|style| {
        let (addr, ends) = context();
        spawn(move || append(&addr, &format!("{{t}}{style}"), style, &ends))
    });
    let mut reader = Client::connect(product.data());
    until("all clients are at work", async || {
        reader.text(&["LINDEX", "{t}0", "9"]) == "10"
    })
    .await;
    change(product).await;
    until_writes(product.data(), "{t}").await;
    is_over.store(true, Ordering::Relaxed);
    let mut errors = batch.join().unwrap();
    for (style, writer) in writers.into_iter().enumerate() {
        let replies = writer.join().unwrap();
        check(&mut reader, &format!("{{t}}{style}"), &replies);
        errors += replies
            .iter()
            .filter(|reply| reply.starts_with('-'))
            .count();
    }
    errors
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_that_was_sent_and_closed_at_a_frozen_master_does_not_reach_its_successor() {
    let builder = Product::groups(&[1]).proxy_settings("ha_hold = \"60s\"");
    let mut product = builder.proxies(1).start().await;
    until_writes(product.data(), "k").await;
    product.groups[0][0].process.freeze();
    for _ in 0..10 {
        Client::connect(product.data()).send(&["INCR", "late"]);
        tokio::time::sleep(std::time::Duration::from_millis(20)).await;
    }
    until_writes(product.data(), "k").await;
    assert_eq!(
        Client::connect(product.data()).text(&["EXISTS", "late"]),
        "0"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_switchover_a_migration_and_a_failover_succeed_during_an_overload() {
    let builder = Product::groups(&[1, 1]).slots(&[(0..=1023, 1)]);
    let mut product = builder
        .proxy_settings("ha_hold = \"60s\"")
        .proxies(1)
        .start()
        .await;
    Client::connect(product.data()).run(&["SETBIT", "{t}bits", "16000000", "1"]);
    let switch = async |product: &mut Product| {
        admin(
            &product.board,
            &format!("group promote 1 {}", product.groups[0][1].addr),
        );
    };
    assert_eq!(errors_during(&mut product, switch).await, 0);

    let migrate = async |product: &mut Product| {
        let slot = SlotId::of_key(b"t");
        admin(&product.board, &format!("slots move {slot} --to 2"));
        until("the slot has migrated", async || {
            product.board.stats().await.slots[slot.index()].group_id == 2
        })
        .await;
    };
    assert_eq!(errors_during(&mut product, migrate).await, 0);

    let kill = async |product: &mut Product| product.groups[1][0].process.kill();
    errors_during(&mut product, kill).await;
}
