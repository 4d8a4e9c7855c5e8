//! Stores across the network: the contract on real servers, and servers that die, hang or refuse.

use std::sync::Arc;
use std::time::{Duration, Instant};

use codis_bed::process::Signal;
use codis_coordinator::{CALL_MAX, Error, LockError, Shared, Takeover};

use crate::contract::sessions::contract_of_sessions;
use crate::contract::{Fresh, contract};
use crate::support::on_both;
use codis_bed::again::Again;
use codis_bed::stores::{Kind, Store};
use codis_bed::wait::{WAIT_MAX, eventually};

const SESSION: Duration = Duration::from_secs(3);

async fn open(store: &Store, below: &str) -> Shared {
    let addr = format!("{}{below}", store.addr());
    codis_coordinator::open_with(store.name(), &addr, "", SESSION)
        .await
        .unwrap()
}

#[codis_bed::test(flavor = "multi_thread", worker_threads = 2)]
async fn zookeeper_keeps_the_contract() {
    let server = Arc::new(Store::start(Kind::ZooKeeper));
    let part = Arc::new(std::sync::atomic::AtomicU32::new(0));
    let fresh = || {
        let (server, part) = (server.clone(), part.clone());
        async move {
            let number = part.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
            // A missing root is created.
            let below = format!("/parts/{number}");
            Fresh {
                one: open(&server, &below).await,
                other: open(&server, &below).await,
                _keep: None,
            }
        }
    };
    contract(fresh).await;
    contract_of_sessions(fresh).await;
}

#[codis_bed::test(flavor = "multi_thread", worker_threads = 2)]
async fn etcd_keeps_the_contract() {
    let server = Arc::new(Store::start(Kind::Etcd));
    let fresh = || {
        let server = server.clone();
        async move {
            let mut raw = etcd_client::Client::connect([server.addr()], None)
                .await
                .unwrap();
            let all = etcd_client::DeleteOptions::new().with_all_keys();
            raw.delete("", Some(all)).await.unwrap();
            Fresh {
                one: open(&server, "").await,
                other: open(&server, "").await,
                _keep: None,
            }
        }
    };
    contract(fresh).await;
    contract_of_sessions(fresh).await;
}

/// A refused connection is reported immediately, with the address.
#[codis_bed::test]
async fn an_unreachable_server_is_reported() {
    for name in ["etcd", "zookeeper"] {
        let addr = format!("{}:9,{}:10", Store::host(), Store::host());
        let store = codis_coordinator::open(name, &addr, "").await.unwrap();
        let began = Instant::now();
        let error = store.read("/codis3/p/topom").await.unwrap_err();
        assert!(matches!(error, Error::Unreachable { .. }), "{error}");
        let told = error.to_string();
        let first = format!("{}:9", Store::host());
        for part in ["read /codis3/p/topom", name, &first, "cannot reach"] {
            assert!(told.contains(part), "{part} in {told}");
        }
        assert!(began.elapsed() < CALL_MAX, "{:?}", began.elapsed());
        let lock = store.lock("/l", b"", Takeover::Refuse).await;
        assert!(lock.is_err());
    }
}

#[codis_bed::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_server_that_was_killed_is_found_again() {
    on_both(is_found_again).await;
}

async fn is_found_again(kind: Kind) {
    let mut server = Store::start(kind);
    let store = open(&server, "").await;
    store.update("/d/a", b"1").await.unwrap();
    let record = store.create_ephemeral("/d/e", b"me", None).await.unwrap();
    let mut watch = store.watch("/d").await.unwrap();
    server.kill();
    let began = Instant::now();
    assert!(store.read("/d/a").await.is_err());
    assert!(store.update("/d/a", b"2").await.is_err());
    let limit = CALL_MAX * 2 + Duration::from_secs(5);
    assert!(began.elapsed() < limit, "{:?}", began.elapsed());
    server.restart();
    eventually("the store answers again", || async {
        store.read("/d/a").await.ok()
    })
    .await;
    store.update("/d/a", b"3").await.unwrap();
    let held = store.read("/d/a").await.unwrap();
    assert_eq!(held.as_deref(), Some(&b"3"[..]), "{kind:?}");
    let other = open(&server, "").await;
    other.create("/d/b", b"1").await.unwrap();
    let told = tokio::time::timeout(WAIT_MAX, watch.changed()).await;
    told.expect("a watch outlives a restart");
    // A session may survive an outage shorter than its timeout; otherwise its loss is reported.
    let lost = tokio::time::timeout(SESSION * 3, record.lost()).await;
    if lost.is_ok() {
        eventually("the lost record goes", || async {
            let found = other.read("/d/e").await.unwrap();
            found.is_none().then_some(())
        })
        .await;
    } else {
        let held = other.read("/d/e").await.unwrap();
        assert_eq!(held.as_deref(), Some(&b"me"[..]), "{kind:?}");
    }
}

#[codis_bed::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_server_that_hangs_costs_a_limited_time() {
    on_both(hangs_for_a_limited_time).await;
}

async fn hangs_for_a_limited_time(kind: Kind) {
    let server = Store::start(kind);
    let store = open(&server, "").await;
    let record = store.create_ephemeral("/e", b"me", None).await.unwrap();
    server.signal(Signal::STOP);
    let began = Instant::now();
    let error = store.update("/a", b"1").await.unwrap_err();
    assert!(
        matches!(error, Error::Unanswered { .. }),
        "{kind:?}: {error}"
    );
    assert!(error.to_string().contains("may or may not"), "{error}");
    assert!(store.read("/a").await.is_err());
    let limit = CALL_MAX * 2 + Duration::from_secs(5);
    assert!(began.elapsed() < limit, "{kind:?}: {:?}", began.elapsed());
    // The client expires the session by its own clock, without confirmation from the server.
    let lost = tokio::time::timeout(WAIT_MAX, record.lost()).await;
    assert!(lost.is_ok(), "{kind:?}");
    server.signal(Signal::CONT);
    eventually("the store answers again", || async {
        store.read("/a").await.ok()
    })
    .await;
}

#[codis_bed::test(flavor = "multi_thread", worker_threads = 4)]
async fn another_server_of_the_list_is_used() {
    on_both(uses_another).await;
}

async fn uses_another(kind: Kind) {
    let (server, hung) = (Store::start(kind), Store::start(kind));
    hung.signal(Signal::STOP);
    let addr = format!("{}:9,{},{}", Store::host(), hung.addr(), server.addr());
    let store = codis_coordinator::open(server.name(), &addr, "")
        .await
        .unwrap();
    eventually("the living server is found", || async {
        store.read("/a").await.ok()
    })
    .await;
    store.update("/a", b"1").await.unwrap();
    let held = store.read("/a").await.unwrap();
    assert_eq!(held.as_deref(), Some(&b"1"[..]), "{kind:?}");
}

/// A killed process cannot close its session.
#[codis_bed::test(flavor = "multi_thread", worker_threads = 4)]
async fn what_a_killed_process_held_goes_with_its_session() {
    on_both(lets_go_with_the_session).await;
}

async fn lets_go_with_the_session(kind: Kind) {
    let server = Store::start(kind);
    let store = open(&server, "").await;
    let role = format!("{} {}", server.name(), server.addr());
    let mut child = Again::start("holds_a_record_and_a_lock", &role);
    child.wait_for("holding");
    let record = store.read("/jodis/p/proxy-1").await.unwrap();
    assert_eq!(record.as_deref(), Some(&b"the child"[..]));
    let held = store.lock("/l", b"me", Takeover::Allow).await.unwrap_err();
    assert!(matches!(held, LockError::Held { .. }), "{held}");
    child.kill();
    eventually("the record goes", || async {
        let found = store.read("/jodis/p/proxy-1").await.unwrap();
        found.is_none().then_some(())
    })
    .await;
    let lock = eventually("the lock is free", || async {
        store.lock("/l", b"me", Takeover::Refuse).await.ok()
    })
    .await;
    lock.release().await.unwrap();
}

#[codis_bed::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_records_of_a_user_of_zookeeper_are_its_own() {
    let server = Store::start(Kind::ZooKeeper);
    let open = |auth: &'static str| {
        let addr = server.addr();
        async move { codis_coordinator::open("zk", &addr, auth).await.unwrap() }
    };
    let (own, again) = (open("codis:s3cret").await, open("codis:s3cret").await);
    own.create("/codis3/p/topom", b"1").await.unwrap();
    again.update("/codis3/p/topom", b"2").await.unwrap();
    for auth in ["", "codis:wrong"] {
        let other = open(auth).await;
        let outcomes = [
            other.read("/codis3/p/topom").await.err(),
            other.update("/codis3/p/topom", b"3").await.err(),
            other.create("/codis3/p/more", b"3").await.err(),
            other.delete("/codis3/p/topom").await.err(),
        ];
        for error in outcomes {
            let error = error.expect("it is refused");
            assert!(matches!(error, Error::Refused { .. }), "{error}");
            assert!(error.to_string().contains("not authorized"), "{error}");
        }
    }
    let below = own.create("/codis3/p/topom/x", b"").await.unwrap_err();
    assert!(matches!(below, Error::Kind { .. }), "{below}");
}

#[codis_bed::test(flavor = "multi_thread", worker_threads = 2)]
async fn etcd_asks_for_the_password() {
    let mut server = Store::start(Kind::Etcd);
    let mut raw = etcd_client::Client::connect([server.addr()], None)
        .await
        .unwrap();
    raw.user_add("root", "r00t", None).await.unwrap();
    raw.role_add("root").await.unwrap();
    raw.user_grant_role("root", "root").await.unwrap();
    raw.user_add("codis", "s3cret", None).await.unwrap();
    raw.role_add("codis").await.unwrap();
    // The permissions that the manual recommends.
    for prefix in ["/codis3", "/jodis"] {
        let all = etcd_client::Permission::read_write(prefix).with_prefix();
        raw.role_grant_permission("codis", all).await.unwrap();
    }
    raw.user_grant_role("codis", "codis").await.unwrap();
    raw.auth_enable().await.unwrap();
    let open = |auth: &'static str| {
        let addr = server.addr();
        async move { codis_coordinator::open("etcd", &addr, auth).await.unwrap() }
    };
    let own = open("codis:s3cret").await;
    own.create("/codis3/p/topom", b"1").await.unwrap();
    let record = own
        .create_ephemeral("/jodis/p/x", b"1", None)
        .await
        .unwrap();
    record.remove().await.unwrap();
    let lock = own.lock("/codis3/p/l", b"1", Takeover::Refuse).await;
    lock.unwrap().release().await.unwrap();
    let elsewhere = own.read("/elsewhere").await.unwrap_err();
    assert!(matches!(elsewhere, Error::Refused { .. }), "{elsewhere:?}");
    for auth in ["", "codis:wrong"] {
        let other = open(auth).await;
        let error = other.read("/codis3/p/topom").await.unwrap_err();
        assert!(matches!(error, Error::Refused { .. }), "{auth}: {error:?}");
    }
    // A restart invalidates all tokens.
    server.restart();
    eventually("it logs in again", || async {
        own.read("/codis3/p/topom").await.ok()
    })
    .await;
    own.update("/codis3/p/topom", b"2").await.unwrap();
}
