//! Faults aimed at commands that wait, keep state at a server, or are valid in one process only.
//!
//! All run with `proxy_write_ack = "sync"`, on the moving slot of group 1. Its master is on host 1,
//! and the first proxy on host 4.

use std::time::Duration;

use codis_cluster::hosts::Block::{self, Drop, Reject};
use codis_cluster::layout::Role;
use codis_core::write_ack::WriteAck;

use super::Condition::{Redundant, Replaced, SlotsIdle, WritesResume};
use super::Step::{Begin, Expect, ForbidLoss, Inject, Pause, Verify};
use super::fault::{Fault, Partition, host};
use super::named::{cut, on, secs};
use super::probe::Probe;
use super::{Script, Step};

const REPLACED: Step = Expect(Replaced(1), secs(30));
const RESUMED: Step = Expect(WritesResume, secs(30));
const MOVED: Step = Expect(SlotsIdle, secs(30));
/// Longer than a subscriber may stay connected without its messages.
const SILENCE: Duration = secs(9);

pub(crate) fn all() -> Vec<Script> {
    [queues(), subscribers(), processes(), reads()].concat()
}

fn script(name: &'static str, about: &str, steps: &[Step]) -> Script {
    Script {
        has_readers: true,
        ..Script::new(
            name,
            about,
            WriteAck::Sync,
            &[&[ForbidLoss], steps].concat(),
        )
    }
}

/// Cuts the master and the first proxy off from the rest.
fn minority(block: Block) -> Step {
    cut(Partition::around(&[host(1), host(4)], block))
}

fn queues() -> Vec<Script> {
    vec![
        script(
            "consumers-at-lost-proxy",
            "ten consumers wait in BLPOP at a proxy whose host loses power; then jobs are pushed",
            &[
                Begin(Probe::Waiters),
                Inject(Fault::PowerOff(vec![host(4)])),
                Verify,
            ],
        ),
        script(
            "claims-in-minority",
            "a master and a proxy are cut off while consumers use BLMOVE and XREADGROUP",
            &[
                Begin(Probe::Claims),
                Pause(secs(1)),
                // Filling the queues can stall the replica until it leaves the in-sync set.
                Expect(Redundant, secs(30)),
                minority(Drop),
                REPLACED,
                Pause(secs(2)),
                Verify,
            ],
        ),
    ]
}

fn subscribers() -> Vec<Script> {
    let script = |name, about: &str, steps: &[Step]| Script {
        applications: vec![1],
        forbids_silent_gaps: true,
        ..script(name, about, &[steps, &[Pause(SILENCE)]].concat())
    };
    let two_lost = |block| cut(Partition::between(&[host(1)], &[4, 6].map(host), block));
    vec![
        script(
            "subscribers-of-replaced-master",
            "a master loses two control hosts and is replaced, while the third publishes there",
            &[two_lost(Drop), REPLACED],
        ),
        script(
            "subscribers-of-firewalled-master",
            "a firewall rejects a master's traffic with two control hosts, and it is replaced",
            &[two_lost(Reject), REPLACED],
        ),
        script(
            "subscribers-without-master",
            "the proxy of a subscriber does not reach one master, and no failover follows",
            &[cut(Partition::between(&[host(1)], &[host(4)], Drop))],
        ),
        script(
            "publisher-in-minority",
            "a master and a publisher's proxy are cut off from the subscriber's",
            &[minority(Drop), REPLACED],
        ),
        script(
            "publisher-behind-firewall",
            "a firewall separates a master and a publisher's proxy from the subscriber's",
            &[minority(Reject), REPLACED],
        ),
    ]
}

fn processes() -> Vec<Script> {
    vec![
        script(
            "transaction-without-script",
            "the proxy that loaded a script restarts; after a switchover a transaction calls it",
            &[
                Begin(Probe::Script),
                Inject(Fault::Kill(on(4, Role::Proxy))),
                RESUMED,
                Inject(Fault::Switchover(1)),
                REPLACED,
                RESUMED,
                Verify,
            ],
        ),
        script(
            "cursors-across-changes",
            "SSCAN, HSCAN and ZSCAN are half done at a switchover, and again at a migration",
            &[
                Begin(Probe::Cursors),
                Inject(Fault::Switchover(1)),
                REPLACED,
                RESUMED,
                Verify,
                Begin(Probe::Cursors),
                Inject(Fault::Move(1, 2)),
                MOVED,
                Verify,
            ],
        ),
    ]
}

fn reads() -> Vec<Script> {
    let confirmed = |name, about: &str, steps: &[Step]| Script {
        has_readers: true,
        objects: vec![1],
        ..script(name, about, steps)
    };
    vec![
        script(
            "cache-at-cut-proxy",
            "the proxy of a client-side cache is cut off",
            &[
                Begin(Probe::Cache),
                cut(Partition::around(&[host(4)], Drop)),
                Verify,
            ],
        ),
        confirmed(
            "reads-of-lost-writes",
            "a master and a proxy are cut off from the rest, with proxy_read_ack",
            &[minority(Drop), REPLACED, Pause(secs(2))],
        ),
        confirmed(
            "reads-of-moved-slot",
            "a slot migrates while a proxy reaches only the servers, with proxy_read_ack",
            &[
                cut(Partition::between(&[host(4)], &[5, 6].map(host), Drop)),
                Inject(Fault::Move(1, 2)),
                MOVED,
                Pause(secs(2)),
            ],
        ),
    ]
}
