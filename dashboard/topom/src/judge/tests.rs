use codis_core::api::{GroupStatus, Health, ServerStatus, Stats, Status};

use super::Promise::{Control, Keys, Quorum, Writes};
use super::*;

/// Group 1 is on the hosts `a` and `b`. Group 2 has no slots, and only a master on `c`.
fn product() -> Product {
    let server = |addr| Server {
        limits: Limits {
            maxmemory: 100,
            policy: "volatile-lru".to_owned(),
            maxclients: 10_000,
        },
        clock: Some(0),
        used: 300,
        clients: 143,
        ..Server::in_sync(addr)
    };
    let group = |addrs: &[&'static str], slots| Group {
        servers: addrs.iter().map(|it| server(it)).collect(),
        is_used: slots > 0,
        slots,
        ..Group::default()
    };
    let on = |hosts: &str| {
        let hosts = hosts.split(' ');
        Vec::from_iter(hosts.map(|it| Process::new(it, true)))
    };
    Product {
        groups: [(1, group(&["a:1", "b:1"], 1024)), (2, group(&["c:1"], 0))].into(),
        sentinels: on("a:2 b:2 c:2"),
        quorum: 2,
        proxies: on("a:3 b:3"),
        coordinators: on("d:4 e:4 f:4"),
        dashboards: on("d:5 e:5"),
        write_ack: WriteAck::Sync,
        has_lost_slots: false,
    }
}

type Edit = fn(&mut Product);

fn first(product: &mut Product) -> &mut Group {
    product.groups.get_mut(&1).unwrap()
}

const HEALTHY: Edit = |_| {};
const NEEDS_COPY: Edit = |it| first(it).min_sync = 1;
const ONE_ACK: Edit = |it| it.write_ack = WriteAck::Replicas(1);
const NO_EVICTION: Edit = |it| it.set("maxmemory-policy", "noeviction");
const MASTER_DOWN: Edit = |it| first(it).servers[0].process.is_up = false;
const REPLICA_DOWN: Edit = |it| first(it).servers[1].process.is_up = false;
const WRONG_CLOCK: Edit = |it| first(it).servers[1].clock = Some(3600);
const FULL_DISK: Edit = |it| first(it).servers[1].is_disk_full = true;
const SMALL: Edit = |it| {
    let capacity = &mut first(it).servers[1].capacity;
    (capacity.used, capacity.limit) = (300, 100);
};
const HUNG_DISK: Edit = |it| {
    REPLICA_DOWN(it);
    first(it).servers[1].sickness = Some(codis_core::sickness::Sickness::DiskHangs);
};
const SENTINEL_DOWN: Edit = |it| it.sentinels[2].is_up = false;

/// The command, the state before it, its change, and the promises that it breaks.
#[rustfmt::skip]
const CASES: &[(&str, Edit, Edit, &[Promise])] = &[
    ("assign, no keys", HEALTHY, |it| it.assign_slot(1, 2), &[]),
    ("assign", |it| first(it).may_have_keys = true, |it| it.assign_slot(1, 2), &[Keys]),
    ("assign, same group", |it| first(it).may_have_keys = true, |it| it.assign_slot(1, 1), &[]),
    ("assign --offline", HEALTHY, |it| it.assign_slot(1, 0), &[Writes]),
    ("drain a replica's host", HEALTHY, |it| it.stop("b"), &[]),
    ("drain a master's host", HEALTHY, |it| { it.promote("b:1"); it.stop("a") }, &[]),
    ("drain a master that stays", REPLICA_DOWN, |it| it.stop("a"), &[Writes]),
    ("drain beside a dead master", MASTER_DOWN, |it| it.stop("b"), &[Writes]),
    ("drain a needed copy", NEEDS_COPY, |it| it.stop("b"), &[Writes]),
    ("drain an idle master", HEALTHY, |it| it.stop("c"), &[]),
    ("drain a target", |it| it.send_slots(2), |it| it.stop("c"), &[Writes]),
    ("drain a second sentinel", SENTINEL_DOWN, |it| it.stop("b"), &[Quorum]),
    ("drain the last dashboard", |it| it.stop("d"), |it| it.stop("e"), &[Quorum, Control]),
    ("remove a replica", HEALTHY, |it| it.remove("b:1"), &[]),
    ("remove a needed copy", NEEDS_COPY, |it| it.remove("b:1"), &[Writes]),
    ("remove a dead one", |it| { NEEDS_COPY(it); REPLICA_DOWN(it) }, |it| it.remove("b:1"), &[]),
    ("remove a sick one", |it| { NEEDS_COPY(it); HUNG_DISK(it) }, |it| it.remove("b:1"), &[Writes]),
    ("remove the last copy", MASTER_DOWN, |it| it.remove("b:1"), &[Keys]),
    ("remove a sentinel", HEALTHY, |it| it.remove("a:2"), &[]),
    ("remove a second one", SENTINEL_DOWN, |it| it.remove("a:2"), &[Quorum]),
    ("remove a dead sentinel", SENTINEL_DOWN, |it| it.remove("c:2"), &[]),
    ("remove all in sync mode", HEALTHY, |it| it.sentinels.clear(), &[Quorum]),
    ("remove all", |it| it.write_ack = WriteAck::Replicas(0), |it| it.sentinels.clear(), &[]),
    ("remove a proxy", HEALTHY, |it| it.remove("a:3"), &[]),
    ("remove the last proxy", |it| it.remove("b:3"), |it| it.remove("a:3"), &[Writes]),
    ("migrate", HEALTHY, |it| it.send_slots(2), &[]),
    ("migrate to a drained master", |it| it.stop("c"), |it| it.send_slots(2), &[Writes]),
    ("migrate to no copy", ONE_ACK, |it| it.send_slots(2), &[Writes]),
    ("migrate to a group that cannot write", |it| { NEEDS_COPY(it); REPLICA_DOWN(it) },
        |it| it.send_slots(1), &[Writes]),
    ("promote", HEALTHY, |it| it.promote("b:1"), &[]),
    ("promote a wrong clock", WRONG_CLOCK, |it| it.promote("b:1"), &[Keys]),
    ("promote a full disk", FULL_DISK, |it| it.promote("b:1"), &[Writes]),
    ("promote a small one", SMALL, |it| it.promote("b:1"), &[Writes]),
    ("require one replica", HEALTHY, ONE_ACK, &[]),
    ("require two", HEALTHY, |it| it.write_ack = WriteAck::Replicas(2), &[Writes]),
    ("raise maxmemory", HEALTHY, |it| it.set("maxmemory", "300"), &[]),
    ("lower maxmemory", HEALTHY, |it| it.set("maxmemory", "99"), &[Keys, Keys]),
    ("fill a master", NO_EVICTION, |it| it.set("maxmemory", "99"), &[Writes, Writes]),
    ("evict more", HEALTHY, |it| it.set("maxmemory-policy", "allkeys-lru"), &[Keys, Keys]),
    ("evict none", HEALTHY, NO_EVICTION, &[]),
    ("lower maxclients", HEALTHY, |it| it.set("maxclients", "200"), &[]),
    ("lock out", HEALTHY, |it| it.set("maxclients", "150"), &[Control, Control, Control]),
];

#[test]
fn each_command_is_judged_against_each_promise() {
    for (name, prepare, change, broken) in CASES {
        let mut before = product();
        prepare(&mut before);
        assert_eq!(harms(&before, &before), [], "{name}: no change");
        let mut after = before.clone();
        change(&mut after);
        let found = harms(&before, &after);
        let promises = Vec::from_iter(found.iter().map(|it| it.promise));
        assert_eq!(promises, *broken, "{name}: {found:?}");
    }
}

#[test]
fn a_newer_version_hides_no_other_harm() {
    let mut before = product();
    NEEDS_COPY(&mut before);
    for (server, version) in first(&mut before)
        .servers
        .iter_mut()
        .zip(["7.0.15", "8.0.1"])
    {
        let field = |name: &str| (name == "redis_version").then_some(version);
        server.abilities = codis_core::applies::Abilities::read(field);
    }
    let mut after = before.clone();
    after.promote("b:1");
    after.stop("a");
    let codes = Vec::from_iter(harms(&before, &after).iter().map(|it| it.code));
    assert_eq!(codes, [NEWER_VERSION_CODE, "too-few-replicas"]);
}

/// Returns the harms of removing the silent replica of a master that follows `followed`.
fn harms_of_removal(followed: &str, members: Option<&[&str]>) -> Vec<&'static str> {
    let server = |addr: &str, state: &str| ServerStatus {
        addr: addr.to_owned(),
        health: Health {
            state: state.to_owned(),
            ..Health::default()
        },
        ..ServerStatus::default()
    };
    let (mut status, mut stats) = (Status::default(), Stats::default());
    status.groups.push(GroupStatus {
        id: 1,
        slots: 1,
        servers: vec![server("a:1", "up"), server("b:1", "down")],
        paused: None,
    });
    let master = stats.group.stats.entry("a:1".to_owned()).or_default();
    (master.stats).insert("master_addr".to_owned(), followed.to_owned());
    stats.write_ack.mode = WriteAck::Sync;
    if let Some(members) = members {
        let set = stats.write_ack.sets.entry("1".to_owned()).or_default();
        set.members.extend(members.iter().map(ToString::to_string));
    }
    let before = Product::observed(&status, &stats);
    let mut after = before.clone();
    after.remove("b:1");
    Vec::from_iter(harms(&before, &after).iter().map(|harm| harm.code))
}

#[test]
fn a_possible_member_has_the_last_copy_while_its_master_is_parked() {
    let parking = codis_core::topology::parking().to_string();
    assert_eq!(harms_of_removal(&parking, Some(&["b:1"])), ["last-copy"]);
    assert_eq!(harms_of_removal(&parking, None), ["last-copy"]);
    assert!(harms_of_removal(&parking, Some(&[])).is_empty());
    // The poll is from before the promotion of that master.
    assert!(harms_of_removal("b:1", Some(&["b:1"])).is_empty());
}
