//! Stock sentinels, whose epochs begin at 0 wherever the stored ones are.

use std::path::{Path, PathBuf};

use codis_core::epoch::Epoch;
use codis_core::json;

use codis_bed::product::{Bed, Dashboard, Redis, neighbour, peer, until};

/// Redis 3.2 starts as a sentinel by its name.
fn old_sentinel(bed: &Bed) -> Option<PathBuf> {
    let server = peer("redis-3.2")?;
    let link = bed.path("redis-sentinel");
    std::os::unix::fs::symlink(server, &link).unwrap();
    Some(link)
}

async fn leads(board: &Dashboard, server: &Redis) {
    until("the new master is followed", async || {
        board.order(1).await[0] == server.addr
    })
    .await;
}

/// A promotion by the dashboard alone, then sentinels, then the death of the master.
async fn are_followed(bed: &Bed, binary: &Path) {
    let board = bed.dashboard().await;
    let mut servers = bed.replicated(1).await;
    board.fill_group(1, &servers).await;
    let path = format!("group/promote/X/1/{}", servers[1].addr);
    board.put(&path).await;
    assert_eq!(bed.held().epoch, Epoch(1));
    let sentinels = bed.sentinels(binary, &board, 1).await;
    board.put("sentinels/resync-all/X").await;
    for sentinel in &sentinels {
        let monitored = sentinel.call(&["SENTINEL", "MASTERS"]).await.unwrap();
        let monitored: Vec<redis::Value> = redis::from_redis_value(monitored).unwrap();
        assert_eq!(monitored.len(), 1, "nothing is left of how it was told");
    }
    servers[1].process.kill();
    leads(&board, &servers[0]).await;
    assert!(bed.held().epoch > Epoch(1));
    assert_eq!(bed.held().master, servers[0].addr);
}

#[codis_bed::test(flavor = "multi_thread")]
async fn stock_sentinels_that_are_added_later_are_followed() {
    are_followed(&Bed::new(), Path::new("redis-sentinel")).await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn sentinels_of_the_age_of_codis_that_are_added_later_are_followed() {
    let bed = Bed::new();
    let Some(binary) = old_sentinel(&bed) else {
        return;
    };
    are_followed(&bed, &binary).await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn stock_sentinels_that_replace_ours_are_followed() {
    let bed = Bed::new();
    let board = bed.dashboard().await;
    let mut servers = bed.replicated(1).await;
    board.fill_group(1, &servers).await;
    let ours = bed.sentinels(&neighbour("codis-sentinel"), &board, 1).await;
    for chosen in [1, 0, 1] {
        let path = format!("group/promote/X/1/{}", servers[chosen].addr);
        board.put(&path).await;
    }
    let before = bed.held().epoch;
    assert!(before >= Epoch(3));
    for sentinel in &ours {
        let path = format!("sentinels/del/X/{}/0", sentinel.addr);
        board.put(&path).await;
    }
    let _stock = bed.sentinels(Path::new("redis-sentinel"), &board, 1).await;
    servers[1].process.kill();
    leads(&board, &servers[0]).await;
    assert!(bed.held().epoch > before);
}

/// The sentinels elected a master while no dashboard was running to send them the epoch.
#[codis_bed::test(flavor = "multi_thread")]
async fn a_master_that_was_elected_too_low_is_followed_when_it_leads() {
    let bed = Bed::new();
    let mut board = bed.dashboard().await;
    let mut servers = bed.replicated(1).await;
    board.fill_group(1, &servers).await;
    let path = format!("group/promote/X/1/{}", servers[1].addr);
    board.put(&path).await;
    let _sentinels = bed.sentinels(Path::new("redis-sentinel"), &board, 1).await;
    board.process.kill();
    servers[1].process.kill();
    until("the sentinels have promoted the other", async || {
        servers[0].info("role").await.as_deref() == Some("master")
    })
    .await;
    let mut held = bed.held();
    held.epoch = Epoch(50);
    let file = bed.path("store/data/codis3/demo/ha/group-0001");
    std::fs::write(file, json::encode(&held)).unwrap();
    board = bed.dashboard().await;
    leads(&board, &servers[0]).await;
    assert_eq!(bed.held().epoch, Epoch(51));
}
