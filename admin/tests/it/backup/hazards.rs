//! Deadlines that pass before a restore, and targets that lose their files.

use std::path::Path;

use codis_bed::need;
use codis_bed::plain::{Server, Text as _};
use codis_bed::process::Signal;
use codis_bed::product::{Product, until};

use super::{HALVES, Target, admin, now_ms, product_of};
use crate::import::versions::{data::run, start};
use crate::tool::{refusal, stdout};

/// Runs the commands under a follower, and restores them after two seconds.
async fn restored_later(version: &str, commands: &[&str]) -> Server {
    let server = start(version);
    let product = product_of(&[&server]).await;
    let (board, mut target) = (&product.board, Target::folder(&product));
    let folder = need::peer(version).parent().unwrap().to_owned();
    target
        .env
        .push(("PATH".to_owned(), folder.display().to_string()));
    let mut follower = target.spawn(board, "follow");
    target.until_saved(board).await;
    for command in commands {
        run(&server, command);
    }
    let deadline = now_ms() + 2000;
    while target.until_saved(board).await < deadline {}
    follower.stop();
    run(&server, "FLUSHALL");
    stdout(&target.run(board, "restore --confirm"));
    server
}

#[codis_bed::test(flavor = "multi_thread")]
#[ignore = "make backups"]
async fn deadlines_are_those_of_the_master() {
    for version in ["redis-8", "valkey-9"] {
        let commands = [
            "HSETEX h PX 1000 FIELDS 4 a 1 b 2 c 3 d 4",
            "HPERSIST h FIELDS 1 a",
            "HGETEX h PERSIST FIELDS 1 b",
            "HSETEX h FXX EX 999 FIELDS 1 c 5",
        ];
        let server = restored_later(version, &commands).await;
        assert_eq!(
            server.run(&["HMGET", "h", "a", "b", "c", "d"]).text(),
            "1 2 5 (nil)"
        );
        assert_eq!(
            server.run(&["HTTL", "h", "FIELDS", "2", "a", "b"]).text(),
            "-1 -1"
        );
    }
    let commands = ["SET lock 1 PX 500", "SETEX long 300 v"];
    let server = restored_later("redis-6.2", &commands).await;
    let ttl: i64 = server.run(&["PTTL", "long"]).text().parse().unwrap();
    assert!((1..299_000).contains(&ttl), "{ttl}");
    assert_eq!(server.run(&["EXISTS", "lock"]).text(), "0");
}

#[codis_bed::test(flavor = "multi_thread")]
#[ignore = "make backups"]
async fn a_follower_reports_the_gap_before_a_new_backup_in_an_emptied_target() {
    let product = Product::groups(&[0, 0]).slots(&HALVES).without_sentinels();
    let product = product.start().await;
    let (board, target) = (&product.board, Target::folder(&product));
    product.groups[0][0]
        .call(&["SET", "a1", "v"])
        .await
        .unwrap();
    let mut follower = target.spawn(board, "follow");
    target.until_saved(board).await;
    follower.signal(Signal::STOP);
    std::fs::remove_dir_all(&target.name).unwrap();
    product.board.process.signal(Signal::STOP);
    follower.signal(Signal::CONT);
    until("it has noticed", async || {
        follower.log().contains("retrying")
    })
    .await;
    product.board.process.signal(Signal::CONT);
    board.finding("backup-gap").await;
    target.until_saved(board).await;
    follower.stop();

    admin(board, "slots move 0-100 --to 2");
    stdout(&target.run(board, "restore --missing --confirm"));
    let id = target.json(board, "list")[0]["id"].clone();
    let folder = Path::new(&target.name).join(id.as_str().unwrap());
    std::fs::remove_file(folder.join("manifest.json")).unwrap();
    assert!(refusal(&target.run(board, "verify")).contains("manifest.json is missing"));
}
