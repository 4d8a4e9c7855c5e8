//! Promotions by the dashboard alone while peers are stopped.

use codis_core::model::ActionState;
use redis::from_redis_value;
use rustix::process::Signal;

use super::keys_of;
use super::load::Load;
use codis_bed::product::{Bed, Product, Redis, free_port, redis_call, until};
use codis_bed::relay::{Mode, Relay};

async fn counter(server: &Redis, key: &str) -> u64 {
    let value = server.call(&["GET", key]).await.unwrap();
    from_redis_value::<u64>(value).unwrap()
}

/// At first it may serve its clients from the old master, and the promotion is undone.
#[codis_bed::test(flavor = "multi_thread")]
async fn a_promotion_while_a_proxy_is_stopped_loses_no_write() {
    let product = Product::groups(&[1, 0])
        .without_sentinels()
        .proxies(2)
        .start()
        .await;
    let (dashboard, servers) = (&product.board, &product.groups[0]);
    let (good, hung) = (&product.proxies[0], &product.proxies[1]);
    let load = Load::start(vec![good.data.clone()], keys_of(0..8, 2), 1);
    load.warm_up();
    hung.process.signal(Signal::STOP);
    let path = format!("group/promote/X/1/{}", servers[1].addr);
    assert_eq!(dashboard.try_put(&path, "").await.status, 800);
    assert_eq!(dashboard.order(1).await[0], servers[0].addr);
    dashboard.until_no_proxy_is_waited_for(1023).await;
    dashboard.put(&path).await;
    assert_eq!(dashboard.order(1).await[0], servers[1].addr);
    load.go_on();
    let ledger = load.stop(true);
    assert!(!ledger.is_empty());
    for ((_, key), counted) in &ledger {
        let value = counter(&servers[1], key).await;
        assert!(counted.contains(value), "{key} is {value}: {counted:?}");
    }
    hung.process.signal(Signal::CONT);
}

/// Nothing is done over the head of either, and nothing stays behind.
#[codis_bed::test(flavor = "multi_thread")]
async fn a_silent_master_and_a_stopped_proxy_keep_a_group_as_it_is() {
    let product = Product::groups(&[1])
        .without_sentinels()
        .proxies(1)
        .start()
        .await;
    let (dashboard, servers, proxy) = (&product.board, &product.groups[0], &product.proxies[0]);
    let before = dashboard.order(1).await;
    proxy.process.signal(Signal::STOP);
    servers[0].process.signal(Signal::STOP);
    let path = format!("group/promote/X/1/{}", servers[1].addr);
    let refused = dashboard.refused(&path).await;
    assert!(
        refused.contains("does not report its replication offset"),
        "{refused}"
    );
    assert!(refused.contains("Try again when it answers"), "{refused}");
    let group = dashboard.group(1).await;
    assert_eq!(group.promoting.state, ActionState::Nothing);
    assert_eq!(dashboard.order(1).await, before);
    assert_eq!(servers[1].info("role").await.as_deref(), Some("slave"));
    for process in [&servers[0].process, &proxy.process] {
        process.signal(Signal::CONT);
    }
    proxy.ready().await;
    redis_call(&proxy.data, &["SET", "k", "v"]).await.unwrap();
    let kept = servers[0].call(&["GET", "k"]).await.unwrap();
    assert_eq!(from_redis_value::<String>(kept).unwrap(), "v");
}

/// A host without power runs neither its master nor its proxy, and refuses no connection. `force`
/// says that the master is dead, so no proxy can write to it.
#[codis_bed::test(flavor = "multi_thread")]
async fn a_proxy_that_died_with_the_master_keeps_nobody_from_its_place() {
    let bed = Bed::new();
    let dashboard = bed.dashboard().await;
    let (master, replica) = (bed.redis().await, bed.redis().await);
    let road = Relay::before(&master.addr).await;
    let (host, port) = road.addr.split_once(':').unwrap();
    replica.call(&["REPLICAOF", host, port]).await.unwrap();
    until("the replica is in step", async || {
        replica.info("master_link_status").await.as_deref() == Some("up")
    })
    .await;
    dashboard.put("group/create/X/1").await;
    for addr in [&road.addr, &replica.addr] {
        dashboard.put(&format!("group/add/X/1/{addr}")).await;
    }
    let (admin, data) = (free_port(), free_port());
    let admin_road = Relay::before(&format!("127.0.0.1:{admin}")).await;
    let flag = format!("--host-admin={}", admin_road.addr);
    let _proxy = bed.proxy_at(admin, data, &[&flag]).await;
    let path = format!("proxy/create/X/{}", admin_road.addr);
    dashboard.put(&path).await;
    dashboard.give(0..=1023, 1).await;

    road.make(Mode::Dark).await;
    admin_road.make(Mode::Dark).await;
    let path = format!("group/promote/X/1/{}", replica.addr);
    let refused = dashboard.refused(&path).await;
    assert!(refused.contains("--force if it is dead"), "{refused}");
    let late = dashboard.refused(&format!("{path}?force=1")).await;
    assert!(late.contains("resync slots failed"), "{late}");
    assert_eq!(dashboard.order(1).await[0], replica.addr);
    assert_eq!(replica.info("role").await.as_deref(), Some("master"));
}
