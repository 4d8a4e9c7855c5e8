//! Finding the load: hot keys, big keys, and the group that they overload.

use std::process::Output;

use codis_bed::plain::Client;
use codis_bed::product::{Builder, Product, until};
use codis_bed::repeat::Load;
use codis_core::api::{BigKeys, HotKeys, KeyInfo};
use codis_core::rng::SplitMix64;

use super::operator::{attempt, follow_finding, json, refused, run, shown};
use crate::tool::stderr;

/// Two groups, of which the first has a replica and the key `k`, behind two proxies.
fn two_groups() -> Builder {
    let builder = Product::groups(&[1, 0]).without_sentinels();
    builder.slots(&[(512..=1023, 1), (0..=511, 2)]).proxies(2)
}

pub(super) async fn product(proxy_settings: &str) -> Product {
    two_groups().proxy_settings(proxy_settings).start().await
}

fn has_failed_with(output: &Output, printed: &str) -> bool {
    !output.status.success() && String::from_utf8_lossy(&output.stdout).contains(printed)
}

#[codis_bed::test(flavor = "multi_thread")]
async fn the_hottest_keys_of_a_zipf_load_are_listed_over_all_proxies() {
    let product = product("").await;
    let mut random = SplitMix64::new(7);
    let mut counts = std::collections::BTreeMap::<String, u32>::new();
    let mut clients = Vec::from_iter(product.data_addrs().iter().map(|it| Client::connect(it)));
    for round in 0..1200 {
        let client = &mut clients[round % 2];
        for _ in 0..100 {
            let uniform = random.below(1 << 30) as f64 / f64::from(1 << 30);
            let key = format!("z{}", 1e6_f64.powf(uniform) as u64);
            client.send(&["GET", &key]);
            *counts.entry(key).or_default() += 1;
        }
        (0..100).for_each(|_| drop(client.read()));
    }
    let mut hottest = Vec::from_iter(counts);
    hottest.sort_by_key(|it| std::cmp::Reverse(it.1));
    let hot: HotKeys = json(&product.board, "keys hot --last 15m --limit 12");
    let is_listed = |it: &&(String, u32)| hot.by_requests.iter().any(|load| load.key == it.0);
    assert!(
        hottest[..10].iter().filter(is_listed).count() >= 9,
        "{hot:#?}"
    );

    clients[1].run(&["SET", "k", &"v".repeat(4 << 20)]);
    let hot: HotKeys = json(&product.board, "keys hot --last 15m --group 1");
    assert_eq!((&*hot.by_bytes[0].key, hot.by_bytes[0].slot), ("k", 861));
    assert!(hot.by_requests.iter().all(|it| it.group == 1), "{hot:#?}");
    refused(&product.board, "codis-admin keys hot --last 1h", "15 min");
}

#[codis_bed::test(flavor = "multi_thread")]
async fn keys_of_transactions_scripts_and_split_commands_are_counted() {
    let mut product = product("").await;
    let mut client = Client::connect(product.data());
    for line in [
        "MGET k other",
        "MULTI",
        "INCR {t}a",
        "EXEC",
        "BLPOP list 0.01",
    ] {
        client.run(&Vec::from_iter(line.split(' ')));
    }
    client.run(&["EVAL", "return 1", "1", "script"]);
    client.send_raw(b"*2\r\n$3\r\nGET\r\n$3\r\n\xff\x1b[\r\n");
    client.read();
    let hot: HotKeys = json(&product.board, "keys hot --last 1m");
    let mut keys = Vec::from_iter(hot.by_requests.iter().map(|it| &*it.key));
    keys.sort_unstable();
    assert_eq!(
        keys,
        ["\\xff\\x1b[", "k", "list", "other", "script", "{t}a"]
    );

    product.proxies[1].process.kill();
    let output = attempt(&product.board, "codis-admin keys hot --last 1m", &[]);
    assert!(has_failed_with(&output, "{t}a"), "{output:?}");
    assert!(
        stderr(&output).contains(&product.proxies[1].admin),
        "{output:?}"
    );
}

#[codis_bed::test(flavor = "multi_thread")]
async fn big_keys_are_found_on_replicas_and_one_key_at_its_master() {
    let product = product("").await;
    let (board, mut client) = (&product.board, Client::connect(product.data()));
    run(board, "codis-admin db pin 3 --group 1", &[]);
    client.run(&["SET", "k", &"v".repeat(100_000), "EX", "1000"]);
    for n in 0..600 {
        client.run(&["SET", &format!("small{n}"), "v"]);
        client.run(&["RPUSH", "other", "x"]);
    }
    client.run(&["SELECT", "3"]);
    client.send_raw(b"*4\r\n$4\r\nSADD\r\n$2\r\n\xffs\r\n$1\r\na\r\n$1\r\nb\r\n");
    client.read();
    let replica = &product.groups[0][1];
    until("the replica has the last key", async || {
        replica.info("db3").await.is_some()
    })
    .await;

    let big: BigKeys = json(board, "keys big");
    assert_eq!(big.by_memory[0].server, product.groups[0][1].addr);
    assert_eq!(
        (&*big.by_memory[0].key, &*big.by_elements[0].key),
        ("k", "\\xffs")
    );
    let partial = attempt(board, "codis-admin keys big", &[]);
    assert!(!partial.status.success() && stderr(&partial).contains("--masters"));
    let big: BigKeys = json(board, "keys big --masters");
    assert_eq!((big.scanned, big.by_elements[0].elements), (603, Some(600)));

    let [found]: [KeyInfo; 1] = json(board, "keys find k");
    assert_eq!((found.slot, found.group, &*found.kind), (861, 1, "string"));
    assert!(
        found.memory > Some(100_000) && found.ttl_ms > Some(0),
        "{found:?}"
    );
    let [found]: [KeyInfo; 1] = json(board, "keys find \\xffs");
    assert_eq!((found.db, found.elements), (3, Some(2)));
    let absent = attempt(board, "codis-admin keys find other --db 3", &[]);
    assert!(has_failed_with(&absent, "none"), "{absent:?}");
}

#[codis_bed::test(flavor = "multi_thread")]
async fn an_overloaded_group_is_reported_with_its_hottest_key() {
    // On a busy machine, a server does not get most of a core.
    let product = two_groups().timers("overload=0.05").start().await;
    let board = &product.board;
    let load = Load::start(product.data(), |client| {
        let script = ["EVAL", "for i = 1, 3e6 do end", "1", "{k}heavy"];
        (0..4).for_each(|_| client.send(&script));
        (0..4).for_each(|_| drop(client.read()));
    });
    assert_eq!(board.finding("group-overloaded").await.groups, [1]);
    let status = shown(board, "codis-admin status", &[]);
    assert!(status.contains("hottest key: {k}heavy"), "{status}");
    assert!(
        follow_finding(board, "group-overloaded", &[])
            .await
            .contains("{k}heavy")
    );
    for page in ["/topom", "/topom/status", "/metrics"] {
        assert!(!board.read(page).await.body.contains("heavy"), "{page}");
    }
    drop(load);
    until("the finding ends", async || {
        let findings = board.status().await.findings;
        findings.iter().all(|it| it.code != "group-overloaded")
    })
    .await;
}
