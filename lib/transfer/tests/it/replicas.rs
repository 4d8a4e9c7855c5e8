//! The replicas of a target have the copy before a slot can flip.

use codis_bed::plain::{Server, Text as _, free_port};
use codis_bed::process::{Signal, peer};
use codis_bed::wait::{WAIT_MAX, until};
use codis_core::copy::{Lag, Unconfirmed};
use codis_runtime::peer::Login;
use codis_transfer::Witness;

use crate::faults::{all, start};

/// Starts a copy while a replica of the target is late, and expects its answer after `recover`.
async fn waits_for_the_replica(target: &Server, replica: &Server, recover: impl FnOnce()) {
    let source = Server::start(&[]);
    source.run(&["DEBUG", "POPULATE", "100"]);
    let running = start(&source).await;
    let copy = running.copy(target, all());
    tokio::pin!(copy);
    let waits = async || running.progress.late_target() == Some(target.addr());
    tokio::select! {
        () = &mut copy => panic!("the copy ended without the replica"),
        _ = until("the copy waits", waits) => recover(),
    }
    copy.await;
    assert_eq!(replica.run(&["DBSIZE"]).as_int(), Some(100));
    assert_eq!(running.progress.late_target(), None);
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_copy_waits_for_a_replica_that_lags() {
    let (target, replica) = (Server::start(&[]), Server::start(&[]));
    replica.follow(&target);
    replica.signal(Signal::STOP);
    waits_for_the_replica(&target, &replica, || replica.signal(Signal::CONT)).await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_copy_waits_for_the_first_sync_of_a_replica() {
    let target = Server::start(&["--repl-diskless-sync-delay", "1000"]);
    let replica = Server::start(&[]);
    replica.run(&["REPLICAOF", "127.0.0.1", &target.port.to_string()]);
    let is_listed = async || target.run(&["INFO"]).text().contains("wait_bgsave");
    until("the replica waits for a snapshot", is_listed).await;
    let sync = || drop(target.run(&["CONFIG", "SET", "repl-diskless-sync-delay", "0"]));
    waits_for_the_replica(&target, &replica, sync).await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_copy_is_not_complete_while_a_replica_lacks_the_last_write() {
    let (source, target, replica) = (Server::start(&[]), Server::start(&[]), Server::start(&[]));
    replica.follow(&target);
    source.run(&["SET", "key", "first"]);
    let running = start(&source).await;
    running.copy(&target, all()).await;
    replica.signal(Signal::STOP);
    source.run(&["SET", "key", "last"]);
    assert!(!running.try_complete(all()).await);
    replica.signal(Signal::CONT);
    until("it is complete", async || running.try_complete(all()).await).await;
    assert_eq!(replica.run(&["GET", "key"]).text(), "last");
}

/// Redis 3.2 has no replication ids.
#[codis_bed::test(flavor = "multi_thread")]
async fn a_witness_confirms_only_replicas_of_this_master_in_any_version() {
    let peers = ["redis-3.2", "valkey-9"].into_iter().filter_map(peer);
    for program in peers.chain(["redis-server".into()]) {
        let start = || Server::start_program(&program, free_port(), &[]);
        let (master, replica, other) = (start(), start(), start());
        let mut witness = Witness::new(Login::default());
        let replicas = [replica.addr()];
        replica.run(&["SLAVEOF", "127.0.0.1", &other.port.to_string()]);
        let (addr, began) = (other.addr(), std::time::Instant::now());
        while let Err(unconfirmed) = witness.confirm(None, &addr, &replicas).await {
            assert!(began.elapsed() < WAIT_MAX, "{program:?}: {unconfirmed:?}");
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        }
        let verdict = witness.confirm(None, &master.addr(), &replicas).await;
        assert_eq!(
            verdict,
            Err(Unconfirmed::Replica(replica.addr(), Lag::Detached))
        );
    }
}
