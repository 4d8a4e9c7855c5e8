//! A database is flushed or swapped during a migration, at the source or at the target.

use codis_bed::plain::{Server, wait_for};
use codis_transfer::Request;

use crate::faults::calls;
use crate::follow::Running;
use crate::migrations::{keys, migrate, run, slot};

/// Copies the slots of `{a}` and `{b}`. The target has a key of its own.
async fn copied() -> (Server, Server, Running) {
    let (source, target) = (Server::start(&[]), Server::start(&[]));
    run(
        &source,
        "MSET {a}0 1 {b}0 1 {c}0 1,SELECT 1,SET one 1,SELECT 3,SET three 1",
    );
    run(&target, "SET {d}own 1");
    let running = migrate(&source).await;
    running.copy(&target, vec![slot("a"), slot("b")]).await;
    (source, target, running)
}

#[codis_bed::test(flavor = "multi_thread")]
async fn flushes_and_swaps_at_the_source_are_applied_without_a_restart() {
    let all = "{a}0 {b}0 {d}own";
    for (commands, wanted) in [
        ("FLUSHDB,INCR {a}1", ["{a}1 {d}own", "one", "", "three"]),
        (
            "SELECT 1,INCR one,FLUSHDB ASYNC,INCR new",
            [all, "new", "", "three"],
        ),
        (
            "MULTI,SELECT 1,INCR x,FLUSHALL,INCR y,EXEC",
            ["{d}own", "y", "", ""],
        ),
        ("SWAPDB 1 2", [all, "", "one", "three"]),
    ] {
        let (source, target, running) = copied().await;
        run(&source, commands);
        running.complete(vec![slot("a"), slot("b")]).await;
        assert_eq!(
            [0, 1, 2, 3].map(|db| keys(&target, db)),
            wanted,
            "{commands}"
        );
    }
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_target_that_is_flushed_alone_gets_its_keys_again() {
    for (flush, own) in [
        ("FLUSHALL", ""),
        ("FLUSHDB", ""),
        ("SELECT 1,FLUSHDB", " {d}own"),
    ] {
        let (source, target, running) = copied().await;
        run(&source, "INCR {a}0,SELECT 1,INCR one");
        wait_for("both are in sync", || {
            run(&target, "SELECT 1,GET one") == "2"
        });
        run(&target, flush);
        run(&source, "INCR {a}0,SELECT 1,INCR one");
        running.complete(vec![slot("a"), slot("b")]).await;
        let wanted = [&format!("{{a}}0 {{b}}0{own}"), "one", "three"];
        assert_eq!([0, 1, 3].map(|db| keys(&target, db)), wanted, "{flush}");
        let values = ["GET {a}0", "SELECT 1,GET one"].map(|it| run(&target, it));
        assert_eq!(values, ["3", "3"], "{flush}");
    }
}

/// The canary of database 0 is in one of the two slots, and must outlive either.
#[codis_bed::test(flavor = "multi_thread")]
async fn a_flush_of_another_database_causes_no_read_even_after_a_slot_has_left() {
    for (first, second, is_cancelled) in [
        ("a", "b", false),
        ("b", "a", false),
        ("a", "b", true),
        ("b", "a", true),
    ] {
        let (source, target, running) = copied().await;
        let reads = calls(&source, "scan");
        let flush = || [&source, &target].map(|it| run(it, "SELECT 7,SET x 1,FLUSHDB"));
        run(&target, "SELECT 7,FLUSHDB");
        let slots = vec![slot(first)];
        if is_cancelled {
            assert!(running.ask(|done| Request::Leave { slots, done }).await);
        } else {
            running.complete(slots).await;
        }
        let left = run(&target, "KEYS codis:tmp:*");
        assert_eq!(slot(&left), slot(second));
        flush();
        running.complete(vec![slot(second)]).await;
        assert_eq!(calls(&source, "mget"), 3);
        // The source's database 7 is sharded, so it is listed once.
        assert_eq!(calls(&source, "scan"), reads + 1);
        assert_eq!(keys(&target, 0), "{a}0 {b}0 {d}own");
    }
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_database_that_is_too_large_to_list_restarts_only_its_slot() {
    let (source, target, running) = copied().await;
    run(&source, "SELECT 2,DEBUG POPULATE 110000,SWAPDB 1 2");
    assert!(!running.try_complete(vec![slot("a")]).await);
    running.complete(vec![slot("b")]).await;
    assert_eq!(keys(&target, 3), "three");
}
