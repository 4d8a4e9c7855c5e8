//! Writes that no restore point covers, slow snapshots, and a target that would not last.

use std::process::Command;
use std::sync::{Mutex, mpsc};

use codis_bed::need;
use codis_bed::plain::Server;
use codis_bed::process::Signal;
use codis_bed::product::until;

use super::following::{newest, unwell};
use super::gateway::Gateway;
use super::{Target, product_of, say, server, until_stale};
use crate::tool::{refusal, stdout};

/// The keys `{B}...` are in slot 817, and `{low}...` are below 512.
#[codis_bed::test(flavor = "multi_thread")]
async fn writes_without_a_dashboard_are_named_and_can_be_restored() {
    let (low, high, new) = (server(), server(), server());
    let (lost, next) = (product_of(&[&low, &high]).await, product_of(&[&new]).await);
    let (target, board) = (Target::folder(&lost), &next.board);
    say(&high, "MSET {B}moved old k old");
    let follower = target.spawn(&lost.board, "follow");
    target.until_saved(board).await;
    lost.board.process.signal(Signal::STOP);
    let segments = newest(&target, board).0.join("segments");
    let until_stored = async |server: &Server, line| {
        // The second segment has begun after this write.
        let count = || std::fs::read_dir(&segments).map_or(0, Iterator::count);
        let before = count();
        say(server, line);
        until("two more segments", async || {
            say(server, "PUBLISH tick tock");
            count() >= before + 2
        })
        .await;
    };
    say(&high, "SET k new");
    until_stored(&low, "MSET {low}a 1 {low}b 2").await;
    let restore = |flags| target.run(board, &format!("restore --confirm {flags}"));
    assert!(unwell(&restore("")).contains("has 2 writes of groups 1, 2 after this time"));
    assert_eq!(say(&new, "MGET {low}a k"), "(nil) old");
    assert!(stdout(&restore("--newer")).contains("not of one instant"));
    assert_eq!(say(&new, "MGET {low}a k {B}moved"), "1 new old");

    // A dashboard that the follower cannot reach migrates a slot.
    say(&low, "SET {B}moved new");
    until_stored(&high, "DEL {B}moved").await;
    drop(follower);
    say(&new, "FLUSHALL");
    assert!(unwell(&restore("--newer")).contains("Slots 817 may have changed their group"));
    assert_eq!(say(&new, "MGET {low}a k {B}moved"), "1 new old");
}

#[codis_bed::test(flavor = "multi_thread")]
async fn an_idle_follower_records_that_its_restore_points_have_ended() {
    let (master, new) = (server(), server());
    say(&master, "CONFIG SET repl-ping-replica-period 3600");
    let (lost, next) = (product_of(&[&master]).await, product_of(&[&new]).await);
    let (target, board) = (Target::folder(&lost), &next.board);
    let _follower = target.spawn(&lost.board, "follow");
    target.until_saved(board).await;
    lost.board.process.signal(Signal::STOP);
    until("a restore warns", async || {
        let text = target.run(board, "restore").stdout;
        String::from_utf8_lossy(&text).contains("If a group was added meanwhile")
    })
    .await;
}

#[codis_bed::test(flavor = "multi_thread")]
#[ignore = "make backups"]
async fn the_upload_of_one_snapshot_delays_no_other_group() {
    let (healthy, mut restarted, new) = (server(), server(), server());
    let (product, next) = (
        product_of(&[&healthy, &restarted]).await,
        product_of(&[&new]).await,
    );
    let (_s3, mut target) = super::s3::start(&product).await;
    let (board, gateway) = (&product.board, Gateway::before(&mut target));
    let mut follower = target.spawn(board, "follow");
    target.until_saved(board).await;
    let (release, released) = mpsc::channel::<()>();
    let released = Mutex::new(released);
    gateway.set(move |head| {
        if head.starts_with("put") && head.contains("/snapshot-") {
            released.lock().unwrap().recv().unwrap_err();
        }
        None
    });
    restarted.kill();
    let restarted = Server::start_at(restarted.port, &super::AT_ONCE);
    until_stale(board, "its snapshot is being stored").await;
    say(&healthy, "SET {low}late 1");
    say(&restarted, "SET {B}late 2");
    until("the other group's write is restored", async || {
        target.run(&next.board, "restore --mixed --confirm");
        say(&new, "GET {low}late") == "1"
    })
    .await;
    unwell(&target.run(&next.board, "restore --mixed --confirm"));
    assert_eq!(say(&new, "MGET {low}late {B}late"), "1 (nil)");

    follower.signal(Signal::TERM);
    drop(release);
    until("it has saved everything", async || {
        follower.status().is_some()
    })
    .await;
    assert!(follower.status().unwrap().success());
    stdout(&target.run(&next.board, "restore --confirm"));
    assert_eq!(say(&new, "MGET {low}late {B}late"), "1 2");
    board
        .finding_with("backup-gap", "A master has restarted")
        .await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_target_in_a_private_temporary_folder_is_refused() {
    need::mounts();
    let master = server();
    let product = product_of(&[&master]).await;
    let target = Target::folder(&product);
    // systemd mounts such a folder for `PrivateTmp`.
    let private = product
        .bed
        .path("systemd-private-1-codis-backup-follower.service-a/tmp");
    std::fs::create_dir_all(&private).unwrap();
    std::fs::create_dir(&target.name).unwrap();
    let plan = target.plan(&product.board, "follow");
    let mut command = Command::new("unshare");
    command.args([
        "--mount",
        "sh",
        "-c",
        "mount --bind \"$0\" \"$1\" && shift && exec \"$@\"",
    ]);
    command
        .arg(private)
        .arg(&target.name)
        .arg(plan.program)
        .args(plan.args);
    assert!(refusal(&command.output().unwrap()).contains("deletes at its stop"));
}
