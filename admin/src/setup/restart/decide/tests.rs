use codis_core::api::{Health, HostStatus, SyncProgress};

use super::*;
use crate::setup::layout::tests::{ip, layout};

const SERVER: &str = "codis-server@1.service";

fn redis(version: &str) -> Abilities {
    Abilities::read(|name| (name == "redis_version").then_some(version))
}

/// One group with its master on host 1 and its replica on host 2. Host 1 has the leader.
fn view() -> View {
    let server = |host: u8, replication: &str| ServerStatus {
        addr: format!("{}:1", ip(host)),
        replication: replication.to_owned(),
        health: Health {
            state: "up".to_owned(),
            ..Health::default()
        },
        ..ServerStatus::default()
    };
    let group = GroupStatus {
        id: 1,
        slots: 1024,
        servers: vec![server(1, ""), server(2, "in-sync")],
        paused: None,
    };
    let host = |host| HostStatus {
        host: ip(host).to_string(),
        ..HostStatus::default()
    };
    View {
        versions: group
            .servers
            .iter()
            .map(|it| (it.addr.clone(), redis("7.0")))
            .collect(),
        status: Status {
            dashboard: format!("{}:18080", ip(1)),
            groups: vec![group],
            hosts: (1..=3).map(host).collect(),
            ..Status::default()
        },
    }
}

fn member(host: u8, unit: &str, view: &View) -> Member {
    Member::of(layout(3).cluster.host(ip(host)).unwrap(), unit, Some(view))
}

fn verdict(host: u8, view: &View, installed: &str) -> String {
    match permit(&member(host, SERVER, view), Ok(view), redis(installed)) {
        Ok(Ok(())) => "restart".to_owned(),
        Ok(Err(reason)) => format!("wait: {reason}"),
        Err(error) => format!("refuse: {error}"),
    }
}

#[test]
fn replicas_precede_masters_and_standbys_precede_the_leader() {
    let view = view();
    let units = [
        "codis-fe.service",
        PROXY_UNIT,
        "codis-dashboard.service",
        ETCD_UNIT,
        SERVER,
        "codis-sentinel.service",
    ];
    let all = [1, 2]
        .into_iter()
        .flat_map(|host| units.map(|it| member(host, it, &view)));
    let order = ordered(all, Some(&view))
        .into_iter()
        .map(|it| format!("{:?}{}", it.kind, &it.host[7..]));
    let expected = "Sentinel1 Sentinel2 Replica2 Master1 Etcd1 Etcd2 Dashboard2 Dashboard1 Proxy1 \
                    Proxy2 Other1 Other2";
    assert_eq!(Vec::from_iter(order).join(" "), expected);
    assert_eq!(
        successor(&member(1, SERVER, &view), &view),
        Some((1, "10.0.0.2:1".to_owned()))
    );
    assert_eq!(successor(&member(2, SERVER, &view), &view), None);
}

#[test]
fn the_last_complete_copy_never_stops() {
    for (host, other) in [(1, 1), (2, 0)] {
        let faults: [fn(&mut ServerStatus); 2] = [
            |it| it.health.state = "down".to_owned(),
            |it| it.sync = Some(SyncProgress::default()),
        ];
        assert_eq!(verdict(host, &view(), "7.0"), "restart");
        for fault in faults {
            let mut view = view();
            fault(&mut view.status.groups[0].servers[other]);
            assert!(verdict(host, &view, "7.0").starts_with("wait: no other server"));
        }
    }
    let server = member(1, SERVER, &view());
    assert!(
        permit(&server, Err("no dashboard"), redis("7.0"))
            .unwrap()
            .is_err()
    );
}

#[test]
fn a_new_version_reaches_the_replicas_first_and_an_older_one_no_server() {
    let mut view = view();
    assert_eq!(verdict(2, &view, "8.0"), "restart");
    assert!(verdict(1, &view, "8.0").starts_with("refuse: the replica 10.0.0.2:1"));
    for host in [1, 2] {
        assert!(verdict(host, &view, "6.2").contains("cannot follow Redis 7.0"));
    }
    view.versions.insert("10.0.0.2:1".to_owned(), redis("8.0"));
    assert_eq!(verdict(1, &view, "8.0"), "restart");
    assert_eq!(verdict(2, &view, "7.0"), "restart");
}

#[test]
fn a_restart_ends_with_the_redundancy_that_was_there_before() {
    let (before, mut now) = (Redundancy::of(&view()), view());
    assert_eq!(before.lack(&now), None);
    for replication in ["syncing", "link-down", "replicating"] {
        now.status.groups[0].servers[1].replication = replication.to_owned();
        assert!(
            before.lack(&now).unwrap().contains("group 1"),
            "{replication}"
        );
        assert_eq!(Redundancy::of(&now).lack(&now), None);
    }
}

#[test]
fn only_running_members_are_other_copies() {
    let mut view = view();
    let others = |host, view: &View| other_copies(&member(host, SERVER, view), view).join(" ");
    assert_eq!(
        [others(1, &view), others(2, &view)],
        ["10.0.0.2:1", "10.0.0.1:1"]
    );
    view.status.groups[0].servers[1].replication = "replicating".to_owned();
    view.status.groups[0].servers[0].health.state = "down".to_owned();
    assert_eq!([others(1, &view), others(2, &view)], ["", ""]);
}

#[test]
fn a_copy_in_a_standby_zone_restarts_and_is_awaited_but_confirms_no_write() {
    let mut view = view();
    let servers = &mut view.status.groups[0].servers;
    servers.push(ServerStatus {
        addr: format!("{}:1", ip(3)),
        replication: "replicating".to_owned(),
        lag_bytes: None,
        ..servers[1].clone()
    });
    servers[1].lag_bytes = Some(100);
    view.versions.insert("10.0.0.3:1".to_owned(), redis("7.0"));
    assert_eq!(verdict(3, &view, "7.0"), "restart");
    assert_eq!(
        successor(&member(1, SERVER, &view), &view).unwrap().1,
        "10.0.0.2:1"
    );
    assert_eq!(
        other_copies(&member(2, SERVER, &view), &view),
        ["10.0.0.1:1"]
    );
    let before = Redundancy::of(&view);
    view.status.groups[0].servers[2].replication = "syncing".to_owned();
    assert!(before.lack(&view).is_some());
}
