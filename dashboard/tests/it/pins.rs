//! Pinned databases with a real dashboard, proxies and servers.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use codis_bed::double::Double;
use codis_bed::plain::Server;
use codis_bed::product::{Builder, Dashboard, PRODUCT, Product, Proxy, Redis, call, until};
use codis_core::model::SlotAction;
use codis_core::records::GroupTopology;
use codis_core::slot::SlotId;
use codis_core::{json, paths, xauth};
use codis_runtime::peer::{Error, Peer};
use futures_util::future::{join, join_all};
use redis::FromRedisValue;

use codis_bed::proxy_double::ProxyDouble;

const ANSWER_MAX: std::time::Duration = std::time::Duration::from_secs(60);

/// Describes two groups with half of the slots each, and two proxies.
fn two_groups(replicas: usize) -> Builder {
    let builder = Product::groups(&[replicas; 2]).slots(&[(0..=511, 1), (512..=1023, 2)]);
    builder.proxies(2)
}

/// Returns the number of keys in a database at each group.
async fn sizes(product: &Product, db: u16) -> Vec<u64> {
    let size = async |server: &Redis| {
        let mut peer = connect(&server.addr, db).await;
        ask(&mut peer, &["DBSIZE"]).await.unwrap()
    };
    join_all(product.masters::<2>().map(size)).await
}

async fn migrate(product: &Product, slot: u16, group: u32) {
    let path = format!("slots/action/create/X/{slot}/{group}");
    product.board.put(&path).await;
    until("the slot has migrated and is swept", async || {
        let held = &product.board.stats().await.slots[usize::from(slot)];
        let actions = product.bed.record(&paths::ha_slot_action(PRODUCT));
        (held.group_id, &held.action) == (group, &SlotAction::default())
            && !actions.unwrap().contains("copies")
    })
    .await;
}

pub(crate) async fn connect(addr: &str, db: u16) -> Peer {
    let mut peer = Peer::connect(addr, "", ANSWER_MAX).await.unwrap();
    let () = ask(&mut peer, &["SELECT", &db.to_string()]).await.unwrap();
    peer
}

pub(crate) async fn ask<T: FromRedisValue>(peer: &mut Peer, words: &[&str]) -> Result<T, Error> {
    peer.call(redis::cmd(words[0]).arg(&words[1..])).await
}

/// Changes pins, and returns the refusal if there is one.
pub(crate) async fn change(board: &Dashboard, path: &str) -> Option<String> {
    let answer = board.try_put(path, "").await;
    (answer.status != 200).then(|| answer.cause())
}

fn keys() -> impl Iterator<Item = String> {
    (0..100).map(|n| format!("key:{n}"))
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_pinned_database_stays_whole_through_migrations_and_a_new_leader() {
    let mut product = two_groups(1).start().await;
    assert_eq!(change(&product.board, "db/pin/X/3,4?slot=7").await, None);
    for db in [0, 3] {
        let mut client = connect(&product.proxies[0].data, db).await;
        for key in keys() {
            let () = ask(&mut client, &["SET", &key, &key]).await.unwrap();
        }
    }
    assert_eq!(sizes(&product, 3).await, [100, 0]);
    let refusal = change(&product.board, "db/unpin/X/3,4").await.unwrap();
    assert!(refusal.contains("has 100 keys in database 3"), "{refusal}");
    let refusal = change(&product.board, "db/pin/X/0").await.unwrap();
    assert!(refusal.contains("keys in database 0"), "{refusal}");
    let refusal = change(&product.board, "db/pin/X/16").await.unwrap();
    assert!(refusal.contains("has no database 16"), "{refusal}");

    product.board.process.kill();
    product.board = product.bed.dashboard().await;
    // Some keys of the pinned database hash to this slot.
    let mut hashed = keys().map(|key| SlotId::of_key(key.as_bytes()).get());
    let other = hashed.find(|slot| (8..512).contains(slot)).unwrap();
    migrate(&product, other, 2).await;
    assert_eq!(sizes(&product, 3).await, [100, 0]);
    migrate(&product, 7, 2).await;
    assert_eq!(sizes(&product, 3).await, [0, 100]);
    for db in [0, 3] {
        let mut client = connect(&product.proxies[1].data, db).await;
        for key in keys() {
            let value: String = ask(&mut client, &["GET", &key]).await.unwrap();
            assert_eq!(value, key);
        }
    }
    for Proxy { admin, .. } in &product.proxies {
        let slots = call(admin, "GET", "/proxy/slots", "").await.unwrap().body;
        let slots: Vec<codis_core::api::Slot> = json::decode(slots.as_bytes()).unwrap();
        let order = [0, 512, other, 7].map(|id| &slots[usize::from(id)]);
        let order = order.map(|slot| (slot.arrival, slot.group_index));
        assert_eq!(order, [(2, 1), (3, 2), (4, 2), (5, 2)]);
    }
}

/// Each client writes a key and deletes it again, so the database is often empty at the first check
/// and not at the second. A key that its own DEL does not find was lost.
#[codis_bed::test(flavor = "multi_thread")]
async fn no_write_is_lost_while_pins_change() {
    let product = two_groups(1).start().await;
    // The clients pause longer after each refusal, so that the change succeeds on any machine.
    let (is_over, pause) = (AtomicBool::new(false), AtomicU64::new(0));
    let write = async |addr: &str| {
        let mut client = connect(addr, 3).await;
        for key in (0..).map(|n| format!("{addr}:{n}")) {
            // A request that waits while its pin changes is refused.
            if ask::<()>(&mut client, &["SET", &key, "1"]).await.is_ok() {
                let deleted: u8 = ask(&mut client, &["DEL", &key]).await.unwrap();
                assert_eq!(deleted, 1, "{key}");
            }
            if is_over.load(Ordering::Relaxed) {
                return;
            }
            let millis = pause.load(Ordering::Relaxed);
            tokio::time::sleep(std::time::Duration::from_millis(millis)).await;
        }
    };
    let operator = async {
        for path in ["pin/X/3?slot=7", "pin/X/3?slot=700", "unpin/X/3"].repeat(2) {
            pause.store(2, Ordering::Relaxed);
            until("the pin changes", async || {
                let refusal = change(&product.board, &format!("db/{path}")).await;
                refusal.is_none_or(|refusal| {
                    assert!(refusal.contains("keys in database 3"), "{refusal}");
                    pause.store(2 * pause.load(Ordering::Relaxed), Ordering::Relaxed);
                    false
                })
            })
            .await;
        }
        is_over.store(true, Ordering::Relaxed);
    };
    let clients = join_all(product.proxies.iter().map(|proxy| write(&proxy.data)));
    join(clients, operator).await;
    assert_eq!(sizes(&product, 3).await, [0, 0]);
    assert_eq!(product.bed.record(&paths::ha_pins(PRODUCT)), None);
}

#[codis_bed::test(flavor = "multi_thread")]
async fn programs_without_pins_are_refused_before_and_after_a_pin() {
    let product = two_groups(0).without_sentinels().start().await;
    let (bed, board, proxies) = (&product.bed, &product.board, &product.proxies);
    let (old_proxy, data) = (ProxyDouble::start("old").await, Server::start(&[]));
    let old_server = Double::before(&data);
    board.put("group/create/X/3").await;
    let server = format!("X/3/{}", old_server.addr);
    let additions = [
        (
            format!("proxy/create/X/{}", old_proxy.addr),
            "proxy/remove/X/old/1".to_owned(),
        ),
        (format!("group/add/{server}"), format!("group/del/{server}")),
    ];
    for (add, remove) in &additions {
        board.put(add).await;
        let refusal = change(board, "db/pin/X/1").await.unwrap();
        assert!(refusal.contains("does not support"), "{refusal}");
        board.put(remove).await;
    }
    assert_eq!(change(board, "db/pin/X/1").await, None);
    for (add, _) in &additions {
        let refusal = board.refused(add).await;
        assert!(refusal.contains("does not support"), "{refusal}");
    }

    // An older dashboard reads the record as a topology.
    let record = bed.record(&paths::ha_pins(PRODUCT)).unwrap();
    let error = json::decode::<GroupTopology>(record.as_bytes()).unwrap_err();
    assert!(error.to_string().contains("upgrade codis-dashboard"));
    // The dashboard of Codis 3.2 sends slots without a layout.
    let admin = &proxies[0].admin;
    let models = board.stats().await.proxy.models;
    let model = models.iter().find(|it| it.admin_addr == *admin).unwrap();
    let path = format!(
        "/api/proxy/fillslots/{}",
        xauth::proxy(PRODUCT, "", &model.token)
    );
    let answer = call(admin, "PUT", &path, r#"[{"id": 1}]"#).await.unwrap();
    assert!(
        answer.cause().contains("pinned databases"),
        "{}",
        answer.body
    );
}
