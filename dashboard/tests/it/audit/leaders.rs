//! Acts outlive steps, and their dashboard.

use serde_json::Value;

use super::newest;
use crate::leadership::{Boards, pair, pair_on_directory, until_leads};
use codis_bed::product::{Dashboard, call, until};
use codis_bed::stores::Kind;

/// What the log of `dashboard` has of this.
async fn told(dashboard: &Dashboard, what: &str, kind: &str) -> Vec<Value> {
    let mut all = newest(dashboard, 1000).await;
    all.retain(|entry| entry["what"] == what && entry["kind"] == kind);
    all
}

/// The acts of a leader that dies are in the log of the next one, and then of a third.
async fn acts_outlive(boards: &Boards) {
    let (mut leader, mut standby) = pair(boards).await;
    leader.put("group/create/X/1").await;
    leader.put("group/create/X/3").await;
    let records = boards.records().await;
    until("the last act is stored", async || {
        let sheets = records.read_dir("/codis3/demo/ha/audit").await.unwrap();
        let entries = sheets.iter().flat_map(|(_, text)| {
            let entries: Vec<Value> = serde_json::from_slice(text).unwrap();
            entries
        });
        let is_last = |entry: Value| entry["kind"] == "call" && entry["what"] == "group/create/3";
        entries.into_iter().any(is_last)
    })
    .await;
    leader.process.kill();
    until_leads(&standby).await;
    // The first read must already have the entry.
    let calls = told(&standby, "group/create/1", "call").await;
    assert_eq!(calls.len(), 1);
    assert_eq!(calls[0]["outcome"], "done");
    let changes = told(&standby, "group/create/1", "change").await;
    assert_eq!(changes.len(), 1);
    assert_eq!(changes[0]["records"][0]["record"], "group-[1]");

    standby.put("group/create/X/2").await;
    standby.put("shutdown/X").await;
    assert!(standby.process.ended().await.success());
    let third = boards.start();
    until_leads(&third).await;
    for what in ["group/create/1", "group/create/2", "shutdown"] {
        assert!(!told(&third, what, "call").await.is_empty(), "{what}");
    }
}

#[codis_bed::test(flavor = "multi_thread")]
async fn acts_outlive_their_leader_in_a_directory() {
    acts_outlive(&Boards::on_directory()).await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn acts_outlive_their_leader_in_etcd() {
    acts_outlive(&Boards::on(Kind::Etcd)).await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn acts_outlive_their_leader_in_zookeeper() {
    acts_outlive(&Boards::on(Kind::ZooKeeper)).await;
}

/// Codis does not read the audit records, and a store that cannot write them delays no call.
#[codis_bed::test(flavor = "multi_thread")]
async fn a_shelf_that_cannot_be_written_delays_no_change() {
    let (boards, leader, _standby) = pair_on_directory().await;
    let records = boards.records().await;
    // A record in the place of the directory: nothing can be written below it.
    records
        .create("/codis3/demo/ha/audit", b"{}")
        .await
        .unwrap();
    for id in 1..=5 {
        leader.put(&format!("group/create/X/{id}")).await;
    }
    assert_eq!(told(&leader, "group/create/5", "call").await.len(), 1);
}

#[codis_bed::test(flavor = "multi_thread")]
async fn acts_and_steps_can_be_read_apart() {
    let (_boards, leader, _standby) = pair_on_directory().await;
    leader.put("group/create/X/1").await;
    let xauth = codis_core::xauth::dashboard(codis_bed::product::PRODUCT);
    let read = async |query: &str| {
        let path = format!("/api/topom/audit/{xauth}/10?{query}");
        call(&leader.addr, "GET", &path, "").await.unwrap()
    };
    let acts: Vec<Value> = serde_json::from_str(&read("of=acts").await.body).unwrap();
    assert!(acts.iter().any(|entry| entry["what"] == "group/create/1"));
    let steps: Vec<Value> = serde_json::from_str(&read("of=steps").await.body).unwrap();
    let is_step = |entry: &Value| entry["from"] == "dashboard" || entry["kind"] == "order";
    assert!(steps.iter().all(is_step));
    // Refused calls do not evict other entries.
    leader.refused("group/create/X/1").await;
    let steps: Vec<Value> = serde_json::from_str(&read("of=steps").await.body).unwrap();
    assert_eq!(steps.last().unwrap()["outcome"], "refused");
    let wrong = read("of=all").await;
    assert_eq!(wrong.cause(), "invalid of, expected acts or steps");
}
