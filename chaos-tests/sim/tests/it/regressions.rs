//! Seeds that found a bug in the machines. Each failed before its bug was fixed. A change to what a
//! plan draws makes them ineffective, so new seeds must be found with such a change.

use codis_sim::profile::Profile;

use crate::runs::holds;

/// A late reply about the old address was counted against the new one, so a sentinel reported
/// O_DOWN without its peers.
#[test]
fn seed_8_an_answer_about_the_address_before_the_switch() {
    holds(8, Profile::Partition);
}

/// A peer that wanted votes for an ordered failover was counted as one that saw the master down.
#[test]
fn seed_171_a_vote_asked_for_is_no_opinion() {
    holds(171, Profile::Operator);
}

/// REMOVE and MONITOR attached the epoch of an election to an address that was never elected.
#[test]
fn seed_77_an_elected_epoch_for_an_address_of_the_operator() {
    holds(77, Profile::Operator);
    holds(95, Profile::Operator);
}

/// A sentinel that had just started took the replica under promotion for the deposed master that
/// it had been, and made it follow the dead one.
#[test]
fn seed_356_a_promotion_undone_by_a_sentinel_that_was_not_asked() {
    assert_eq!(holds(356, Profile::Crash).stats.demoted, 0);
}

/// The same by a sentinel back from a partition, on hellos that were older than the promotion.
#[test]
fn seed_28_a_promotion_undone_on_stale_hellos() {
    assert_eq!(holds(28, Profile::Partition).stats.demoted, 0);
    assert_eq!(holds(1077, Profile::Partition).stats.demoted, 0);
}

/// A master restarted without its data, its replicas synced from it, and it died before it had
/// reported that no server has more data. All replicas were then refused forever.
#[test]
fn seed_254_no_way_out_of_data_that_is_lost() {
    holds(254, Profile::Restart);
}

/// A replica restarted, unnoticed by a sentinel, and was then promoted. The sentinel reported it as
/// having lost writes that another server had accepted in vain.
#[test]
fn seed_102_a_restart_from_before_the_promotion() {
    holds(102, Profile::Lossy);
}

/// After a partition, a write probe that had just been sent counted as hung, because PING was
/// answered first. The master was marked down just as it became reachable.
#[test]
fn seed_126_a_write_that_had_no_time_to_be_answered() {
    holds(126, Profile::Sick);
    holds(48, Profile::Sick);
}

/// Only one sentinel knew the replica that had more data than the restarted master, so it alone
/// considered the master down, forever.
#[test]
fn seed_724_a_verdict_that_nobody_shares() {
    holds(724, Profile::Forget);
    holds(455, Profile::Operator);
}

/// A proxy released a lease and acquired it again. The release arrived last, and the sentinel voted
/// while the proxy wrote.
#[test]
fn seed_13785_a_lease_given_back_by_a_message_that_was_overtaken() {
    holds(13785, Profile::Lease);
}

/// After a forced failover, the new master died before the old one had synced with it. The old one
/// was refused, although no other server had the last writes.
#[test]
fn seed_245_a_former_master_that_has_the_most() {
    holds(245, Profile::Acked);
    holds(588, Profile::Acked);
    holds(2427, Profile::Acked);
}

/// A master restarted with all its data and then deleted keys. A replica that was cut off had more
/// keys from then on, and replaced it.
#[test]
fn seed_298_a_stale_replica_with_more_keys_than_the_restarted_master() {
    holds(298, Profile::Behind);
    holds(695, Profile::Power);
}

/// A master that only proxies reached took writes for down-after, and their loss was not reported.
#[test]
fn seed_33_a_loss_that_only_the_return_of_the_old_master_reveals() {
    assert_eq!(holds(33, Profile::Fence).stats.large_losses, 1);
}
