//! Promotions of a chosen server through sentinels of all kinds.

use std::path::Path;

use codis_bed::load::{Clients, Control};
use codis_bed::session::Session;
use codis_bed::wait::WAIT_MAX;

use codis_bed::product::{Bed, Dashboard, Redis, neighbour, peer, redis_call, until};

async fn follows(server: &Redis, master: &Redis) -> bool {
    let port = master.addr.rsplit(':').next().map(str::to_owned);
    server.info("role").await.as_deref() == Some("slave")
        && server.info("master_port").await == port
}

async fn priority(server: &Redis) -> String {
    let told = server.call(&["CONFIG", "GET", "slave-priority"]).await;
    let told: Vec<String> = redis::from_redis_value(told.unwrap()).unwrap();
    told[1].clone()
}

/// The master and all its replicas as a sentinel sees them.
async fn monitored(dashboard: &Dashboard, sentinel: &Redis) -> (String, usize) {
    let path = format!("/api/topom/sentinels/info/{}/monitored", sentinel.addr);
    let monitored = dashboard.get(&path).await;
    let master = &monitored["demo-1"]["master"];
    let addr = format!("{}:{}", master["ip"], master["port"]).replace('"', "");
    let slaves = monitored["demo-1"]["slaves"].as_array().map_or(0, Vec::len);
    (addr, slaves)
}

/// Promotes the third of three, then the second, and checks that all follow each time.
async fn promotes_whom_the_operator_chose(binary: &Path) {
    let bed = Bed::new();
    let dashboard = bed.dashboard().await;
    let servers = bed.replicated(2).await;
    dashboard.fill_group(1, &servers).await;
    // By itself a sentinel would choose the other one.
    servers[1]
        .call(&["CONFIG", "SET", "slave-priority", "1"])
        .await
        .unwrap();
    let sentinels = bed.sentinels(binary, &dashboard, 2).await;
    for chosen in [2, 1] {
        let candidate = &servers[chosen];
        until("all replicas are in step", async || {
            let mut up = 0;
            for server in &servers {
                up += usize::from(server.info("master_link_status").await.as_deref() == Some("up"));
            }
            up == 2
        })
        .await;
        dashboard
            .put(&format!("group/promote/X/1/{}", candidate.addr))
            .await;
        assert_eq!(dashboard.order(1).await[0], candidate.addr);
        assert_eq!(bed.held().master, candidate.addr);
        assert_eq!(candidate.info("role").await.as_deref(), Some("master"));
        for other in servers.iter().filter(|other| other.addr != candidate.addr) {
            until("the others follow", async || {
                follows(other, candidate).await
            })
            .await;
        }
        for sentinel in &sentinels {
            until("the group stays monitored", async || {
                monitored(&dashboard, sentinel).await == (candidate.addr.clone(), 2)
            })
            .await;
        }
        assert!(bed.held().priorities.is_empty());
        let priorities = [
            priority(&servers[0]).await,
            priority(&servers[1]).await,
            priority(&servers[2]).await,
        ];
        assert_eq!(priorities, ["100", "1", "100"], "they are given back");
    }
}

#[codis_bed::test(flavor = "multi_thread")]
async fn stock_sentinels_promote_whom_the_operator_chose() {
    promotes_whom_the_operator_chose(Path::new("redis-sentinel")).await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn our_sentinels_promote_whom_the_operator_chose() {
    promotes_whom_the_operator_chose(&neighbour("codis-sentinel")).await;
}

/// Redis 3.2 starts as a sentinel by its name.
#[codis_bed::test(flavor = "multi_thread")]
async fn sentinels_of_the_age_of_codis_promote_whom_the_operator_chose() {
    let Some(server) = peer("redis-3.2") else {
        return;
    };
    let bed = Bed::new();
    let link = bed.path("redis-sentinel");
    std::os::unix::fs::symlink(server, &link).unwrap();
    promotes_whom_the_operator_chose(&link).await;
}

/// Clients write to the current master, and every acknowledged write is kept.
#[codis_bed::test(flavor = "multi_thread")]
async fn a_promotion_through_our_sentinels_loses_no_write() {
    let bed = Bed::new();
    let dashboard = bed.dashboard().await;
    let servers = bed.replicated(1).await;
    dashboard.fill_group(1, &servers).await;
    let _sentinels = bed
        .sentinels(&neighbour("codis-sentinel"), &dashboard, 1)
        .await;
    let master = servers[0].addr.clone();
    let writers = Clients::start(0..4, move |writer, control| write(writer, &master, control));
    until("clients write", async || writers.progress() > 100).await;
    dashboard
        .put(&format!("group/promote/X/1/{}", servers[1].addr))
        .await;
    let acknowledged = writers.stop().concat();
    for key in &acknowledged {
        assert!(is_kept(&servers[1], key).await, "{key} is lost");
    }
    assert!(acknowledged.len() > 100, "{}", acknowledged.len());
    let orders = dashboard.audit("order").await;
    let handed_over = orders.iter().any(|entry| {
        let words = entry["order"].as_str().unwrap();
        words.starts_with("SENTINEL FAILOVER demo-1 COORDINATED TO") && entry["outcome"] == "done"
    });
    assert!(handed_over, "{orders:?}");
}

/// Returns true if the key exists. A promotion closes the connections of the server's clients.
async fn is_kept(server: &Redis, key: &str) -> bool {
    let mut kept = false;
    until("the new master answers", async || {
        let told = redis_call(&server.addr, &["EXISTS", key]).await;
        kept = told == Ok(redis::Value::Int(1));
        told.is_ok()
    })
    .await;
    kept
}

/// Writes to the old master until the first failure, and returns the keys that it acknowledged.
fn write(writer: usize, master: &str, control: &Control) -> Vec<String> {
    let mut session = Session::new(master.parse().unwrap()).with_patience(WAIT_MAX);
    let keys = (0..).map(|number| format!("w{writer}-{number}"));
    keys.take_while(|key| control.is_running() && session.call(&["SET", key, "v"]).answer.is_ok())
        .inspect(|_| control.advance())
        .collect()
}
