//! Restores the backups that a release has made, into a new product.

use std::process::Command;

use codis_bed::plain::Client;
use codis_bed::process::neighbour;
use codis_bed::product::Product;

use super::{FIXTURES, RELEASES};

/// When the key `expiring` expires, in Unix seconds.
const DEADLINE: u64 = 32_503_680_000;
/// Each request, and its reply after a restore of the created and of the followed backup.
const EXPECTED: [(&str, [&str; 2]); 7] = [
    ("GET text", ["first", "second"]),
    ("HGETALL hash", ["a 1 b 2"; 2]),
    ("LRANGE list 0 -1", ["a b", "a b c"]),
    ("EXISTS deleted", ["1", "0"]),
    ("DBSIZE", ["5", "4"]),
    ("SELECT 1", ["OK"; 2]),
    ("GET pinned", ["v", "vw"]),
];

#[codis_bed::test(flavor = "multi_thread")]
async fn created_and_followed_backups_are_restored() {
    for release in &RELEASES[4..] {
        for (index, kind) in ["created", "followed"].into_iter().enumerate() {
            let product = restored(&format!("{FIXTURES}/{release}/backups/{kind}")).await;
            let mut client = Client::connect(product.data());
            // A restore copies the time that remains, so it is late by the time of that copy.
            let deadline: u64 = client.text(&["EXPIRETIME", "expiring"]).parse().unwrap();
            assert!(deadline.abs_diff(DEADLINE) <= 5, "{deadline}");
            for (request, replies) in EXPECTED {
                let reply = client.text(&Vec::from_iter(request.split(' ')));
                assert_eq!(reply, replies[index], "{release}, {kind}: {request}");
            }
            assert_eq!(product.board.get("/topom/stats").await["pins"]["1"], 7);
        }
    }
}

async fn restored(target: &str) -> Product {
    let builder = Product::groups(&[0]).named("released").without_sentinels();
    let product = builder.proxies(1).start().await;
    for words in [&["verify", target][..], &["restore", target, "--confirm"]] {
        let mut admin = Command::new(neighbour("codis-admin"));
        admin.args(["--dashboard", &product.board.addr, "backup"]);
        let output = admin.args(words).output().unwrap();
        assert!(output.status.success(), "{output:?}");
    }
    product
}
