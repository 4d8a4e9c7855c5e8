//! A proxy whose clients reach it, and whose dashboard does not, while slots move.

use super::load::Load;
use super::{DATABASES, KEYS, Migration, SLOTS, keys_of};
use codis_bed::product::{free_port, until};
use codis_bed::relay::{Mode, Relay};

#[codis_bed::test(flavor = "multi_thread")]
async fn a_mute_proxy_that_serves_holds_slots_up_and_spoils_no_key() {
    serves_on(Mode::Mute).await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_proxy_in_the_dark_that_serves_holds_slots_up_and_spoils_no_key() {
    serves_on(Mode::Dark).await;
}

/// Clients write through all three proxies. The unreachable one serves by its old routes, so no
/// slot passes a step that it must confirm, but all clients continue. Once it is back, every
/// acknowledged write is counted.
async fn serves_on(net: Mode) {
    // A relay that takes connections and passes nothing on looks like a stopped proxy in the end.
    let settings = "migration_async_numkeys = 2\nproxy_silent_max = \"1m\"\n";
    let stage = Migration::new(settings, 2).await;
    let (admin, data) = (free_port(), free_port());
    let relay = Relay::before(&format!("127.0.0.1:{admin}")).await;
    let flag = format!("--host-admin={}", relay.addr);
    let third = stage.bed.proxy_at(admin, data, &[&flag]).await.process;
    let path = format!("proxy/create/X/{}", relay.addr);
    stage.board.put(&path).await;

    let addrs = stage.proxies.iter().map(|proxy| proxy.data.clone());
    let addrs = addrs.chain([format!("127.0.0.1:{data}")]);
    let keys = keys_of(SLOTS, KEYS);
    let load = Load::start(addrs.collect(), keys.clone(), DATABASES);
    load.warm_up();
    stage.board.put("slots/action/interval/X/5000").await;
    let (first, last) = (SLOTS.start, SLOTS.end - 1);
    let path = format!("slots/action/create-range/X/{first}/{last}/2");
    stage.board.put(&path).await;
    until("a part of the keys has moved", async || {
        stage.sites[1].has(0, &keys) >= keys.len() / 4
    })
    .await;

    relay.make(net).await;
    until("it is told what the slots wait for", async || {
        let shown = stage.slot_action().await;
        let mut errors = shown.slots.iter().map(|slot| slot.error.as_str());
        errors.any(|error| error.contains("it may serve clients"))
    })
    .await;
    load.go_on();
    let slots = stage.slots().await;
    let moved = SLOTS.filter(|id| slots[usize::from(*id)].group_id == 2);
    assert!(moved.count() < SLOTS.len(), "it was not waited for");

    relay.make(Mode::Pass).await;
    stage.moved_to(2).await;
    load.go_on();
    stage.check(load, false).await;
    drop(third);
}
