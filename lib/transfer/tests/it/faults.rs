//! Faults and changes after which a copy must still be complete, or fail.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use codis_bed::plain::{Server, Text as _, wait_for};
use codis_bed::process::Signal;
use codis_bed::wait::until;
use codis_core::slot::{SLOTS, SlotId};
use codis_transfer::{Limits, Names, Pace};

use crate::follow::{Running, compare};

/// How long a copy of a small server may take.
const COPIED_MAX: Duration = Duration::from_secs(30);

pub(crate) async fn start(source: &Server) -> Running {
    Running::start(source, None, &Names::new("test", "1")).await
}

pub(crate) fn all() -> Vec<SlotId> {
    SlotId::all().collect()
}

/// The log has a `SELECT` only when the database changes.
#[codis_bed::test(flavor = "multi_thread")]
async fn writes_belong_to_the_database_that_the_log_was_at() {
    let (source, replica, target) = (Server::start(&[]), Server::start(&[]), Server::start(&[]));
    replica.follow(&source);
    let mut client = source.client();
    client.run(&["SELECT", "3"]);
    client.run(&["SET", "key", "old"]);
    let running = start(&source).await;
    running.copy(&target, all()).await;
    client.run(&["SET", "key", "new"]);
    running.complete(all()).await;
    let mut client = target.client();
    client.run(&["SELECT", "3"]);
    assert_eq!(client.text(&["GET", "key"]), "new");
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_second_target_can_join_while_keys_are_read() {
    const KEYS: u64 = 300_000;
    let (source, targets) = (Server::start(&[]), [Server::start(&[]), Server::start(&[])]);
    source.run(&["DEBUG", "POPULATE", &KEYS.to_string()]);
    let running = start(&source).await;
    let (first, second) = (all()[..SLOTS / 2].to_vec(), all()[SLOTS / 2..].to_vec());
    let later = async {
        while running.progress.figures().keys == 0 {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        running.copy(&targets[1], second).await;
    };
    tokio::join!(running.copy(&targets[0], first), later);
    running.complete(all()).await;
    let sizes = targets.map(|target| target.run(&["DBSIZE"]).as_int().unwrap());
    assert_eq!(sizes.iter().sum::<i64>(), KEYS as i64, "{sizes:?}");
}

/// An unread log grows in the memory of the source, until the source closes its connection.
#[codis_bed::test(flavor = "multi_thread")]
async fn the_log_is_followed_while_a_scan_finds_no_key() {
    let (source, target) = (Server::start(&[]), Server::start(&[]));
    source.run(&["DEBUG", "POPULATE", "500000", "{stays}"]);
    // So the scan takes 15 s.
    let pace = Pace::new(|| Limits {
        pause: Duration::from_millis(30),
        ..Limits::default()
    });
    let running = Running::paced(&source, None, &Names::new("test", "1"), pace).await;
    let is_forwarded = async {
        until("the scan begins", async || calls(&source, "scan") > 0).await;
        let script = "redis.call('SET', 'key', 1) redis.call('DEL', 'key')";
        source.run(&["EVAL", script, "0"]);
        until("the write arrives", async || calls(&target, "set") > 0).await;
    };
    tokio::select! {
        () = running.copy(&target, vec![SlotId::of_key(b"key")]) => panic!("the scan ended first"),
        () = is_forwarded => {}
    }
}

#[codis_bed::test(flavor = "multi_thread")]
async fn the_few_keys_of_a_sparse_scan_are_read_together_in_each_database() {
    let (source, target) = (Server::start(&[]), Server::start(&[]));
    let mut client = source.client();
    for (db, keys) in [("0", "150"), ("3", "20")] {
        client.run(&["SELECT", db]);
        client.run(&["DEBUG", "POPULATE", "30000", "{stays}"]);
        client.run(&["DEBUG", "POPULATE", keys, "{leaves}"]);
    }
    let slots = vec![SlotId::of_key(b"leaves")];
    start(&source).await.copy(&target, slots).await;
    let keyspace = target.run(&["INFO", "keyspace"]).text();
    for keys in ["db0:keys=150,", "db3:keys=20,"] {
        assert!(keyspace.contains(keys), "{keyspace}");
    }
    assert_eq!(calls(&source, "mget"), 3);
}

/// Keys that are in sync at the first target are missing at the second one.
#[codis_bed::test(flavor = "multi_thread")]
async fn a_slot_that_changes_its_target_is_copied_from_the_start() {
    let (source, one, other) = (Server::start(&[]), Server::start(&[]), Server::start(&[]));
    let running = start(&source).await;
    running.copy(&one, all()).await;
    source.run(&["SET", "key", "value"]);
    wait_for("the first target has the key", || {
        one.run(&["GET", "key"]).text() == "value"
    });
    running.copy(&other, all()).await;
    running.complete(all()).await;
    assert_eq!(other.run(&["GET", "key"]).text(), "value");
}

/// The flush may be read from the log in the middle of a request.
#[codis_bed::test]
async fn a_flush_is_never_missed() {
    for _ in 0..8 {
        let (source, target) = (Server::start(&[]), Server::start(&[]));
        source.run(&["SET", "key", "value"]);
        let running = start(&source).await;
        running.copy(&target, all()).await;
        // This thread also runs the copier, so it finds the flush and the request together.
        source.run(&["FLUSHALL"]);
        running.complete(all()).await;
        assert_eq!(target.run(&["DBSIZE"]).text(), "0");
    }
}

/// For example, a replica without its master may refuse reads.
#[codis_bed::test(flavor = "multi_thread")]
async fn a_refused_search_is_no_empty_server() {
    let source = Server::start(&["--rename-command", "SCAN", ""]);
    let target = Server::start(&[]);
    source.run(&["SET", "key", "value"]);
    let running = start(&source).await;
    assert!(!running.try_copy(&target, all()).await);
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_slot_without_a_copy_leaves_the_other_copies_alone() {
    let (source, target) = (Server::start(&[]), Server::start(&[]));
    let running = start(&source).await;
    let (copied, other) = (all()[..1].to_vec(), all()[1..2].to_vec());
    running.copy(&target, copied.clone()).await;
    assert!(!running.try_complete(other).await);
    running.complete(copied).await;
}

/// Servers with a `timeout` close connections on which nothing is sent.
#[codis_bed::test(flavor = "multi_thread")]
async fn a_copy_can_wait_for_its_end() {
    let source = Server::start(&["--timeout", "2"]);
    let target = Server::start(&["--timeout", "2"]);
    source.run(&["SET", "key", "value"]);
    let running = start(&source).await;
    running.copy(&target, all()).await;
    tokio::time::sleep(Duration::from_secs(5)).await;
    running.complete(all()).await;
}

/// A stopped process may continue after another one has taken over.
#[codis_bed::test(flavor = "multi_thread")]
async fn a_process_that_may_not_write_changes_nothing() {
    let (source, target) = (Server::start(&[]), Server::start(&[]));
    source.run(&["SET", "key", "value"]);
    let names = Names::new("test", "1").guarded(|| Err("it does not lead".to_owned()));
    let running = Running::start(&source, None, &names).await;
    assert!(!running.try_copy(&target, all()).await);
    assert_eq!(target.run(&["DBSIZE"]).text(), "0");
}

/// One command for many large values would block the source.
#[codis_bed::test(flavor = "multi_thread")]
async fn large_strings_are_read_a_few_at_a_time() {
    let (source, target) = (Server::start(&[]), Server::start(&[]));
    source.run(&["DEBUG", "POPULATE", "1000", "key", "100000"]);
    let running = start(&source).await;
    running.copy(&target, all()).await;
    let reads = calls(&source, "mget");
    assert!(reads > 50, "{reads}");
}

/// A full server is the usual reason to move slots.
#[codis_bed::test(flavor = "multi_thread")]
async fn a_source_without_free_memory_is_copied() {
    let (source, target) = (Server::start(&[]), Server::start(&[]));
    crate::load::fill(&source);
    source.run(&["CONFIG", "SET", "maxmemory", "1mb"]);
    assert!(source.run(&["SET", "k", "v"]).text().starts_with("-OOM"));
    let running = start(&source).await;
    running.copy(&target, all()).await;
    source.run(&["DEL", "still:1"]);
    running.complete(all()).await;
    compare(&source, &target).await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_refused_ttl_is_not_taken_for_none() {
    let (source, target) = (Server::start(&[]), Server::start(&[]));
    source.run(&["SET", "k", "v", "EX", "5000"]);
    source.run(&["ACL", "SETUSER", "default", "-pttl"]);
    assert!(!start(&source).await.try_copy(&target, all()).await);
}

/// A server reads 16 KiB of a connection at a time. With such long names, other clients write in
/// the middle of a read.
#[codis_bed::test(flavor = "multi_thread")]
async fn a_write_during_a_read_counts_once() {
    let (source, target) = (Server::start(&[]), Server::start(&[]));
    let running = start(&source).await;
    running.copy(&target, all()).await;
    let script = "for i = 1, 10 do redis.call('INCR', string.rep('k', 9000) .. ARGV[1] .. i) end";
    let mut client = source.client();
    for round in 0..600 {
        client.run(&["EVAL", script, "0", &format!("{}:", round / 60)]);
    }
    running.complete(all()).await;
    compare(&source, &target).await;
}

/// The weights and values of `SORT` are in slots that stay.
#[codis_bed::test(flavor = "multi_thread")]
async fn the_result_of_a_sort_is_copied_and_not_recomputed() {
    let (source, target) = (Server::start(&[]), Server::start(&[]));
    let (running, slots) = (start(&source).await, vec![SlotId::of_key(b"a")]);
    running.copy(&target, slots.clone()).await;
    source.run(&["MSET", "w_x", "2", "w_y", "1"]);
    source.run(&["RPUSH", "{a}list", "x", "y"]);
    source.run(&["RPUSH", "{a}sorted", "old"]);
    until("both are in sync", async || {
        target.run(&["EXISTS", "{a}list", "{a}sorted"]).text() == "2"
    })
    .await;
    let sort = "SORT {a}list BY w_* GET w_* STORE {a}sorted";
    source.run(&sort.split(' ').collect::<Vec<_>>());
    running.complete(slots).await;
    let sorted = target.run(&["LRANGE", "{a}sorted", "0", "-1"]);
    assert_eq!(sorted.text(), "1 2");
}

/// How often a server has executed a command.
pub(crate) fn calls(server: &Server, command: &str) -> u32 {
    let stats = server.run(&["INFO", "commandstats"]).text();
    let calls = stats.split(&format!("cmdstat_{command}:calls=")).nth(1);
    let calls = calls.and_then(|calls| calls.split(',').next());
    calls.map_or(0, |calls| calls.parse().unwrap())
}

/// The log does not name the members that such a command removes.
#[codis_bed::test(flavor = "multi_thread")]
async fn a_large_queue_is_copied_while_it_is_used() {
    const MEMBERS: u64 = 100_000;
    let (source, target) = (Server::start(&[]), Server::start(&[]));
    let mut client = source.client();
    for first in (0..MEMBERS).step_by(1000) {
        let members = (first..first + 1000).flat_map(|n| [n.to_string(), format!("member:{n}")]);
        let members: Vec<String> = members.collect();
        let members = members.iter().map(String::as_str);
        let command: Vec<&str> = ["ZADD", "queue"].into_iter().chain(members).collect();
        client.run(&command);
    }
    let stop = Arc::new(AtomicBool::new(false));
    let worker = std::thread::spawn({
        let stop = stop.clone();
        move || {
            while !stop.load(Ordering::Relaxed) {
                client.run(&["ZPOPMIN", "queue"]);
                std::thread::sleep(Duration::from_millis(1));
            }
        }
    });
    let running = start(&source).await;
    let copied = tokio::time::timeout(COPIED_MAX, running.copy(&target, all())).await;
    stop.store(true, Ordering::Relaxed);
    worker.join().unwrap();
    copied.expect("the copy has an end");
    let reads = calls(&source, "zscan");
    running.complete(all()).await;
    assert_eq!(calls(&source, "zscan"), reads, "clients wait for it");
    let left = |server: &Server| {
        server
            .run(&["ZRANGE", "queue", "0", "-1", "WITHSCORES"])
            .text()
    };
    assert!(left(&source) == left(&target));
}

/// A replica hides a key by its own clock, though the command that saves the key may be on its way.
#[codis_bed::test]
async fn a_key_that_seems_expired_at_a_late_replica_is_kept() {
    let (source, replica, target) = (Server::start(&[]), Server::start(&[]), Server::start(&[]));
    replica.follow(&source);
    let running = Running::start(&source, Some(&replica), &Names::new("test", "1")).await;
    running.copy(&target, all()).await;
    // This thread also runs the copier, so the key is read only after these steps.
    let is_shown = || replica.run(&["EXISTS", "key"]).text() == "1";
    source.run(&["APPEND", "key", "value"]);
    source.run(&["EXPIRE", "key", "3"]);
    wait_for("the replica has the key", is_shown);
    replica.run(&["CLIENT", "PAUSE", "600000", "WRITE"]);
    assert_eq!(source.run(&["PERSIST", "key"]).text(), "1");
    wait_for("the replica hides it", || !is_shown());
    until("it is read", async || calls(&replica, "dump") > 0).await;
    replica.run(&["CLIENT", "UNPAUSE"]);
    running.complete(all()).await;
    assert_eq!(target.run(&["GET", "key"]).text(), "value");
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_key_whose_ttl_is_removed_while_the_target_hangs_is_not_lost() {
    let (source, target) = (Server::start(&[]), Server::start(&[]));
    let running = Running::start(&source, None, &Names::new("test", "1")).await;
    running.copy(&target, all()).await;
    source.run(&["SET", "lock", "held", "PX", "4000"]);
    wait_for("it is copied", || {
        target.run(&["EXISTS", "lock"]).text() == "1"
    });
    target.signal(Signal::STOP);
    source.run(&["PERSIST", "lock"]);
    tokio::time::sleep(Duration::from_millis(4100)).await;
    target.signal(Signal::CONT);
    running.complete(all()).await;
    assert_eq!(target.run(&["GET", "lock"]).text(), "held");
}

/// The replicated form of this command is valid only on a replication link.
#[codis_bed::test(flavor = "multi_thread")]
async fn a_stream_that_is_trimmed_with_a_limit_is_followed() {
    let (source, target) = (Server::start(&[]), Server::start(&[]));
    let running = start(&source).await;
    running.copy(&target, all()).await;
    source.run(&["XADD", "x", "*", "f", "v"]);
    until("it is in sync", async || {
        target.run(&["XLEN", "x"]).text() == "1"
    })
    .await;
    source.run(&["XADD", "x", "MAXLEN", "~", "5", "LIMIT", "9", "*", "f", "v"]);
    running.complete(all()).await;
    compare(&source, &target).await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn libraries_that_cannot_be_listed_are_not_taken_for_none() {
    let (source, target) = (Server::start(&[]), Server::start(&[]));
    let code = "#!lua name=lib\nredis.register_function('one', function() return 1 end)";
    source.run(&["FUNCTION", "LOAD", code]);
    source.run(&["ACL", "SETUSER", "default", "-function"]);
    assert!(!start(&source).await.try_copy(&target, all()).await);
}
