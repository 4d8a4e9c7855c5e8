//! `master-write-check`: a master that answers but refuses writes.

use std::time::Duration;

use crate::support::{Kind, Quorum, Server, show, wait_for};

/// Longer than any stall of a busy machine, so only the intended servers become S_DOWN.
const DOWN_AFTER: &str = "sentinel down-after-milliseconds m 2500\n";
/// Longer than down-after: a server that is down is marked by then.
const LONGER: Duration = Duration::from_secs(4);

fn all_say(quorum: &Quorum, text: &str) -> bool {
    quorum.sentinels.iter().all(|it| it.log().contains(text))
}

fn most_say(quorum: &Quorum, text: &str) -> bool {
    let logs = quorum.sentinels.iter().filter(|it| it.log().contains(text));
    logs.count() >= 2
}

/// Too few replicas are only reported; a master that is out of memory is replaced.
#[codis_bed::test]
fn a_master_out_of_memory_is_replaced() {
    let lines = format!("{DOWN_AFTER}sentinel master-write-check m yes\n");
    let quorum = Quorum::start(&[Kind::Ours; 3], 1, &lines);
    let master = &quorum.servers[0];
    master.call("CONFIG SET min-replicas-to-write 5");
    wait_for("too few replicas are reported", || {
        all_say(&quorum, "+master-write-refused master m")
    });
    assert!(all_say(&quorum, "#NOREPLICAS"));
    std::thread::sleep(LONGER);
    for sentinel in &quorum.sentinels {
        assert!(!sentinel.log().contains("+sdown master"));
    }
    master.call("CONFIG SET min-replicas-to-write 0");
    wait_for("the end of it is reported", || {
        all_say(&quorum, "-master-write-refused master m")
    });
    let changes = show(&master.call("INFO persistence"));
    assert!(
        changes.contains("rdb_changes_since_last_save:0"),
        "{changes}"
    );
    assert_eq!(
        show(&master.call("DBSIZE")),
        ":0",
        "the probe creates nothing"
    );

    master.call("CONFIG SET maxmemory 1");
    let (new, took) = quorum.wait_for_switch(0);
    println!("all sentinels switched {took:?} after memory ran out (down-after 2.5 s)");
    wait_for("a majority logs the reason", || most_say(&quorum, "#OOM"));
    assert_eq!(show(&quorum.servers[new].call("SET key value")), "+OK");
    wait_for("the full one follows", || {
        quorum.servers[0].role() == "slave"
    });
}

/// With `report`, the same events are emitted but no failover happens.
#[codis_bed::test]
fn with_report_no_failover_happens() {
    let lines = format!("{DOWN_AFTER}sentinel master-write-check m report\n");
    let quorum = Quorum::start(&[Kind::Ours; 3], 1, &lines);
    let master = &quorum.servers[0];
    master.call("CONFIG SET maxmemory 1");
    wait_for("it is reported", || all_say(&quorum, "#OOM"));
    std::thread::sleep(LONGER);
    let topology = show(&quorum.sentinels[0].call("SENTINEL TOPOLOGY m"));
    assert!(topology.contains("write_refused"), "{topology}");
    master.call("CONFIG SET maxmemory 0");
    wait_for("the end of it is reported", || {
        all_say(&quorum, "-master-write-refused master m")
    });
    for sentinel in &quorum.sentinels {
        assert!(!sentinel.log().contains("+sdown master"));
        assert_eq!(sentinel.master(), master.words());
    }
}

/// A failing snapshot blocks writes, and PING reports that.
#[codis_bed::test]
fn a_master_whose_disk_refuses_is_replaced() {
    let disk = tempfile::tempdir().unwrap();
    let lines = format!("save 3600 1\ndir {}\n", disk.path().display());
    let yes = "sentinel master-write-check m yes\n";
    let quorum = Quorum::with(Server::with(&lines), &[Kind::Ours; 3], 1, yes);
    disk.close().unwrap();
    // The snapshot for the replica's sync may still be in progress.
    wait_for("no snapshot is in progress", || {
        show(&quorum.servers[0].call("INFO persistence")).contains("rdb_bgsave_in_progress:0")
    });
    assert_eq!(
        show(&quorum.servers[0].call("BGSAVE")),
        "+Background saving started"
    );
    let (new, took) = quorum.wait_for_switch(0);
    println!("all sentinels switched {took:?} after the disk refused (down-after 1 s)");
    wait_for("a majority logs the reason", || {
        most_say(&quorum, "#MISCONF")
    });
    assert_eq!(show(&quorum.servers[new].call("SET key value")), "+OK");
}
