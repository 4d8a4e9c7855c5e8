//! Migrations run the preflight of an import on their target.

use std::process::Output;

use codis_bed::double::Double;
use codis_bed::plain::{Server, Text as _};
use codis_bed::product::{Bed, Builder, Dashboard, Product};
use codis_bed::proxy_double::ProxyDouble;
use codis_bed::wait::until;
use codis_core::slot::SlotId;

use crate::tool::{admin, refusal, stdout};

/// A product with one group for each server. The first has all slots.
pub(super) fn groups_of(servers: &[&Server]) -> Builder {
    Product::groups(&[])
        .without_sentinels()
        .masters(servers.iter().map(|server| server.addr()))
}

/// Moves the slot of the tag `{a}` to group 2, and waits.
fn move_slot(board: &Dashboard) -> Output {
    let sid = format!("--sid={}", SlotId::of_key(b"a").get());
    let to = format!("--dashboard={}", board.addr);
    admin(&[&to, "--slot-action", "--create", &sid, "--gid=2", "--wait"])
}

/// A server with 300 keys of 10 kB that it may evict, and room for about as many more.
fn cache() -> Server {
    let server = Server::start(&["--maxmemory", "7mb", "--maxmemory-policy", "volatile-lru"]);
    let script = "for i = 1, 300 do redis.call('SETEX', '{b}' .. i, 9999, ('x'):rep(10000)) end";
    server.run(&["EVAL", script, "0"]);
    server
}

fn populate(server: &Server, keys: &str) {
    server.run(&["DEBUG", "POPULATE", keys, "{a}", "10000"]);
}

fn evicted(server: &Server) -> bool {
    !server
        .run(&["INFO", "stats"])
        .text()
        .contains("evicted_keys:0\r")
}

async fn until_moved(board: &Dashboard) {
    let slot = SlotId::of_key(b"a").index();
    until("it moves", async || {
        board.stats().await.slots[slot].group_id == 2
    })
    .await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_slot_that_does_not_fit_waits_for_room_and_evicts_nothing() {
    let (source, target) = (Server::start(&[]), cache());
    let product = groups_of(&[&source, &target]).start().await;
    let board = &product.board;
    populate(&source, "450");
    let message = refusal(&move_slot(board));
    assert!(message.contains("too little room"), "{message}");
    target.run(&["CONFIG", "SET", "maxmemory", "100mb"]);
    until_moved(board).await;
    assert_eq!(target.run(&["DBSIZE"]).text(), "750");
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_move_stays_stopped_after_an_eviction_under_any_leader() {
    let (source, target) = (Server::start(&[]), cache());
    let builder = groups_of(&[&source, &target]).settings("migration_keys_per_second = 200");
    let mut product = builder.start().await;
    let board = &product.board;
    source.run(&["DEBUG", "POPULATE", "1000", "{a}"]);
    let slot = SlotId::of_key(b"a").get();
    board.put(&format!("slots/action/create/X/{slot}/2")).await;
    let size = || target.run(&["DBSIZE"]).as_int().unwrap();
    until("keys arrive", async || size() > 300).await;
    board.put("slots/action/disabled/X/1").await;
    // Afterwards there is room again, so only the eviction can stop the move.
    target.run(&["SETRANGE", "{b}burst", "3500000", "x"]);
    until("it evicts", async || evicted(&target)).await;
    target.run(&["DEL", "{b}burst"]);
    board.put("slots/action/disabled/X/0").await;
    until_stopped(board).await;
    product.board.process.kill();
    let board = &product.bed.dashboard().await;
    until_stopped(board).await;
    source.run(&["FLUSHALL"]);
    target.run(&["CONFIG", "SET", "maxmemory", "100mb"]);
    until_moved(board).await;
    assert_eq!(product.bed.record("/codis3/demo/ha/stopped-moves"), None);
}

async fn until_stopped(board: &Dashboard) {
    until("it is not retried", async || {
        let slots = board.stats().await.slot_action.slots;
        let is_stopped = |error: &str| error.contains("stopped") && error.contains("evicts keys");
        slots
            .iter()
            .any(|it| it.failures >= 3 && is_stopped(&it.error))
    })
    .await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_move_between_codis_servers_waits_for_room_and_databases() {
    let (bed, source, target) = (Bed::new(), Server::start(&[]), cache());
    let small = Server::start(&["--databases", "2"]);
    let doubles = [&source, &target, &small].map(Double::before);
    let board = bed.dashboard().await;
    for (group, Double { addr, .. }) in (1..).zip(&doubles) {
        board.put(&format!("group/create/X/{group}")).await;
        board.put(&format!("group/add/X/{group}/{addr}")).await;
    }
    board.give(0..=1023, 1).await;
    let _proxy = ProxyDouble::join(&board).await;
    populate(&source, "450");
    let message = refusal(&move_slot(&board));
    assert!(message.contains("too little room"), "{message}");
    assert!(!evicted(&target));
    target.run(&["CONFIG", "SET", "maxmemory", "100mb"]);
    until_moved(&board).await;
    assert_eq!(target.run(&["DBSIZE"]).text(), "750");

    let mut client = source.client();
    client.run(&["SELECT", "2"]);
    client.run(&["SET", "c", "1"]);
    let sid = format!("--sid={}", SlotId::of_key(b"c").get());
    let to = format!("--dashboard={}", board.addr);
    let message = refusal(&admin(&[
        &to,
        "--slot-action",
        "--create",
        &sid,
        "--gid=3",
        "--wait",
    ]));
    assert!(message.contains("has no database 2"), "{message}");
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_full_cache_takes_slots_on_request() {
    let (source, target) = (Server::start(&[]), cache());
    target.run(&["CONFIG", "SET", "maxmemory-policy", "allkeys-lru"]);
    let builder = groups_of(&[&source, &target]).settings("migration_allow_eviction = true");
    let product = builder.start().await;
    let board = &product.board;
    populate(&source, "450");
    stdout(&move_slot(board));
    assert!(evicted(&target));
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_slot_does_not_move_to_a_server_without_its_database() {
    let (source, target) = (Server::start(&[]), Server::start(&["--databases", "2"]));
    let product = groups_of(&[&source, &target]).start().await;
    let board = &product.board;
    let mut client = source.client();
    client.run(&["SELECT", "2"]);
    client.run(&["SET", "a", "1"]);
    let message = refusal(&move_slot(board));
    assert!(message.contains("has no database 2"), "{message}");
    assert_eq!(target.run(&["DBSIZE"]).text(), "0");
}
