//! Standby zones, and replicas with priority 0. Loopback addresses stand for hosts.

use codis_bed::product::Spec;
use codis_core::addr::Addr;
use codis_core::sites::Role;

use super::*;

async fn server_on(bed: &Bed, host: &str) -> Redis {
    let addr = Addr::new(host, free_port());
    let dir = bed.path(&format!("redis-{}", addr.port()));
    let spec = Spec::server("redis-server", dir, &addr).in_memory();
    Redis::up(&spec.announced()).await
}

#[codis_bed::test(flavor = "multi_thread")]
async fn passive_replicas_are_applied_and_a_switch_is_not_undone() {
    let bed = Bed::new();
    let board = bed.dashboard().await;
    let (a, b) = (bed.redis().await, bed.redis().await);
    let lowered = bed.redis_with("replica-priority 0").await;
    let distant = server_on(&bed, "127.0.0.2").await;
    let mut sentinels = Vec::new();
    for _ in 0..3 {
        sentinels.push(bed.sentinel(&neighbour("codis-sentinel")).await);
    }
    let addrs: Vec<&String> = sentinels.iter().map(|it| &it.addr).collect();
    let file = format!(
        "write_ack = 'sync'\nsentinels = {addrs:?}\nstandby = ['east']\npreferred = ['west']\n{}\
         [zones]\nwest = ['127.0.0.1']\neast = ['127.0.0.2']",
        group(1, &[&distant, &a, &b, &lowered])
    );
    let roles = async || {
        let placement = board.stats().await.placement;
        ["west", "east"].map(|zone| placement.role(zone))
    };

    stdout(&apply(&board, &file, &[WAIT]));
    assert_eq!(board.order(1).await[0], a.addr);
    assert_eq!(roles().await, [Role::Preferred, Role::Standby]);
    until("only b is a member", async || {
        board.stats().await.write_ack.sets["1"].members == [b.addr.as_str()]
    })
    .await;
    assert_eq!(stdout(&apply(&board, &file, &[WAIT, "--prune"])), NO_CHANGE);

    let switch = ["--dashboard", &board.addr, "zone", "switch", "east"];
    stdout(&admin(&switch));
    until(
        "the dashboard sees that all follow the new master",
        async || {
            let polls = board.stats().await.group.stats;
            let follows =
                |it: &Redis| polls[&it.addr].stats.get("master_addr") == Some(&distant.addr);
            [&a, &b, &lowered].into_iter().all(follows)
        },
    )
    .await;
    let again = apply(&board, &file, &[WAIT, "--prune"]);
    assert_eq!(stdout(&again), NO_CHANGE);
    assert!(stderr(&again).contains("zone switch west"), "{again:?}");
    assert_eq!(board.order(1).await[0], distant.addr);
    assert_eq!(roles().await, [Role::Standby, Role::Active]);
}
