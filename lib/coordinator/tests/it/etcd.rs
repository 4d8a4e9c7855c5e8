//! Tests of etcd with changing users, and with learners.

use std::time::Duration;

use codis_coordinator::{Error, Shared, Takeover};
use etcd_client::{Client, ConnectOptions, MemberAddOptions, Permission};

use crate::etcd_front::Front;
use codis_bed::relay::Relay;
use codis_bed::stores::{Kind, Store};

const SESSION: Duration = Duration::from_secs(3);
/// A user that may only read and write below `/codis3`.
const AUTH: &str = "codis:s3cret";

async fn open(addr: &str, auth: &str) -> Shared {
    codis_coordinator::open_with("etcd", addr, auth, SESSION)
        .await
        .unwrap()
}

async fn root(server: &Store) -> Client {
    let options = ConnectOptions::new().with_user("root", "r00t");
    Client::connect([server.addr()], Some(options))
        .await
        .unwrap()
}

/// Creates the users and enables authentication.
async fn switch_users_on(server: &Store) {
    let mut raw = Client::connect([server.addr()], None).await.unwrap();
    for (user, password) in [("root", "r00t"), ("codis", "s3cret")] {
        raw.user_add(user, password, None).await.unwrap();
        raw.role_add(user).await.unwrap();
        raw.user_grant_role(user, user).await.unwrap();
    }
    let all = Permission::read_write("/codis3").with_prefix();
    raw.role_grant_permission("codis", all).await.unwrap();
    raw.auth_enable().await.unwrap();
}

/// A `jwt` token includes the revision of all users, so a change of any user invalidates it.
#[codis_bed::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_of_any_user_interrupts_no_client() {
    let dir = tempfile::tempdir().unwrap();
    let key = dir.path().join("key");
    std::fs::write(&key, "a key of the test, long enough for what it signs").unwrap();
    let token = format!(
        "--auth-token=jwt,sign-method=HS256,priv-key={},ttl=10m",
        key.display()
    );
    let server = Store::start_with(Kind::Etcd, "http", &[token]);
    switch_users_on(&server).await;
    let store = open(&server.addr(), AUTH).await;
    store.create("/codis3/a", b"1").await.unwrap();
    let lock = store.lock("/codis3/l", b"me", Takeover::Refuse).await;
    let lock = lock.unwrap();
    for name in ["one", "two"] {
        let mut root = root(&server).await;
        root.user_add(name, "x", None).await.unwrap();
        store.update("/codis3/a", name.as_bytes()).await.unwrap();
        let held = store.read("/codis3/a").await.unwrap();
        assert_eq!(held.as_deref(), Some(name.as_bytes()));
    }
    let lost = tokio::time::timeout(SESSION * 2, lock.lost()).await;
    assert!(lost.is_err(), "{lost:?}");
    lock.release().await.unwrap();
}

/// The password can be configured before etcd requires it, and remain after it no longer does.
#[codis_bed::test(flavor = "multi_thread", worker_threads = 2)]
async fn users_are_switched_on_and_off_without_an_outage() {
    let server = Store::start(Kind::Etcd);
    let store = open(&server.addr(), AUTH).await;
    store.create("/codis3/a", b"1").await.unwrap();
    let lock = store.lock("/codis3/l", b"me", Takeover::Refuse).await;
    let lock = lock.unwrap();
    switch_users_on(&server).await;
    store.update("/codis3/a", b"2").await.unwrap();
    let elsewhere = store.update("/elsewhere", b"2").await.unwrap_err();
    assert!(matches!(elsewhere, Error::Refused { .. }), "{elsewhere}");
    root(&server).await.auth_disable().await.unwrap();
    store.update("/codis3/a", b"3").await.unwrap();
    let mut raw = Client::connect([server.addr()], None).await.unwrap();
    raw.auth_enable().await.unwrap();
    store.update("/codis3/a", b"4").await.unwrap();
    let lost = tokio::time::timeout(SESSION * 2, lock.lost()).await;
    assert!(lost.is_err(), "{lost:?}");
    lock.release().await.unwrap();
}

#[codis_bed::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_that_shows_its_status_only_to_root_is_used() {
    let server = Store::start(Kind::Etcd);
    switch_users_on(&server).await;
    let newer = Front::before(server.addr()).await;
    let mut raw = Client::connect([newer.addr()], None).await.unwrap();
    let told = raw.status().await.unwrap_err().to_string();
    assert!(told.contains("permission denied"), "{told}");
    let store = open(newer.addr(), AUTH).await;
    store.create("/codis3/a", b"1").await.unwrap();
    let lock = store.lock("/codis3/l", b"me", Takeover::Refuse).await;
    lock.unwrap().release().await.unwrap();
    // Without credentials, the error says that a user is required.
    let refused = open(newer.addr(), "").await.read("/codis3/a").await;
    let told = refused.unwrap_err().to_string();
    assert!(told.contains("user name is empty"), "{told}");
}

#[codis_bed::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_that_only_learns_is_passed_over() {
    let server = Store::start(Kind::Etcd);
    let mut learner = Store::planned(Kind::Etcd);
    let mut raw = Client::connect([server.addr()], None).await.unwrap();
    let as_learner = MemberAddOptions::new().with_is_learner();
    raw.member_add([learner.peer_url()], Some(as_learner))
        .await
        .unwrap();
    learner.join(&server);
    let mut raw = Client::connect([learner.addr()], None).await.unwrap();
    assert!(raw.status().await.unwrap().is_learner());
    let both = format!("{},{}", learner.addr(), server.addr());
    let store = open(&both, "").await;
    let members = store.members().await.into_iter();
    let members = Vec::from_iter(members.map(|it| (it.is_voter, it.is_working)));
    assert_eq!(members, [(Some(false), false), (Some(true), true)]);
    store.create("/a", b"1").await.unwrap();
    assert_eq!(store.read("/a").await.unwrap().as_deref(), Some(&b"1"[..]));
}

/// etcd closes a connection that is probed more often than it allows, after twelve seconds.
#[codis_bed::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_quiet_connection_stays() {
    const QUIET: Duration = Duration::from_secs(16);
    let server = Store::start(Kind::Etcd);
    let (idle, watched) = (
        Relay::before(server.addr()).await,
        Relay::before(server.addr()).await,
    );
    let store = open(&idle.addr, "").await;
    store.create("/a", b"1").await.unwrap();
    let watching = open(&watched.addr, "").await;
    let mut watch = watching.watch("/a").await.unwrap();
    let told = tokio::time::timeout(QUIET, watch.changed()).await;
    assert!(told.is_err(), "nothing changed");
    store.update("/a", b"2").await.unwrap();
    watch.changed().await;
    assert_eq!((idle.connections(), watched.connections()), (1, 1));
}
