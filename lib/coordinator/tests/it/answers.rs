//! Tests of locks when a request or its reply is lost.

use std::time::{Duration, Instant};

use codis_coordinator::{Error, LockError, Takeover};

use crate::support::on_both;
use codis_bed::relay::{Mode, Relay};
use codis_bed::stores::{Kind, Store};
use codis_bed::wait::eventually;

const SESSION: Duration = Duration::from_secs(6);
const LOCK: &str = "/codis3/p/topom";
const OWN: &[u8] = b"a dashboard and its address";
/// The header of a deletion in a ZooKeeper transaction: the opcode, "not the last", and no error.
const DELETION: &[u8] = &[0, 0, 0, 2, 0, 0xff, 0xff, 0xff, 0xff];

/// Otherwise the lock would appear held, by the requesting process itself, for as long as it runs.
#[codis_bed::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_lock_that_was_made_without_an_answer_is_had_by_its_maker() {
    on_both(is_had_by_its_maker).await;
}

async fn is_had_by_its_maker(kind: Kind) {
    let server = Store::start(kind);
    let relay = Relay::before(server.addr()).await;
    let open = |addr: String| {
        let name = server.name();
        async move {
            let store = codis_coordinator::open_with(name, &addr, "", SESSION).await;
            store.unwrap()
        }
    };
    let (store, other) = (open(relay.addr.clone()).await, open(server.addr()).await);
    assert_eq!(store.read(LOCK).await.unwrap(), None);
    relay.set(Mode::LoseAnswer(OWN));
    let lost = store.lock(LOCK, OWN, Takeover::Refuse).await.unwrap_err();
    assert!(
        matches!(lost, LockError::Store(Error::Unanswered { .. })),
        "{kind:?}: {lost}"
    );
    let lock = eventually("its maker has the lock", || async {
        store.lock(LOCK, OWN, Takeover::Refuse).await.ok()
    })
    .await;
    assert!(lock.valid_until() > Instant::now(), "{kind:?}");
    // No other caller can acquire it, even in this process.
    for store in [&store, &other] {
        let held = store.lock(LOCK, OWN, Takeover::Allow).await.unwrap_err();
        assert!(matches!(held, LockError::Held { .. }), "{kind:?}: {held}");
    }
    let lost = tokio::time::timeout(SESSION * 2, lock.lost()).await;
    assert!(lost.is_err(), "{kind:?}: {lost:?}");
    lock.release().await.unwrap();
    assert_eq!(other.read(LOCK).await.unwrap(), None, "{kind:?}");
}

#[codis_bed::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lock_that_was_not_released_can_be_had_again() {
    let server = Store::start(Kind::ZooKeeper);
    let relay = Relay::before(server.addr()).await;
    let store = codis_coordinator::open_with("zk", &relay.addr, "", SESSION).await;
    let store = store.unwrap();
    for by_drop in [false, true] {
        let lock = eventually("the lock can be had", || async {
            store.lock(LOCK, OWN, Takeover::Refuse).await.ok()
        });
        let lock = lock.await;
        relay.set(Mode::LoseRequest(DELETION));
        if by_drop {
            drop(lock);
        } else {
            let error = lock.release().await.unwrap_err();
            assert!(matches!(error, Error::Unanswered { .. }), "{error}");
        }
    }
    let lock = eventually("the lock can be had once more", || async {
        store.lock(LOCK, OWN, Takeover::Refuse).await.ok()
    });
    lock.await.release().await.unwrap();
    assert_eq!(store.read(LOCK).await.unwrap(), None);
}

/// If another process overwrote an abandoned lock, replacing it requires a takeover.
#[codis_bed::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_foreign_value_in_a_lock_that_nobody_holds_is_stale() {
    let server = Store::start(Kind::ZooKeeper);
    let relay = Relay::before(server.addr()).await;
    let store = codis_coordinator::open_with("zk", &relay.addr, "", SESSION).await;
    let store = store.unwrap();
    let lock = store.lock(LOCK, OWN, Takeover::Refuse).await.unwrap();
    relay.set(Mode::LoseRequest(DELETION));
    lock.release().await.unwrap_err();
    let other = codis_coordinator::open("zk", &server.addr(), "")
        .await
        .unwrap();
    other.update(LOCK, b"an original").await.unwrap();
    let refused = eventually("the store answers again", || async {
        match store.lock(LOCK, OWN, Takeover::Refuse).await {
            Err(LockError::Store(_)) => None,
            outcome => Some(outcome),
        }
    })
    .await;
    let Err(LockError::Stale { record, .. }) = refused else {
        panic!("{refused:?}");
    };
    assert_eq!(record, b"an original");
    let lock = store.lock(LOCK, OWN, Takeover::Allow).await.unwrap();
    lock.release().await.unwrap();
}
