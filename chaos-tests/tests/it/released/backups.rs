//! Restores the backups that a release has made, into a new product.

use std::path::Path;
use std::process::Command;

use codis_bed::backup::Target;
use codis_bed::plain::Client;
use codis_bed::process::neighbour;
use codis_bed::product::Product;
use codis_bed::state::copy_dir;
use codis_bed::tool::stdout;
use codis_cluster::process::Plan;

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

#[codis_bed::test(flavor = "multi_thread")]
async fn a_follower_continues_in_a_released_target_whose_damage_is_listed() {
    follower_continues("5", "log").await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_follower_continues_in_a_released_target_of_format_2() {
    for release in &RELEASES[5..] {
        follower_continues(release, "segments").await;
    }
}

/// `writes` is the folder in which that release saves the writes after the snapshot.
async fn follower_continues(release: &str, writes: &str) {
    let fixture = format!("{FIXTURES}/{release}/backups/followed");
    let product = restored(&fixture).await;
    let (board, target) = (&product.board, Target::folder(&product));
    copy_dir(fixture.as_ref(), target.name.as_ref());
    let mut follower = target.spawn(board, "follow --adopt --force");
    target.until_saved(board).await;
    product.set("later").await;
    follower.stop();
    assert_eq!(target.json(board, "restore --db 0")["present"], 5);
    assert_eq!(
        stdout(&target.run(board, "verify"))
            .matches("intact")
            .count(),
        2
    );

    let old = Path::new(&target.name).join(target.json(board, "list")[0]["id"].as_str().unwrap());
    std::fs::remove_dir_all(old.join(writes)).unwrap();
    let (from_ms, to_ms) = target.spans(board)[0];
    assert_eq!(from_ms, to_ms);
}

#[codis_bed::test(flavor = "multi_thread")]
#[ignore = "make upgrade"]
async fn the_last_release_restores_created_and_followed_backups() {
    let product = restored(&format!("{FIXTURES}/8/backups/created")).await;
    let (board, target) = (&product.board, Target::folder(&product));
    let restore = || {
        let plan = by_release(target.plan(board, "restore --confirm"));
        stdout(&plan.command().output().unwrap())
    };
    target.json(board, "create");
    assert!(restore().contains("restored 6 keys"));
    let mut follower = target.spawn(board, "follow");
    target.until_saved(board).await;
    product.set("later").await;
    follower.stop();
    assert!(restore().contains("restored 7 keys"));
}

fn by_release(mut plan: Plan) -> Plan {
    plan.program = Path::new(&std::env::var("CODIS_RELEASED_BIN").unwrap()).join("codis-admin");
    plan
}
