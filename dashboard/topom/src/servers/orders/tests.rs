use codis_core::addr::Addr;
use codis_core::in_sync::Member;
use codis_core::model::{Group, GroupServer, Sentinel, SlotMapping};

use super::*;
use crate::{Change, Records};

fn cluster(is_in_use: bool) -> Cluster {
    let server = |addr: &str| GroupServer {
        addr: addr.to_owned(),
        ..GroupServer::default()
    };
    let mut cluster = Cluster::load(Records::default());
    cluster.apply(&Change::PutGroup(Group {
        id: 1,
        servers: vec![server("a:1"), server("b:1")],
        ..Group::default()
    }));
    cluster.apply(&Change::PutSentinel(Sentinel {
        servers: ["s:1", "s:2", "s:3"].map(String::from).into(),
        ..Sentinel::default()
    }));
    cluster.apply(&Change::PutSlot(SlotMapping {
        group_id: u32::from(is_in_use),
        ..SlotMapping::default()
    }));
    cluster
}

/// Returns the reply of a sentinel without an open vote.
fn reply(epoch: u64, master: &str, members: &[&str]) -> Reply {
    let member = |id: &&str| Member {
        addr: Addr::new(*id, 1),
        run_id: (*id).to_owned(),
    };
    let set = InSyncSet {
        min: 0,
        master: master.to_owned(),
        history: "stream".to_owned(),
        members: members.iter().map(member).collect(),
    };
    Reply::new(Promise::Epoch(Epoch(epoch)), Epoch(epoch), Some(set), false)
}

fn report(run_id: &str, is_master: bool) -> Report<'_> {
    Report {
        run_id,
        history: "stream",
        history_before: None,
        is_master,
        is_parked: false,
    }
}

/// Returns the clearance of a sentinel with this reply and of one with an older set.
fn cleared(newest: Reply) -> Clearance {
    clear(&cluster(true), 1, &[newest, reply(1, "a", &[])]).unwrap()
}

#[test]
fn an_open_vote_or_silence_never_clears_an_order() {
    let voted = Reply {
        promise: Promise::Epoch(Epoch(6)),
        ..reply(5, "a", &[])
    };
    let replies = [reply(5, "a", &[]), voted, reply(4, "a", &[])];
    for cluster in [cluster(true), cluster(false)] {
        let cleared = [1, 2, 3].map(|count| clear(&cluster, 1, &replies[..count]).is_some());
        assert_eq!(cleared, [false, false, true]);
    }
}

#[test]
fn only_a_new_group_does_not_wait_for_its_sentinels() {
    let abstains = Reply {
        promise: Promise::Unknown,
        ..reply(5, "a", &[])
    };
    let replies = [reply(5, "a", &[]), abstains, Reply::UNMONITORED];
    assert!(clear(&cluster(true), 1, &replies).is_none());
    assert!(clear(&cluster(false), 1, &replies).is_some());
    assert!(clear(&cluster(true), 1, &[Reply::UNMONITORED; 2]).is_some());
}

#[test]
fn an_order_is_decided_under_the_newest_configuration() {
    let check =
        |newest, order| cleared(newest).check(order, report("b", false), Some(report("a", true)));
    for order in [Order::Follow, Order::Attach, Order::Resync, Order::Leave] {
        assert_eq!(check(reply(6, "a", &["c"]), order), Ok(()));
        assert_eq!(check(reply(6, "b", &[]), order), Err(Objection::Outdated));
    }
    for order in [Order::Resync, Order::Leave] {
        assert_eq!(check(reply(6, "a", &["b"]), order), Err(Objection::Member));
    }
    assert_eq!(check(reply(6, "a", &["b"]), Order::Follow), Ok(()));
    assert_eq!(
        check(reply(6, "c", &["b"]), Order::Follow),
        Err(Objection::Incomplete)
    );
    assert_eq!(
        check(reply(6, "a", &["b"]), Order::Lead),
        Err(Objection::Outdated)
    );
}

#[test]
fn a_server_copies_only_the_master_process_of_the_set() {
    let clearance = cleared(reply(6, "a", &[]));
    for master in [None, Some(report("a", false)), Some(report("again", true))] {
        assert!(
            clearance
                .check(Order::Follow, report("b", false), master)
                .is_err()
        );
    }
    let detached = Report {
        history_before: Some("stream"),
        ..report("b", true)
    };
    let check = |order| clearance.check(order, detached, Some(report("a", true)));
    assert!(check(Order::Follow).is_err() && check(Order::Attach).is_ok());
}

#[test]
fn only_the_sentinels_open_a_master_that_is_parked_or_has_members() {
    let opens = |members, is_parked| {
        let master = Report {
            is_parked,
            ..report("a", false)
        };
        cleared(reply(6, "a", members))
            .check(Order::Lead, master, None)
            .is_ok()
    };
    assert!(opens(&[], false) && !opens(&[], true) && !opens(&["b"], false));
}

#[test]
fn an_order_that_contradicts_the_records_has_no_class() {
    let (cluster, parking) = (cluster(true), parking().to_string());
    let of =
        |server| [None, Some("a:1"), Some(&*parking)].map(|it| Order::of(&cluster, server, it));
    assert_eq!(of("a:1"), [Some(Order::Lead), None, None]);
    assert_eq!(of("b:1"), [None, Some(Order::Follow), None]);
    assert_eq!(of("c:1"), [Some(Order::Leave), None, Some(Order::Leave)]);
}

#[test]
fn only_a_replica_of_a_guarded_group_is_relaxed() {
    let newest = reply(5, "a", &["b"]);
    let relax = |it: &Clearance, server| it.check(Order::Relax, server, None).is_ok();
    let clearance = cleared(newest.clone());
    assert!(relax(&clearance, report("b", false)));
    assert!(!relax(&clearance, report("b", true)));
    // A parked or demoted master reports the role of a replica.
    assert!(!relax(&clearance, report("a", false)));
    let unused = clear(&cluster(false), 1, &[newest.clone(), newest]).unwrap();
    assert!(!relax(&unused, report("b", false)));
}
