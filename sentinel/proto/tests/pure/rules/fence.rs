//! Orders, and the servers that a leader names.

use codis_core::epoch::Epoch;
use codis_core::in_sync::InSyncSet;
use codis_core::orders::Promise;
use codis_sentinel_proto::rules::Condition::*;
use codis_sentinel_proto::rules::epochs::Voter;
use codis_sentinel_proto::rules::fence::*;

use super::check;
use super::sets::{Change, MASTER, PROMOTED, REPLICA, changed, first_set};

const LOSSES: [Change; 4] = [
    |it| it.run_id = "restarted",
    |it| (it.history, it.history_before) = ("foreign", ""),
    |it| it.is_emptied = true,
    |it| it.has_skipped = true,
];

const fn at(epoch: u64) -> Promise {
    Promise::Epoch(Epoch(epoch))
}

#[test]
fn a_promise_covers_the_configuration_and_binding_votes_but_no_withdrawn_vote() {
    let voter = |config, binding, is_abstaining| Voter {
        config: Epoch(config),
        voted: Epoch(9),
        binding: Epoch(binding),
        is_abstaining,
    };
    assert_eq!(promise(voter(5, 4, false)), at(5));
    assert_eq!(promise(voter(5, 6, false)), at(6));
    assert_eq!(promise(voter(5, 5, true)), Promise::Unknown);
}

#[test]
fn an_order_needs_a_mark_and_a_majority_without_a_later_promise() {
    let order = |is_marked, other, voters| may_order(is_marked, Epoch(5), [at(5), other], voters);
    for agreeing in [at(4), at(5)] {
        check(order(true, agreeing, 3), &[]);
        check(order(false, agreeing, 3), &[Marked]);
        check(order(true, agreeing, 4), &[Promised]);
    }
    check(order(true, at(6), 3), &[Promised]);
    check(order(false, Promise::Unknown, 3), &[Marked, Promised]);
}

#[test]
fn a_server_is_named_only_by_a_report_after_its_orders_were_closed() {
    check(may_name(true, true), &[]);
    check(may_name(false, true), &[OrdersClosed]);
    check(may_name(true, false), &[LaterReport]);
}

#[test]
fn a_replica_stays_only_if_it_follows_the_master() {
    let parent = first_set();
    for replica in [REPLICA, changed(MASTER, |it| it.is_master = false)] {
        check(is_in_place(Some(&parent), replica, true), &[]);
        check(is_in_place(Some(&parent), replica, false), &[InPlace]);
    }
}

#[test]
fn only_the_previous_master_stays_with_the_master_role() {
    let parent = first_set();
    check(is_in_place(Some(&parent), MASTER, false), &[]);
    check(is_in_place(None::<&InSyncSet>, MASTER, false), &[InPlace]);
    check(is_in_place(Some(&parent), PROMOTED, true), &[InPlace]);
    for loss in LOSSES {
        let previous = changed(MASTER, loss);
        check(is_in_place(Some(&parent), previous, false), &[InPlace]);
    }
}

#[test]
fn a_demoted_master_is_intact_with_its_process_and_its_stream() {
    let (set, demoted) = (first_set(), changed(MASTER, |it| it.is_master = false));
    let continued: Change = |it| (it.history, it.history_before) = ("next", "stream");
    check(is_intact(&set, demoted), &[]);
    check(is_intact(&set, changed(demoted, continued)), &[]);
    let loads: Change = |it| it.is_loading = true;
    for loss in LOSSES.into_iter().chain([loads]) {
        check(is_intact(&set, changed(demoted, loss)), &[MasterIntact]);
    }
}

#[test]
fn a_reopened_master_continues_the_stream_that_was_intact() {
    let renamed: Change = |it| (it.history, it.history_before) = ("third", "next");
    let (set, master) = (first_set(), changed(MASTER, renamed));
    check(is_reopened(&set, "next", master), &[]);
    check(is_reopened(&set, "stream", master), &[MasterIntact]);
    for loss in LOSSES {
        let master = changed(master, loss);
        check(is_reopened(&set, "next", master), &[MasterIntact]);
    }
}

#[test]
fn a_demoted_master_stays_only_intact_and_behind_its_successor() {
    let (set, demoted) = (first_set(), changed(MASTER, |it| it.is_master = false));
    assert!(may_keep_previous(&set, MASTER, false));
    assert!(may_keep_previous(&set, demoted, true));
    assert!(!may_keep_previous(&set, demoted, false));
    for loss in LOSSES {
        assert!(!may_keep_previous(&set, changed(demoted, loss), true));
    }
}
