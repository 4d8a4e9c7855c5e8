//! Promotions of servers that were something else a moment ago, and what is shown right after one.

use std::path::Path;

use codis_bed::product::{Bed, Dashboard, Redis, neighbour, until};

async fn is_in_step(server: &Redis) {
    until("it is in step", async || {
        server.info("master_link_status").await.as_deref() == Some("up")
    })
    .await;
}

async fn promoted(board: &Dashboard, server: &Redis) {
    let answer = board
        .try_put(&format!("group/promote/X/1/{}", server.addr), "")
        .await;
    assert_eq!(answer.status, 200, "{}", answer.body);
    assert_eq!(board.order(1).await[0], server.addr);
}

/// An old master that came back, and a server that was added just now.
async fn are_promoted_at_once(binary: &Path) {
    let bed = Bed::new();
    let board = bed.dashboard().await;
    let mut servers = bed.replicated(1).await;
    board.fill_group(1, &servers).await;
    let _sentinels = bed.sentinels(binary, &board, 1).await;
    servers[0].process.kill();
    until("the replica leads", async || {
        board.order(1).await[0] == servers[1].addr
    })
    .await;
    bed.redis_again(&mut servers[0]).await;
    is_in_step(&servers[0]).await;
    promoted(&board, &servers[0]).await;

    let new = bed.redis().await;
    board.put(&format!("group/add/X/1/{}", new.addr)).await;
    board
        .put(&format!("group/action/create/X/{}", new.addr))
        .await;
    is_in_step(&new).await;
    promoted(&board, &new).await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn our_sentinels_promote_whoever_is_in_step_by_now() {
    are_promoted_at_once(&neighbour("codis-sentinel")).await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn stock_sentinels_promote_whoever_is_in_step_by_now() {
    are_promoted_at_once(Path::new("redis-sentinel")).await;
}

/// The old master follows in the figures that are read next.
#[codis_bed::test(flavor = "multi_thread")]
async fn figures_are_those_after_the_promotion() {
    let bed = Bed::new();
    let board = bed.dashboard().await;
    let servers = bed.replicated(1).await;
    board.fill_group(1, &servers).await;
    for chosen in [1, 0, 1] {
        promoted(&board, &servers[chosen]).await;
        let stats = board.stats().await.group.stats;
        let [new, old] = [chosen, 1 - chosen].map(|at| &stats[&servers[at].addr].stats);
        assert_eq!(new.get("master_addr"), None);
        assert_eq!(old.get("master_addr"), Some(&servers[chosen].addr));
    }
}

/// A replica that was started after its master had died has what was on its disk.
#[codis_bed::test(flavor = "multi_thread")]
async fn a_replica_without_the_data_is_not_promoted_over_one_that_has_it() {
    let bed = Bed::new();
    let board = bed.dashboard().await;
    let mut servers = bed.replicated(2).await;
    board.fill_group(1, &servers).await;
    servers[0].call(&["SET", "k", "v"]).await.unwrap();
    until("both have it", async || {
        let mut count = 0;
        for server in &servers[1..] {
            let size = server.call(&["DBSIZE"]).await;
            count += i32::from(size.is_ok_and(|size| size == redis::Value::Int(1)));
        }
        count == 2
    })
    .await;
    servers[1].call(&["CONFIG", "REWRITE"]).await.unwrap();
    servers[0].process.kill();
    servers[1].process.kill();
    bed.redis_again(&mut servers[1]).await;
    let path = format!("group/promote/X/1/{}", servers[1].addr);
    let refused = board.refused(&path).await;
    assert!(
        refused.contains("has not replicated from its master"),
        "{refused}"
    );
    assert!(refused.contains(&servers[2].addr), "{refused}");
    promoted(&board, &servers[2]).await;
}
