//! Addresses that differ from the listening address: NAT, announced addresses, source addresses.

use std::net::TcpListener;

use codis_bed::relay::Relay;

use crate::support::{Kind, Sentinel, Server, field, own_host, show, wait_for};

/// Sentinels that are reachable only at their announced addresses discover each other and agree on
/// a failover.
#[codis_bed::test]
fn sentinels_behind_nat_fail_over() {
    let mut master = Server::start();
    let replica = Server::replica_of(&master);
    let behind_nat = |kind| {
        let outside = TcpListener::bind((own_host(), 0)).unwrap();
        let addr = outside.local_addr().unwrap();
        let lines = format!(
            "sentinel monitor m {} 2\nsentinel down-after-milliseconds m 1000\n\
             sentinel announce-ip {}\nsentinel announce-port {}\n",
            master.words(),
            addr.ip(),
            addr.port()
        );
        let sentinel = match kind {
            Kind::Ours => Sentinel::ours(&lines),
            Kind::Stock => Sentinel::stock(&lines),
        };
        let relay = Relay::over(outside, &format!("{}:{}", sentinel.host, sentinel.port));
        (sentinel, relay)
    };
    let kinds = [Kind::Ours, Kind::Ours, Kind::Stock].into_iter();
    let (sentinels, outsides): (Vec<Sentinel>, Vec<Relay>) = kinds.map(behind_nat).unzip();
    for (at, sentinel) in sentinels.iter().enumerate() {
        wait_for("a sentinel knows everybody", || {
            let replicas = show(&sentinel.call("SENTINEL REPLICAS m"));
            let peers = show(&sentinel.call("SENTINEL SENTINELS m"));
            sentinel.master_field("num-other-sentinels") == "2"
                && replicas.contains("master-link-status, ok")
                && !peers.contains("disconnected")
        });
        for peer in sentinel.call("SENTINEL SENTINELS m").as_array().unwrap() {
            let (host, port) = (field(peer, "ip").unwrap(), field(peer, "port").unwrap());
            let known = outsides
                .iter()
                .enumerate()
                .any(|(other, it)| other != at && it.addr == format!("{host}:{port}"));
            assert!(known, "{host}:{port} is no announced address");
        }
    }
    let reached = |it: &Relay| it.connections() >= 2;
    assert!(outsides.iter().all(reached), "both peers came from outside");
    master.process.kill();
    for sentinel in &sentinels {
        wait_for("a sentinel has switched", || {
            sentinel.master() == replica.words()
        });
    }
}

/// A peer that moves, or replaces another, causes the same events as in a stock sentinel.
#[codis_bed::test]
fn peers_that_move_are_reported_as_by_a_stock_sentinel() {
    let master = Server::start();
    let lines = format!(
        "sentinel monitor m {0} 2\nsentinel monitor n {0} 2\n",
        master.words()
    );
    let mut peer = Sentinel::ours(&lines);
    let watchers = [Sentinel::ours(&lines), Sentinel::stock(&lines)];
    let old = show(&peer.call("SENTINEL MYID"));
    for watcher in &watchers {
        wait_for("the peer is known for both masters", || {
            ["m", "n"].iter().all(|name| {
                show(&watcher.call(&format!("SENTINEL SENTINELS {name}"))).contains(&old)
            })
        });
    }
    let moved = own_host();
    let order = format!("SENTINEL CONFIG SET announce-ip {moved}");
    assert_eq!(show(&peer.call(&order)), "+OK");
    let port = peer.port;
    let told = |watcher: &Sentinel, parts: &[&str]| {
        let log = watcher.log();
        log.lines()
            .any(|line| parts.iter().all(|part| line.contains(part)))
    };
    for watcher in &watchers {
        let switch = format!("ip {moved} port {port} for {old}");
        wait_for("the move is told", || {
            told(watcher, &["+sentinel-address-switch master ", &switch])
        });
        let update = format!("+sentinel-address-update sentinel {old} {moved} {port} @ ");
        wait_for("it is told for the other master", || {
            told(watcher, &[&update, " 1 additional matching instances"])
        });
    }
    // A different sentinel appears at this address, because the peer lost its file.
    assert!(peer.process.stop().success());
    let path = peer.dir.path().join("sentinel.conf");
    let text = format!(
        "bind {0}\nport {port}\ndir {1}\nsentinel announce-ip {moved}\n{lines}",
        peer.host,
        peer.dir.path().display()
    );
    std::fs::write(path, text).unwrap();
    peer.restart();
    let new = show(&peer.call("SENTINEL MYID"));
    for watcher in &watchers {
        let invalid = format!("+sentinel-invalid-addr sentinel {old} {moved} {port} @ ");
        wait_for("the displaced one is told", || told(watcher, &[&invalid]));
        wait_for("only the new one is left", || {
            ["m", "n"].iter().all(|name| {
                let peers = show(&watcher.call(&format!("SENTINEL SENTINELS {name}")));
                peers.contains(&new) && !peers.contains(&old)
            })
        });
    }
}

/// Outgoing connections use `bind-source-addr`.
#[codis_bed::test]
fn links_leave_from_the_configured_address() {
    let (master, source) = (Server::start(), own_host());
    let lines = format!(
        "bind-source-addr {source}\nsentinel monitor m {} 2\n",
        master.words()
    );
    let _sentinel = Sentinel::ours(&lines);
    let from = format!(" addr={source}:");
    wait_for("both links are there", || {
        show(&master.call("CLIENT LIST")).matches(&from).count() == 2
    });
}
