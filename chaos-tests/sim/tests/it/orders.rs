//! Orders that arrive arbitrarily late, and programs that lack the order fence.

use codis_sim::check::Rule;
use codis_sim::profile::Profile;
use codis_sim::sabotage::Sabotage;

use crate::runs;

#[test]
fn late_orders_lose_no_write_and_the_group_becomes_redundant() {
    let stats = runs::hold(Profile::Orders, 16);
    assert!(stats.delayed >= 8 && stats.overtaken >= 4, "{stats:?}");
    assert_eq!(stats.tainted, 0);
}

#[test]
fn a_recorded_master_that_crashes_yields_to_the_previous_set() {
    runs::reaches(3976, Profile::Orders, "was in sync and has kept running");
}

#[test]
fn a_paused_leader_publishes_no_loss_after_the_master_has_returned() {
    runs::reaches(6182, Profile::Orders, "+master-resumes master demo-1");
}

#[test]
fn failovers_work_beside_sentinels_and_servers_without_the_fence() {
    assert!(runs::hold(Profile::Unfenced, 8).failovers >= 8);
}

#[test]
fn a_late_order_loses_a_write_without_the_fence_or_its_kills() {
    let losses = [Rule::InSync, Rule::LastCopy, Rule::LostWrite];
    for sabotage in [Sabotage::UnfencedOrders, Sabotage::NoKills] {
        runs::caught(sabotage, Profile::Orders, &losses, 100);
    }
}
