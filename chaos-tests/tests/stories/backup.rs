//! A backup brings keys back, as of its own time or of any time that a follower has saved.

use std::path::Path;
use std::process::Command;

use codis_bed::backup::{Target, at, now_ms, product_of};
use codis_bed::operator::{run, until_writes};
use codis_bed::plain::{Client, Server};
use codis_bed::process::Signal;
use codis_bed::product::{Dashboard, HALVES, Product, until};
use codis_bed::tool::{admin, refusal, stderr, stdout};
use serde_json::Value;

fn say(client: &mut Client, line: &str) -> String {
    client.text(&Vec::from_iter(line.split(' ')))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_is_restored_whole_or_in_part_unless_it_is_damaged() {
    let product = Product::groups(&[1, 0])
        .slots(&HALVES)
        .proxies(1)
        .start()
        .await;
    let (board, target) = (&product.board, Target::folder(&product));
    let (mut client, mut other) = (
        Client::connect(product.data()),
        Client::connect(product.data()),
    );
    until_writes(product.data(), "a1").await;
    say(&mut other, "SELECT 2");
    assert_eq!(say(&mut client, "MSET a1 1 a2 2 a3 3 b1 1 {}b{2} 2"), "OK");
    assert_eq!(say(&mut other, "MSET a1 x b1 y"), "OK");
    // A leftover of a migration: the slot of this key is 861.
    product.groups[0][0]
        .call(&["SET", "k", "old"])
        .await
        .unwrap();
    // None of these clients ever gets its last reply.
    let _waiting = [
        "BLPOP queue 0",
        "SUBSCRIBE channel",
        "XREAD BLOCK 0 STREAMS log $",
    ]
    .map(|line| {
        let mut client = Client::connect(product.data());
        client.send(&Vec::from_iter(line.split(' ')));
        client
    });
    let mut made = Value::Null;
    until(
        "a cut is exact, which a busy machine can prevent",
        async || {
            made = target.json(board, "create");
            made["exact"] == true
        },
    )
    .await;
    let restore = |flags: &str| target.json(board, &format!("restore {flags}"));
    let counts = |flags: &str| {
        ["keys", "present"].map({
            let outcome = restore(flags);
            move |it| outcome[it].as_u64().unwrap()
        })
    };
    say(&mut client, "DEL a1 a2 {}b{2}");
    say(&mut client, "MSET a3 new c new");
    say(&mut other, "DEL a1");
    assert_eq!(counts(""), [4, 3]);
    assert_eq!(counts("--db 0 --match a[13] --missing --confirm"), [1, 1]);
    assert_eq!(say(&mut client, "MGET a1 a2 a3"), "1 (nil) new");
    assert_eq!(counts("--missing --confirm"), [3, 4]);
    assert_eq!(counts("--confirm"), [7, 0]);
    assert_eq!(say(&mut client, "MGET a2 a3 {}b{2} c k"), "2 3 2 new (nil)");
    assert_eq!(
        (say(&mut client, "DBSIZE"), say(&mut other, "MGET a1 b1")),
        ("7".into(), "x y".into())
    );

    let folder = Path::new(&target.name).join(made["id"].as_str().unwrap());
    check_files(&folder, &product);
    damage(&folder, &product, &target);
    adopt_and_prune(&folder, board, &target).await;
}

fn damage(folder: &Path, product: &Product, target: &Target) {
    let (board, mut client) = (&product.board, Client::connect(product.data()));
    let file = folder.join("group-2.rdb");
    let mut bytes = std::fs::read(&file).unwrap();
    bytes[20] ^= 1;
    std::fs::write(&file, bytes).unwrap();
    say(&mut client, "DEL a1 a2 a3 b1");
    for line in ["verify", "restore --confirm"] {
        assert!(refusal(&target.run(board, line)).contains("group-2.rdb is damaged"));
    }
    assert_eq!(say(&mut client, "EXISTS a1 a2 a3 b1"), "0");
    std::fs::remove_file(file).unwrap();
    assert!(refusal(&target.run(board, "verify")).contains("group-2.rdb is missing"));
}

async fn adopt_and_prune(folder: &Path, board: &Dashboard, target: &Target) {
    let server = Server::start(&[]);
    let namesake = product_of(&[&server]).await;
    target.json(board, "create");
    assert!(refusal(&target.run(&namesake.board, "create")).contains("--adopt"));
    target.json(&namesake.board, "create --adopt");
    assert!(refusal(&target.run(board, "restore --confirm")).contains("has no keys"));
    let pruned = target.run(board, "prune --keep 1 --confirm");
    assert!(
        stderr(&pruned).contains("more than twice the data") && !folder.exists(),
        "{pruned:?}"
    );
}

/// The files are private, and standard tools and an empty coordinator accept them.
fn check_files(folder: &Path, product: &Product) {
    for entry in std::fs::read_dir(folder).unwrap() {
        let mode = std::os::unix::fs::MetadataExt::mode(&entry.unwrap().metadata().unwrap());
        assert_eq!(mode & 0o077, 0);
    }
    let mut sums = Command::new("sha256sum");
    stdout(
        &sums
            .args(["--check", "SHA256SUMS"])
            .current_dir(folder)
            .output()
            .unwrap(),
    );
    let file = format!("--config-restore={}", folder.join("records.json").display());
    let store = format!("--filesystem={}", product.bed.path("empty").display());
    std::fs::create_dir(product.bed.path("empty")).unwrap();
    stdout(&admin(&[&file, &store, "--product=demo", "--confirm"]));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_continues_after_a_failover_and_its_own_restart() {
    let product = Product::groups(&[1]).proxies(1).start().await;
    let (board, target) = (&product.board, Target::folder(&product));
    until_writes(product.data(), "before").await;
    // The stream after the snapshot has no `SELECT`, and begins with a key that expires.
    let mut client = Client::connect(product.data());
    say(&mut client, "SELECT 5");
    say(&mut client, "SET counter 1");
    let mut follower = target.spawn(board, "follow");
    target.until_saved(board).await;
    say(&mut client, "INCR counter");
    let script = "redis.call('SET',KEYS[1],'v','PX',1500) redis.call('PERSIST',KEYS[1])";
    client.run(&["EVAL", script, "1", "saved"]);
    assert!(refusal(&target.run(board, "follow")).contains("another process follows"));
    follower.kill();
    follower.restart().unwrap();
    target.until_saved(board).await;
    product.groups[0][0].process.signal(Signal::KILL);
    until_writes(product.data(), "after").await;
    let before_deletion = target.until_saved(board).await;
    assert_eq!(say(&mut client, "DEL counter saved"), "2");
    target.until_saved(board).await;
    follower.stop();

    assert_eq!(target.json(board, "restore --db 5")["keys"], 0);
    target.json(
        board,
        &format!("restore {} --missing --confirm", at(before_deletion)),
    );
    assert_eq!(say(&mut client, "MGET counter saved"), "2 v");
    assert!(
        refusal(&target.run(board, &format!("restore {}", at(now_ms() + 9000))))
            .contains("--time '")
    );
    assert_eq!(
        follower.log().matches("needs a new snapshot").count(),
        0,
        "{}",
        follower.log()
    );
    let finding = board.finding("backup-stale").await;
    run(board, &finding.last_resort, &[]);
    assert!(
        board
            .status()
            .await
            .findings
            .iter()
            .all(|it| it.code != "backup-stale")
    );
}
