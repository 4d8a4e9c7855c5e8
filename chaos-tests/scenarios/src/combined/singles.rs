//! One fault with `proxy_write_ack = "sync"`: no write may be lost, and only writes in flight may
//! fail. Replication to or from the victim is dropped 100 ms before it fails.

use std::time::Duration;

use codis_cluster::hosts::Block::Drop;
use codis_cluster::layout::Host;
use codis_core::write_ack::WriteAck;

use super::Condition::{Replaced, WritesResume};
use super::Step::{Expect, ForbidLoss, Inject, Pause};
use super::fault::{Fault, Partition, host, master, others, replica};
use super::{Script, Step};

/// The group of the victims. The host of its master also has the replica of group 1.
const GROUP: u32 = 2;
/// How long replication is dropped before the fault: too short to remove a member.
pub(crate) const DROPPED: Duration = Duration::from_millis(100);
const RESUME_MAX: Duration = Duration::from_secs(15);

/// Each fault with one replica, and with two.
pub fn singles() -> Vec<Script> {
    let neighbour = replica(GROUP - 1);
    let (master, replica) = (master(GROUP), replica(GROUP));
    let cut_port = |of: Host, port| {
        Fault::Partition(Partition::between(&others(&[of]), &[of], Drop).only_port(port))
    };
    let of_master = [
        (
            ["master-killed", "master-killed-2"],
            vec![Fault::Stop(master.clone())],
        ),
        (
            ["master-frozen", "master-frozen-2"],
            vec![Fault::Freeze(master.clone())],
        ),
        (
            ["master-cut", "master-cut-2"],
            vec![cut_port(master.host, master.addr.port())],
        ),
        (
            ["host-killed", "host-killed-2"],
            vec![Fault::PowerOff(vec![master.host])],
        ),
        (
            ["host-frozen", "host-frozen-2"],
            vec![Fault::Freeze(master.clone()), Fault::Freeze(neighbour)],
        ),
        (
            ["host-cut", "host-cut-2"],
            vec![Fault::Partition(Partition::around(&[master.host], Drop))],
        ),
    ];
    let of_replica = [
        (
            ["replica-killed", "replica-killed-2"],
            vec![Fault::Stop(replica.clone())],
        ),
        (
            ["replica-frozen", "replica-frozen-2"],
            vec![Fault::Freeze(replica.clone())],
        ),
        (
            ["replica-cut", "replica-cut-2"],
            vec![cut_port(replica.host, replica.addr.port())],
        ),
    ];
    let of_master = of_master.into_iter().map(|it| (it, true));
    let all = of_master.chain(of_replica.into_iter().map(|it| (it, false)));
    let both = all.flat_map(|(([one, two], faults), hits_master)| {
        [(one, false), (two, true)].map(|named| script(named, &faults, hits_master))
    });
    both.collect()
}

fn script((name, has_two): (&'static str, bool), faults: &[Fault], hits_master: bool) -> Script {
    let mut steps: Vec<Step> = Vec::new();
    let mut behind = vec![replica(GROUP).host];
    if has_two {
        steps.push(Inject(Fault::PreferredReplica(GROUP)));
        behind.extend(hits_master.then(|| host(1)));
    }
    let dropped = Partition::between(&[master(GROUP).host], &behind, Drop);
    steps.extend([
        ForbidLoss,
        Inject(Fault::Partition(dropped)),
        Pause(DROPPED),
    ]);
    steps.extend(faults.iter().cloned().map(Inject));
    steps.extend(hits_master.then_some(Expect(Replaced(GROUP), RESUME_MAX)));
    steps.push(Expect(WritesResume, RESUME_MAX));
    let faults: Vec<String> = faults.iter().map(ToString::to_string).collect();
    let replicas = if has_two {
        "two replicas"
    } else {
        "one replica"
    };
    let about = format!("{}, with {replicas}", faults.join("; "));
    Script {
        errors_only_in: Some(if hits_master { GROUP } else { 0 }),
        ..Script::new(name, &about, WriteAck::Sync, &steps)
    }
}
