//! `refused-after-milliseconds`: a dead process is replaced long before down-after.

use std::net::TcpListener;
use std::time::{Duration, Instant};

use crate::support::{Kind, Quorum, Sentinel, Server, own_host, show, wait_for};
use codis_bed::process::Signal;
use codis_bed::relay::{Mode, Relay};

const LINES: &str = "sentinel down-after-milliseconds m 30000\n\
                     sentinel refused-after-milliseconds m 300\n";

/// After `kill -9`, the failover takes seconds although down-after is 30 s.
#[test]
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
#[test]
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

/// A relay resets one sentinel's connections to a healthy master. Only that sentinel marks the
/// master down, and no failover happens, even with a quorum of one.
#[test]
fn one_sentinel_that_is_refused_moves_nothing() {
    let master = Server::start();
    let _replica = Server::replica_of(&master);
    let listener = TcpListener::bind((own_host(), 0)).unwrap();
    let relay = Relay::over(listener, &format!("{}:{}", master.host, master.port));
    let words = relay.addr.replace(':', " ");
    let lines = format!("sentinel monitor m {words} 1\n{LINES}");
    let sentinels = [(); 3].map(|()| Sentinel::ours(&lines));
    for sentinel in &sentinels {
        wait_for("a sentinel knows everybody", || {
            sentinel.master_field("num-other-sentinels") == "2"
                && sentinel.master_field("num-slaves") == "1"
        });
    }
    relay.set(Mode::Refuse(sentinels[0].host.parse().unwrap()));
    wait_for("it calls the master down", || {
        sentinels[0].log().contains("+sdown master")
    });
    let topology = show(&sentinels[0].call("SENTINEL TOPOLOGY m"));
    assert!(topology.contains("refused"), "{topology}");
    std::thread::sleep(Duration::from_secs(3));
    for sentinel in &sentinels {
        let log = sentinel.log();
        assert!(!log.contains("+odown"), "{log}");
        assert!(!log.contains("+try-failover"), "{log}");
        assert_eq!(sentinel.master(), words);
    }
}

/// A master at its client limit closes each new connection after an error. It is not dead, so
/// down-after applies although all sentinels lost their connections.
#[test]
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
