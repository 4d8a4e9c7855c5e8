//! All servers of a group with an in-sync set restart together.

use codis_core::topology::{COMPARES_MEMBERS, parking};

use crate::server::Server;
use crate::world::{NAME, World, ms, server};

const WHOLE_FILE: &str = "aof_current_size:5000\r\n";
const REWRITING: &str = "aof_rewrite_in_progress:1\r\n";

pub(crate) fn group(fsync_always: bool, seed: u64) -> World {
    group_of(2, fsync_always, seed)
}

fn group_of(servers: u8, fsync_always: bool, seed: u64) -> World {
    let mut world = World::with(3, servers, seed, |settings| {
        (settings.write_ack_sync, settings.lease) = (true, ms(500));
        (settings.fsync_always, settings.down_after) = (fsync_always, ms(5000));
    });
    for it in world.servers.values_mut() {
        it.trouble = WHOLE_FILE.into();
    }
    world.settle();
    world.run(ms(3000));
    assert!(has_member(&world));
    world
}

pub(crate) fn has_member(world: &World) -> bool {
    let set = world.sentinels[0].machine.in_sync_set(NAME).unwrap();
    !set.members.is_empty()
}

pub(crate) fn edit(world: &mut World, n: u8) -> &mut Server {
    world.servers.get_mut(&server(n)).unwrap()
}

/// Starts a killed server from its append-only file.
pub(crate) fn boot(world: &mut World, n: u8, keys: u64, file: &str) {
    world.revive(n);
    let it = edit(world, n);
    (it.offset, it.data.keys) = (0, keys);
    it.data.history = format!("booted{n}");
    it.trouble = format!("{file}uptime_in_seconds:1\r\n");
    if n > 1 {
        (it.master, it.link_down_ms) = (Some(server(1)), -1000);
    }
}

/// The master has deleted a key, which the replica has not learned.
fn cut_all_power(world: &mut World, replica_file: &str) {
    (0..3).for_each(|n| world.crash(n));
    (1..=2).for_each(|n| world.kill(n));
    world.run(ms(1000));
    boot(world, 1, 99, WHOLE_FILE);
    boot(world, 2, 100, replica_file);
    (0..3).for_each(|n| world.restart(n, 70 + n as u64));
    world.until(ms(10_000), "a failover", |it| it.all_say(&server(2)));
}

#[test]
fn a_loss_is_reported_unless_the_member_had_each_write_on_disk() {
    for (fsync_always, file, losses) in
        [(true, WHOLE_FILE, 0), (false, WHOLE_FILE, 1), (true, "", 1)]
    {
        let mut world = group(fsync_always, 1);
        cut_all_power(&mut world, file);
        assert_eq!(world.count("+failover-loss"), losses, "{}", world.log());
    }
}

#[test]
fn with_fsync_always_a_replica_joins_only_after_it_has_written_its_file() {
    for fsync_always in [true, false] {
        let mut world = group(fsync_always, 2);
        let synced = edit(&mut world, 2);
        synced.run_id = "synced".into();
        synced.trouble = REWRITING.into();
        world.run(ms(20_000));
        assert_eq!(has_member(&world), !fsync_always, "{}", world.log());
        edit(&mut world, 2).trouble = WHOLE_FILE.into();
        world.until(ms(5000), "a join", has_member);
    }
}

#[test]
fn a_routine_rewrite_delays_no_join() {
    let mut world = group(true, 3);
    edit(&mut world, 2).priority = 0;
    world.until(ms(5000), "an empty set", |it| !has_member(it));
    let replica = edit(&mut world, 2);
    (replica.priority, replica.trouble) = (100, REWRITING.into());
    world.until(ms(5000), "a join", has_member);
}

#[test]
fn a_failover_does_not_admit_a_replica_that_is_writing_its_file() {
    let mut world = group_of(3, true, 4);
    let synced = edit(&mut world, 3);
    (synced.run_id, synced.trouble) = ("synced".into(), REWRITING.into());
    world.run(ms(5000));
    world.kill(1);
    world.until(ms(10_000), "a failover", |it| it.all_say(&server(2)));
    assert!(!has_member(&world), "{}", world.log());
}

/// The member's restart makes a change of the set due, which is elected before the member answers.
#[test]
fn the_set_keeps_a_restarted_member_until_it_is_compared_with_the_restarted_master() {
    for seed in 0..10 {
        let mut world = group(false, seed);
        (1..=2).for_each(|n| world.kill(n));
        world.run(ms(200));
        boot(&mut world, 2, 100, WHOLE_FILE);
        world.run(ms(1000));
        edit(&mut world, 2).frozen = true;
        boot(&mut world, 1, 100, "aof_current_size:4000\r\n");
        world.until(ms(2000), "the restart", |it| it.count("+reboot master") > 0);
        world.run(ms(600));
        assert!(has_member(&world), "{}", world.log());
        edit(&mut world, 2).frozen = false;
        world.until(ms(5000), "a failover", |it| it.all_say(&server(2)));
    }
}

/// The report of a file of `bytes`, in a run that has loaded files from the second `loaded`.
fn dated(bytes: u64, now: u64, loaded: u64) -> String {
    format!(
        "aof_current_size:{bytes}\r\nserver_time_usec:{now}000000\r\n\
         config_file:/data/written-{loaded}000/../redis.conf\r\n"
    )
}

/// Both servers write until the second 100, and crash. A rewrite has made their files small.
fn crash_both_after_writes(world: &mut World) {
    for (bytes, now) in [(900, 100), (1000, 101)] {
        (1..=2).for_each(|n| edit(world, n).trouble = dated(bytes, now, 1));
        world.run(ms(2500));
    }
    (1..=2).for_each(|n| world.kill(n));
    world.run(ms(200));
}

#[test]
fn a_member_with_an_old_disk_does_not_replace_the_master_whatever_its_keys() {
    for (loaded, master) in [(50, 1), (101, 2)] {
        let mut world = group(false, 5);
        crash_both_after_writes(&mut world);
        boot(&mut world, 2, 500, &dated(8000, 102, loaded));
        boot(&mut world, 1, 100, &dated(1000, 102, 101));
        world.run(ms(8000));
        assert!(world.all_say(&server(master)), "{}", world.log());
    }
}

#[test]
fn a_master_with_an_old_disk_yields_to_a_member_with_fewer_keys() {
    let mut world = group(false, 6);
    crash_both_after_writes(&mut world);
    boot(&mut world, 2, 100, &dated(1000, 102, 101));
    boot(&mut world, 1, 500, &dated(8000, 102, 50));
    world.until(ms(8000), "a failover", |it| it.all_say(&server(2)));
}

#[test]
fn a_master_with_an_old_disk_is_reported_if_no_replica_can_replace_it() {
    for (loaded, is_reported) in [(50, true), (100, false)] {
        let mut world = group(false, 7);
        crash_both_after_writes(&mut world);
        boot(&mut world, 2, 100, &dated(8000, 102, loaded));
        boot(&mut world, 1, 100, &dated(8000, 102, loaded));
        world.run(ms(8000));
        let log = world.log();
        assert_eq!(log.contains("50 s older"), is_reported, "{log}");
        assert!(world.all_say(&server(1)), "{log}");
    }
}

/// The servers have started without the sentinels, so the replica is parked.
#[test]
fn late_sentinels_compare_the_master_with_a_member_however_long_that_loads() {
    for (loads_for, keys, master) in [(0, 101, 2), (30_000, 101, 2), (30_000, 100, 1)] {
        let mut world = group(false, 8);
        (0..3).for_each(|n| world.crash(n));
        (1..=2).for_each(|n| world.kill(n));
        world.run(ms(1000));
        boot(&mut world, 1, 100, "");
        edit(&mut world, 1).trouble = "uptime_in_seconds:60\r\n".into();
        boot(&mut world, 2, 7, "loading:1\r\n");
        edit(&mut world, 2).master = Some(parking());
        (0..3).for_each(|n| world.restart(n, 80 + n as u64));
        world.run(ms(loads_for));
        let replica = edit(&mut world, 2);
        (replica.data.keys, replica.trouble) = (keys, String::new());
        world.run(ms(15_000));
        let log = world.log();
        assert!(world.all_say(&server(master)), "{log}");
        assert_eq!(
            edit(&mut world, 3 - master).master,
            Some(server(master)),
            "{log}"
        );
    }
}

#[test]
fn a_member_that_starts_after_late_sentinels_is_parked_and_compared() {
    let mut world = group(false, 9);
    (0..3).for_each(|n| world.crash(n));
    (1..=2).for_each(|n| world.kill(n));
    world.run(ms(1000));
    boot(&mut world, 1, 100, "");
    edit(&mut world, 1).trouble = "uptime_in_seconds:60\r\n".into();
    (0..3).for_each(|n| world.restart(n, 90 + n as u64));
    world.run(ms(20_000));
    let record = world.sentinels[0]
        .machine
        .topology(world.now, NAME)
        .unwrap();
    assert!(record.flags.iter().any(|it| it == COMPARES_MEMBERS));
    boot(&mut world, 2, 101, "");
    edit(&mut world, 2).master = Some(parking());
    world.until(ms(15_000), "a failover", |it| it.all_say(&server(2)));
}

#[test]
fn the_former_keys_of_a_replica_outside_the_set_prove_no_loss_of_a_whole_file() {
    for (file, is_reported) in [(WHOLE_FILE, false), ("", true)] {
        let mut world = group(false, 10);
        edit(&mut world, 2).priority = 0;
        world.until(ms(5000), "an empty set", |it| !has_member(it));
        let keys = edit(&mut world, 2).data.keys;
        world.kill(1);
        world.run(ms(300));
        boot(&mut world, 1, keys - 1, file);
        let data = edit(&mut world, 1).data.clone();
        edit(&mut world, 2).data = data;
        world.run(ms(4000));
        let log = world.log();
        assert_eq!(log.contains("has since synced"), is_reported, "{log}");
    }
}
