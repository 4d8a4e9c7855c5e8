//! The choice of a promotion policy.

use codis_sentinel_proto::rules::policy::Evidence::{Link, Offsets, Surplus};
use codis_sentinel_proto::rules::policy::Policy::{self, InSyncSet, MeasuredLag, Stock};

#[test]
fn a_set_that_exists_or_is_wanted_decides_the_policy() {
    for (waits, without_set) in [(false, Stock), (true, MeasuredLag)] {
        assert_eq!(Policy::choose(false, false, waits), without_set);
        for (has_set, wants_set) in [(true, false), (false, true), (true, true)] {
            assert_eq!(Policy::choose(has_set, wants_set, waits), InSyncSet);
        }
    }
    let all = [Stock, MeasuredLag, InSyncSet];
    assert_eq!(all.map(Policy::uses_set), [false, false, true]);
    assert_eq!(all.map(Policy::measures_lag), [false, true, true]);
}

#[test]
fn the_state_of_the_master_decides_the_evidence() {
    for (is_down, has_lost_data, evidence) in [
        (false, false, Link),
        (true, false, Offsets),
        (false, true, Surplus),
        (true, true, Surplus),
    ] {
        assert_eq!(Stock.evidence(is_down, has_lost_data), Link);
        assert_eq!(MeasuredLag.evidence(is_down, has_lost_data), evidence);
        assert_eq!(InSyncSet.evidence(is_down, has_lost_data), evidence);
    }
}
