//! Imports and migrations between servers of different versions, compared key by key.

pub(crate) mod data;
pub(crate) mod state;

use std::process::{Command, Output};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use codis_bed::need;
use codis_bed::plain::{Server, Text as _, free_port, wait_for};
use codis_bed::process::{neighbour, peer};
use codis_bed::product::Dashboard;
use codis_bed::wait::until;

use super::moves::groups_of;
use crate::tool::{refusal, stdout};
use data::run;

/// Debian's server. The others are those of `scripts/peers`.
const DEBIAN: &str = "redis-7.0";
const VERSIONS: [&str; 4] = ["redis-6.2", DEBIAN, "redis-8", "valkey-9"];
const MOVE_ALL: [&str; 6] = [
    "--slot-action",
    "--create-range",
    "--beg=0",
    "--end=1023",
    "--gid=2",
    "--wait",
];

pub(crate) fn start(version: &str) -> Server {
    if version == DEBIAN {
        return Server::start(&[]);
    }
    let server = Server::start_program(&need::peer(version), free_port(), &[]);
    wait_for("it answers", || server.run(&["PING"]).text() == "PONG");
    server
}

fn is_missing(versions: &[&str]) -> bool {
    versions
        .iter()
        .any(|it| *it != DEBIAN && peer(it).is_none())
}

fn has_field_ttls(version: &str) -> bool {
    matches!(version, "redis-8" | "valkey-9")
}

fn command(board: &Dashboard, words: &[&str]) -> Command {
    let mut command = Command::new(neighbour("codis-admin"));
    command
        .arg(format!("--dashboard={}", board.addr))
        .args(words);
    command
}

fn admin(board: &Dashboard, words: &[&str]) -> Output {
    command(board, words).output().unwrap()
}

fn import(board: &Dashboard, source: &Server) -> Output {
    let from = format!("--from={}", source.addr());
    admin(board, &["--import", &from, "--cut-over"])
}

/// Imports all types while a client writes, until the cut-over pauses it.
async fn imports(from: &str, to: &str) {
    let (source, target) = (start(from), start(to));
    let product = groups_of(&[&target]).start().await;
    let board = &product.board;
    let field_ttls = has_field_ttls(from) && has_field_ttls(to);
    data::fill(&source, field_ttls);
    let is_done = AtomicBool::new(false);
    let imported = std::thread::scope(|scope| {
        scope.spawn(|| {
            let mut client = source.client();
            for command in (1..).flat_map(|round| data::writes(round, field_ttls)) {
                client.send(&command.split(' ').collect::<Vec<_>>());
                while client.is_silent_for(Duration::from_millis(100)) {
                    if is_done.load(Ordering::Relaxed) {
                        return;
                    }
                }
                // An older source lacks some of the commands.
                client.read();
                std::thread::sleep(Duration::from_millis(1));
                if is_done.load(Ordering::Relaxed) {
                    return;
                }
            }
        });
        let imported = import(board, &source);
        is_done.store(true, Ordering::Relaxed);
        imported
    });
    stdout(&imported);
    let notes = String::from_utf8_lossy(&imported.stderr);
    assert!(!notes.contains("; retrying"), "{notes}");
    state::assert_equal(&state::read(&source), &state::read(&target));
    assert_method(from, to, &target);
}

/// Migrates all types, from a snapshot if the source can make one.
async fn moves(from: &str, to: &str) {
    let (source, target) = (start(from), start(to));
    let product = groups_of(&[&source, &target]).start().await;
    let board = &product.board;
    data::fill(&source, has_field_ttls(from) && has_field_ttls(to));
    run(&source, "SETRANGE ballast 8000000 x");
    let before = state::read(&source);
    stdout(&admin(board, &MOVE_ALL));
    state::assert_equal(&before, &state::read(&target));
    assert_method(from, to, &target);
}

/// Checks the table in `docs/reference/migrations.md`. Each attempt of a copy tests the format with
/// one `RESTORE`, and a copy restarts if a server is slow.
fn assert_method(from: &str, to: &str, target: &Server) {
    let reads_dumps = from == to || from == "redis-6.2" || (from == DEBIAN && to != "redis-6.2");
    let stats = target.run(&["INFO", "commandstats"]).text();
    let restores = stats
        .lines()
        .find_map(|it| it.strip_prefix("cmdstat_restore:"));
    let count = |name: &str| -> u64 {
        let mut fields = restores.unwrap().trim_end().split(',');
        let value = fields.find_map(|it| it.strip_prefix(name));
        value.unwrap().parse().unwrap()
    };
    let has_restored = count("calls=") - count("failed_calls=") > 1;
    assert_eq!(has_restored, reads_dumps, "{stats}");
}

#[codis_bed::test(flavor = "multi_thread")]
#[ignore = "make test-slow"]
async fn all_types_are_imported_into_an_older_server() {
    if !is_missing(&["redis-8"]) {
        imports("redis-8", DEBIAN).await;
    }
}

#[codis_bed::test(flavor = "multi_thread")]
#[ignore = "make test-slow"]
async fn all_types_move_from_valkey_to_redis() {
    if !is_missing(&["valkey-9", "redis-8"]) {
        moves("valkey-9", "redis-8").await;
    }
}

async fn gives_to_all_versions(from: &str) {
    assert!(!is_missing(&VERSIONS));
    for to in VERSIONS {
        println!("import from {from} into {to}");
        imports(from, to).await;
        println!("move from {from} to {to}");
        moves(from, to).await;
    }
}

#[codis_bed::test(flavor = "multi_thread")]
#[ignore = "make versions"]
async fn redis_6_2_gives_to_all_versions() {
    gives_to_all_versions("redis-6.2").await;
}

#[codis_bed::test(flavor = "multi_thread")]
#[ignore = "make versions"]
async fn redis_7_0_gives_to_all_versions() {
    gives_to_all_versions(DEBIAN).await;
}

#[codis_bed::test(flavor = "multi_thread")]
#[ignore = "make versions"]
async fn redis_8_gives_to_all_versions() {
    gives_to_all_versions("redis-8").await;
}

#[codis_bed::test(flavor = "multi_thread")]
#[ignore = "make versions"]
async fn valkey_9_gives_to_all_versions() {
    gives_to_all_versions("valkey-9").await;
}

#[codis_bed::test(flavor = "multi_thread")]
#[ignore = "make test-slow"]
async fn a_key_that_the_target_cannot_store_is_named() {
    if is_missing(&["redis-8", "redis-6.2"]) {
        return;
    }
    let (source, target) = (start("redis-8"), start("redis-6.2"));
    let product = groups_of(&[&target]).start().await;
    let board = &product.board;
    let expire = "HEXPIRE odd 9000 FIELDS 1 1";
    let large = "EVAL for\ti=1,20000\tdo\tredis.call('HSET','odd',i,i)\tend 0";
    let library = "FUNCTION LOAD #!lua\tname=lib\nredis.register_function('f',function()end)";
    let key = "the key odd of database 0, which";
    for (commands, reason) in [
        (
            &["HSET odd 1 v", expire][..],
            format!("{key} has hash fields with a TTL"),
        ),
        (
            &[large, expire],
            format!("{key} has hash fields with a TTL"),
        ),
        (
            &["XADD odd IDMP p 1 * f v"],
            format!("{key} is a stream with idempotent"),
        ),
        (
            &["VADD odd VALUES 2 1 0 e"],
            format!("{key} has the type vectorset"),
        ),
        (&[library], "function library `lib`".to_owned()),
    ] {
        commands.iter().for_each(|command| run(&source, command));
        let message = refusal(&import(board, &source));
        assert!(message.contains(&reason), "{reason}: {message}");
        assert!(!message.contains("; retrying"), "{message}");
        run(&source, "DEL odd");
    }
}

#[codis_bed::test(flavor = "multi_thread")]
#[ignore = "make test-slow"]
async fn a_move_stops_at_a_key_that_the_target_cannot_store() {
    if is_missing(&["valkey-9"]) {
        return;
    }
    let (source, target) = (start("valkey-9"), start(DEBIAN));
    let product = groups_of(&[&source, &target]).start().await;
    let board = &product.board;
    run(&source, "HSETEX odd EX 9000 FIELDS 1 f v");
    let message = refusal(&admin(board, &MOVE_ALL));
    assert!(message.contains("the key odd of database 0"), "{message}");
    assert_eq!(source.run(&["HGET", "odd", "f"]).text(), "v");
    run(&source, "HPERSIST odd FIELDS 1 f");
    stdout(&admin(
        board,
        &["--slot-action", "--cancel-range", "--beg=0", "--end=1023"],
    ));
    until("the target is clean", async || {
        let record = product.bed.record("/codis3/demo/ha/slot-action");
        record.is_none_or(|it| !it.contains("copies"))
    })
    .await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    stdout(&admin(board, &MOVE_ALL));
    assert_eq!(target.run(&["HGET", "odd", "f"]).text(), "v");
}

/// Debian's `redis-server` cannot read the file, so it takes the `valkey-server` in `PATH`.
#[codis_bed::test(flavor = "multi_thread")]
#[ignore = "make test-slow"]
async fn a_file_of_a_newer_version_is_imported_into_an_older_server() {
    let Some(program) = peer("valkey-9") else {
        return;
    };
    let (source, target) = (start("valkey-9"), start(DEBIAN));
    let product = groups_of(&[&target]).start().await;
    let board = &product.board;
    data::fill(&source, false);
    run(&source, "SAVE");
    let folder = source.run(&["CONFIG", "GET", "dir"]).as_array().unwrap()[1].text();
    let mut import = command(board, &["--import", &format!("--from={folder}/dump.rdb")]);
    let path = std::env::var("PATH").unwrap();
    let path = format!("{path}:{}", program.parent().unwrap().display());
    stdout(&import.env("PATH", path).output().unwrap());
    state::assert_equal(&state::read(&source), &state::read(&target));
}
