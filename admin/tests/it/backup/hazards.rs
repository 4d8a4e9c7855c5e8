//! Deadlines that pass before a restore, and targets that lose their files.

use std::path::Path;

use codis_bed::need;
use codis_bed::plain::{Server, Text as _};
use codis_bed::process::Signal;
use codis_bed::product::{Product, until};
use codis_core::rng::SplitMix64;

use super::following::{newest, unwell};
use super::{HALVES, Target, admin, now_ms, product_of, say};
use crate::import::versions::{data::run, start, state};
use crate::tool::{refusal, stdout};

/// Runs the commands under a follower, and restores them when their short TTLs have ended.
/// The result must equal the live server.
async fn restored_later(version: &str, commands: &[&str]) -> Server {
    let server = start(version);
    let product = product_of(&[&server]).await;
    let (board, mut target) = (&product.board, Target::folder(&product));
    if version != "redis-7.0" {
        let folder = need::peer(version).parent().unwrap().to_owned();
        target
            .env
            .push(("PATH".to_owned(), folder.display().to_string()));
    }
    let mut follower = target.spawn(board, "follow");
    target.until_saved(board).await;
    for command in commands {
        say(&server, command);
    }
    let deadline = now_ms() + 3000;
    while target.until_saved(board).await < deadline {}
    follower.stop();
    let live = state::read(&server);
    run(&server, "FLUSHALL");
    stdout(&target.run(board, "restore --confirm"));
    state::assert_equal(&live, &state::read(&server));
    server
}

/// `K` is a key, `F` a field, and `T` a short or a long TTL. Older servers refuse some of them.
const COMMANDS: [&str; 34] = [
    "SET sK 1 PX T",
    "INCR sK",
    "APPEND sK 0",
    "PEXPIRE sK T",
    "PERSIST sK",
    "SET sK 5 XX KEEPTTL",
    "GETEX sK PX T",
    "RENAME sK sK",
    "SETNX sK 9",
    "SADD eK F",
    "PEXPIRE eK T",
    "SUNIONSTORE eK eK eK",
    "HSET hK F 1000 F 2000",
    "HSETEX hK PX T FIELDS 2 F 1000 F 7",
    "HINCRBY hK F 1",
    "HINCRBYFLOAT hK F 1",
    "HPEXPIRE hK T FIELDS 1 F",
    "HPEXPIRE hK T GT FIELDS 2 F F",
    "HPEXPIRE hK T NX FIELDS 1 F",
    "HPEXPIRE hK T LT FIELDS 1 F",
    "HPERSIST hK FIELDS 1 F",
    "HSETNX hK F 3",
    "HSETEX hK FXX KEEPTTL FIELDS 1 F 4",
    "HSETEX hK FNX PX T FIELDS 1 F 5",
    "HGETEX hK PX T FIELDS 1 F",
    "HGETEX hK PERSIST FIELDS 1 F",
    "HGETDEL hK FIELDS 1 F",
    "HDEL hK F",
    "COPY hK hK REPLACE",
    "RENAME hK hK",
    "PEXPIRE hK T",
    "PERSIST hK",
    "SORT eK ALPHA GET hK->F STORE lK",
    "HSET hK wide this-value-has-more-than-64-bytes-and-so-turns-the-hash-into-a-table",
];

#[codis_bed::test(flavor = "multi_thread")]
#[ignore = "make backups"]
async fn random_histories_with_deadlines_equal_the_live_server() {
    let (rng, mut commands) = (&mut SplitMix64::new(1), Vec::new());
    for number in 0..9000 {
        let words = rng.pick(&COMMANDS).unwrap().split(' ').map(|word| {
            let (key, field) = (
                format!("{}-{}", number / 40, rng.below(2)),
                format!("f{}", rng.below(3)),
            );
            match word {
                "T" => rng
                    .pick(&[2, 1500, 1500, 900_000, 900_000])
                    .unwrap()
                    .to_string(),
                _ if word == "F" || word.starts_with(char::is_lowercase) => {
                    word.replace('K', &key).replace('F', &field)
                }
                _ => word.to_owned(),
            }
        });
        commands.push(Vec::from_iter(words).join(" "));
    }
    for version in ["redis-8", "valkey-9", "redis-7.0", "redis-6.2"] {
        println!("{version}");
        // A restore of Valkey reports that command, and exits with 1. It has its own test.
        let is_exact = |it: &&str| version != "valkey-9" || !it.starts_with("SORT");
        let commands = commands.iter().map(String::as_str).filter(is_exact);
        restored_later(version, &Vec::from_iter(commands)).await;
    }
}

#[codis_bed::test(flavor = "multi_thread")]
#[ignore = "make backups"]
async fn deadlines_are_those_of_the_master() {
    for version in ["redis-8", "valkey-9"] {
        let commands = [
            "HSETEX h PX 1000 FIELDS 4 a 1 b 2 c 3 d 4",
            "HPERSIST h FIELDS 1 a",
            "HGETEX h PERSIST FIELDS 1 b",
            "HSETEX counter PX 1000 FIELDS 1 n 1000",
            "HINCRBY counter n 1",
            "HEXPIRE counter 999 FIELDS 1 n",
            "HSETEX h FXX EX 999 FIELDS 1 c 5",
        ];
        let server = restored_later(version, &commands).await;
        assert_eq!(say(&server, "HGET counter n"), "1001");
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

#[codis_bed::test(flavor = "multi_thread")]
#[ignore = "make backups"]
async fn a_sort_that_may_have_seen_an_expired_field_is_reported() {
    let server = start("valkey-9");
    let product = product_of(&[&server]).await;
    let (board, mut target) = (&product.board, Target::folder(&product));
    let folder = need::peer("valkey-9")
        .parent()
        .unwrap()
        .display()
        .to_string();
    target.env.push(("PATH".to_owned(), folder));
    let mut follower = target.spawn(board, "follow");
    target.until_saved(board).await;
    for line in [
        "RPUSH l 1",
        "HSETEX h1 PX 1 FIELDS 1 f v",
        "SORT l GET h*->f STORE out",
    ] {
        say(&server, line);
    }
    follower.stop();
    let text = unwell(&target.run(board, "restore --confirm"));
    assert!(text.contains("from fields of hashes, last out"), "{text}");
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_target_with_an_unknown_owner_must_be_adopted() {
    let server = super::server();
    let product = product_of(&[&server]).await;
    let (board, target) = (&product.board, Target::folder(&product));
    target.json(board, "create");
    std::fs::write(newest(&target, board).0.join("manifest.json"), "{").unwrap();
    assert!(refusal(&target.run(board, "create")).contains("add --adopt"));
    target.json(board, "create --adopt");
    target.json(board, "create");
}

#[codis_bed::test(flavor = "multi_thread")]
async fn equal_entries_after_the_window_of_deduplication_are_all_restored() {
    let server = start("redis-8");
    let product = product_of(&[&server]).await;
    let (board, mut target) = (&product.board, Target::folder(&product));
    let folder = need::peer("redis-8")
        .parent()
        .unwrap()
        .display()
        .to_string();
    target.env.push(("PATH".to_owned(), folder));
    let mut follower = target.spawn(board, "follow");
    target.until_saved(board).await;
    say(&server, "XADD s * f v");
    say(&server, "XCFGSET s IDMP-DURATION 1");
    until("the entries are no duplicates", async || {
        say(&server, "XADD s IDMPAUTO p * f v");
        say(&server, "XADD s MAXLEN ~ 100 IDMP q one * f v");
        say(&server, "XLEN s").parse::<u32>().unwrap() >= 7
    })
    .await;
    follower.stop();
    let entries = say(&server, "XRANGE s - +");
    run(&server, "FLUSHALL");
    stdout(&target.run(board, "restore --confirm"));
    assert_eq!(say(&server, "XRANGE s - +"), entries);
}
