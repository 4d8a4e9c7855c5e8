//! Many leaders, one after the other.

use codis_coordinator::Shared;
use codis_core::records::{LeaderRecord, Term};
use codis_core::{json, paths};
use rustix::process::Signal;

use super::bed::{Boards, Writer, leads, until_leads};
use codis_bed::product::{Dashboard, PRODUCT, until};

/// How often the lead changes.
const CHANGES: u32 = 30;
/// With so many that try twice a second, one is there soon.
const BOARDS: usize = 5;

async fn last(records: &Shared) -> LeaderRecord {
    let record = records.read(&paths::ha_leader(PRODUCT)).await.unwrap();
    json::decode(&record.unwrap()).unwrap()
}

/// Takes the lead from a dashboard, and returns true if it still runs.
async fn depose(boards: &Boards, records: &Shared, board: &mut Dashboard, how: u32) {
    match how {
        0 => {
            board.process.signal(Signal::TERM);
            assert!(board.process.ended().await.success());
        }
        1 => board.process.kill(),
        _ => return records.delete(&paths::topom(PRODUCT)).await.unwrap(),
    }
    *board = boards.start_at(board.port, &[]);
}

/// The leader repeatedly stops, is killed, or loses its lock while a client writes through any
/// dashboard. Terms only rise, each has one leader, and acknowledged changes are kept.
#[codis_bed::test(flavor = "multi_thread")]
async fn many_leaders_follow_each_other() {
    let boards = Boards::on_directory();
    let mut all: Vec<Dashboard> = (0..BOARDS).map(|_| boards.start()).collect();
    let records = boards.records().await;
    until("somebody leads", async || {
        let record = records.read(&paths::ha_leader(PRODUCT)).await;
        record.unwrap().is_some()
    })
    .await;
    let mut writer = Writer::new();
    let mut leaders: Vec<LeaderRecord> = Vec::new();
    for round in 0..CHANGES {
        let leader = last(&records).await;
        let before = leaders.last().map_or(Term(0), |record| record.term);
        assert!(leader.term > before, "{} after {before}", leader.term);
        let is_it = |board: &Dashboard| board.addr == leader.admin_addr;
        let at = all.iter().position(is_it).unwrap();
        writer.until_acknowledged(&all[at]).await;
        depose(&boards, &records, &mut all[at], round % 3).await;
        until("another term begins", async || {
            last(&records).await.term > leader.term
        })
        .await;
        leaders.push(leader);
    }
    let end = last(&records).await;
    let is_it = |board: &Dashboard| board.addr == end.admin_addr;
    let at = all.iter().position(is_it).unwrap();
    until_leads(&all[at]).await;
    let mut leading = 0;
    for board in &all {
        until("it answers for all", async || writer.write(board).await).await;
        writer.check(board).await;
        leading += u32::from(leads(board).await);
    }
    assert_eq!(leading, 1);
    assert!(writer.acknowledged.len() >= CHANGES as usize + BOARDS);
    let mut led: Vec<_> = leaders.iter().map(|record| &record.admin_addr).collect();
    led.sort_unstable();
    led.dedup();
    assert!(led.len() > 1, "all of them were the same one");
}
