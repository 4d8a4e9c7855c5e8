//! Slots that were sent on their way by commands which stock servers do not have.

use codis_core::json;
use codis_core::model::{ActionState, SlotAction, SlotMapping};
use codis_core::slot::SlotId;

use codis_bed::product::{Bed, Dashboard, Proxy, redis_call, until};

/// Two groups of one stock server each; the first has all slots.
async fn stage(bed: &Bed) -> (Dashboard, [codis_bed::product::Redis; 2]) {
    let board = bed.dashboard().await;
    let servers = [bed.redis().await, bed.redis().await];
    for (group, server) in (1..).zip(&servers) {
        board.fill_group(group, std::slice::from_ref(server)).await;
    }
    board.give(0..=1023, 1).await;
    (board, servers)
}

/// Dashboards that did not ask have left slots that no command could help.
#[codis_bed::test(flavor = "multi_thread")]
async fn a_slot_that_is_stuck_comes_free_by_cancel() {
    let bed = Bed::new();
    let (mut board, servers) = stage(&bed).await;
    let slot = SlotId::of_key(b"k").get();
    servers[0].call(&["SET", "k", "v"]).await.unwrap();
    let file = bed.path(&format!("store/data/codis3/demo/slots/slot-{slot:04}"));
    // As it was created, and as it was when it had been cancelled once.
    for (group_id, target_id) in [(1, 2), (2, 1)] {
        board.process.kill();
        let stuck = SlotMapping {
            id: slot,
            group_id,
            action: SlotAction {
                index: 1,
                state: ActionState::Migrating,
                target_id,
            },
        };
        std::fs::write(&file, json::encode(&stuck)).unwrap();
        board = bed.dashboard().await;
        board.put(&format!("slots/action/cancel/X/{slot}")).await;
        until("the slot is where its keys are", async || {
            let held = &board.stats().await.slots[usize::from(slot)];
            held.group_id == 1 && held.action == SlotAction::default()
        })
        .await;
    }
    let Proxy { data, .. } = &bed.online_proxy(&board).await;
    let kept = redis_call(data, &["GET", "k"]).await.unwrap();
    assert_eq!(kept, redis::Value::BulkString(b"v".to_vec()));
}
