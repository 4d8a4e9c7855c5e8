//! A follower beside clock steps, a second product, a lost group and lost files.

use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use codis_bed::operator::{run, until_absent};
use codis_bed::plain::{Server, Text as _};
use codis_bed::product::{Dashboard, until};
use serde_json::Value;

use super::clock::Clock;
use super::{Target, admin, at, now_ms, product_of, say, server, until_stale};
use crate::tool::{refusal, stderr, stdout};

/// Runs the command of a refusal that has this place among its commands.
fn follow_advice(board: &Dashboard, refusal: &str, place: usize) -> String {
    let mut commands = refusal.lines().filter_map(|it| it.strip_prefix("  "));
    stdout(&run(
        board,
        commands.nth(place).unwrap_or_else(|| panic!("{refusal}")),
        &[],
    ))
}

/// Returns what a command has printed before it exited with 1.
pub(super) fn unwell(output: &Output) -> String {
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    String::from_utf8_lossy(&output.stdout).into_owned() + &stderr(output)
}

pub(super) fn newest(target: &Target, board: &Dashboard) -> (PathBuf, Value) {
    let listed = target.run(board, "list --output=json").stdout;
    let last = serde_json::from_slice::<Vec<Value>>(&listed)
        .unwrap()
        .pop()
        .unwrap();
    (
        Path::new(&target.name).join(last["id"].as_str().unwrap()),
        last,
    )
}

#[codis_bed::test(flavor = "multi_thread")]
async fn writes_after_clock_steps_are_saved_and_a_repeated_time_needs_a_choice() {
    let master = server();
    let mut product = product_of(&[&master]).await;
    let clock = Clock::of(&mut product).await;
    let (board, target) = (&product.board, Target::folder(&product));
    say(&master, "SET k first");
    let mut follower = target.spawn(board, "follow");
    for _ in 0..2 {
        target.until_saved(board).await;
    }
    let first = target.spans(board);
    clock.set(3600);
    until("the step is listed", async || {
        stdout(&target.run(board, "list")).contains("step of +3600 s")
    })
    .await;
    say(&master, "SET k second");
    // The clock keeps returning to the start, until some time has cuts twice.
    let (began, mut repeated) = (now_ms(), None);
    until("a time is repeated", async || {
        clock.set((first[0].0 - began) / 1000 - 2 - (now_ms() - began) / 15_000 * 15);
        tokio::time::sleep(std::time::Duration::from_millis(300)).await;
        let spans = target.spans(board);
        let mut pairs = spans[first.len()..]
            .iter()
            .flat_map(|new| first.iter().map(move |old| (old, new)));
        repeated = pairs.find_map(|(old, new)| (old.0.max(new.0)..=old.1.min(new.1)).next());
        repeated.is_some()
    })
    .await;
    let time = repeated.unwrap();
    say(&master, "SET k last");
    follower.stop();
    assert!(follower.status().unwrap().success());

    let refused = refusal(&target.run(board, &format!("restore {} --confirm", at(time))));
    for (place, value) in ["first", "second"].into_iter().enumerate() {
        follow_advice(board, &refused, place);
        assert_eq!(say(&master, "GET k"), value);
    }
    target.json(board, "restore --confirm");
    assert_eq!(say(&master, "GET k"), "last");
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_live_target_is_not_adopted_and_a_lost_site_is_not_hidden_by_its_successor() {
    let (old, new) = (server(), server());
    let (lost, next) = (product_of(&[&old]).await, product_of(&[&new]).await);
    let (target, board) = (Target::folder(&lost), &next.board);
    let mut follower = target.spawn(&lost.board, "follow");
    target.until_saved(board).await;
    assert!(refusal(&target.run(board, "create --adopt")).contains("add --force"));
    say(&old, "MSET a 1 b 2");
    follower.stop();

    say(&new, "MSET c 3 d 4");
    target.json(board, "create --adopt");
    let listed = target.json(board, "list");
    assert_ne!(listed[0]["owner"], listed[1]["owner"]);
    let refused = refusal(&target.run(board, "restore --confirm"));
    assert!(refused.contains("of another product"), "{refused}");
    follow_advice(board, &refused, 0);
    assert_eq!(say(&new, "MGET a b c"), "1 2 3");
    assert!(admin(board, "audit").contains("backup restore finished"));
    target.json(board, "create");
    assert_eq!(target.json(board, "restore")["present"], 4);

    // The first product returns, and takes its target back.
    assert!(refusal(&target.run(&lost.board, "restore")).contains("several clusters"));
    target.json(&lost.board, "create --adopt --force");
    let warning = stderr(&target.run(&lost.board, "prune --keep 1 --confirm"));
    run(
        board,
        warning
            .split_once("run: ")
            .unwrap()
            .1
            .lines()
            .next()
            .unwrap(),
        &[],
    );
    assert_eq!(target.json(&lost.board, "restore")["present"], 2);
}

/// The keys `{B}...` are in slot 817, and `{low}...` are below 512.
#[codis_bed::test(flavor = "multi_thread")]
async fn healthy_groups_are_saved_and_a_lost_one_is_restored_alone() {
    let (healthy, mut lost, spare) = (server(), server(), server());
    let (product, other) = (
        product_of(&[&healthy, &lost]).await,
        product_of(&[&spare]).await,
    );
    let (board, target) = (&product.board, Target::folder(&product));
    say(&healthy, "MSET {low}early 1 {low}deleted 1");
    say(&lost, "MSET {B}lost 1 k moved");
    let mut follower = target.spawn(board, "follow");
    target.until_saved(board).await;
    admin(board, "slots move 861 --to 1 --wait");
    target.until_saved(board).await;
    lost.kill();
    until_stale(board, "are not saved").await;
    say(&healthy, "MSET {low}late 1 k changed");
    assert!(unwell(&target.run(board, "create")).contains("without slots 512-860,862-1023"));
    say(&healthy, "DEL {low}deleted");
    follower.stop();

    let keys = "MGET {low}early {low}late {B}lost k";
    assert!(unwell(&target.run(&other.board, "restore --confirm")).contains("Slots 0-1023 are"));
    assert_eq!(say(&spare, keys), "1 (nil) 1 moved");
    say(&spare, "FLUSHALL");
    assert!(
        unwell(&target.run(&other.board, "restore --mixed --confirm"))
            .contains("Slots 512-860,862-1023 are")
    );
    assert_eq!(say(&spare, keys), "1 1 1 changed");
    say(&healthy, "DEL {low}late");
    assert_eq!(
        target.json(board, "restore --match {low}la* --confirm")["keys"],
        1
    );

    let empty = Server::start_at(lost.port, &super::AT_ONCE);
    follower.restart().unwrap();
    target.until_saved(board).await;
    let refused = refusal(&target.run(board, "restore --slots 512-860,862-1023 --confirm"));
    follow_advice(board, &refused, 0);
    assert_eq!(say(&empty, "KEYS *"), "{B}lost");
    assert_eq!(
        say(&healthy, "MGET {low}deleted {low}late k"),
        "(nil) 1 changed"
    );
    stdout(&target.run(board, "verify"));
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_follower_saves_records_shows_its_reach_and_replaces_a_damaged_backup() {
    let master = server();
    let product = product_of(&[&master]).await;
    let (board, target) = (&product.board, Target::folder(&product));
    let mut follower = target.spawn(board, "follow");
    target.until_saved(board).await;
    say(&master, "SET k streamed");
    admin(board, "server set maxmemory-policy allkeys-lfu");
    until("the records are saved", async || {
        let (folder, listed) = newest(&target, board);
        std::fs::read_to_string(folder.join(listed["records"].as_str().unwrap()))
            .unwrap()
            .contains("allkeys-lfu")
    })
    .await;
    target.until_saved(board).await;
    let (folder, listed) = newest(&target, board);
    let shown = board.status().await.backups.remove(0);
    assert!(
        listed["time_ms"] == shown.oldest_ms && shown.newest_ms > shown.oldest_ms,
        "{shown:?}"
    );

    // The commands of the manual make a file for a stock server.
    let page = include_str!("../../../../docs/reference/backups.md");
    let script = page
        .split_once("```sh\n")
        .unwrap()
        .1
        .split("```")
        .next()
        .unwrap();
    let dir = product.bed.path("stock");
    std::fs::create_dir(&dir).unwrap();
    stdout(
        &Command::new("sh")
            .args(["-c", script])
            .env("BACKUP", &folder)
            .current_dir(&dir)
            .output()
            .unwrap(),
    );
    let stock = Server::start(&["--dir", dir.to_str().unwrap(), "--appendonly", "yes"]);
    until("it has the key", async || {
        stock.run(&["GET", "k"]).text() == "streamed"
    })
    .await;

    std::fs::remove_file(folder.join("segments/00000001-00000001.tar")).unwrap();
    assert!(unwell(&target.run(board, "list")).contains("is damaged or missing"));
    assert_eq!(target.spans(board)[0], (shown.oldest_ms, shown.oldest_ms));
    board.finding("backup-gap").await;
    until_absent(board, "backup-stale").await;
    follower.stop();
    assert_eq!(target.json(board, "restore")["present"], 1);
}

#[codis_bed::test(flavor = "multi_thread")]
#[ignore = "make backups"]
async fn a_long_stream_begins_a_new_backup() {
    let master = server();
    let product = product_of(&[&master]).await;
    let (board, target) = (&product.board, Target::folder(&product));
    let follower = target.spawn(board, "follow");
    target.until_saved(board).await;
    for _ in 0..70 {
        master.run(&["SET", "k", &"v".repeat(1 << 20)]);
    }
    until("a second backup", async || {
        follower.log().matches("; following").count() == 2
    })
    .await;
    assert!(target.json(board, "list")[0]["bytes"].as_u64() < Some(7 << 20));
    assert_eq!(
        stdout(&target.run(board, "verify"))
            .matches("intact, 1 keys")
            .count(),
        2
    );
    assert_eq!(stdout(&target.run(board, "prune --keep 1")), "");
}
