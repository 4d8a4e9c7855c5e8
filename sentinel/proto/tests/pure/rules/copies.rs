//! Checks the comparison of two copies against the truth, in all small histories.

mod histories;

use std::collections::{BTreeMap, BTreeSet};
use std::mem::discriminant;
use std::time::Duration;

use codis_core::copies::{Doubt, Hint, Hold, Order, Proof, Reason};
use codis_core::identity::{Checkpoint, Reached, ServerId};
use codis_sentinel_proto::rules::copies::*;
use codis_sentinel_proto::rules::files::Files;

use self::histories::{Case, Event, Fate, Offered, STEP, explore};

const ALL: Offered = Offered {
    checkpoints: true,
    marks: true,
};

fn order_of(case: Case<'_>) -> Order {
    let (master, copy) = (case.restarted(), case.other());
    match (compare(&master, &copy), case.is_standby) {
        (order, true) => order,
        (order, false) => for_promotion(&master, &copy, order),
    }
}

/// Returns the first case for which `is_wrong` holds.
fn find(offered: Offered, is_wrong: fn(Case<'_>) -> bool) -> Option<String> {
    let mut first = None;
    explore(offered, &mut |case| {
        if first.is_none() && is_wrong(case) {
            first = Some(format!("{:?} in {case:?}", order_of(case)));
        }
    });
    first
}

#[test]
fn a_proof_is_never_wrong_and_two_copies_are_never_both_newer() {
    // The kinds of reasons that have decided, each with whether it was ever wrong.
    let mut kinds = Vec::<(Reason, bool)>::new();
    explore(ALL, &mut |case| {
        let (master, copy, order) = (&case.master.disk, &case.copy.disk, order_of(case));
        let (reason, is_right) = match order {
            Order::Newer(reason) => (reason, copy.has_all_of(master)),
            Order::NotNewer(reason) => (reason, master.has_all_of(copy)),
            Order::Unknown(_) => return,
        };
        let is_proof = matches!(reason, Reason::Proof(_));
        assert!(is_right || !is_proof, "{order:?} in {case:?}");
        match kinds.iter_mut().find(|it| is_same_kind(it.0, reason)) {
            Some((_, is_wrong)) => *is_wrong |= !is_right,
            None => kinds.push((reason, !is_right)),
        }
        // Beside an empty master, any data is better than none.
        let can_swap = case.copy.fate != Fate::KeepsRunning && master.keys().min(copy.keys()) > 0;
        // A sentinel follows only the checkpoints of the master.
        let is_even = case.restarted().files == case.swapped().other().files;
        if can_swap && is_even && order.is_newer() && !is_proof {
            let swapped = order_of(case.swapped());
            let is_both = swapped.is_newer() && !swapped.is_proven_newer();
            assert!(!is_both, "{order:?} and {swapped:?} in {case:?}");
        }
    });
    // So the assertion above fails if any of the weaker kinds is treated as a proof.
    let name = |reason| format!("{reason:?}").replace(|it: char| !it.is_alphabetic(), "");
    let kinds = BTreeMap::from_iter(kinds.into_iter().map(|it| (name(it.0), it.1)));
    let named = |is_wrong| {
        let names = kinds.iter().filter(|it| *it.1 == is_wrong);
        BTreeSet::from_iter(names.map(|it| it.0.as_str()))
    };
    let hints = "HintFileTimes HintKeys HintSyncedMaster HintWholeFiles Tails";
    assert_eq!(named(true), hints.split(' ').collect());
    let proofs = "ProofCheckpoint ProofOffsets ProofRunningMember ProofSeal";
    assert_eq!(named(false), proofs.split(' ').collect());
}

fn is_same_kind(one: Reason, other: Reason) -> bool {
    match (one, other) {
        (Reason::Proof(one), Reason::Proof(other)) => discriminant(&one) == discriminant(&other),
        (Reason::Hint(one), Reason::Hint(other)) => discriminant(&one) == discriminant(&other),
        _ => discriminant(&one) == discriminant(&other),
    }
}

/// The master has an old disk, a whole copy has later writes, and that does not count as newer.
fn old_disk_wins(case: Case<'_>) -> bool {
    let is_old = matches!(case.master.fate, Fate::GetsOldDisk | Fate::GetsOldFiles);
    let whole = [Fate::KeepsRunning, Fate::StopsCleanly, Fate::Restarts];
    is_old
        && whole.contains(&case.copy.fate)
        && !case.history.is_forked
        && case.copy.disk.is_marked_beyond(&case.master.disk)
        && !order_of(case).is_newer()
}

#[test]
fn an_old_disk_never_wins_over_a_whole_copy() {
    assert_eq!(find(ALL, old_disk_wins), None);
}

#[test]
fn it_does_without_checkpoints() {
    let checkpoints = false;
    assert!(find(Offered { checkpoints, ..ALL }, old_disk_wins).is_some());
}

/// The master has each write, and seems to have lost some, or an older copy counts as newer.
fn whole_master_is_blamed(case: Case<'_>) -> bool {
    let is_older = || !case.copy.disk.has_all_of(&case.master.disk);
    let is_cut = || matches!(case.restarted().files, Files::Cut(_));
    // A repeated job can fool the tails.
    let jobs = case.history.events.iter().filter(|it| **it == Event::Job);
    let is_plain = !case.history.is_forked && jobs.count() < 2;
    let is_sure = case.syncs && is_plain && case.master.disk.keys() > 0;
    case.master.fate == Fate::Restarts
        && (is_cut() || (is_sure && order_of(case).is_newer() && is_older()))
}

#[test]
fn a_whole_master_is_never_blamed() {
    assert_eq!(find(ALL, whole_master_is_blamed), None);
}

#[test]
fn it_is_if_no_start_shows_a_rewrite() {
    let marks = false;
    assert!(find(Offered { marks, ..ALL }, whole_master_is_blamed).is_some());
}

#[test]
fn a_standby_holds_a_master_only_if_something_speaks_against_that() {
    let whole = Restarted::default();
    let empty = Restarted {
        is_empty: true,
        ..whole
    };
    let old_disk = Restarted {
        has_old_disk: true,
        ..whole
    };
    let cut = |seconds| Restarted {
        files: Files::Cut(Duration::from_secs(seconds)),
        ..whole
    };
    let (silent, older) = (
        Order::Unknown(Doubt::Silent),
        Order::NotNewer(Reason::Hint(Hint::FileTimes)),
    );
    for (master, order, expected) in [
        (whole, silent, Hold::Doubt),
        (whole, Order::Unknown(Doubt::Lagged), Hold::Doubt),
        (whole, older, Hold::None),
        (whole, Order::Newer(Reason::Tails(1)), Hold::Evidence),
        (whole, Order::Unknown(Doubt::KeptRunning), Hold::Suspicion),
        (cut(0), silent, Hold::Doubt),
        (cut(2), older, Hold::Evidence),
        (old_disk, silent, Hold::Evidence),
        (empty, older, Hold::Evidence),
        (
            empty,
            Order::NotNewer(Reason::Proof(Proof::Seal)),
            Hold::None,
        ),
    ] {
        assert_eq!(hold(&master, order), expected, "{master:?} {order:?}");
    }
}

#[test]
fn the_later_files_of_a_replica_that_has_left_the_set_are_no_sign() {
    for has_left_set in [false, true] {
        let copy = Other {
            has_left_set,
            file_times: Some((STEP * 200, STEP)),
            ..Other::default()
        };
        let order = compare(&Restarted::default(), &copy);
        assert_eq!(order.is_newer(), !has_left_set);
    }
}

#[test]
fn doubt_ends_only_with_a_majority_and_without_an_objection() {
    for (without_evidence, has_objection, awaits_more, voters, expected) in [
        (1, false, false, 3, true),
        (0, false, false, 3, false),
        (1, true, false, 3, false),
        (1, false, true, 3, false),
        (1, false, false, 5, false),
        (0, false, false, 1, true),
    ] {
        let answers = Answers {
            without_evidence,
            has_objection,
            awaits_more,
        };
        assert_eq!(may_act_in_doubt(answers, voters), expected, "{answers:?}");
    }
}

#[test]
fn a_master_that_has_synced_never_outranks_a_sign_of_an_old_disk() {
    let synced = Restarted {
        was_synced: true,
        ..Restarted::default()
    };
    let fuller = Other {
        was_current: true,
        past: Past::InSync,
        stream: Stream::Earlier,
        has_keys: true,
        extra_keys: Some((2, 1)),
        ..Other::default()
    };
    let expected = Order::NotNewer(Reason::Hint(Hint::SyncedMaster));
    assert_eq!(compare(&synced, &fuller), expected);
    let changes: [fn(&mut Restarted, &mut Other); 6] = [
        |master, _| master.has_old_disk = true,
        |master, _| master.is_empty = true,
        |master, _| master.files = Files::Cut(STEP),
        |_, copy| copy.file_times = Some((STEP * 3, STEP)),
        |_, copy| copy.lead = Some(1),
        |_, copy| copy.is_running_member = true,
    ];
    for change in changes {
        let (mut master, mut copy) = (synced, fuller);
        change(&mut master, &mut copy);
        assert!(compare(&master, &copy).is_newer(), "{master:?} {copy:?}");
    }
}

#[test]
fn a_member_with_much_later_checkpoints_of_an_earlier_master_outranks_a_synced_one() {
    let (master, number) = (ServerId(9), 5000);
    let restarted = Restarted {
        was_synced: true,
        reached: Some(Reached::default().then(Checkpoint { master, number })),
        ..Restarted::default()
    };
    for (number, is_newer) in [(7000, false), (13_000, true)] {
        let member = Other {
            was_member: true,
            has_keys: true,
            has_same_keys: true,
            checkpoint: Some((Checkpoint { master, number }, false)),
            ..Other::default()
        };
        assert_eq!(compare(&restarted, &member).is_newer(), is_newer);
    }
}
