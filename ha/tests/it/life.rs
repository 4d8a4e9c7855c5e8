//! What is done to a product, and what never is.

use rustix::process::Signal;

use crate::bed::{Watched, says, sees, until};
use codis_bed::process::free_port;

#[codis_bed::test(flavor = "multi_thread")]
async fn a_killed_master_is_replaced_and_follows_when_it_returns() {
    let bed = Watched::new().await;
    let [mut master, replica] = bed.pair().await;
    master.call(&["SET", "k", "v"]).await.unwrap();
    until("the write is replicated", async || {
        replica.call(&["DBSIZE"]).await.unwrap() == redis::Value::Int(1)
    })
    .await;
    let ha = bed.ha(&[]);
    sees(&ha, &format!("[ ] group-1 [0] {}", master.addr), 2).await;
    master.process.kill();
    until("the replica leads", async || {
        bed.order().await == [replica.addr.clone(), master.addr.clone()]
            && replica.info("role").await.as_deref() == Some("master")
    })
    .await;
    let promote = format!("group/promote/1/{} forced", replica.addr);
    let promoted = bed.audited(&promote).await;
    let agent = promoted["agent"].as_str().unwrap();
    assert!(agent.starts_with("codis-ha/"), "{promoted}");
    let kept = replica.call(&["GET", "k"]).await.unwrap();
    assert_eq!(kept, redis::Value::BulkString(b"v".to_vec()));
    let returned = bed.redis_at(master.port()).await;
    until("the old master follows", async || {
        returned.follows(&replica).await
    })
    .await;
    let order = bed.order().await;
    assert_eq!(order, [replica.addr.clone(), returned.addr.clone()]);
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_master_is_not_replaced_while_failover_is_paused() {
    let bed = Watched::new().await;
    let [mut master, replica] = bed.pair().await;
    let ha = bed.ha(&[]);
    sees(&ha, &format!("[ ] group-1 [0] {}", master.addr), 2).await;
    bed.put("group/pause/X/1/600").await;
    master.process.kill();
    says(&ha, "is paused by").await;
    assert_eq!(bed.order().await[0], master.addr);
    bed.put("group/resume/X/1").await;
    until("the replica leads", async || {
        bed.order().await[0] == replica.addr
    })
    .await;
}

/// A server whose SLAVEOF was renamed can be no master; the next best one can.
#[codis_bed::test(flavor = "multi_thread")]
async fn a_replica_that_cannot_be_ordered_is_passed_over() {
    let bed = Watched::new().await;
    let [mut master, replica] = bed.pair().await;
    let lines = format!(
        "replicaof 127.0.0.1 {}\nreplica-priority 1\nrename-command SLAVEOF \"\"\n\
         rename-command REPLICAOF \"\"\n",
        master.port()
    );
    let preferred = bed.redis_with(free_port(), &lines).await;
    until("it follows", async || preferred.follows(&master).await).await;
    bed.put(&format!("group/add/X/1/{}", preferred.addr)).await;
    let ha = bed.ha(&[]);
    sees(&ha, &format!("[ ] group-1 [2] {}", preferred.addr), 2).await;
    master.process.kill();
    until("the other replica leads", async || {
        bed.order().await[0] == replica.addr
    })
    .await;
    says(&ha, "refused or unanswered").await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn an_old_master_with_data_follows_because_it_was_seen_before() {
    let bed = Watched::new().await;
    let [master, replica] = bed.pair().await;
    master.call(&["SET", "k", "v"]).await.unwrap();
    let ha = bed.ha(&[]);
    sees(&ha, &format!("[ ] group-1 [0] {}", master.addr), 2).await;
    // As a stopped master is: not seen by anybody, its replica cut off, its data there.
    master.process.signal(Signal::STOP);
    let path = format!("group/promote/X/1/{}?force=1", replica.addr);
    bed.put(&path).await;
    master.process.signal(Signal::CONT);
    until("the old master follows", async || {
        master.follows(&replica).await
    })
    .await;
    assert_eq!(bed.order().await.len(), 2);
}

#[codis_bed::test(flavor = "multi_thread")]
async fn nothing_is_done_for_a_product_with_sentinels() {
    let bed = Watched::new().await;
    let [mut master, replica] = bed.pair().await;
    let sentinel = bed.sentinel().await;
    // One of a quorum of two decides nothing: whatever happens would be our doing.
    bed.put(&format!("sentinels/add/X/{}", sentinel.addr)).await;
    let ha = bed.ha(&[]);
    sees(&ha, &format!("[ ] group-1 [0] {}", master.addr), 2).await;
    master.process.kill();
    says(&ha, "the cluster has sentinels").await;
    sees(&ha, &format!("[E] group-1 [0] {}", master.addr), 3).await;
    assert_eq!(bed.order().await[0], master.addr);
    assert_eq!(replica.info("role").await.as_deref(), Some("slave"));
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_proxy_and_a_replica_that_hang_stay() {
    let bed = Watched::new().await;
    let [master, replica] = bed.pair().await;
    let proxy = bed.proxy().await;
    let ha = bed.ha(&[]);
    sees(&ha, "[ ] proxy-1 ", 1).await;
    proxy.signal(Signal::STOP);
    replica.process.signal(Signal::STOP);
    sees(&ha, "[T] proxy-1 ", 4).await;
    sees(&ha, &format!("[T] group-1 [1] {}", replica.addr), 4).await;
    proxy.signal(Signal::CONT);
    replica.process.signal(Signal::CONT);
    sees(&ha, "[ ] proxy-1 ", 2).await;
    sees(&ha, &format!("[ ] group-1 [1] {}", replica.addr), 2).await;
    assert_eq!(bed.stats().await.proxy.models.len(), 1);
    assert_eq!(
        bed.order().await,
        [master.addr.clone(), replica.addr.clone()]
    );
    assert!(!ha.log().contains("done act"), "{}", ha.log());
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_dashboard_that_restarts_is_waited_for() {
    let mut bed = Watched::new().await;
    let [mut master, replica] = bed.pair().await;
    bed.product.board.process.signal(Signal::STOP);
    let ha = bed.ha(&[]);
    says(&ha, "cannot read the dashboard").await;
    bed.product.board.process.signal(Signal::CONT);
    for _ in 0..3 {
        sees(&ha, &format!("[ ] group-1 [0] {}", master.addr), 1).await;
        bed.restart_dashboard().await;
    }
    sees(&ha, &format!("[ ] group-1 [0] {}", master.addr), 2).await;
    assert!(!ha.log().contains("done act"), "{}", ha.log());
    // Every observer restarts, including the one on the other side.
    master.process.kill();
    bed.restart_dashboard().await;
    until("the replica leads", async || {
        bed.order().await[0] == replica.addr
    })
    .await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn without_maintenance_it_only_tells() {
    let bed = Watched::new().await;
    let [mut master, replica] = bed.pair().await;
    let ha = bed.ha(&["--no-maintains"]);
    sees(&ha, &format!("[ ] group-1 [0] {}", master.addr), 1).await;
    master.process.kill();
    says(&ha, "skipped: --no-maintains is set").await;
    let told = format!("candidate: \"{}\"", replica.addr);
    assert!(ha.log().contains(&told), "{}", ha.log());
    assert_eq!(bed.order().await[0], master.addr);
    assert_eq!(replica.info("role").await.as_deref(), Some("slave"));
}
