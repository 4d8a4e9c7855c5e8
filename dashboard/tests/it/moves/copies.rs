//! Slots of servers without commands for them, which move as whole copies.

use codis_bed::oracle::Oracle;
use codis_bed::plain::{Client, Text as _};
use codis_bed::product::{redis_call, until};
use codis_core::model::{SlotAction, SlotMapping};

use super::{Kind, Migration, SLOTS, keys_of};

async fn stage(kinds: &[Kind]) -> Migration {
    Migration::of("", kinds).await
}

impl Migration {
    async fn send_to(&self, group: u32) {
        let (first, last) = (SLOTS.start, SLOTS.end - 1);
        let path = format!("slots/action/create-range/X/{first}/{last}/{group}");
        self.board.put(&path).await;
        self.moved_to(group).await;
    }

    /// Waits until all outdated keys are deleted.
    async fn is_clean(&self) {
        let path = "/codis3/demo/ha/slot-action";
        until("outdated keys are deleted", async || {
            let record = self.bed.record(path).unwrap_or_default();
            !record.contains("copies")
        })
        .await;
    }
}

/// No client gets an error, and each confirmed write is in the group that owns its slot only.
#[codis_bed::test(flavor = "multi_thread")]
async fn slots_move_there_and_back_under_load() {
    let stage = stage(&[Kind::Stock, Kind::Stock]).await;
    let replica = stage.bed.redis().await;
    let (host, port) = stage.sites[1].data.addr().split_once(':').map(own).unwrap();
    replica.call(&["REPLICAOF", &host, &port]).await.unwrap();
    let path = format!("group/add/X/2/{}", replica.addr);
    stage.board.put(&path).await;
    let load = stage.load();
    load.warm_up();
    for group in [2, 1, 2] {
        stage.send_to(group).await;
        load.go_on();
    }
    stage.is_clean().await;
    stage.check(load, false).await;
    let shown = stage.slot_action().await;
    assert!(shown.slots.is_empty(), "{shown:?}");
}

/// Slots go there and back. Clients send commands of all types, and check each answer.
#[codis_bed::test(flavor = "multi_thread")]
async fn no_answer_shows_that_slots_move() {
    let count = 200;
    let stage = stage(&[Kind::Stock, Kind::Stock]).await;
    // Enough keys of a moving slot for a snapshot.
    let prefix = format!("{{{}}}", keys_of(SLOTS, 1)[0]);
    let fill = ["DEBUG", "POPULATE", "4096", &prefix, "2048"];
    stage.sites[0].data.run(&fill);
    let proxies = stage.proxies.iter().map(|proxy| proxy.data.clone());
    let oracle = Oracle::start(&proxies.collect::<Vec<_>>(), 7);
    for group in [2, 1] {
        let path = format!("slots/action/create-range/X/0/{}/{group}", count - 1);
        stage.board.put(&path).await;
        until("all slots have moved", async || {
            let slots = stage.slots().await;
            let is_there =
                |slot: &SlotMapping| slot.group_id == group && slot.action == SlotAction::default();
            slots.iter().take(count).all(is_there)
        })
        .await;
    }
    let tally = oracle.stop();
    assert!(
        tally.answers > 1000 && tally.failures.is_empty(),
        "{tally:?}"
    );
    assert!(stage.board.process.log().contains("from a snapshot"));
}

/// The error names the full server.
#[codis_bed::test(flavor = "multi_thread")]
async fn a_target_that_is_full_stops_a_move_with_the_reason() {
    let stage = stage(&[Kind::Stock, Kind::Stock]).await;
    let (source, target) = (&stage.sites[0].data, &stage.sites[1].data);
    let value = "x".repeat(100_000);
    for key in keys_of(SLOTS, 20) {
        source.run(&["SET", &key, &value]);
    }
    for policy in ["noeviction", "allkeys-lru"] {
        target.run(&["CONFIG", "SET", "maxmemory-policy", policy]);
        target.run(&["CONFIG", "SET", "maxmemory", "1mb"]);
        stage.board.put("slots/action/create-range/X/0/11/2").await;
        let message = until_refused(&stage).await;
        let is_named = message.contains("OOM") || message.contains("evicts keys");
        assert!(is_named, "{policy}: {message}");
        until("the reason is logged", async || {
            stage.board.process.log().contains(&message)
        })
        .await;
        for slot in SLOTS {
            let path = format!("slots/action/cancel/X/{slot}");
            stage.board.put(&path).await;
        }
        target.run(&["CONFIG", "SET", "maxmemory", "0"]);
        stage.is_clean().await;
    }
    let slots = stage.slots().await;
    assert!(slots.iter().all(|slot| slot.group_id == 1));
}

fn own((host, port): (&str, &str)) -> (String, String) {
    (host.to_owned(), port.to_owned())
}

#[codis_bed::test(flavor = "multi_thread")]
async fn slots_move_between_servers_of_both_kinds() {
    let stage = stage(&[Kind::Stock, Kind::Codis]).await;
    let load = stage.load();
    load.warm_up();
    for group in [2, 1] {
        stage.send_to(group).await;
        load.go_on();
    }
    stage.is_clean().await;
    stage.check(load, false).await;
}

/// Keys that no migration has copied may be valuable.
#[codis_bed::test(flavor = "multi_thread")]
async fn keys_that_no_client_can_reach_are_not_deleted() {
    let stage = stage(&[Kind::Stock, Kind::Stock]).await;
    let key = &keys_of(SLOTS, 1)[0];
    let target = stage.sites[1].data.addr();
    redis_call(&target, &["SET", key, "precious"])
        .await
        .unwrap();
    stage.board.put("slots/action/create-range/X/0/11/2").await;
    let message = until_refused(&stage).await;
    assert!(
        message.contains("1 keys of slot") && message.contains("slots assign"),
        "{message}"
    );
    let kept = stage.sites[1].data.run(&["GET", key]);
    assert_eq!(kept.as_str(), Some("precious"));
    redis_call(&target, &["DEL", key]).await.unwrap();
    stage.moved_to(2).await;
}

async fn until_refused(stage: &Migration) -> String {
    let mut message = String::new();
    until("it says what is in the way", async || {
        let shown = stage.slot_action().await.slots;
        let failed = shown.into_iter().find(|slot| slot.failures > 0);
        message = failed.map(|slot| slot.error).unwrap_or_default();
        !message.is_empty()
    })
    .await;
    message
}

/// A cancel takes effect at once, and what was copied is deleted.
#[codis_bed::test(flavor = "multi_thread")]
async fn a_copy_that_is_cancelled_leaves_nothing() {
    let stage = stage(&[Kind::Stock, Kind::Stock]).await;
    let load = stage.load();
    load.warm_up();
    for round in 0..5 {
        stage.board.put("slots/action/create-range/X/0/11/2").await;
        tokio::time::sleep(std::time::Duration::from_millis(round * 25)).await;
        for slot in SLOTS {
            // One that has moved already has no action, or is about to have none.
            let path = format!("slots/action/cancel/X/{slot}");
            let answer = stage.board.try_put(&path, "").await;
            if answer.status != 800 {
                let path = format!("/codis3/demo/slots/slot-{slot:04}");
                let record = stage.bed.record(&path).unwrap();
                let record: SlotMapping = codis_core::json::decode(record.as_bytes()).unwrap();
                assert_eq!(record.action, SlotAction::default(), "{record:?}");
            }
        }
        until("no slot is on its way", async || {
            let slots = stage.slots().await;
            slots
                .iter()
                .all(|slot| slot.action == SlotAction::default())
        })
        .await;
        stage.send_to_or_stay(1).await;
    }
    stage.is_clean().await;
    load.go_on();
    stage.check(load, false).await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn one_call_cancels_a_range_whose_copy_is_paused() {
    let stage = Migration::of(
        "migration_keys_per_second = 100",
        &[Kind::Stock, Kind::Stock],
    )
    .await;
    let (source, target) = (&stage.sites[0].data, &stage.sites[1].data);
    // So the copy would take minutes.
    let prefix = format!("{{{}}}", keys_of(SLOTS, 1)[0]);
    source.run(&["DEBUG", "POPULATE", "20000", &prefix]);
    let (keys, owners) = (source.run(&["DBSIZE"]), stage.slots().await);
    let size = || target.run(&["DBSIZE"]).as_int().unwrap();
    stage.board.put("slots/action/create-range/X/0/11/2").await;
    until("keys arrive", async || size() > 0).await;
    for order in ["disabled/X/1", "cancel-range/X/0/1023"] {
        stage.board.put(&format!("slots/action/{order}")).await;
    }
    until("the statistics show no copy", async || {
        let shown = stage.slot_action().await;
        shown.copies.is_empty() && shown.progress.status.is_empty()
    })
    .await;
    stage.board.put("slots/action/disabled/X/0").await;
    stage.is_clean().await;
    assert_eq!(stage.slots().await, owners);
    assert_eq!((source.run(&["DBSIZE"]), size()), (keys, 0));
}

/// A master would send all its writes to the dashboard, and count it for `min-replicas-to-write`.
#[codis_bed::test(flavor = "multi_thread")]
async fn the_log_of_a_busy_source_is_not_followed_after_the_move() {
    let stage = stage(&[Kind::Stock, Kind::Stock]).await;
    stage.send_to(2).await;
    let mut source = stage.sites[0].data.client();
    until("the source has no replica", async || {
        source.run(&["INCR", "stays"]);
        let info = source.text(&["INFO", "replication"]);
        info.contains("connected_slaves:0")
    })
    .await;
}

/// No server lists its scripts, so they reach a new group from the proxy that loaded them.
#[codis_bed::test(flavor = "multi_thread")]
async fn scripts_and_functions_run_at_a_group_that_joined_after_they_were_loaded() {
    let stage = stage(&[Kind::Stock]).await;
    let (key, mut client) = (
        &keys_of(SLOTS, 1)[0],
        Client::connect(&stage.proxies[0].data),
    );
    let sha = client.text(&["SCRIPT", "LOAD", "return redis.call('INCR', KEYS[1])"]);
    let code = "#!lua name=lib\n\
                redis.register_function('up', function(k) return redis.call('INCR', k[1]) end)";
    stage.sites[0].data.run(&["FUNCTION", "LOAD", code]);
    client.run(&["SET", key, "0"]);
    let server = stage.bed.redis().await;
    stage
        .board
        .fill_group(2, std::slice::from_ref(&server))
        .await;
    stage.send_to(2).await;
    assert_eq!(client.text(&["EVALSHA", &sha, "1", key]), "1");
    assert_eq!(client.text(&["FCALL", "up", "1", key]), "2");
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_pinned_database_migrates_with_its_slot_and_with_no_other() {
    let stage = stage(&[Kind::Stock, Kind::Stock]).await;
    stage.board.put("db/pin/X/5?slot=700").await;
    let mut client = Client::connect(&stage.proxies[0].data);
    client.run(&["SELECT", "5"]);
    let keys = keys_of(SLOTS, 3);
    for key in &keys {
        assert_eq!(client.text(&["SET", key, "1"]), "OK");
    }
    let found = || [0, 1].map(|site| stage.sites[site].has(5, &keys));
    stage.send_to(2).await;
    stage.is_clean().await;
    assert_eq!(found(), [keys.len(), 0]);
    stage.board.put("slots/action/create/X/700/2").await;
    until("the old keys are deleted", async || found()[0] == 0).await;
    assert_eq!(found(), [0, keys.len()]);
    assert_eq!(client.text(&["INCR", &keys[0]]), "2");
    let keyspace = stage.sites[1].data.run(&["INFO", "keyspace"]).text();
    let all = format!("db5:keys={},", keys.len());
    assert!(keyspace.contains(&all), "a canary is left: {keyspace}");
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_group_gets_the_libraries_with_slots_that_are_empty_or_assigned() {
    let stage = stage(&[Kind::Stock; 3]).await;
    let code = "#!lua name=lib\nredis.register_function('one', function() return 1 end)";
    stage.sites[0].data.run(&["FUNCTION", "LOAD", code]);
    let has_it = |site: usize| stage.sites[site].data.run(&["FCALL", "one", "0"]).text() == "1";
    stage.send_to(2).await;
    assert!(has_it(1));
    stage.board.give(700..=700, 3).await;
    until("the assigned group has it", async || has_it(2)).await;
}

impl Migration {
    /// Moves all slots to a group, if they are not there.
    async fn send_to_or_stay(&self, group: u32) {
        for slot in SLOTS {
            let path = format!("slots/action/create/X/{slot}/{group}");
            self.board.try_put(&path, "").await;
        }
        self.moved_to(group).await;
    }
}
