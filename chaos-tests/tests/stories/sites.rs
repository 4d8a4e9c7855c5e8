//! Writes do not wait for a standby site. A switch to it loses nothing, and it can take over.

use codis_bed::operator::{admin, until_writes};
use codis_bed::oracle::Oracle;
use codis_bed::process::Signal;
use codis_bed::product::until;
use codis_bed::sites::{until_standby, with_standby};

#[tokio::test(flavor = "multi_thread")]
async fn a_standby_delays_no_write_and_a_switch_to_it_loses_none() {
    let (product, east) = with_standby(&[1], "").await;
    east[0].process.signal(Signal::STOP);
    product.set("unreplicated").await;
    east[0].process.signal(Signal::CONT);
    until_standby(&product.board, "east", 1).await;

    let oracle = Oracle::start(&product.data_addrs(), 1);
    admin(&product.board, "zone switch east");
    let tally = oracle.stop();
    assert!(tally.failures.is_empty(), "{tally:?}");
    assert_eq!(product.board.order(1).await[0], east[0].addr);
    assert!(east[0].has("unreplicated").await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standby_takes_over_with_all_that_it_has_received() {
    let (mut product, east) = with_standby(&[1], "").await;
    product.set("before").await;
    until("it has the write", async || east[0].has("before").await).await;
    for server in &mut product.groups[0] {
        server.process.kill();
    }
    product.board.finding("zone-lost").await;
    assert_eq!(east[0].info("role").await.unwrap(), "slave");

    admin(&product.board, "zone takeover east --confirm");
    until_writes(product.data(), "after").await;
    assert!(east[0].has("before").await && east[0].has("after").await);
}
