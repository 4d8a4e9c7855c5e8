//! Seeds that found a bug in the machines. Each failed before its bug was fixed. A change to what a
//! plan draws makes them ineffective, so new seeds must be found with such a change.

use codis_sim::profile::Profile;

use crate::runs::holds;

/// A proxy acknowledged a new master twice but kept reporting the old one. The dashboard stopped
/// filling it, so it used a replica forever.
#[test]
fn seed_525_a_proxy_that_keeps_a_master_of_an_epoch_that_is_over() {
    holds(525, Profile::Lie);
}

/// The same before it had reported any epoch, so it was mistaken for a Codis 3.2 proxy.
#[test]
fn seed_30037_a_proxy_that_lies_before_it_has_shown_an_epoch() {
    holds(30037, Profile::Lie);
}

/// A master whose reply was late counted as dead, while a proxy without the lock wrote to it.
#[test]
fn seed_6242_a_master_that_answers_others_and_not_the_dashboard() {
    holds(6242, Profile::Late);
}

/// The order of a sync action reached a replica after its promotion, and undid its writes.
#[test]
fn seed_4967_a_sync_action_that_a_promotion_overtakes() {
    holds(4967, Profile::Suspend);
}
