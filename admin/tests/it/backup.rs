//! Backups of real products, in folders and in S3.

mod clock;
pub(crate) mod faults;
mod following;
mod gateway;
mod hazards;
mod kills;
mod newer;
mod old;
mod owners;
mod restoring;
mod s3;
mod workload;

use std::path::Path;

use codis_bed::backup::{Target, at, now_ms, product_of};
use codis_bed::need;
use codis_bed::operator::admin;
use codis_bed::plain::{Server, Text as _};
use codis_bed::product::{Dashboard, HALVES, until};

use crate::import::versions::{data, start, state};
use crate::tool::stdout;

const AT_ONCE: [&str; 2] = ["--repl-diskless-sync-delay", "0"];

/// Starts a server that sends a snapshot at once.
fn server() -> Server {
    Server::start(&AT_ONCE)
}

async fn until_stale(board: &Dashboard, cause: &str) {
    until(cause, async || {
        board.finding("backup-stale").await.detail.contains(cause)
    })
    .await;
}

fn say(server: &Server, line: &str) -> String {
    server.run(&Vec::from_iter(line.split(' '))).text()
}

/// Saves all types in a snapshot and in a stream, and restores them into two groups and back.
async fn all_types_survive(version: &str) {
    let [source, first, second, last] = [(); 4].map(|()| start(version));
    let product = product_of(&[&source]).await;
    let (board, mut target) = (&product.board, Target::folder(&product));
    let has_field_ttls = matches!(version, "redis-8" | "valkey-9");
    if version != "redis-7.0" {
        let folder = need::peer(version).parent().unwrap().display().to_string();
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

#[codis_bed::test(flavor = "multi_thread")]
#[ignore = "make backups"]
async fn all_types_survive_on_each_version() {
    for version in ["redis-6.2", "redis-7.0", "redis-8", "valkey-9"] {
        all_types_survive(version).await;
    }
}

#[codis_bed::test(flavor = "multi_thread")]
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
