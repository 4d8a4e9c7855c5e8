//! Applications that are connected wrongly.

use std::time::Duration;

use codis_bed::plain::Client;
use codis_bed::process::free_port;
use codis_bed::product::{Product, until};
use codis_bed::repeat::Load;
use codis_core::api::Severity;

use super::load::product;
use super::operator::{follow_finding, until_absent};

fn application(addr: &str, name: &'static str, words: &'static [&str]) -> Load {
    Load::start(addr, move |client| {
        client.run(&["CLIENT", "SETNAME", name]);
        client.run(words);
        std::thread::sleep(Duration::from_millis(50));
    })
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_client_that_writes_past_the_proxies_is_named() {
    let product = product("").await;
    let (board, [master, _]) = (&product.board, product.masters());
    let _right = application(product.data(), "right", &["INCR", "k"]);
    let _exporter = application(&master.addr, "exporter", &["INFO"]);
    let wrong = application(&master.addr, "shop", &["INCR", "k"]);
    assert!(
        board
            .finding("direct-writes")
            .await
            .summary
            .ends_with("(INCR shop).")
    );
    assert!(
        follow_finding(board, "direct-writes", &[])
            .await
            .contains("name=shop")
    );
    let reply = Client::connect(product.data()).text(&["SENTINEL", "MASTERS"]);
    assert!(reply.contains("as to a single Redis"), "{reply}");
    drop(wrong);
    until_absent(board, "direct-writes").await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_client_that_needs_a_pinned_database_is_named() {
    let product = product("").await;
    let (board, mut client) = (&product.board, Client::connect(product.data()));
    let rename = &["RENAME", "k", "low"];
    assert!(client.text(rename).contains("pinned database"));
    assert_eq!(board.finding("cross-slot").await.severity, Severity::Info);
    let _login = application(product.data(), "login", rename);

    until("it warns", async || {
        board.finding("cross-slot").await.severity == Severity::Warning
    })
    .await;
    assert!(
        board
            .finding("cross-slot")
            .await
            .summary
            .contains("RENAME (127.0.0.1 login)")
    );
    follow_finding(board, "cross-slot", &[]).await;
    let advice = board.finding_with("cross-slot", "redis://").await.advice;
    let url = advice.split(' ').find_map(|it| it.strip_prefix("redis://"));
    let (addr, db) = url.unwrap().split_once('/').unwrap();
    assert!(
        client
            .text(rename)
            .contains(&format!("such as database {db} "))
    );
    let mut client = Client::connect(addr);
    for words in [&["SELECT", db][..], &["SET", "k", "v"], rename] {
        assert_eq!(client.text(words), "OK");
    }
    board.finding_with("cross-slot", "db pin 2").await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn refusals_at_the_sentinel_port_are_a_finding() {
    let port = format!("127.0.0.1:{}", free_port());
    let settings = format!("proxy_sentinel_addr = {port:?}\nproxy_max_clients = 2");
    let product = Product::groups(&[0]).without_sentinels().proxies(1);
    let product = product.proxy_settings(&settings).start().await;
    let subscribe = || {
        let mut client = Client::connect(&port);
        client.run(&["SUBSCRIBE", "+switch-master"]);
        client
    };
    let subscribers = [subscribe(), subscribe()];
    assert!(Client::connect(&port).read().as_error().is_some());
    let finding = product.board.finding_with("connections-full", "subscribed");
    assert!(finding.await.summary.contains("refused 1 connections"));
    drop(subscribers);
    until("the advice has made room", async || {
        codis_bed::redis::call(&port, &["PING"]).await.is_ok()
    })
    .await;
}
