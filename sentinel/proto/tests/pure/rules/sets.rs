//! Members, sets and promotions.

use codis_core::addr::Addr;
use codis_core::in_sync::{InSyncSet, Member};
use codis_sentinel_proto::rules::Condition::*;
use codis_sentinel_proto::rules::policy::Policy;
use codis_sentinel_proto::rules::sets::*;

use super::check;

type Server = Report<&'static str>;
pub(super) type Change = fn(&mut Server);

pub(super) const REPLICA: Server = Report {
    run_id: "replica",
    history: "stream",
    history_before: "",
    offset: 10,
    is_master: false,
    is_linked: true,
    is_loading: false,
    has_skipped: false,
    is_emptied: false,
};
pub(super) const MASTER: Server = Report {
    run_id: "master",
    is_master: true,
    is_linked: false,
    ..REPLICA
};
pub(super) const PROMOTED: Server = Report {
    run_id: "replica",
    history: "next",
    history_before: "stream",
    ..MASTER
};

pub(super) fn changed(mut server: Server, change: Change) -> Server {
    change(&mut server);
    server
}

fn set(master: &str, history: &str, member: &str) -> InSyncSet {
    InSyncSet {
        min: 0,
        master: master.into(),
        history: history.into(),
        members: vec![Member {
            run_id: member.into(),
            addr: Addr::new(member, 1),
        }],
    }
}

pub(super) fn first_set() -> InSyncSet {
    set("master", "stream", "replica")
}

fn after_switchover() -> InSyncSet {
    set("replica", "next", "master")
}

#[test]
fn a_member_is_the_named_process_with_the_whole_stream() {
    let judge = |change| is_member(&first_set(), None, changed(REPLICA, change));
    check(judge(|_| {}), &[]);
    check(judge(|it| *it = PROMOTED), &[]);
    check(judge(|it| it.run_id = "other"), &[MemberProcess]);
    check(judge(|it| it.history = "other"), &[MemberStream]);
    check(judge(|it| it.has_skipped = true), &[MemberIntact]);
    check(judge(|it| it.is_emptied = true), &[MemberIntact]);
}

#[test]
fn a_server_without_replication_ids_is_not_emptied_and_has_no_successor() {
    let old = changed(REPLICA, |it| (it.history, it.is_emptied) = ("", true));
    check(has_stream("", old), &[]);
    assert!(!has_succeeded(MASTER, old));
}

#[test]
fn a_successor_continues_the_masters_stream() {
    assert!(has_succeeded(PROMOTED, MASTER));
    assert!(!has_succeeded(MASTER, PROMOTED));
    assert!(!has_succeeded(REPLICA, MASTER));
}

#[test]
fn a_set_continues_one_with_the_same_process_and_stream() {
    assert!(continues(&set("master", "stream", "other"), &first_set()));
    assert!(!continues(&set("other", "stream", "replica"), &first_set()));
    assert!(!continues(&set("master", "other", "replica"), &first_set()));
}

#[test]
fn the_parent_lasts_while_the_previous_master_is_a_member() {
    let (first, second) = (&first_set(), &after_switchover());
    let without = &set("replica", "next", "other");
    assert_eq!(next_parent(second, first, None), Some(first));
    assert_eq!(next_parent(second, second, Some(first)), Some(first));
    assert_eq!(next_parent(second, second, None), None);
    assert_eq!(next_parent(without, first, None), None);
    assert_eq!(next_parent(without, second, Some(first)), None);
    let back = &set("master", "third", "replica");
    assert_eq!(next_parent(back, second, Some(first)), Some(second));
}

#[test]
fn only_the_previous_master_may_have_the_parents_stream() {
    let (parent, set) = (Some(&first_set()), &after_switchover());
    let judge = |change| is_member(set, parent, changed(MASTER, change));
    check(judge(|_| {}), &[]);
    check(judge(|it| it.history = "other"), &[MemberStream]);
    check(judge(|it| *it = REPLICA), &[MemberProcess, MemberStream]);
    check(is_member(set, None, MASTER), &[MemberStream]);
    assert!(may_have_writes(set, parent, "master", Some(MASTER)));
}

#[test]
fn a_member_may_have_the_writes_until_a_report_disproves_it() {
    let set = &first_set();
    let may_have = |change| may_have_writes(set, None, "replica", Some(changed(REPLICA, change)));
    assert!(may_have_writes(set, None, "replica", None));
    assert!(may_have(|_| {}));
    assert!(!may_have(|it| it.history = "other"));
    assert!(may_have(|it| (it.history, it.is_loading) = ("other", true)));
    assert!(!may_have(|it| (it.run_id, it.is_loading) = ("other", true)));
}

#[test]
fn a_master_changes_with_its_process_or_its_own_stream() {
    let rows: [(Change, bool, bool); 5] = [
        (|_| {}, false, true),
        (|it| it.run_id = "other", true, false),
        (|it| it.history = "other", true, false),
        (|it| it.is_master = false, false, false),
        (
            |it| (it.is_master, it.history) = (false, "next"),
            false,
            false,
        ),
    ];
    for (change, has_changed, is_kept) in rows {
        let (set, master) = (&first_set(), changed(MASTER, change));
        assert_eq!(has_master_changed(set, master), has_changed, "{master:?}");
        assert_eq!(may_keep_master(set, master), is_kept, "{master:?}");
    }
}

#[test]
fn a_changed_master_yields_to_a_holder() {
    check(may_replace_set(true, true), &[MasterYields]);
    check(may_replace_set(true, false), &[]);
    check(may_replace_set(false, true), &[]);
    check(may_replace_set(false, false), &[]);
}

#[test]
fn a_replica_has_caught_up_at_the_probed_offset_of_the_masters_stream() {
    let master = changed(MASTER, |it| it.offset = 20);
    let judge = |change| has_caught_up(changed(REPLICA, change), master, 10);
    check(judge(|_| {}), &[]);
    check(judge(|it| it.offset = 11), &[]);
    check(judge(|it| it.offset = 9), &[CaughtUp]);
    check(judge(|it| it.is_master = true), &[CaughtUp]);
    check(judge(|it| it.is_linked = false), &[CaughtUp]);
    check(judge(|it| it.is_loading = true), &[CaughtUp]);
    check(judge(|it| it.history = "other"), &[CaughtUp]);
}

#[test]
fn a_replica_outside_the_set_is_promoted_only_without_a_holder() {
    for (consent, outside) in [
        (Consent::None, &[MembersOnly][..]),
        (Consent::LastResort { has_holder: true }, &[MembersOnly]),
        (Consent::LastResort { has_holder: false }, &[]),
    ] {
        check(may_promote(Policy::InSyncSet, false, consent), outside);
        check(may_promote(Policy::InSyncSet, true, consent), &[]);
        check(may_promote(Policy::MeasuredLag, false, consent), &[]);
        check(may_promote(Policy::Stock, false, consent), &[]);
    }
}

#[test]
fn an_operator_forces_a_loss_only_while_the_master_is_down() {
    assert!(may_force(true, true));
    assert!(!may_force(true, false));
    assert!(!may_force(false, true));
    assert!(!may_force(false, false));
}

#[test]
fn the_chosen_replica_keeps_the_stream_of_the_set_or_of_a_member() {
    let judge = |change| is_still_member(&first_set(), ["one", "two"], changed(PROMOTED, change));
    check(judge(|_| {}), &[]);
    check(judge(|it| it.history_before = "two"), &[]);
    check(judge(|it| it.history_before = "other"), &[MemberStream]);
    check(judge(|it| it.run_id = "other"), &[MemberProcess]);
    check(judge(|it| it.is_emptied = true), &[MemberIntact]);
}

#[test]
fn a_promotion_proceeds_with_a_member_or_a_reported_loss() {
    check(may_proceed(true, true), &[]);
    check(may_proceed(true, false), &[]);
    check(may_proceed(false, true), &[]);
    check(may_proceed(false, false), &[StillMember]);
}
