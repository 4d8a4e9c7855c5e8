//! Keyspace notifications while a real dashboard copies a slot.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use codis_bed::plain::{Client, Text};
use codis_bed::product::{PRODUCT, Product, until};
use codis_core::model::SlotAction;
use codis_core::paths;
use codis_core::slot::SlotId;

/// Increments `k` until `is_over`. Returns how often.
fn write(proxy: &str, is_over: &AtomicBool) -> usize {
    let (mut client, mut count) = (Client::connect(proxy), 0);
    while !is_over.load(Ordering::Relaxed) {
        count += 1;
        assert_eq!(client.text(&["INCR", "k"]), count.to_string());
        std::thread::sleep(std::time::Duration::from_millis(2));
    }
    count
}

#[codis_bed::test(flavor = "multi_thread")]
async fn each_write_is_one_event_while_its_slot_migrates_to_a_new_group_and_back() {
    let builder =
        Product::groups(&[1, 1]).proxy_settings("backend_notify_keyspace_events = \"KA\"");
    let product = builder.proxies(2).start().await;
    let (bed, board, proxies) = (&product.bed, &product.board, &product.proxies);
    let mut events = Client::connect(&proxies[1].data);
    events.run(&["PSUBSCRIBE", "*"]);
    let is_over = Arc::new(AtomicBool::new(false));
    let (proxy, flag) = (proxies[0].data.clone(), is_over.clone());
    let writer = std::thread::spawn(move || write(&proxy, &flag));
    let slot = SlotId::of_key(b"k").get();
    for group in [2, 1] {
        let path = format!("slots/action/create/X/{slot}/{group}");
        board.put(&path).await;
        until("the slot has migrated and is swept", async || {
            let held = &board.stats().await.slots[usize::from(slot)];
            let actions = bed.record(&paths::ha_slot_action(PRODUCT));
            (held.group_id, &held.action) == (group, &SlotAction::default())
                && !actions.unwrap().contains("copies")
        })
        .await;
    }
    is_over.store(true, Ordering::Relaxed);
    for _ in 0..writer.join().unwrap() {
        assert_eq!(events.read().text(), "pmessage * __keyspace@0__:k incrby");
    }
    assert_eq!(events.text(&["PING"]), "pong ");
}
