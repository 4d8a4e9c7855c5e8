//! Three ZooKeeper servers, one of which is cut off from its leader and continues to serve reads.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use codis_bed::ensemble::{Ensemble, SERVERS};
use codis_coordinator::{LockError, Shared, Takeover};

use codis_bed::relay::{Mode, Relay};
use codis_bed::wait::eventually;

const SESSION: Duration = Duration::from_secs(3);
const LOCK: &str = "/codis3/p/topom";

/// The relays from each server to each other one: one for followers and one for votes.
type Roads = BTreeMap<(usize, usize), [Relay; 2]>;

async fn start() -> (Ensemble, Roads) {
    let mut ensemble = Ensemble::planned();
    let mut roads = Roads::new();
    for from in 0..SERVERS {
        for to in (0..SERVERS).filter(|to| *to != from) {
            let [followers, votes] = ensemble.peers(to);
            let road = [Relay::before(followers).await, Relay::before(votes).await];
            roads.insert((from, to), road);
        }
    }
    let port = |relay: &Relay| relay.addr.rsplit_once(':').unwrap().1.parse().unwrap();
    ensemble.start(|from, to| {
        let [followers, votes] = &roads[&(from, to)];
        ("127.0.0.1".to_owned(), [port(followers), port(votes)])
    });
    (ensemble, roads)
}

async fn open(addr: String) -> Shared {
    codis_coordinator::open_with("zookeeper", &addr, "", SESSION)
        .await
        .unwrap()
}

#[codis_bed::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_lock_is_over_before_another_has_it_though_a_lonely_server_still_shows_it() {
    let (ensemble, roads) = start().await;
    let leader = ensemble.leader();
    let lonely = (leader + 1) % SERVERS;
    let (one, other) = (
        open(ensemble.addr(lonely)).await,
        open(ensemble.addr(leader)).await,
    );
    // This client writes nothing, so its reads are not queued behind requests to the leader.
    let reader = open(ensemble.addr(lonely)).await;
    reader.read(LOCK).await.unwrap();
    let began = Instant::now();
    let lock = one.lock(LOCK, b"one", Takeover::Refuse).await.unwrap();
    eventually("it is renewed", || async {
        assert!(lock.valid_until() > Instant::now(), "without a gap");
        (lock.valid_until() > began + SESSION * 2).then_some(())
    })
    .await;
    let held = other.lock(LOCK, b"other", Takeover::Allow).await;
    assert!(matches!(held, Err(LockError::Held { .. })), "{held:?}");

    roads[&(lonely, leader)][0].set(Mode::Swallow);
    let theirs = eventually("another has the lock", || async {
        other.lock(LOCK, b"other", Takeover::Refuse).await.ok()
    })
    .await;
    let now = Instant::now();
    let shown = reader.read(LOCK).await.unwrap();
    assert_eq!(
        shown.as_deref(),
        Some(&b"one"[..]),
        "it answers from before"
    );
    assert!(lock.valid_until() <= now, "two have it");

    // Once the isolated server learns that the session has expired, so do its clients.
    roads[&(lonely, leader)][0].set(Mode::Pass);
    lock.lost().await;
    assert!(lock.valid_until() <= Instant::now());
    drop(lock);
    let held = eventually("the other one is seen", || async {
        match one.lock(LOCK, b"one", Takeover::Allow).await {
            Err(LockError::Held { record, .. }) => record.filter(|record| record == b"other"),
            _ => None,
        }
    });
    held.await;
    theirs.release().await.unwrap();
    // A ZooKeeper server may serve stale data for a while.
    let lock = eventually("it is free", || async {
        one.lock(LOCK, b"one", Takeover::Refuse).await.ok()
    });
    lock.await.release().await.unwrap();
}
