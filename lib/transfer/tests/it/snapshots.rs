//! Copies from a snapshot, and the scan that takes its place.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use codis_bed::plain::{Server, Text as _};
use codis_bed::process::peer;
use codis_bed::wait::until;
use codis_transfer::{Limits, Names, Pace};

use crate::faults::{all, calls};
use crate::follow::{Running, compare, follows_within, of};

/// Without compression each key of a snapshot is sent at once.
const SETTINGS: [&str; 6] = [
    "--repl-diskless-sync",
    "yes",
    "--repl-diskless-sync-delay",
    "0",
    "--rdbcompression",
    "no",
];

fn limits() -> Limits {
    Limits {
        snapshot_memory: 1 << 30,
        ..Limits::default()
    }
}

/// Makes a server large enough for a snapshot.
fn fill(server: Server) -> Server {
    server.run(&["DEBUG", "POPULATE", "2048", "key", "4096"]);
    server
}

async fn start(source: &Server, pace: Pace) -> Running {
    Running::paced(source, None, &Names::new("test", "1"), pace).await
}

/// One `SCAN` is the sample.
fn was_scanned(server: &Server) -> bool {
    calls(server, "scan") > 1
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_snapshot_of_a_replica_and_its_log_have_all_that_clients_write() {
    let (source, replica) = (fill(Server::start(&[])), Server::start(&[]));
    follows_within(limits(), &source, Some(&replica), &Server::start(&[])).await;
    assert!(!was_scanned(&source) && !was_scanned(&replica));
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_target_that_syncs_gets_its_batches_as_transactions() {
    let source = fill(Server::start(&SETTINGS));
    let target = Server::start(&["--appendonly", "yes", "--appendfsync", "always"]);
    follows_within(limits(), &source, None, &target).await;
    assert!(calls(&target, "exec") > 0);
}

/// Redis 7.0 does not replicate how many entries a group has read.
#[codis_bed::test(flavor = "multi_thread")]
async fn a_consumer_group_keeps_its_lag_although_it_is_read_from_a_replica() {
    for limits in [limits(), Limits::default()] {
        let [source, replica, target] = [(); 3].map(|()| Server::start(&SETTINGS));
        let source = fill(source);
        replica.follow(&source);
        let mut client = source.client();
        client.run(&["SELECT", "2"]);
        let mut run = |line: &str| client.text(&Vec::from_iter(line.split(' ')));
        for key in ["quiet", "busy"] {
            (0..100).for_each(|_| drop(run(&format!("XADD {key} * f v"))));
            run(&format!("XGROUP CREATE {key} g 0"));
            run(&format!("XREADGROUP GROUP g c COUNT 30 STREAMS {key} >"));
        }
        run("WAIT 1 0");
        let (names, pace) = (Names::new("test", "1"), Pace::new(move || limits));
        let running = Running::paced(&source, Some(&replica), &names, pace).await;
        running.copy(&target, all()).await;
        run("XREADGROUP GROUP g c COUNT 5 STREAMS busy >");
        running.complete(all()).await;
        let scans = was_scanned(&source) || was_scanned(&replica);
        assert_eq!(scans, limits.snapshot_memory == 0);
        let mut there = target.client();
        there.run(&["SELECT", "2"]);
        for (key, lag) in [("quiet", "lag 70"), ("busy", "lag 65")] {
            let groups = there.text(&["XINFO", "GROUPS", key]);
            assert!(groups.ends_with(lag), "{groups}");
            assert_eq!(groups, run(&format!("XINFO GROUPS {key}")));
        }
    }
}

/// Its log begins with the snapshot. No key is written twice, which would hide a missed write.
#[codis_bed::test(flavor = "multi_thread")]
async fn a_master_without_replicas_forks_once_and_no_write_is_missed() {
    let (source, target) = (fill(Server::start(&[])), Server::start(&[]));
    let (mut client, is_copied) = (source.client(), Arc::new(AtomicBool::new(false)));
    client.run(&["SELECT", "3"]);
    let writes = std::thread::spawn({
        let is_copied = is_copied.clone();
        move || {
            for key in (0_u64..).take_while(|_| !is_copied.load(Ordering::Relaxed)) {
                client.run(&["SET", &key.to_string(), "1"]);
            }
        }
    });
    let running = start(&source, Pace::new(limits)).await;
    running.copy(&target, all()).await;
    is_copied.store(true, Ordering::Relaxed);
    writes.join().unwrap();
    running.complete(all()).await;
    compare(&source, &target).await;
    assert!(!was_scanned(&source));
    let stats = source.run(&["INFO", "stats"]).text();
    assert!(stats.contains("total_forks:1\r"), "{stats}");
}

/// Vector sets are a module of Redis 8: neither their type nor their commands are known here.
#[codis_bed::test(flavor = "multi_thread")]
async fn keys_of_a_module_are_copied_and_followed() {
    let Some(program) = peer("redis-8") else {
        return;
    };
    let settings = [&SETTINGS[..], &["--enable-debug-command", "yes"]].concat();
    for limits in [limits(), Limits::default()] {
        let [source, target] = [(); 2].map(|()| of(program.clone(), &settings));
        let source = fill(source);
        let add = |key, member| {
            let added = source.run(&["VADD", key, "VALUES", "2", "1", "2", member]);
            assert_eq!(added.text(), "1");
        };
        add("unchanged", "a");
        add("changed", "a");
        let running = start(&source, Pace::new(move || limits)).await;
        running.copy(&target, all()).await;
        add("changed", "b");
        add("new", "a");
        running.complete(all()).await;
        let sizes = ["unchanged", "changed", "new"].map(|key| target.run(&["VCARD", key]).text());
        assert_eq!(sizes, ["1", "2", "1"]);
        assert_eq!(was_scanned(&source), limits.snapshot_memory == 0);
    }
}

/// Each type in each of its encodings, with and without a TTL.
const EVERY_TYPE: &str = "
    for _, size in ipairs({1, 3, 700, 2500}) do
        for i = 1, size do
            local text = redis.sha1hex(i):rep(size == 3 and 1 or 4)
            redis.call('HSET', 'hash' .. size, i, text)
            redis.call('SADD', 'set' .. size, text)
            redis.call('SADD', 'numbers' .. size, -i * i * 99)
            redis.call('ZADD', 'zset' .. size, i == 2 and '-inf' or i / 7, text)
            redis.call('RPUSH', 'list' .. size, text)
            redis.call('XADD', 'stream' .. size, i .. '-1', 'f', text)
        end
        redis.call('XGROUP', 'CREATE', 'stream' .. size, 'g', 0)
        redis.call('SET', 'string' .. size, size)
        for _, name in ipairs({'hash', 'set', 'list', 'string'}) do
            redis.call('COPY', name .. size, 'timed:' .. name .. size)
            redis.call('EXPIRE', 'timed:' .. name .. size, 5000)
        end
        redis.pcall('HEXPIRE', 'hash' .. size, 5000, 'FIELDS', 1, 1)
    end";

async fn copies_every_type(server: impl Fn() -> Server) {
    let (source, target) = (fill(server()), server());
    assert_eq!(source.run(&["EVAL", EVERY_TYPE, "0"]).as_error(), None);
    source.run(&["XREADGROUP", "GROUP", "g", "c", "STREAMS", "stream3", ">"]);
    // Only Redis 8 has these two.
    source.run(&["XNACK", "stream3", "g", "FAIL", "IDS", "1", "1-1"]);
    source.run(&["XADD", "stream3", "IDMP", "p", "i", "*", "f", "v"]);
    source.run(&["SETRANGE", "large", "1000000", "end"]);
    source.run(&["CONFIG", "SET", "maxmemory-policy", "allkeys-lru"]);
    let running = start(&source, Pace::new(limits)).await;
    running.copy(&target, all()).await;
    running.complete(all()).await;
    assert!(!was_scanned(&source));
    assert!(calls(&target, "setrange") > 1);
    compare(&source, &target).await;
    let pending = target.run(&["XPENDING", "stream3", "g"]);
    assert_eq!(pending.as_array().unwrap()[0].as_int(), Some(3));
    for key in [
        "timed:string1",
        "timed:hash3",
        "timed:set2500",
        "timed:list2500",
    ] {
        // The source is asked before and after, so the time between the calls does not count.
        let [before, copy, after] =
            [&source, &target, &source].map(|it| it.run(&["PTTL", key]).as_int().unwrap());
        assert!(
            (after - 1000..before + 1000).contains(&copy),
            "{key}: {copy}, {before}"
        );
    }
}

#[codis_bed::test(flavor = "multi_thread")]
async fn every_type_of_each_version_is_read() {
    copies_every_type(|| Server::start(&[])).await;
    for (name, more) in [
        ("redis-6.2", &[][..]),
        ("redis-8", &["--enable-debug-command", "yes"]),
        ("valkey-9", &["--enable-debug-command", "yes"]),
    ] {
        if let Some(program) = peer(name) {
            copies_every_type(|| of(program.clone(), &[&SETTINGS, more].concat())).await;
        }
    }
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_server_that_should_not_fork_is_scanned() {
    let small = Limits {
        snapshot_memory: 1 << 20,
        ..limits()
    };
    let slow = Limits {
        keys: 1_000_000,
        ..limits()
    };
    for (settings, limits, slots) in [
        (&["--repl-diskless-sync", "no"][..], limits(), 1024),
        (&["--repl-diskless-sync-delay", "5"], limits(), 1024),
        (&["--rename-command", "CONFIG", ""], limits(), 1024),
        (&[], small, 1024),
        (&[], slow, 1024),
        (&[], limits(), 8),
    ] {
        let (source, target) = (fill(Server::start(settings)), Server::start(&[]));
        let running = start(&source, Pace::new(move || limits)).await;
        running.copy(&target, all()[..slots].to_vec()).await;
        assert!(was_scanned(&source), "{settings:?} {limits:?} {slots}");
    }
}

/// Does something in the middle of a snapshot, with the source and the switch that pauses the copy.
async fn survives(fault: impl AsyncFnOnce(&Server, &AtomicBool)) {
    let (source, target) = (fill(Server::start(&SETTINGS)), Server::start(&[]));
    // So the snapshot would take minutes.
    source.run(&["CONFIG", "SET", "rdb-key-save-delay", "30000"]);
    let paused = Arc::new(AtomicBool::new(false));
    let pace = Pace::new({
        let paused = paused.clone();
        move || Limits {
            is_paused: paused.load(Ordering::Relaxed),
            ..limits()
        }
    });
    let running = start(&source, pace).await;
    tokio::join!(running.copy(&target, all()), async {
        until("keys arrive", async || running.progress.figures().keys > 0).await;
        assert!(!was_scanned(&source));
        fault(&source, &paused).await;
    });
    running.complete(all()).await;
    assert!(was_scanned(&source));
    compare(&source, &target).await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_snapshot_that_is_cut_is_replaced_by_a_scan() {
    survives(async |source, _| {
        let replicas = source.run(&["CLIENT", "LIST", "TYPE", "replica"]).text();
        // The one after it follows the log.
        let oldest = replicas.lines().next().unwrap();
        let id = oldest.split(['=', ' ']).nth(1).unwrap();
        assert_eq!(source.run(&["CLIENT", "KILL", "ID", id]).text(), "1");
    })
    .await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_pause_ends_the_child_process() {
    survives(async |source, paused| {
        paused.store(true, Ordering::Relaxed);
        let has_ended = async || {
            source
                .run(&["INFO"])
                .text()
                .contains("rdb_bgsave_in_progress:0")
        };
        until("the child ends", has_ended).await;
        paused.store(false, Ordering::Relaxed);
    })
    .await;
}
