//! Combinations of faults that each aim at one safeguard.

use std::time::Duration;

use codis_cluster::hosts::Block::{Drop, Reject};
use codis_cluster::layout::{Host, Member, PROXY_ADMIN_PORT, Role, SENTINEL_PORT};
use codis_core::guard::Reads;
use codis_core::write_ack::WriteAck;

use super::Condition::{
    FirstProxyUnready, Replaced, SlotsIdle, StatusReportsFailingWrites, StatusWarns, WritesResume,
};
use super::Step::{Await, Expect, ForbidLoss, Heal, Inject, Pause};
use super::fault::{Fault, Limit, Partition, host, master, members, others};
use super::{Script, Step, commands};

/// All named scripts.
pub fn named() -> Vec<Script> {
    let scripts = [moves(), last_copy(), one_writer(), recovery(), status()];
    [scripts.concat(), vec![planned_changes()], commands::all()].concat()
}

fn script(name: &'static str, about: &str, replicas: u8, steps: &[Step]) -> Script {
    Script::new(name, about, WriteAck::Replicas(replicas), steps)
}

pub(crate) const fn secs(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

pub(crate) const fn cut(partition: Partition) -> Step {
    Inject(Fault::Partition(partition))
}

/// The process with `role` on the host of that number, which the layout must have.
pub(crate) fn on(number: usize, role: Role) -> Member {
    let mut members = members(role);
    members.retain(|member| member.host == host(number));
    members.swap_remove(0)
}

fn planned_changes() -> Script {
    let changes = [
        Fault::Switchover(1),
        Fault::Move(1, 2),
        Fault::Switchover(2),
        Fault::Move(1, 1),
    ];
    let steps = changes.map(|change| {
        let (idle, resume) = (Expect(SlotsIdle, secs(30)), Expect(WritesResume, secs(30)));
        [Inject(change), idle, resume, Pause(secs(2))]
    });
    let about = "switchovers and migrations under transactions, queues and subscribers";
    Script {
        errors_only_in: Some(0),
        applications: vec![1],
        ..script("planned-changes", about, 0, &steps.concat())
    }
}

fn moves() -> Vec<Script> {
    let isolation = Fault::Partition(Partition::around(&[host(4)], Drop));
    let admin_port = Partition::between(&others(&[host(4)]), &[host(4)], Reject);
    let sentinel_ports = Partition::between(&[host(6)], &[host(4), host(5)], Drop);
    vec![
        script(
            "move-past-removed-proxy",
            "a slot migrates while a proxy is cut off and removed with --force; the proxy returns",
            1,
            &[
                Inject(isolation.clone()),
                Inject(Fault::Move(1, 2)),
                Await(SlotsIdle, secs(3)),
                Inject(Fault::ForceRemoveProxy(on(4, Role::Proxy))),
                Expect(SlotsIdle, secs(30)),
                Heal(isolation),
                Await(WritesResume, secs(10)),
                Pause(secs(2)),
            ],
        ),
        script(
            "move-past-firewalled-proxy",
            "a slot migrates while a firewall rejects a proxy's admin port",
            1,
            &[
                cut(admin_port.only_port(PROXY_ADMIN_PORT)),
                Inject(Fault::Move(1, 2)),
                Expect(SlotsIdle, secs(20)),
                Pause(secs(3)),
            ],
        ),
        script(
            "move-to-unreplicated-master",
            "a slot migrates to a master that has lost the link to its replica; that master dies",
            0,
            &[
                cut(Partition::replication(2, Reject)),
                Pause(secs(2)),
                Inject(Fault::Move(1, 2)),
                Await(SlotsIdle, secs(6)),
                Pause(secs(1)),
                Inject(Fault::Stop(master(2))),
                Await(Replaced(2), secs(4)),
            ],
        ),
        script(
            "move-from-replaced-master",
            "the source of a migration fails over while the dashboard reaches no sentinel",
            0,
            &[
                Inject(Fault::Stop(on(6, Role::Sentinel))),
                cut(sentinel_ports.only_port(SENTINEL_PORT)),
                cut(Partition::between(&[host(1)], &[2, 4, 5].map(host), Drop)),
                Expect(Replaced(1), secs(30)),
                ForbidLoss,
                Pause(secs(2)),
                Inject(Fault::Move(1, 3)),
                Await(SlotsIdle, secs(6)),
            ],
        ),
    ]
}

fn last_copy() -> Vec<Script> {
    let preferred_link = Partition::between(&[host(1)], &[host(2)], Drop);
    vec![
        script(
            "power-cut-empty-master",
            "all hosts lose power, and one master returns with an empty disk",
            1,
            &[
                Inject(Fault::PowerOff(Host::ALL.to_vec())),
                Inject(Fault::EmptyDisk(host(1))),
            ],
        ),
        script(
            "restart-with-stale-replica",
            "the replication link drops packets for 10 s; the master is killed and restarts",
            0,
            &[
                ForbidLoss,
                cut(Partition::replication(1, Drop)),
                Pause(secs(10)),
                Expect(StatusWarns, secs(30)),
                Inject(Fault::Kill(master(1))),
                Await(WritesResume, secs(10)),
            ],
        ),
        script(
            "freeze-with-stale-replica",
            "the replication link drops packets for 10 s; the master freezes until it is replaced",
            0,
            &[
                cut(Partition::replication(1, Drop)),
                Pause(secs(10)),
                Inject(Fault::Freeze(master(1))),
                Expect(Replaced(1), secs(50)),
            ],
        ),
        script(
            "preferred-replica-behind",
            "of two replicas the one with the better priority is behind when the master dies",
            1,
            &[
                Inject(Fault::PreferredReplica(2)),
                cut(preferred_link.only_port(master(2).addr.port())),
                Pause(secs(1)),
                Inject(Fault::Stop(master(2))),
                Expect(Replaced(2), secs(30)),
            ],
        ),
    ]
}

fn one_writer() -> Vec<Script> {
    let mut reads = script(
        "reads-in-minority",
        "a master and a proxy are cut off from the rest, with ha_read_lease",
        0,
        &[
            cut(Partition::around(&[host(1), host(4)], Drop)),
            Expect(Replaced(1), secs(30)),
            Pause(secs(2)),
        ],
    );
    reads.reads = Reads::Leased;
    reads.has_readers = true;
    let restart = script(
        "proxy-restart-in-minority",
        "the hosts split in two, and the proxy on the side with one sentinel restarts",
        0,
        &[
            // The leader moves to the small side, where it fills the restarted proxy.
            Inject(Fault::Kill(on(6, Role::Dashboard))),
            Pause(secs(3)),
            cut(Partition::around(&[1, 3, 5].map(host), Drop)),
            Expect(Replaced(1), secs(30)),
            Inject(Fault::Kill(on(5, Role::Proxy))),
            Pause(secs(8)),
        ],
    );
    vec![restart, reads]
}

fn recovery() -> Vec<Script> {
    let sentinel = |number| on(number, Role::Sentinel);
    let returning = Fault::PowerOff(others(&[host(1)]));
    vec![
        script(
            "power-cut-host-gone",
            "all hosts lose power, and one data host does not return",
            0,
            &[
                Inject(Fault::PowerOff(Host::ALL.to_vec())),
                Heal(returning),
                Expect(WritesResume, secs(50)),
            ],
        ),
        script(
            "full-sentinel-disks",
            "two sentinels have full disks, and a master restarts",
            0,
            &[
                Inject(Fault::FullDisk(host(4))),
                Inject(Fault::FullDisk(host(5))),
                Inject(Fault::Kill(master(1))),
                Pause(secs(2)),
                Expect(WritesResume, secs(20)),
            ],
        ),
        script(
            "slow-read",
            "one read takes longer than down-after: at most one failover may follow",
            0,
            &[Inject(Fault::SlowRead(1)), Pause(secs(12))],
        ),
        script(
            "restart-after-sentinel-removal",
            "two dead sentinels are removed with --force; then a master restarts",
            0,
            &[
                Inject(Fault::Stop(sentinel(4))),
                Inject(Fault::Stop(sentinel(5))),
                Inject(Fault::ForceRemoveSentinel(sentinel(4))),
                Inject(Fault::ForceRemoveSentinel(sentinel(5))),
                Pause(secs(1)),
                Expect(WritesResume, secs(40)),
                Inject(Fault::Kill(master(1))),
                Expect(WritesResume, secs(20)),
            ],
        ),
    ]
}

fn status() -> Vec<Script> {
    let from_proxy = |to: &[Host]| Partition::between(&[host(4)], to, Drop);
    let reported = Expect(StatusReportsFailingWrites, secs(15));
    let unready = Expect(FirstProxyUnready, secs(15));
    vec![
        script(
            "proxy-without-sentinels",
            "a proxy reaches no majority of the sentinels: /ready and the status must say so",
            0,
            &[
                cut(from_proxy(&[host(5), host(6)]).only_port(SENTINEL_PORT)),
                unready.clone(),
                reported.clone(),
            ],
        ),
        script(
            "proxy-without-master",
            "a proxy does not reach one master: /ready and the status must say so",
            0,
            &[cut(from_proxy(&[host(1)])), unready, reported.clone()],
        ),
        script(
            "two-sentinels-lost",
            "two of three sentinels are down: the status must say that writes fail",
            0,
            &[
                Inject(Fault::Stop(on(4, Role::Sentinel))),
                Inject(Fault::Stop(on(5, Role::Sentinel))),
                reported.clone(),
            ],
        ),
        script(
            "master-at-maxmemory",
            "a master is out of memory: the status must say that writes fail",
            0,
            &[
                Inject(Fault::Limit(master(1), Limit::Memory)),
                reported.clone(),
            ],
        ),
        script(
            "master-at-maxclients",
            "a master accepts no connection from a restarted proxy: the status must say so",
            0,
            &[
                Inject(Fault::Limit(master(1), Limit::Clients)),
                Inject(Fault::Kill(on(4, Role::Proxy))),
                Pause(secs(4)),
                reported,
            ],
        ),
    ]
}
