//! `refused-after-milliseconds`: a dead process is replaced long before down-after.

use std::time::{Duration, Instant};

use crate::support::{Kind, Quorum, show};
use codis_bed::process::Signal;

const LINES: &str = "sentinel down-after-milliseconds m 30000\n\
                     sentinel refused-after-milliseconds m 300\n";

/// After `kill -9`, the failover takes seconds although down-after is 30 s.
#[codis_bed::test]
fn a_killed_master_is_replaced_before_down_after() {
    let mut quorum = Quorum::start(&[Kind::Ours; 3], 1, LINES);
    let begin = Instant::now();
    quorum.servers[0].process.kill();
    quorum.wait_for_switch(0);
    let took = begin.elapsed();
    println!(
        "all sentinels switched {took:?} after the kill (down-after 30 s, refused-after 300 ms)"
    );
    assert!(
        took >= Duration::from_millis(300),
        "not before refused-after: {took:?}"
    );
    assert!(
        took < Duration::from_secs(25),
        "long before down-after: {took:?}"
    );
}

/// A stopped process refuses no connections, so down-after applies. The option can also be changed
/// at run time.
#[codis_bed::test]
fn a_frozen_master_is_given_down_after() {
    let quorum = Quorum::start(&[Kind::Ours; 3], 1, LINES);
    let old = quorum.servers[0].words();
    quorum.servers[0].process.signal(Signal::STOP);
    std::thread::sleep(Duration::from_secs(3));
    for sentinel in &quorum.sentinels {
        assert_eq!(sentinel.master(), old);
        assert!(!sentinel.log().contains("+sdown master"));
    }
    quorum.servers[0].process.signal(Signal::CONT);
    let sentinel = &quorum.sentinels[0];
    let set = "SENTINEL SET m refused-after-milliseconds 250";
    assert_eq!(show(&sentinel.call(set)), "+OK");
    let config = sentinel.config();
    assert!(
        config.contains("# codis-ha refused-after-milliseconds m 250"),
        "{config}"
    );
}

/// A master at its client limit closes each new connection after an error. It is not dead, so
/// down-after applies although all sentinels lost their connections.
#[codis_bed::test]
fn a_master_that_is_out_of_clients_is_given_down_after() {
    let quorum = Quorum::start(&[Kind::Ours; 3], 1, LINES);
    let old = quorum.servers[0].words();
    let mut held = quorum.servers[0].client();
    held.call("CONFIG SET maxclients 1");
    held.call("CLIENT KILL TYPE pubsub");
    held.call("CLIENT KILL TYPE normal SKIPME yes");
    std::thread::sleep(Duration::from_secs(3));
    let rejected = show(&held.call("INFO stats"));
    assert!(
        !rejected.contains("rejected_connections:0"),
        "the sentinels tried again"
    );
    for sentinel in &quorum.sentinels {
        assert_eq!(sentinel.master(), old);
        assert!(!sentinel.log().contains("+sdown master"));
    }
}
