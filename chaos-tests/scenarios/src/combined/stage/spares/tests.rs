use codis_core::api::{HostStatus, SpareStatus};
use codis_core::audit::Origin;

use super::*;
use crate::combined::fault::replica;

fn status(groups: &[[&str; 2]]) -> Status {
    let server = |addr: &str| ServerStatus {
        addr: addr.to_owned(),
        ..ServerStatus::default()
    };
    let group = |(addrs, id): (&[&str; 2], u32)| GroupStatus {
        id,
        servers: addrs.map(server).into(),
        ..GroupStatus::default()
    };
    let host = |(host, zone): (&str, &str)| HostStatus {
        host: host.to_owned(),
        zone: zone.to_owned(),
        ..HostStatus::default()
    };
    Status {
        groups: groups.iter().zip(1..).map(group).collect(),
        hosts: [("a", "x"), ("b", "x"), ("c", "y")].map(host).into(),
        ..Status::default()
    }
}

#[test]
fn the_audit_log_must_show_one_replacement_for_each_lost_server() {
    let lost = Lost {
        member: replica(1),
        group: 1,
        files: BTreeMap::new(),
    };
    let spares = Spares {
        lost: [("l:1".to_owned(), lost)].into(),
        ..Spares::default()
    };
    let act = |what: &&str| Act {
        at: "1".to_owned(),
        kind: if what.contains("add") {
            "call"
        } else {
            "change"
        }
        .to_owned(),
        from: Origin::own(),
        what: (*what).to_owned(),
        outcome: "done".to_owned(),
    };
    let check = |log: &[&str], spare| {
        let acts = Vec::from_iter(log.iter().map(act));
        spares.check_audit(&acts, &status(&[["a:1", spare]]))
    };
    let (begin, retire) = ("spare/replace 1 l:1 c:1", "spare/retire 1 l:1");
    let used = [("c:1".to_owned(), 1)].into();
    assert_eq!(check(&[begin, retire], "c:1"), Ok(used));
    for (log, spare, text) in [
        (&[begin][..], "c:1", "the audit log removes []"),
        (&[retire, begin], "c:1", "before it had a spare"),
        (&[begin, "spare/replace 2 m:1 c:1"], "c:1", "used twice"),
        (&[begin, "spare/add c:2", retire], "c:1", "a command"),
        (&[begin, retire], "c:2", "is not in group 1"),
    ] {
        let broken = check(log, spare).unwrap_err();
        assert!(broken.contains(text), "{broken}");
    }
}

#[test]
fn a_server_may_have_only_one_place() {
    assert!(check_unique(&status(&[["a:1", "c:1"], ["b:1", "c:1"]])).is_err());
    let mut status = status(&[["a:1", "c:1"]]);
    for (state, is_allowed) in [(SpareState::Joining, true), (SpareState::Ready, false)] {
        status.spares = vec![SpareStatus {
            addr: "c:1".to_owned(),
            state,
            ..SpareStatus::default()
        }];
        assert_eq!(check_unique(&status).is_ok(), is_allowed);
    }
}

#[test]
fn a_spare_must_be_in_another_zone_than_its_master() {
    let check = |spare: &str| {
        let spares = [(spare.to_owned(), 1)].into();
        check_zones(&spares, &status(&[["a:1", spare]])).is_ok()
    };
    assert_eq!(["c:1", "b:1", "d:1"].map(check), [true, false, false]);
}
