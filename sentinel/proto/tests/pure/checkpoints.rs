//! Checkpoints show which server has an old disk.
//!
//! Server 1 is the master, server 2 its active replica, and server 3 a standby or a further one.
//! Times are seconds by the clocks of the servers. All servers have the same number of keys.

use codis_core::fsync::SYNCED;
use codis_core::identity::{
    Announcement, Checkpoint, ID_PREFIX, REWRITTEN_PREFIX, Reached, ServerId, WRITTEN_PREFIX,
};
use codis_core::topology::{PARKED_MASTER, parking};

use crate::power_cut::{boot, edit, has_member};
use crate::sites::{assert_held, force, verdict};
use crate::world::{World, ms, server};

/// When the snapshots were taken, and when the servers crash.
const THEN: u64 = 1000;
const NOW: u64 = 44_200;

const fn checkpoint(seconds: u64) -> Checkpoint {
    Checkpoint {
        master: ServerId(1),
        number: seconds * 1000,
    }
}

/// What the disk of a server has.
#[derive(Clone, Copy)]
struct Disk {
    checkpoint: u64,
    /// When its files were rewritten, and last written.
    time: u64,
    bytes: u64,
}

const fn disk(seconds: u64) -> Disk {
    Disk {
        checkpoint: seconds,
        time: seconds,
        bytes: 5000,
    }
}

fn report(n: u8, disk: Disk, mark: &str) -> String {
    let times = [WRITTEN_PREFIX, REWRITTEN_PREFIX].map(|it| format!("{it}{}000", disk.time));
    let reached = Reached::default().then(checkpoint(disk.checkpoint));
    let names = Vec::from_iter(times.into_iter().chain(reached.names())).join("/../");
    format!(
        "aof_current_size:{}\r\nserver_time_usec:{NOW}000000\r\n\
         config_file:/{ID_PREFIX}{}/{names}/../{mark}/../redis.conf\r\n",
        disk.bytes,
        ServerId(n.into())
    )
}

fn group(has_standby: bool) -> World {
    let mut world = World::with(3, 3, 1, |settings| {
        (settings.write_ack_sync, settings.lease) = (true, ms(500));
        if has_standby {
            settings.product_sites = format!("{}=east", server(3)).parse().unwrap();
        }
    });
    (1..=3).for_each(|n| edit(&mut world, n).trouble = report(n, disk(1), "first"));
    world.settle();
    world.run(ms(3000));
    assert!(has_member(&world));
    (1..=3).for_each(|n| announce(&mut world, n, NOW));
    world
}

fn announce(world: &mut World, n: u8, seconds: u64) {
    let (checkpoint, run_id) = (checkpoint(seconds), edit(world, 1).run_id.clone());
    world.announce(&server(n), &Announcement { checkpoint, run_id });
    world.run(ms(10));
}

/// Starts a killed server, parked. The master has synced each write.
fn start(world: &mut World, n: u8, disk: Disk) {
    let synced = format!("{PARKED_MASTER}/../{SYNCED}");
    let shown = report(n, disk, if n == 1 { &synced } else { "replica" });
    boot(world, n, 100, &shown);
    let run_id = format!("{n}at{:?}", world.now).replace(|it: char| !it.is_alphanumeric(), "");
    let it = edit(world, n);
    (it.master, it.link_up, it.link_down_ms) = (Some(parking()), false, -1000);
    it.run_id = run_id;
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Sentinels {
    Run,
    Restart,
    LoseCheckpoints,
}

const SENTINELS: [Sentinels; 3] = [
    Sentinels::Run,
    Sentinels::Restart,
    Sentinels::LoseCheckpoints,
];

/// Crashes all servers, and starts those with a disk.
fn crash(world: &mut World, sentinels: Sentinels, disks: [Option<Disk>; 3]) {
    let restarted = 0..if sentinels == Sentinels::Run { 0 } else { 3 };
    restarted.clone().for_each(|n| world.crash(n));
    (1..=3).for_each(|n| world.kill(n));
    world.run(ms(300));
    for (n, disk) in (1..).zip(disks) {
        disk.into_iter().for_each(|disk| start(world, n, disk));
    }
    for n in restarted {
        match sentinels {
            Sentinels::Restart => world.restart_with_checkpoints(n),
            _ => world.restart(n, 7 + n as u64),
        }
    }
}

fn open_server(world: &mut World) -> Option<u8> {
    world.run(ms(20_000));
    (1..=3).find(|n| edit(world, *n).alive && edit(world, *n).master.is_none())
}

#[test]
fn an_old_disk_yields_to_the_newest_replica_whatever_its_file_times() {
    for sentinels in SENTINELS {
        for time in [THEN, NOW] {
            let old = Disk { time, ..disk(THEN) };
            for (disks, newest) in [
                ([old, disk(NOW), disk(NOW - 9)], 2),
                ([old, disk(NOW - 9), disk(NOW)], 3),
                ([old, old, disk(NOW)], 3),
                ([disk(NOW), old, old], 1),
            ] {
                let mut world = group(false);
                crash(&mut world, sentinels, disks.map(Some));
                let open = open_server(&mut world);
                assert_eq!(open, Some(newest), "{sentinels:?}: {}", world.log());
                let is_reported = world.count("+master-lost-data") > 0;
                assert_eq!(is_reported, newest != 1, "{}", world.log());
            }
        }
    }
}

#[test]
fn a_member_replaces_an_old_disk_unless_the_standby_is_newer() {
    for sentinels in SENTINELS {
        for (member, expected) in [(NOW, Some(2)), (THEN, None)] {
            let mut world = group(true);
            let disks = [THEN, member, NOW].map(|it| Some(disk(it)));
            crash(&mut world, sentinels, disks);
            let open = open_server(&mut world);
            assert_eq!(open, expected, "{sentinels:?}: {}", world.log());
            if expected.is_none() {
                assert!(verdict(&world, 0).copies[1].order.is_proven_newer());
                force(&mut world, 3);
            }
        }
    }
}

#[test]
fn an_old_disk_waits_for_replicas_that_are_down() {
    for sentinels in [Sentinels::Run, Sentinels::Restart] {
        let mut world = group(false);
        crash(&mut world, sentinels, [Some(disk(THEN)), None, None]);
        world.run(ms(120_000));
        assert_eq!(open_server(&mut world), None, "{}", world.log());
        (2..=3).for_each(|n| start(&mut world, n, disk(NOW)));
        assert!(open_server(&mut world) > Some(1), "{}", world.log());
    }
}

#[test]
fn an_old_disk_waits_for_a_replica_that_still_loads() {
    let mut world = group(false);
    let disks = [THEN, NOW, THEN].map(|it| Some(disk(it)));
    crash(&mut world, Sentinels::Run, disks);
    let replica = edit(&mut world, 2);
    (replica.loading, replica.master) = (true, Some(server(1)));
    assert_eq!(open_server(&mut world), None, "{}", world.log());
    edit(&mut world, 2).loading = false;
    assert_eq!(open_server(&mut world), Some(2), "{}", world.log());
}

/// The member has synced in full, and has crashed before it received the next checkpoint.
#[test]
fn an_old_checkpoint_before_a_rewrite_does_not_make_a_member_older() {
    let mut world = group(false);
    let disks = [THEN, THEN - 60, THEN - 30].map(|it| Some(disk(it)));
    crash(&mut world, Sentinels::Run, disks);
    let synced = Disk {
        time: NOW,
        ..disk(THEN - 60)
    };
    edit(&mut world, 2).trouble = report(2, synced, "beyond-1");
    assert_eq!(open_server(&mut world), Some(2), "{}", world.log());
}

#[test]
fn a_loss_is_reported_if_all_disks_are_old() {
    for sentinels in [Sentinels::Run, Sentinels::Restart] {
        let mut world = group(false);
        crash(&mut world, sentinels, [Some(disk(THEN)); 3]);
        assert_eq!(open_server(&mut world), Some(1), "{}", world.log());
        assert!(world.log().contains("43200 s older"), "{}", world.log());
    }
}

/// The standby lacks the last writes, and no sentinel has seen the rewrite after those.
#[test]
fn a_master_with_rewritten_files_opens_without_an_alarm() {
    for has_standby in [false, true] {
        let mut world = group(has_standby);
        let bytes = 900;
        let rewritten = Disk { bytes, ..disk(NOW) };
        (1..=2).for_each(|n| world.kill(n));
        edit(&mut world, 3).link_up = false;
        if !has_standby {
            world.kill(3);
            start(&mut world, 3, rewritten);
        }
        (1..=2).for_each(|n| start(&mut world, n, rewritten));
        assert_eq!(open_server(&mut world), Some(1), "{}", world.log());
        let alarms = world.count("+master-lost-data") + world.count("+failover-loss");
        assert_eq!(alarms, 0, "{}", world.log());
    }
}

/// Only the last sentinel has received the standby's checkpoint. The others make a majority.
#[test]
fn the_evidence_of_one_sentinel_stops_the_others_and_outlasts_its_restart() {
    let mut world = group(true);
    (0..2).for_each(|n| world.crash(n));
    (1..=2).for_each(|n| world.kill(n));
    edit(&mut world, 3).link_up = false;
    (1..=2).for_each(|n| start(&mut world, n, disk(NOW - 1)));
    (0..2).for_each(|n| world.restart(n, 7 + n as u64));
    assert_held(&mut world);
    assert!(verdict(&world, 2).copies[1].order.is_proven_newer());
    world.crash(2);
    world.restart(2, 9);
    assert_held(&mut world);
    assert_eq!(edit(&mut world, 1).master, Some(parking()));
    force(&mut world, 3);
}

#[test]
fn a_proof_outlasts_restarts_of_the_standby_only_while_its_files_reach_the_checkpoint() {
    let mut world = group(true);
    let disks = [NOW - 1, NOW - 1, NOW].map(|it| Some(disk(it)));
    crash(&mut world, Sentinels::Run, disks);
    for (seconds, is_proven) in [(NOW, true), (NOW - 1, false)] {
        assert_held(&mut world);
        world.kill(3);
        start(&mut world, 3, disk(seconds));
        assert_held(&mut world);
        let order = verdict(&world, 0).copies[1].order;
        assert_eq!(order.is_proven_newer(), is_proven, "{order:?}");
    }
}

/// The replica has synced, and its next report is still outstanding.
#[test]
fn a_checkpoint_of_the_opened_master_proves_no_loss() {
    let mut world = group(false);
    crash(&mut world, Sentinels::Run, [Some(disk(NOW)); 3]);
    let is_open = |it: &World| it.servers[&server(1)].master.is_none();
    world.until(ms(10_000), "the master opens", is_open);
    edit(&mut world, 2).frozen = true;
    announce(&mut world, 2, NOW + 9);
    world.run(ms(500));
    assert_eq!(world.count("+master-lost-data"), 0, "{}", world.log());
}
