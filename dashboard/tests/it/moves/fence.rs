//! The slot fence, with real sentinels and a proxy that the dashboard cannot reach.

use std::ops::{Deref, DerefMut};

use codis_bed::plain::{Client, free_port};
use codis_bed::process::{Signal, neighbour};
use codis_bed::product::{
    Bed, Product, call, redis_call, until, until_covered, until_leads, until_leased,
};
use codis_bed::relay::{Mode, Relay};
use codis_bed::stores::Kind;
use codis_core::model::SlotAction;
use codis_core::slot::SlotId;

use crate::leadership::Boards;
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
        let mut product = builder.asynchronous().start().await;
        let (proxy, relay) = product.bed.relayed_proxy().await;
        product.proxies.push(proxy);
        let board = &product.board;
        board.put(&format!("proxy/create/X/{}", relay.addr)).await;
        until_covered(board).await;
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

#[codis_bed::test(flavor = "multi_thread")]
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

#[codis_bed::test(flavor = "multi_thread")]
async fn the_connections_of_a_proxy_that_misses_a_move_end_before_the_sweep() {
    let stage = Fenced::new("").await;
    let mut source = pins::connect(&stage.groups[0][0].addr, 0).await;
    let list: String = pins::ask(&mut source, &["CLIENT", "LIST"]).await.unwrap();
    let named = list.lines().filter(|it| it.contains("name=codis-proxy:"));
    let ids: Vec<&str> = named.filter_map(|it| it.split(' ').next()).collect();
    assert!(!ids.is_empty(), "{list}");
    stage.proxies[0].process.signal(Signal::STOP);
    stage.start_move().await;
    until("the source is swept", async || {
        pins::ask::<u8>(&mut source, &["DBSIZE"]).await.unwrap() == 0
    })
    .await;
    let after: String = pins::ask(&mut source, &["CLIENT", "LIST"]).await.unwrap();
    assert!(
        !after.split_whitespace().any(|it| ids.contains(&it)),
        "{after}"
    );
    stage.proxies[0].process.signal(Signal::CONT);
    stage.answers(&["APPEND", "k", "2"], "int(2)").await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_leader_that_loses_etcd_inside_a_hold_releases_the_slot() {
    // The fence waits for the lease of the stopped proxy, which keeps the slot held.
    let boards = Boards::with_settings(Some(Kind::Etcd), "ha_lease = \"5s\"\n");
    let board = boards.start();
    until_leads(&board).await;
    let (bed, etcd) = boards.into_parts();
    let builder = Product::groups(&[0, 0]).asynchronous().proxies(2);
    let product = builder.start_with(bed, board).await;
    until_covered(&product.board).await;
    for proxy in &product.proxies {
        until_leased(&proxy.admin).await;
        redis_call(&proxy.data, &["SET", "k", "1"]).await.unwrap();
    }
    product.proxies[1].process.signal(Signal::STOP);
    let slot = SlotId::of_key(b"k");
    product
        .board
        .put(&format!("slots/action/create/X/{slot}/2"))
        .await;
    until("the slot is held", async || {
        let held = call(&product.proxies[0].admin, "GET", "/proxy/slots", "").await;
        held.unwrap().body.contains("locked")
    })
    .await;
    etcd.as_ref().unwrap().signal(Signal::STOP);
    // The flip queues behind this commit, so it is never submitted.
    let xauth = codis_core::xauth::dashboard(codis_bed::product::PRODUCT);
    let path = format!("/api/topom/group/create/{xauth}/9");
    let addr = product.board.addr.clone();
    tokio::spawn(async move { call(&addr, "PUT", &path, "").await.is_ok() });
    let mut client = Client::connect(product.data());
    assert_eq!(client.text(&["INCR", "k"]), "2");
    let value = product.groups[0][0].call(&["GET", "k"]).await.unwrap();
    assert_eq!(value, redis::Value::BulkString(b"2".to_vec()));
}

#[codis_bed::test(flavor = "multi_thread")]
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

#[codis_bed::test(flavor = "multi_thread")]
async fn a_proxy_that_is_removed_inside_a_hold_registers_again() {
    let product = Product::groups(&[0]).without_sentinels().start().await;
    let (board, admin) = (&product.board, free_port());
    let relay = Relay::before(format!("127.0.0.1:{admin}")).await;
    relay.reject(&["/shutdown/"]);
    let flags = ["--host-admin", &relay.addr, "--dashboard", &board.addr];
    let proxy = product.bed.proxy_at(admin, free_port(), &flags).await;
    proxy.ready().await;
    redis_call(&proxy.data, &["SET", "k", "1"]).await.unwrap();
    let token = board.stats().await.proxy.models.remove(0).token;
    // A poll from before its start makes the dashboard send the slots again, which ends a hold.
    until("the dashboard knows that it is online", async || {
        let polled = board.stats().await.proxy.stats.remove(&token);
        polled.and_then(|it| it.stats).is_some_and(|it| it.online)
    })
    .await;
    board.put(&format!("proxy/remove/X/{token}/1")).await;
    let xauth = codis_core::xauth::proxy(codis_bed::product::PRODUCT, "", &token);
    let hold = format!(r#"[{{"id":{},"locked":true}}]"#, SlotId::of_key(b"k"));
    let path = format!("/api/proxy/fillslots/{xauth}");
    call(&proxy.admin, "PUT", &path, &hold).await.unwrap();
    until("it registers", async || {
        !board.stats().await.proxy.models.is_empty()
    })
    .await;
    assert_eq!(Client::connect(&proxy.data).text(&["INCR", "k"]), "2");
}

#[codis_bed::test(flavor = "multi_thread")]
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

#[codis_bed::test(flavor = "multi_thread")]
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

#[codis_bed::test(flavor = "multi_thread")]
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

#[codis_bed::test(flavor = "multi_thread")]
async fn slots_assign_ends_the_leases_of_a_proxy_that_misses_it() {
    let stage = Fenced::new("").await;
    stage.relay.make(Mode::Dark).await;
    let slot = SlotId::of_key(b"k").get();
    stage.board.assign(slot..=slot, 2).await;
    let outdated = "slot table of this proxy";
    stage.answers(&["SET", "k", "2"], outdated).await;
}

#[codis_bed::test(flavor = "multi_thread")]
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

#[codis_bed::test(flavor = "multi_thread")]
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

#[codis_bed::test(flavor = "multi_thread")]
async fn a_short_stall_of_a_proxy_during_a_migration_fails_no_request() {
    let builder = Product::groups(&[1, 1]).slots(&[(0..=1023, 1)]);
    let builder = builder.settings("ha_lease = \"auto\"");
    let product = builder.proxies(1).start().await;
    let (board, proxy) = (&product.board, &product.proxies[0].process);
    until_covered(board).await;
    let oracle = codis_bed::oracle::Oracle::start(&product.data_addrs(), 1);
    for target in [2, 1] {
        proxy.signal(Signal::STOP);
        let resumes = tokio::time::sleep(std::time::Duration::from_secs(1));
        let path = format!("slots/action/create-range/X/0/1023/{target}");
        tokio::join!(board.put(&path), resumes);
        proxy.signal(Signal::CONT);
        until("the slots have moved", async || {
            let slots = board.stats().await.slots;
            (slots.iter()).all(|it| it.group_id == target && it.action == SlotAction::default())
        })
        .await;
    }
    let tally = oracle.stop();
    assert!(tally.failures.is_empty(), "{tally:?}");
}
