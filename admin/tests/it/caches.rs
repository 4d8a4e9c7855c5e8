//! A full cache imports and restores, and is well.

mod drill;

use codis_bed::backup::{Target, product_of};
use codis_bed::operator::{admin, json, refused};
use codis_bed::plain::{Server, Text as _};
use codis_bed::product::{Product, until};
use codis_core::api::Severity;
use serde_json::Value;

const ALLOWED: &str = "migration_allow_eviction = true";

fn fill(server: &Server, prefix: &str, count: u32, options: &[&str]) {
    let (mut client, value) = (server.client(), "v".repeat(2000));
    for number in 0..count {
        let key = format!("{prefix}{number}");
        assert_eq!(
            client.text(&[&["SET", &key, &value], options].concat()),
            "OK"
        );
    }
}

async fn full(policy: &str) -> (Server, Product) {
    let server = Server::start(&["--maxmemory", "8mb", "--maxmemory-policy", policy]);
    fill(&server, "old", 5000, &["EX", "5000"]);
    let builder = Product::groups(&[])
        .masters([server.addr()])
        .slots(&[(0..=1023, 1)]);
    (
        server,
        builder.settings(ALLOWED).without_sentinels().start().await,
    )
}

#[codis_bed::test(flavor = "multi_thread")]
async fn an_import_and_a_restore_report_their_evictions() {
    let source = Server::start(&["--repl-diskless-sync-delay", "0"]);
    fill(&source, "kept", 300, &[]);
    fill(&source, "new", 9000, &["EX", "9000"]);
    source.run(&[
        "EVAL",
        "for i=1,99000 do redis.call('RPUSH','list',i) end",
        "0",
    ]);
    let origin = product_of(&[&source]).await;
    let target = Target::folder(&origin);
    target.json(&origin.board, "create");
    for policy in ["allkeys-lru", "volatile-ttl"] {
        let (cache, product) = full(policy).await;
        let check = |outcome: &Value| {
            let count = |pattern| cache.run(&["KEYS", pattern]).as_array().unwrap().len();
            let length = cache.run(&["LLEN", "list"]).text();
            assert!(
                outcome["evicted"].as_u64() > Some(5000) && count("new*") > 1000,
                "{outcome}"
            );
            assert_eq!(count("codis*"), 0);
            match policy {
                "volatile-ttl" => assert_eq!((count("kept*"), &*length), (300, "99000")),
                _ => assert!(["0", "99000"].contains(&&*length), "{length}"),
            }
        };
        check(&target.json(&product.board, "restore --confirm"));
        cache.run(&["FLUSHALL"]);
        let line = format!("import run {} --cut-over", source.addr());
        check(&json::<Value>(&product.board, &line)[0]);
        source.run(&["CLIENT", "UNPAUSE"]);
    }
}

#[codis_bed::test(flavor = "multi_thread")]
async fn only_keys_that_cannot_be_evicted_need_room_or_cause_a_warning() {
    let ((cache, product), source) = (full("volatile-lru").await, Server::start(&[]));
    let board = &product.board;
    assert_eq!(board.finding("memory-full").await.severity, Severity::Info);
    fill(&source, "kept", 5000, &[]);
    let line = format!("codis-admin import run {} --cut-over", source.addr());
    refused(board, &line, "too little room");
    assert_eq!(cache.run(&["KEYS", "kept*"]).text(), "");
    cache.run(&["SETRANGE", "large", "9000000", "x"]);
    until("writes fail", async || {
        board.finding("memory-full").await.severity == Severity::Critical
    })
    .await;
    admin(board, "server set maxmemory 1gb --group 1");
    fill(&cache, "new", 1, &[]);
}
