//! A master with the dashboard's note starts parked, and never stays so. It has no replica here.

use codis_bed::process::neighbour;
use codis_bed::redis::call;
use codis_bed::wait::until;
use codis_core::server_settings::{NOTE_SETTING, PARKS_WORD, STALE_SETTING, STALE_WORD};
use redis::Value;

use super::bed::{GROUP, Sentinel, Server};

/// A running master with one key and the note.
async fn noted(settings: &str) -> Server {
    let mut server = Server::new(settings);
    server.start().await;
    server.call("SET k v").await;
    server.save().await;
    server
        .call(&format!("CONFIG SET {NOTE_SETTING} {PARKS_WORD}"))
        .await;
    server.call("CONFIG REWRITE").await;
    server
}

/// Restarts it while no sentinel answers, and returns its role.
async fn restart_alone(server: &mut Server) -> String {
    server.kill();
    server.set(
        "CODIS_SENTINELS",
        format!("127.0.0.1:{}", codis_bed::process::free_port()),
    );
    server.set("CODIS_SENTINEL_WAIT", "0");
    server.start().await
}

async fn until_open(server: &Server) {
    let is_open = async || call(&server.addr(), &["EXISTS", "k"]).await.ok() == Some(Value::Int(1));
    until("it serves its key", is_open).await;
    assert_eq!(server.role().await, "master");
}

async fn until_lists(sentinel: &Sentinel, text: &str) {
    until(text, async || {
        let fields = call(&sentinel.addr(), &["SENTINEL", "MASTER", GROUP]).await;
        format!("{fields:?}").contains(text)
    })
    .await;
}

#[codis_bed::test]
async fn it_refuses_reads_until_new_sentinels_find_each_other_and_open_it() {
    for wants_set in ["yes", "no"] {
        let mut server = noted("").await;
        assert_eq!(restart_alone(&mut server).await, "slave");
        let refusal = call(&server.addr(), &["GET", "k"]).await;
        assert!(
            format!("{refusal:?}").contains("Link with MASTER is down"),
            "{refusal:?}"
        );
        let program = neighbour("codis-sentinel");
        let sentinels = [(); 3].map(|()| Sentinel::start(&program, &server, 2, ""));
        for sentinel in &sentinels {
            until_lists(sentinel, GROUP).await;
            let words =
                format!("SENTINEL SET {GROUP} lease-milliseconds 500 write-ack-sync {wants_set}");
            call(&sentinel.addr(), &Vec::from_iter(words.split(' ')))
                .await
                .unwrap();
        }
        until_open(&server).await;

        server.kill();
        server.set(
            "CODIS_SENTINELS",
            sentinels.each_ref().map(Sentinel::addr).join(","),
        );
        server.launch();
        until_open(&server).await;
        assert_eq!(
            server.setting(STALE_SETTING).await,
            "no",
            "it was parked again"
        );
    }
}

#[codis_bed::test]
async fn a_parked_master_opens_with_start_empty_or_without_the_variable() {
    let mut server = noted("").await;
    assert_eq!(restart_alone(&mut server).await, "slave");
    server.call("CONFIG REWRITE").await;
    std::fs::write(server.dir.path().join("state/start-empty"), "").unwrap();
    assert_eq!(restart_alone(&mut server).await, "master");

    assert_eq!(restart_alone(&mut server).await, "slave");
    server.kill();
    server.set("CODIS_SENTINELS", "");
    assert_eq!(server.start().await, "master");
    assert_eq!(server.setting(STALE_SETTING).await, "yes");
}

#[codis_bed::test]
async fn it_is_not_parked_if_a_sentinel_answers_that_cannot_open_it() {
    let mut server = noted("replica-serve-stale-data no\n").await;
    assert_eq!(restart_alone(&mut server).await, "slave");
    let note = server.setting(NOTE_SETTING).await;
    assert!(!note.contains(STALE_WORD), "the operator's value stays");
    server.kill();
    let sentinel = Sentinel::start("redis-sentinel".as_ref(), &server, 2, "");
    until_lists(&sentinel, "disconnected").await;
    server.set("CODIS_SENTINELS", sentinel.addr());
    assert_eq!(server.start().await, "master");
}
