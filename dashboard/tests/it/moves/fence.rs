//! The slot fence, with real sentinels and a proxy that the dashboard cannot reach.

use std::ops::{Deref, DerefMut};

use codis_bed::process::{Signal, neighbour};
use codis_bed::product::{Bed, Product, redis_call, until};
use codis_bed::relay::{Mode, Relay};
use codis_core::model::SlotAction;
use codis_core::slot::SlotId;

use crate::pins;

/// Two groups and a covered proxy; the key `k` is in group 1.
struct Fenced {
    product: Product,
    /// The dashboard's way to the proxy.
    relay: Relay,
}

impl Deref for Fenced {
    type Target = Product;

    fn deref(&self) -> &Product {
        &self.product
    }
}

impl DerefMut for Fenced {
    fn deref_mut(&mut self) -> &mut Product {
        &mut self.product
    }
}

impl Fenced {
    async fn new(proxy_settings: &str) -> Self {
        // These tests wait for leases and holds to end. The cache is in the proxy's directory.
        let builder = Product::groups(&[0, 0])
            .slots(&[(0..=1022, 1), (1023..=1023, 2)])
            .settings("ha_lease = \"auto\"")
            .proxy_settings("ha_cache = \"routes\"\nha_cache_alone = true\nha_hold = \"2s\"")
            .proxy_settings(proxy_settings);
        let mut product = builder.sentinels().start().await;
        let (proxy, relay) = product.bed.relayed_proxy().await;
        product.proxies.push(proxy);
        let board = &product.board;
        board.put(&format!("proxy/create/X/{}", relay.addr)).await;
        until("the fence covers the proxy", async || {
            let changes = board.audit("change").await;
            let token = board.stats().await.proxy.models[0].token.clone();
            let is_fence = |it: &String| it.contains("ha fence") && it.contains(&token);
            changes
                .iter()
                .map(ToString::to_string)
                .any(|it| is_fence(&it))
        })
        .await;
        let stage = Self { product, relay };
        stage.answers(&["SET", "k", "1"], "ok").await;
        stage
    }

    /// Returns the reply or the error of a request through the proxy, as text.
    async fn ask(&self, words: &[&str]) -> String {
        match redis_call(self.data(), words).await {
            Ok(value) => format!("{value:?}"),
            Err(error) => error.to_string(),
        }
    }

    async fn answers(&self, words: &[&str], text: &str) {
        until(text, async || self.ask(words).await.contains(text)).await;
    }

    async fn start_move(&self) {
        let path = format!("slots/action/create/X/{}/2", SlotId::of_key(b"k").get());
        self.board.put(&path).await;
    }

    async fn moved(&self) {
        until("the slot has moved", async || {
            let slot = &self.board.stats().await.slots[SlotId::of_key(b"k").index()];
            slot.group_id == 2 && slot.action == SlotAction::default()
        })
        .await;
    }

    fn signal_majority(&self, signal: Signal) {
        for sentinel in &self.sentinels[1..] {
            sentinel.process.signal(signal);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_proxy_that_misses_a_move_serves_nothing_from_the_old_owner() {
    let mut stage = Fenced::new("").await;
    stage.relay.make(Mode::Dark).await;
    // The next dashboard has never reached the proxy.
    stage.board.process.kill();
    stage.board = stage.bed.dashboard().await;
    stage.start_move().await;
    stage.moved().await;
    for request in [&["SET", "k", "2"][..], &["GET", "k"]] {
        let reply = stage.ask(request).await;
        assert!(reply.contains("slot table of this proxy"), "{reply}");
    }
    stage.relay.make(Mode::Pass).await;
    stage.answers(&["APPEND", "k", "3"], "int(2)").await;
    let value = stage.groups[1][0].call(&["GET", "k"]).await.unwrap();
    assert_eq!(value, redis::Value::BulkString(b"13".to_vec()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_proxy_that_misses_a_pin_writes_nothing_by_the_hash() {
    let stage = Fenced::new("").await;
    let mut client = pins::connect(stage.data(), 3).await;
    stage.relay.make(Mode::Dark).await;
    assert_eq!(pins::change(&stage.board, "db/pin/X/3?group=2").await, None);
    let reply = pins::ask::<()>(&mut client, &["SET", "k", "2"]).await;
    let reply = reply.unwrap_err().to_string();
    assert!(reply.contains("slot table of this proxy"), "{reply}");
    stage.relay.make(Mode::Pass).await;
    stage.answers(&["SET", "k", "3"], "ok").await;
    let () = pins::ask(&mut client, &["SET", "k", "4"]).await.unwrap();
    for (server, expected) in stage.masters::<2>().iter().zip([None, Some(4_u8)]) {
        let mut direct = pins::connect(&server.addr, 3).await;
        let value: Option<u8> = pins::ask(&mut direct, &["GET", "k"]).await.unwrap();
        assert_eq!(value, expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_proxy_that_misses_two_new_sentinels_gets_no_lease() {
    let stage = Fenced::new("").await;
    stage.relay.make(Mode::Dark).await;
    let mut added = Vec::new();
    for _ in 0..2 {
        let sentinel = stage.bed.sentinel(&neighbour("codis-sentinel")).await;
        let add = format!("sentinels/add/X/{}", sentinel.addr);
        stage.board.put(&add).await;
        added.push(sentinel);
    }
    stage.answers(&["SET", "k", "2"], "no lease").await;
    stage.relay.make(Mode::Pass).await;
    stage.answers(&["SET", "k", "3"], "ok").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_sentinel_is_added_while_a_silent_majority_is_on_record() {
    let mut stage = Fenced::new("").await;
    for sentinel in &mut stage.sentinels[1..] {
        sentinel.process.kill();
    }
    until("the dashboard misses them", async || {
        let polled = stage.board.stats().await.sentinels.stats;
        polled.values().filter(|it| it.error.is_some()).count() == 2
    })
    .await;
    let new = stage.bed.sentinel(&neighbour("codis-sentinel")).await;
    let add = format!("sentinels/add/X/{}", new.addr);
    let refusal = stage.board.refused(&add).await;
    assert!(refusal.contains("sentinel remove "), "{refusal}");
    for sentinel in &stage.sentinels[1..] {
        let remove = format!("sentinels/del/X/{}/1", sentinel.addr);
        stage.board.put(&remove).await;
    }
    stage.board.put(&add).await;
    stage.answers(&["SET", "k", "2"], "ok").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_master_that_is_lost_with_two_sentinels_is_replaced_after_they_are() {
    let bed = Bed::with_settings("sentinel_master_wait = \"1s\"\n");
    let (board, program) = (bed.dashboard().await, neighbour("codis-sentinel"));
    let mut servers = bed.replicated(1).await;
    board.fill_group(1, &servers).await;
    let mut sentinels = bed.sentinels(&program, &board, 1).await;
    servers[0].process.kill();
    sentinels[1..].iter_mut().for_each(|it| it.process.kill());
    for lost in &sentinels[1..] {
        board.put(&format!("sentinels/del/X/{}/1", lost.addr)).await;
    }
    let new = bed.sentinel(&program).await;
    board.put(&format!("sentinels/add/X/{}", new.addr)).await;
    until("the replica is promoted", async || {
        board.order(1).await[0] == servers[1].addr
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn slots_assign_ends_the_leases_of_a_proxy_that_misses_it() {
    let stage = Fenced::new("").await;
    stage.relay.make(Mode::Dark).await;
    let slot = SlotId::of_key(b"k").get();
    stage.board.assign(slot..=slot, 2).await;
    let outdated = "slot table of this proxy";
    stage.answers(&["SET", "k", "2"], outdated).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_move_waits_for_a_majority_of_the_sentinels() {
    let stage = Fenced::new("ha_read_lease = true\n").await;
    stage.signal_majority(Signal::STOP);
    stage.answers(&["GET", "k"], "no lease").await;
    stage.start_move().await;
    until("the status names the fence", async || {
        let stats = stage.board.get("/topom/stats").await.to_string();
        stats.contains("no majority of the sentinels confirms the slot fence")
    })
    .await;
    stage.signal_majority(Signal::CONT);
    stage.moved().await;
    stage.answers(&["APPEND", "k", "2"], "int(2)").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_proxy_that_starts_from_its_cache_needs_a_lease() {
    let mut stage = Fenced::new("").await;
    stage.board.process.kill();
    stage.signal_majority(Signal::STOP);
    stage.proxies[0].process.kill();
    let (admin, data) = stage.proxies[0].ports();
    stage.proxies[0] = stage.bed.proxy_at(admin, data, &[]).await;
    stage.answers(&["STRLEN", "k"], "int(1)").await;
    let reply = stage.ask(&["SET", "k", "2"]).await;
    assert!(reply.contains("no lease"), "{reply}");
    stage.signal_majority(Signal::CONT);
    stage.answers(&["SET", "k", "2"], "ok").await;
}
