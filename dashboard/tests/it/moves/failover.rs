//! Masters that die in the middle.

use super::{KEYS, Migration, SLOTS, SlotServer, keys_of};
use crate::doubles::SentinelDouble;
use codis_bed::plain::Text as _;
use codis_bed::product::until;

/// A group whose master dies while slots go from group 1 to group 2: the sentinels name a replica,
/// and the slots move on with it.
async fn killed(group: u32) {
    let settings = "migration_async_numkeys = 1\nmigration_timeout = \"1s\"\n";
    let mut stage = Migration::new(settings, 2).await;
    let at = group as usize - 1;
    let heir = SlotServer::new();
    heir.data.follow(&stage.sites[at].data);
    // It replicates the server behind the master's double, whose address the dashboard does not
    // know.
    let path = format!("group/add/X/{group}/{}?force=1", heir.double.addr);
    stage.board.put(&path).await;
    let sentinel = SentinelDouble::start();
    sentinel.say(group, 5, &stage.sites[at].double.addr);
    let path = format!("sentinels/add/X/{}", sentinel.addr);
    stage.board.put(&path).await;
    let load = stage.load();
    load.warm_up();
    stage.board.put("slots/action/interval/X/5000").await;
    let (first, last) = (SLOTS.start, SLOTS.end - 1);
    let path = format!("slots/action/create-range/X/{first}/{last}/2");
    stage.board.put(&path).await;
    let keys = keys_of(SLOTS, KEYS);
    until("a part of the keys has moved", async || {
        stage.sites[1].has(0, &keys) >= keys.len() / 3
    })
    .await;
    // The master is unreachable from here on, so the replica gets every acknowledged write.
    stage.sites[at].double.die();
    let offset = |site: &SlotServer, name: &str| {
        let info = site.data.run(&["INFO", "replication"]).text();
        let mut lines = info.lines().filter_map(|line| line.split_once(':'));
        let found = lines.find(|(field, _)| *field == name);
        found.map(|(_, value)| value.trim().to_owned())
    };
    until("the replica has caught up", async || {
        let sent = offset(&stage.sites[at], "master_repl_offset");
        sent == offset(&heir, "slave_repl_offset")
    })
    .await;
    heir.data.run(&["REPLICAOF", "NO", "ONE"]);
    sentinel.say(group, 6, &heir.double.addr);
    let addr = heir.double.addr.clone();
    stage.sites[at] = heir;
    stage.moved_to(2).await;
    load.go_on();
    assert_eq!(stage.board.order(group).await[0], addr);
    stage.check(load, true).await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_killed_source_is_followed_by_its_replica() {
    killed(1).await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_killed_target_is_followed_by_its_replica() {
    killed(2).await;
}
