//! The stored description.

use codis_bed::product::{Product, call};
use codis_core::xauth;
use serde_json::{Value, json};

use crate::leadership::until_leads;

fn record(id: &str) -> Value {
    json!({
        "revision": { "id": id, "content": "c", "earlier": [] },
        "text": "name = \"the whole text\"", "files": {}, "server_values": {},
        "hosts": [{ "address": "127.0.0.1", "name": "db1", "roles": ["proxy"] }],
        "access": { "proxies": ["db1:1"], "uses_tls": true, "sentinels": [], "master_names": [] },
        "rotation": { "changing": [], "unfinished": ["admin"], "missed_by": [], "ended": ["e"] },
    })
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_description_is_swapped_and_reaches_backups_and_the_next_leader() {
    let product = Product::groups(&[0]).without_sentinels().start().await;
    let (bed, leader) = (&product.bed, &product.board);
    let standby = bed.dashboard_offline("127.0.0.1", codis_bed::product::free_port(), &[]);
    standby.online().await;
    let secret = xauth::dashboard("demo");
    let path = format!("/api/topom/description/{secret}");
    assert_eq!(standby.get(&path).await, Value::Null);
    assert_eq!(bed.record("/codis3/demo/ha/description"), None);

    let [first, second] = ["a", "b"].map(|id| record(id).to_string());
    standby.put_body("description/X/none", &first).await;
    standby.put_body("description/X/none", &first).await;
    let late = standby.try_put("description/X/none", &second).await;
    assert!(late.cause().contains("revision is now a"), "{}", late.body);
    assert_eq!(standby.get(&path).await, record("a"));
    leader.put_body("description/X/a", &second).await;

    let mut changes = leader.audit("change").await;
    changes.retain(|it| it["records"][0]["record"] == "ha description");
    let ids = changes
        .iter()
        .map(|it| &it["records"][0]["after"]["revision"]);
    assert_eq!(Vec::from_iter(ids), ["a", "b"]);
    assert!(!json!(changes).to_string().contains("the whole text"));

    let recover = json!({ "confirm": true }).to_string();
    leader.try_put("records/recover/X", &recover).await;
    leader.put("shutdown/X").await;
    until_leads(&standby).await;
    let cut = format!("/api/topom/backup/cut/{secret}");
    let cut = call(&standby.addr, "POST", &cut, "{}").await.unwrap();
    let cut: Value = serde_json::from_str(&cut.body).unwrap();
    assert_eq!(cut["records"]["ha"]["description"], record("b"), "{cut}");
    let inventory = &standby.get("/topom/status").await["inventory"];
    assert_eq!(inventory["hosts"], record("b")["hosts"]);
    assert_eq!(inventory["access"], record("b")["access"]);
    assert_eq!(standby.get(&path).await, record("b"));
}
