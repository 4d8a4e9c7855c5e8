//! Loads and faults after which the product must return to full redundancy without an operator.
//!
//! All run with `proxy_write_ack = "sync"`. Unless a script destroys the last copy, it may lose no
//! write, and must end with a clean status.

use std::time::Duration;

use codis_cluster::hosts::Block::{Drop, Reject};
use codis_cluster::layout::Role;
use codis_core::write_ack::WriteAck;

use super::Condition::{
    Counted, FindingNamesProxy, FindingNamesVersion, FirstProxyReady, Flipped, Held, LockRenewed,
    Members, Redundant, Released, Replaced, SlotsBusy, SlotsIdle, Swept, WritesResume,
};
use super::Event::{FullSync, Leave};
use super::Step::{
    Await, Begin, Catch, Expect, Forbid, ForbidLoss, Heal, Inject, Load, Pause, Verify,
};
use super::fault::{Fault, Partition, host, master, replica};
use super::named::{on, secs};
use super::{Burst, Probe, Script, Step};

/// `sentinel_down_after` in `conf/dashboard.toml`.
pub(crate) const SHIPPED_DOWN_AFTER: Duration = secs(5);
pub(crate) const STEP_MAX: Duration = secs(15);
pub(crate) const REDUNDANT: Step = Expect(Redundant, STEP_MAX);
pub(crate) const RESUMED: Step = Expect(WritesResume, STEP_MAX);
/// The dashboard polls each second, and accepts a promotion by what it saw last.
pub(crate) const POLLED: Step = Pause(millis(1500));

/// All scripts of this kind.
pub fn redundancy() -> Vec<Script> {
    let single = vec![
        slow_election(),
        super::sick::slow_but_healthy(),
        older_replica(),
        crash_after_switchover(),
        proxy_without_replica(),
        failover_without_dashboard(),
    ];
    [
        single,
        migrations(),
        holds(),
        distances(),
        switchovers(),
        crashes(),
        slow_writes(),
        super::reach::reach(),
        super::orders::elections(),
    ]
    .concat()
}

pub(crate) const fn millis(count: u64) -> Duration {
    Duration::from_millis(count)
}

/// Returns a script that may lose no write, and must end with a clean status.
pub(crate) fn script(name: &'static str, about: &str, steps: &[Step]) -> Script {
    let steps = [&[ForbidLoss], steps].concat();
    Script {
        ends_clean: true,
        pause: Some(millis(100)),
        ..Script::new(name, about, WriteAck::Sync, &steps)
    }
}

/// Returns a script in which no client may get an error.
pub(crate) fn without_errors(name: &'static str, about: &str, steps: &[Step]) -> Script {
    Script {
        errors_only_in: Some(0),
        is_patient: true,
        ..script(name, about, steps)
    }
}

fn slow_writes() -> Vec<Script> {
    let write = [Load(1, Burst::SlowWrite(millis(1200))), Pause(secs(3))];
    let steps = [&[Forbid(Leave(1))][..], &write, &write, &write].concat();
    let about = "writes that take 1.2 s at the master, and then at the replica";
    vec![
        Script {
            adjust: |it| it.down_after = SHIPPED_DOWN_AFTER,
            ..without_errors("slow-writes", about, &steps)
        },
        Script {
            adjust: |it| (it.down_after, it.min_sync) = (SHIPPED_DOWN_AFTER, 1),
            ..without_errors(
                "slow-writes-min-sync",
                &format!("{about}, with ha_min_sync = 1"),
                &steps,
            )
        },
    ]
}

fn proxy_without_replica() -> Script {
    let link = Partition::between(&[host(4)], &[replica(1).host], Drop);
    let link = Fault::Partition(link.only_port(replica(1).addr.port()));
    without_errors(
        "proxy-without-replica",
        "one proxy does not reach one replica",
        &[
            Forbid(Leave(1)),
            Inject(link.clone()),
            Expect(WritesResume, secs(5)),
            Pause(secs(8)),
            Expect(FindingNamesProxy, secs(10)),
            Expect(FirstProxyReady, secs(2)),
            Expect(WritesResume, secs(3)),
            Heal(link),
            Pause(secs(2)),
        ],
    )
}

fn crashes() -> Vec<Script> {
    let kept = Expect(Members(2, 1), millis(600));
    let third = [Inject(Fault::PreferredReplica(2))];
    let crash = [Inject(Fault::StopMaster(2)), Catch(Replaced(2))];
    vec![
        script(
            "two-crashes",
            "of three servers the master crashes, and its successor 0.7 s after the promotion",
            &[
                &third[..],
                &crash,
                &[Pause(millis(700))],
                &crash,
                &[RESUMED],
            ]
            .concat(),
        ),
        Script {
            errors_only_in: Some(2),
            adjust: |it| it.min_sync = 1,
            ..without_errors(
                "crash-min-sync",
                "of three servers the master crashes, with ha_min_sync = 1",
                &[&third[..], &crash, &[kept, RESUMED, Pause(secs(2))]].concat(),
            )
        },
    ]
}

fn crash_after_switchover() -> Script {
    script(
        "crash-after-switchover",
        "the new master of a switchover crashes before the old one has connected to it",
        &[
            Inject(Fault::Distance(host(2), millis(100))),
            POLLED,
            REDUNDANT,
            Inject(Fault::Switchover(1)),
            Catch(Replaced(1)),
            Inject(Fault::Stop(replica(1))),
            RESUMED,
        ],
    )
}

fn distances() -> Vec<Script> {
    let script = |(name, time)| {
        without_errors(
            name,
            &format!("a replica at a round trip of {time} ms restarts"),
            &[
                // Host 2 then has only replicas, of groups 1 and 2.
                Inject(Fault::Switchover(2)),
                Expect(Replaced(2), STEP_MAX),
                REDUNDANT,
                Forbid(Leave(2)),
                Inject(Fault::Distance(host(2), millis(time))),
                Pause(secs(2)),
                Inject(Fault::Stop(replica(1))),
                Expect(Members(1, 0), secs(5)),
                Heal(Fault::Stop(replica(1))),
                REDUNDANT,
                Forbid(Leave(1)),
                Pause(secs(3)),
                RESUMED,
            ],
        )
    };
    let times = [
        ("replica-at-65ms", 65),
        ("replica-at-200ms", 200),
        ("replica-at-300ms", 300),
    ];
    // The replica must join although it is behind at every moment.
    let pause = Some(millis(20));
    times
        .map(|it| Script {
            pause,
            ..script(it)
        })
        .to_vec()
}

fn older_replica() -> Script {
    script(
        "older-replica",
        "a Redis 8 master with an older replica gets HINCRBYFLOAT, and crashes",
        &[
            // An older server cannot load the snapshot of Redis 8, but can continue its stream.
            Inject(Fault::Upgrade(replica(1))),
            Expect(Members(1, 0), STEP_MAX),
            REDUNDANT,
            POLLED,
            Inject(Fault::Switchover(1)),
            Expect(Replaced(1), STEP_MAX),
            Await(Redundant, secs(5)),
            Begin(Probe::Floats),
            Expect(Members(1, 0), secs(5)),
            Expect(FindingNamesVersion, STEP_MAX),
            Inject(Fault::Stop(replica(1))),
            Pause(secs(3)),
            Heal(Fault::Stop(replica(1))),
            Expect(WritesResume, secs(30)),
            Verify,
            Inject(Fault::Upgrade(master(1))),
        ],
    )
}

fn switchovers() -> Vec<Script> {
    let script = |name, about, setup: &[Step], counter| {
        let mut steps = setup.to_vec();
        steps.extend([
            Expect(Counted(counter), STEP_MAX),
            // As on a busy machine, the old master learns of the promotion a little later.
            Inject(Fault::Distance(host(2), millis(20))),
            Forbid(FullSync(1)),
        ]);
        for _ in 0..5 {
            let replaced = Expect(Replaced(1), STEP_MAX);
            steps.extend([POLLED, Inject(Fault::Switchover(1)), replaced, REDUNDANT]);
        }
        steps.push(Verify);
        Script {
            adjust: |it| it.disk_bytes = 64 << 20,
            ..without_errors(name, about, &steps)
        }
    };
    vec![
        script(
            "switchovers-with-expiry",
            "five switchovers while keys expire",
            &[Begin(Probe::Churn(secs(1)))],
            "expired_keys",
        ),
        script(
            "switchovers-with-eviction",
            "five switchovers while keys are evicted",
            &[
                Inject(Fault::Evict(master(1))),
                Inject(Fault::Evict(replica(1))),
                Begin(Probe::Churn(secs(3600))),
            ],
            "evicted_keys",
        ),
    ]
}

fn migrations() -> Vec<Script> {
    let isolation = Fault::Partition(Partition::around(&[host(4)], Drop));
    // Without its source, the dashboard cannot sweep between the two promotions.
    let source = Partition::between(&[host(6)], &[master(1).host], Reject);
    let source = Fault::Partition(source.only_port(master(1).addr.port()));
    let lost_target = script(
        "target-lost-after-flip",
        "of three servers, the target's master is lost after a flip; a switchover follows",
        &[
            Inject(Fault::PreferredReplica(2)),
            Inject(Fault::Move(1, 2)),
            Catch(Flipped),
            Inject(source.clone()),
            Inject(Fault::StopMaster(2)),
            Expect(Replaced(2), STEP_MAX),
            Expect(Members(2, 1), STEP_MAX),
            POLLED,
            Inject(Fault::Switchover(2)),
            Expect(Replaced(2), STEP_MAX),
            POLLED,
            Heal(source),
            Expect(Swept, STEP_MAX),
        ],
    );
    let late_writes = script(
        "writes-after-sweep",
        "a proxy is cut off until a database has migrated; the database then migrates back",
        &[
            Inject(Fault::Move(1, 2)),
            // The hold begins 2 s after the copy.
            Pause(millis(1500)),
            Inject(isolation.clone()),
            Catch(Swept),
            Pause(millis(300)),
            Heal(isolation),
            // Until TCP has retransmitted.
            Pause(secs(7)),
            RESUMED,
            Inject(Fault::Move(1, 1)),
            Catch(SlotsBusy),
            Expect(SlotsIdle, STEP_MAX),
        ],
    );
    vec![
        lost_target,
        Script {
            applications: vec![1],
            ..late_writes
        },
    ]
}

/// Slows the disks of a majority of the sentinels.
fn slow_disks(time: Duration) -> [Fault; 2] {
    [4, 5].map(|host| Fault::SlowFsync(on(host, Role::Sentinel), time))
}

fn holds() -> Vec<Script> {
    let script = |name, about, change, db, then: &[Step]| {
        // A hold lasts until the sentinels have stored the slot fence.
        let disks = slow_disks(millis(450));
        // A frozen leader keeps its lock for all of `leader_lease`, as one on a lost host does.
        let freeze = Inject(Fault::Freeze(on(6, Role::Dashboard)));
        let steps = [
            &disks.clone().map(Inject)[..],
            // The next renewal then falls just before the freeze in a migration: the longest wait.
            &[Catch(LockRenewed), Pause(millis(700))],
            &[Inject(change), Catch(Held(db)), freeze],
            &disks.map(Heal),
            &[Expect(Held(db), secs(2))],
            then,
        ];
        without_errors(name, about, &steps.concat())
    };
    vec![
        script(
            "dashboard-lost-in-hold",
            "the leading dashboard freezes while a migration holds a slot",
            Fault::Move(1, 2),
            0,
            &[Expect(WritesResume, secs(20))],
        ),
        script(
            "dashboard-lost-in-pin",
            "the leading dashboard freezes while `db pin` holds a database without clients",
            Fault::Pin(5),
            5,
            &[Expect(WritesResume, secs(3)), Expect(Released(5), secs(20))],
        ),
    ]
}

fn slow_election() -> Script {
    let failover = [
        Inject(Fault::Stop(master(1))),
        Expect(Replaced(1), secs(40)),
        Expect(WritesResume, secs(30)),
    ];
    script(
        "election-on-slow-disks",
        "fsync takes 2 s at two sentinels, and a master dies",
        &[&slow_disks(secs(2)).map(Inject)[..], &failover].concat(),
    )
}

fn failover_without_dashboard() -> Script {
    script(
        "failover-without-dashboard",
        "a master is replaced while no dashboard leads",
        &[
            Inject(Fault::Stop(on(5, Role::Dashboard))),
            Inject(Fault::Stop(on(6, Role::Dashboard))),
            Inject(Fault::Kill(master(1))),
            Expect(Replaced(1), STEP_MAX),
            RESUMED,
            REDUNDANT,
        ],
    )
}
