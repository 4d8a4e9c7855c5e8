//! Backups of real products, in folders and in S3.

mod faults;
mod hazards;
mod kills;
mod old;
mod s3;
mod workload;

use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::time::SystemTime;

use codis_bed::plain::{Client, Server, Text as _};
use codis_bed::process::{Signal, neighbour, peer};
use codis_bed::product::{Dashboard, Product, until};
use codis_cluster::process::{Plan, Process};
use serde_json::Value;

use crate::import::versions::{data, start, state};
use crate::tool::{refusal, stderr, stdout};

const HALVES: [(std::ops::RangeInclusive<u16>, u32); 2] = [(0..=511, 1), (512..=1023, 2)];

/// A target, with the variables that it needs.
#[derive(Clone)]
struct Target {
    name: String,
    env: Vec<(String, String)>,
    /// For temporary files and logs.
    scratch: PathBuf,
}

impl Target {
    fn folder(product: &Product) -> Self {
        let scratch = product.bed.path("scratch");
        std::fs::create_dir_all(&scratch).unwrap();
        Self {
            name: product.bed.path("backups").display().to_string(),
            env: vec![("TMPDIR".to_owned(), scratch.display().to_string())],
            scratch,
        }
    }

    /// `line` has the verb and the flags.
    fn plan(&self, board: &Dashboard, line: &str) -> Plan {
        let (verb, flags) = line.split_once(' ').unwrap_or((line, ""));
        let words = ["backup", verb, &self.name, "--dashboard", &board.addr];
        Plan {
            program: neighbour("codis-admin"),
            args: words
                .into_iter()
                .chain(flags.split_whitespace())
                .map(str::to_owned)
                .collect(),
            dir: self.scratch.clone(),
            env: self.env.clone(),
            log: self.scratch.join(format!("{verb}.log")),
        }
    }

    fn run(&self, board: &Dashboard, line: &str) -> Output {
        let plan = self.plan(board, line);
        Command::new(plan.program)
            .args(plan.args)
            .envs(plan.env)
            .output()
            .unwrap()
    }

    fn json(&self, board: &Dashboard, line: &str) -> Value {
        serde_json::from_str(&stdout(&self.run(board, &format!("{line} --output=json")))).unwrap()
    }

    fn spawn(&self, board: &Dashboard, line: &str) -> Process {
        self.plan(board, line).start().unwrap()
    }

    /// Returns the first and the last millisecond of each time that a follower has saved.
    fn spans(&self, board: &Dashboard) -> Vec<(i64, i64)> {
        let listed = self.run(board, "list --output=json").stdout;
        let listed: Vec<Value> = serde_json::from_slice(&listed).unwrap_or_default();
        let followed = listed.iter().filter(|it| it["followed"] == true);
        let spans = followed.flat_map(|it| it["spans"].as_array().unwrap());
        spans
            .map(|it| {
                (
                    it["from_ms"].as_i64().unwrap(),
                    it["to_ms"].as_i64().unwrap(),
                )
            })
            .collect()
    }

    /// Waits until a follower has saved a later time, and returns that.
    async fn until_saved(&self, board: &Dashboard) -> i64 {
        let (now, mut end) = (now_ms(), 0);
        until("the follower has saved this time", async || {
            tokio::time::sleep(std::time::Duration::from_millis(300)).await;
            end = self.spans(board).iter().map(|it| it.1).max().unwrap_or(0);
            end > now
        })
        .await;
        end
    }
}

fn now_ms() -> i64 {
    SystemTime::UNIX_EPOCH
        .elapsed()
        .unwrap()
        .as_millis()
        .try_into()
        .unwrap()
}

fn at(time_ms: i64) -> String {
    format!("--time={}.{:03}", time_ms / 1000, time_ms % 1000)
}

fn admin(board: &Dashboard, line: &str) {
    stdout(&crate::tool::admin_with(
        &board.addr,
        &Vec::from_iter(line.split(' ')),
    ));
}

fn say(client: &mut Client, line: &str) -> String {
    client.text(&Vec::from_iter(line.split(' ')))
}

/// Returns a product with these masters, and nothing else.
async fn product_of(masters: &[&Server]) -> Product {
    let builder = Product::groups(&[]).masters(masters.iter().map(|it| it.addr()));
    let slots = [(0..=1023, 1)];
    let slots = if masters.len() == 2 {
        &HALVES[..]
    } else {
        &slots
    };
    builder.slots(slots).without_sentinels().start().await
}

/// Saves all types in a snapshot and in a stream, and restores them into two groups and back.
async fn all_types_survive(version: &str) {
    let [source, first, second, last] = [(); 4].map(|()| start(version));
    let product = product_of(&[&source]).await;
    let (board, mut target) = (&product.board, Target::folder(&product));
    let has_field_ttls = matches!(version, "redis-8" | "valkey-9");
    if version != "redis-7.0" {
        let folder = peer(version)
            .unwrap()
            .parent()
            .unwrap()
            .display()
            .to_string();
        target.env.push(("PATH".to_owned(), folder));
    }
    admin(board, "db pin 3,14 --slot 700");
    data::fill(&source, has_field_ttls);
    let _follower = target.spawn(board, "follow");
    target.until_saved(board).await;
    for command in (1..30).flat_map(|round| data::writes(round, has_field_ttls)) {
        source.run(&Vec::from_iter(command.split(' ')));
    }
    let library = "#!lua name=lib\nredis.register_function('f',function() return 7 end)";
    let has_functions = source
        .run(&["FUNCTION", "LOAD", library])
        .as_error()
        .is_none();
    let expected = state::read(&source);
    target.until_saved(board).await;

    let wide = product_of(&[&first, &second]).await;
    stdout(&target.run(&wide.board, "restore --confirm"));
    assert_eq!(wide.board.stats().await.pins, board.stats().await.pins);
    target.name += "-wide";
    stdout(&target.run(&wide.board, "create"));
    assert!(stdout(&target.run(&wide.board, "verify")).contains("intact"));
    let narrow = product_of(&[&last]).await;
    stdout(&target.run(&narrow.board, "restore --confirm"));
    state::assert_equal(&expected, &state::read(&last));
    assert_eq!(last.run(&["FCALL", "f", "0"]).text() == "7", has_functions);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make backups"]
async fn all_types_survive_on_each_version() {
    for version in ["redis-6.2", "redis-7.0", "redis-8", "valkey-9"] {
        all_types_survive(version).await;
    }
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
    crate::advice::operator::until_writes(product.data(), "a1").await;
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
    stdout(&crate::tool::admin(&[
        &file,
        &store,
        "--product=demo",
        "--confirm",
    ]));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_continues_after_a_failover_and_its_own_restart() {
    let product = Product::groups(&[1]).proxies(1).start().await;
    let (board, target) = (&product.board, Target::folder(&product));
    crate::advice::operator::until_writes(product.data(), "before").await;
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
    crate::advice::operator::until_writes(product.data(), "after").await;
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
    crate::advice::operator::run(board, &finding.last_resort, &[]);
    assert!(
        board
            .status()
            .await
            .findings
            .iter()
            .all(|it| it.code != "backup-stale")
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_server_that_cannot_save_is_saved_unless_it_needs_its_disk() {
    let server = Server::start(&[
        "--repl-diskless-sync",
        "no",
        "--repl-diskless-sync-delay",
        "0",
    ]);
    let product = product_of(&[&server]).await;
    let (board, target) = (&product.board, Target::folder(&product));
    data::run(&server, "SET key v");
    target.json(board, "create");
    data::run(&server, "CONFIG SET maxmemory 1");
    let dump = Path::new(&server.run(&["CONFIG", "GET", "dir"]).as_array().unwrap()[1].text())
        .join("dump.rdb");
    let _ = std::fs::remove_file(&dump);
    std::fs::create_dir(dump).unwrap();
    let mut create = target.spawn(board, "create");
    until("it names the cause", async || {
        create.log().contains("repl-diskless-sync yes")
    })
    .await;
    data::run(&server, "CONFIG SET repl-diskless-sync yes");
    until("it has ended", async || create.status().is_some()).await;
    assert!(create.status().unwrap().success());
    assert_eq!(
        stdout(&target.run(board, "verify"))
            .matches("intact, 1 keys")
            .count(),
        2
    );
}
