//! `--wait` at a terminal.

use codis_bed::plain::Server;
use codis_bed::product::Bed;

use crate::terminal::Terminal;

#[codis_bed::test(flavor = "multi_thread")]
async fn keys_bytes_rate_and_time_left_are_shown_whole() {
    let bed = Bed::with_settings("migration_keys_per_second = 100");
    let board = bed.dashboard().await;
    let servers = [Server::start(&[]), Server::start(&[])];
    for (group, server) in (1..).zip(&servers) {
        board.put(&format!("group/create/X/{group}")).await;
        board
            .put(&format!("group/add/X/{group}/{}", server.addr()))
            .await;
    }
    board.give(0..=1023, 1).await;
    // So the copy takes minutes.
    servers[0].run(&["DEBUG", "POPULATE", "20000"]);
    let command = "--slot-action --create-range --beg=0 --end=1023 --gid=2 --wait";
    let mut terminal = Terminal::run(&board, command);
    for part in ["MiB) copied, about ", "MiB) left, ", " keys/s, ", " s left"] {
        terminal.prints(part);
    }
    board.put("slots/action/disabled/X/1").await;
    terminal.prints("[PAUSED] ");
}
