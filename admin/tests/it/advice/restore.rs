//! Advice about restoring a dump while a dashboard runs, and about an interrupted restore.

use codis_bed::product::{Bed, Dashboard, Redis, until};
use serde_json::json;

use super::operator::{commands, flag_after, refused, run};

const RESTORE: &str = "codis-admin --config-restore";

/// Writes a dump in which `server` is the only server of `group`, which owns slot 0. Returns the
/// arguments that follow [`RESTORE`].
fn dump(bed: &Bed, group: u32, server: &Redis) -> String {
    let dump = json!({
        "slots": [{ "id": 0, "group_id": group }],
        "group": [{ "id": group, "servers": [{ "server": server.addr }] }],
        "sentinel": { "servers": [] },
    });
    let (file, store) = (bed.path(&format!("dump-{group}")), bed.path("store"));
    std::fs::write(&file, dump.to_string()).unwrap();
    let (file, store) = (file.display(), store.display());
    format!("{file} --filesystem={store} --product=demo")
}

async fn assert_restored(board: &Dashboard, group: u32, server: &Redis) {
    assert_eq!(board.order(group).await, [server.addr.as_str()]);
    assert_eq!(board.stats().await.slots[0].group_id, group);
    board.give(1..=1, group).await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_restore_succeeds_after_the_advised_shutdown() {
    let bed = Bed::new();
    let (mut board, server) = (bed.dashboard().await, bed.redis().await);
    let restore = format!("{RESTORE} {} --confirm", dump(&bed, 1, &server));
    let message = refused(&board, &restore, "would not read the restored records");
    run(&board, commands(&message, "codis-admin --")[0], &[]);
    assert!(board.process.ended().await.success());
    run(&board, &restore, &[]);
    assert_restored(&bed.dashboard().await, 1, &server).await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_running_dashboard_serves_a_forced_restore() {
    let bed = Bed::new();
    let (board, server) = (bed.dashboard().await, bed.redis().await);
    let restore = format!("{RESTORE} {} --confirm", dump(&bed, 1, &server));
    let message = refused(&board, &restore, "would not read the restored records");
    let force = flag_after(&message, "or add ");
    run(&board, &format!("{restore} {force}"), &[]);
    let reload = flag_after(&message, "and run ");
    run(&board, &format!("codis-admin {reload}"), &[]);
    assert_restored(&board, 1, &server).await;
}

/// Leaves half of a dump in the store, and returns a dashboard that waits for the rest.
async fn interrupt(bed: &Bed, arguments: &str) -> Dashboard {
    let mut board = bed.dashboard().await;
    board.process.stop();
    // A directory in its place keeps the record of the sentinels from being written.
    let obstacle = bed.path("store/data/codis3/demo/sentinel");
    std::fs::create_dir_all(obstacle.join("obstacle")).unwrap();
    let restore = format!("{RESTORE} {arguments} --confirm");
    refused(&board, &restore, "run the same command again");
    std::fs::remove_dir_all(obstacle).unwrap();
    let board = bed.dashboard_offline("127.0.0.1", board.port, &[]);
    until("the dashboard waits for the restore", async || {
        board.process.log().contains(RESTORE)
    })
    .await;
    board
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_dashboard_leads_after_the_restore_that_its_log_advises() {
    let bed = Bed::new();
    let server = bed.redis().await;
    let arguments = dump(&bed, 1, &server);
    let board = interrupt(&bed, &arguments).await;
    let log = board.process.log();
    let command = commands(&log, RESTORE)[0];
    let confirm = flag_after(&log, "with the same file and ");
    run(&board, &format!("{command} {arguments} {confirm}"), &[]);
    board.online().await;
    assert_restored(&board, 1, &server).await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn force_replaces_an_interrupted_restore_of_another_dump() {
    let bed = Bed::new();
    let server = bed.redis().await;
    let board = interrupt(&bed, &dump(&bed, 1, &server)).await;
    let restore = format!("{RESTORE} {} --confirm", dump(&bed, 2, &server));
    let message = refused(&board, &restore, "part of another dump");
    let force = flag_after(&message, "or add ");
    run(&board, &format!("{restore} {force}"), &[]);
    board.online().await;
    assert_restored(&board, 2, &server).await;
    assert_eq!(board.stats().await.group.models.len(), 1);
}
