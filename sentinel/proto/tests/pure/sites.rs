//! No automatic promotion overwrites the later writes of a standby replica.
//!
//! Server 1 is the master, server 2 its active replica, and server 3 the standby.

use codis_core::copies::{Hold, Verdict};
use codis_core::identity::{Tail, WRITTEN_PREFIX};
use codis_core::topology::{PARKED_MASTER, parking};
use codis_sentinel_proto::Command;
use codis_sentinel_proto::fence::Response;

use crate::power_cut::{boot, edit, has_member};
use crate::world::{NAME, World, ms, sentinel, server};

const WHOLE_FILE: &str = "aof_current_size:5000\r\n";
const SHORT_FILE: &str = "aof_current_size:4000\r\n";

pub(crate) fn with_standby() -> World {
    let mut world = World::with(3, 3, 1, |settings| {
        (settings.write_ack_sync, settings.lease) = (true, ms(500));
        (settings.master_wait, settings.unclean_after) = (ms(1000), ms(2000));
        settings.product_sites = format!("{}=east", server(3)).parse().unwrap();
    });
    (1..=3).for_each(|n| edit(&mut world, n).trouble = WHOLE_FILE.into());
    world.settle();
    world.run(ms(3000));
    assert!(has_member(&world));
    world
}

/// The active replica stays at the offset 1000, and leaves the set. The master reaches 2000.
fn with_stale_replica(standby_offset: u64) -> World {
    let mut world = with_standby();
    let master = edit(&mut world, 1);
    (master.has_offsets, master.offset) = (false, 2000);
    edit(&mut world, 3).offset = standby_offset;
    world.until(ms(30_000), "an empty set", |it| !has_member(it));
    world
}

/// Asserts that the master stays, and that the sentinels name the standby as the reason.
pub(crate) fn assert_held(world: &mut World) {
    world.run(ms(40_000));
    assert!(world.all_say(&server(1)), "{}", world.log());
    let reason = format!("replica {} may have later writes", server(3));
    assert!(world.log().contains(&reason), "{}", world.log());
}

pub(crate) fn force(world: &mut World, n: u8) {
    let machine = &mut world.sentinels[0].machine;
    machine.force_failover(world.now, NAME, &server(n)).unwrap();
    world.until(ms(5000), "a switch", |it| it.all_say(&server(n)));
}

#[test]
fn unclean_after_leaves_the_choice_to_an_operator_if_the_standby_has_more() {
    for chosen in [2, 3] {
        let mut world = with_stale_replica(1001);
        world.kill(1);
        assert_held(&mut world);
        force(&mut world, chosen);
    }
}

#[test]
fn unclean_after_promotes_a_replica_if_the_standby_has_no_more_or_is_empty() {
    for is_empty in [false, true] {
        let mut world = with_stale_replica(1000);
        world.kill(1);
        if is_empty {
            world.kill(3);
            boot(&mut world, 3, 0, "");
        }
        world.until(ms(10_000), "a switch", |it| it.all_say(&server(2)));
    }
}

#[test]
fn unclean_after_waits_for_the_answer_of_a_standby() {
    let mut world = with_stale_replica(1000);
    world.cut.extend((0..3).map(|n| (sentinel(n), server(3))));
    world.kill(1);
    assert_held(&mut world);
    world.cut.clear();
    world.until(ms(30_000), "a switch", |it| it.all_say(&server(2)));
}

#[test]
fn unclean_after_does_not_compare_a_restarted_server_by_its_keys() {
    for (restarted, keys) in [(2, 500), (3, 1)] {
        let mut world = with_stale_replica(2000);
        world.kill(1);
        world.kill(restarted);
        boot(&mut world, restarted, keys, WHOLE_FILE);
        assert_held(&mut world);
    }
}

#[test]
fn a_member_is_promoted_although_the_standby_is_ahead() {
    let mut world = with_standby();
    edit(&mut world, 3).offset += 1;
    world.kill(1);
    world.until(ms(5000), "a switch", |it| it.all_say(&server(2)));
}

fn boot_parked(world: &mut World, n: u8, keys: u64, file: &str) {
    let shown = format!("{file}config_file:/{PARKED_MASTER}/../redis.conf\r\n");
    boot(world, n, keys, &shown);
    let it = edit(world, n);
    (it.master, it.link_up, it.link_down_ms) = (Some(parking()), false, -1000);
}

#[test]
fn a_stale_replica_replaces_an_emptied_master_only_if_the_standby_has_no_more() {
    for standby_offset in [1000, 2000] {
        let mut world = with_stale_replica(standby_offset);
        world.kill(1);
        boot_parked(&mut world, 1, 0, "");
        if standby_offset == 2000 {
            assert_held(&mut world);
            assert_eq!(edit(&mut world, 1).master, Some(parking()));
            force(&mut world, 3);
        } else {
            world.until(ms(10_000), "a switch", |it| it.all_say(&server(2)));
        }
    }
}

#[test]
fn after_a_power_cut_a_member_replaces_an_emptied_master_only_with_a_whole_file() {
    for file in [WHOLE_FILE, SHORT_FILE] {
        let mut world = with_standby();
        (1..=2).for_each(|n| world.kill(n));
        boot(&mut world, 2, 100, file);
        boot_parked(&mut world, 1, 0, "");
        if file == SHORT_FILE {
            assert_held(&mut world);
            assert_eq!(edit(&mut world, 1).master, Some(parking()));
        } else {
            world.until(ms(10_000), "a switch", |it| it.all_say(&server(2)));
        }
    }
}

#[test]
fn a_master_stays_parked_when_the_standby_with_its_writes_stops_answering() {
    for has_replica in [true, false] {
        let mut world = with_stale_replica(2000);
        if !has_replica {
            world.kill(2);
        }
        world.kill(1);
        boot_parked(&mut world, 1, 0, "");
        world.run(ms(3000));
        world.cut.extend((0..3).map(|n| (sentinel(n), server(3))));
        world.run(ms(60_000));
        assert!(world.all_say(&server(1)), "{}", world.log());
        assert_eq!(edit(&mut world, 1).master, Some(parking()));
    }
}

#[test]
fn restarted_sentinels_do_not_compare_the_offsets_of_two_streams() {
    let mut world = with_stale_replica(2000);
    let replica = edit(&mut world, 2);
    (replica.data.history, replica.offset) = ("earlier".into(), 9000);
    (0..3).for_each(|n| world.crash(n));
    world.kill(1);
    (0..3).for_each(|n| world.restart(n, 70 + n as u64));
    assert_held(&mut world);
}

/// Both active servers restart with shorter files, and the replica has one key more.
fn held_after_power_cut() -> World {
    let mut world = with_standby();
    (1..=2).for_each(|n| world.kill(n));
    boot(&mut world, 2, 100, SHORT_FILE);
    boot_parked(&mut world, 1, 99, SHORT_FILE);
    edit(&mut world, 3).link_up = false;
    assert_held(&mut world);
    world
}

#[test]
fn the_master_stays_parked_through_restarts_and_partitions() {
    let faults: [fn(&mut World); 4] = [
        |world| {
            world.crash(0);
            world.restart(0, 7);
        },
        |world| {
            (0..3).for_each(|n| world.crash(n));
            (0..3).for_each(|n| world.restart(n, 7 + n as u64));
        },
        |world| {
            world.kill(3);
            boot(world, 3, 99, WHOLE_FILE);
        },
        |world| {
            let others = [sentinel(1), sentinel(2), server(1), server(2)];
            world.cut.extend(others.map(|it| (sentinel(0), it)));
            world.cut.extend((1..3).map(|n| (sentinel(n), server(3))));
            world.run(ms(40_000));
            world.cut.clear();
        },
    ];
    for fault in faults {
        let mut world = held_after_power_cut();
        fault(&mut world);
        assert_held(&mut world);
        assert_eq!(edit(&mut world, 1).master, Some(parking()));
        force(&mut world, 3);
    }
}

pub(crate) fn verdict(world: &World, n: usize) -> Verdict {
    world.sentinels[n].machine.restart_verdict(NAME).unwrap()
}

fn has_opened_in_doubt(world: &World) -> bool {
    (0..3).all(|n| verdict(world, n).opened_in_doubt.is_some())
}

#[test]
fn a_master_with_whole_files_is_opened_although_its_standby_cannot_be_compared() {
    for restarted in 1..=3 {
        for standby in ["runs", "restarts", "stays off"] {
            let mut world = with_standby();
            (0..restarted).for_each(|n| world.crash(n));
            (1..=2).for_each(|n| world.kill(n));
            if standby != "runs" {
                world.kill(3);
            }
            if standby == "restarts" {
                // It has missed deletions.
                boot(&mut world, 3, 900, WHOLE_FILE);
            }
            world.run(ms(3000));
            boot(&mut world, 2, 100, WHOLE_FILE);
            boot_parked(&mut world, 1, 100, WHOLE_FILE);
            (0..restarted).for_each(|n| world.restart(n, 7 + n as u64));
            world.run(ms(10_000));
            let context = format!("{restarted}, {standby}: {}", world.log());
            assert_eq!(edit(&mut world, 1).master, None, "{context}");
            assert_eq!(world.count("+master-lost-data"), 0, "{context}");
            assert!(has_opened_in_doubt(&world), "{context}");
        }
    }
}

/// Restarts everything. Each server has these keys, and files with this time and tail.
fn boot_all(files: [(u64, u64, &[u32]); 3]) -> World {
    let mut world = with_standby();
    (0..3).for_each(|n| world.crash(n));
    (1..=3).for_each(|n| world.kill(n));
    for (n, (keys, seconds, commands)) in (1..).zip(files) {
        let mark = if n == 1 { PARKED_MASTER } else { "replica" };
        let names = [mark.to_owned(), format!("{WRITTEN_PREFIX}{seconds}000")];
        let names = Vec::from_iter(names.into_iter().chain(Tail::of(commands).names()));
        let path = format!("config_file:/{}/../redis.conf\r\n", names.join("/../"));
        boot(&mut world, n, keys, &(path + WHOLE_FILE));
        let it = edit(&mut world, n);
        (it.master, it.link_up, it.link_down_ms) = (Some(parking()), false, -1000);
    }
    (0..3).for_each(|n| world.restart(n, 7 + n as u64));
    world
}

#[test]
fn after_a_crash_of_everything_a_group_waits_only_if_something_speaks_against_its_master() {
    let all = Vec::from_iter(0..100);
    let (short, longer) = (&all[..90], &all[..95]);
    for (name, files, master) in [
        (
            "stale",
            [(9, 500, &[][..]), (9, 500, &[]), (2, 480, short)],
            Some(1),
        ),
        (
            "long off",
            [(9, 500, &[]), (9, 500, &[]), (50, 100, short)],
            Some(1),
        ),
        (
            "synced again",
            [(9, 100, &all), (9, 100, &all), (9, 900, &[])],
            Some(1),
        ),
        (
            "equal",
            [(9, 100, &all), (9, 100, &all), (9, 100, &all)],
            Some(1),
        ),
        (
            "member leads",
            [(9, 100, short), (9, 100, &all), (9, 100, longer)],
            Some(2),
        ),
        (
            "standby leads",
            [(9, 100, short), (9, 100, longer), (9, 100, &all)],
            None,
        ),
        (
            "later files",
            [(9, 100, &[]), (9, 100, &[]), (9, 900, &all)],
            None,
        ),
        (
            "later keys",
            [(9, 100, &all), (9, 100, &all), (7, 900, &[])],
            None,
        ),
        (
            "empty",
            [(0, 900, &[]), (0, 900, &[]), (9, 100, &all)],
            None,
        ),
    ] {
        let mut world = boot_all(files);
        world.run(ms(15_000));
        let open = (1..=3).find(|n| edit(&mut world, *n).master.is_none());
        assert_eq!(open, master, "{name}: {}", world.log());
        let copies = verdict(&world, 0).copies;
        let is_held = copies.iter().any(|copy| copy.hold == Hold::Evidence);
        assert_eq!(is_held, master.is_none(), "{name}: {copies:?}");
        assert!(!copies.iter().any(|copy| copy.order.is_proven_newer()));
        if master.is_none() {
            // An operator opens the master, so the standby must follow the active site.
            edit(&mut world, 1).execute(&Command::Reconfigure { follow: None });
            let follows = |it: &World| it.servers[&server(3)].link_up;
            world.until(ms(30_000), "the standby follows", follows);
        }
    }
}

#[test]
fn a_sentinel_in_doubt_opens_no_master_without_the_verdicts_of_a_majority() {
    let mut world = boot_all([(9, 100, &[]); 3]);
    let denied = (0..3).map(|n| (sentinel(n), Response::Unsupported));
    world.clients.refusing.extend(denied);
    assert_held(&mut world);
    assert_eq!(edit(&mut world, 1).master, Some(parking()));
    world.clients.refusing.clear();
    let is_open = |it: &World| it.servers[&server(1)].master.is_none();
    world.until(ms(30_000), "the master opens", is_open);
    world.until(ms(15_000), "a warning", has_opened_in_doubt);
}

#[test]
fn one_verdict_that_cannot_be_read_keeps_the_master_parked() {
    let mut world = boot_all([(9, 100, &[]); 3]);
    (world.clients.refusing).insert(sentinel(2), Response::Unsupported);
    world.cut.insert((sentinel(2), server(1)));
    assert_held(&mut world);
    assert_eq!(edit(&mut world, 1).master, Some(parking()));
}

/// The last sentinel and the standby were cut off before a rewrite made the master's files shorter.
#[test]
fn a_rewrite_that_one_sentinel_has_missed_proves_nothing() {
    let mut world = with_standby();
    let files = |bytes, seconds| {
        format!("aof_current_size:{bytes}\r\nserver_time_usec:{seconds}000000\r\n")
    };
    (1..=2).for_each(|n| edit(&mut world, n).trouble = files(5000, 100));
    world.run(ms(3000));
    world.cut.extend([1, 2].map(|n| (sentinel(2), server(n))));
    edit(&mut world, 1).has_offsets = false;
    (1..=2).for_each(|n| edit(&mut world, n).offset = 2000);
    (1..=2).for_each(|n| edit(&mut world, n).trouble = files(4000, 9000));
    world.run(ms(20_000));
    (1..=2).for_each(|n| world.kill(n));
    world.cut.clear();
    let path = format!("config_file:/{PARKED_MASTER}/../{WRITTEN_PREFIX}9000000/../redis.conf\r\n");
    boot(&mut world, 2, 100, &files(4000, 9001));
    boot_parked(&mut world, 1, 100, &(path + &files(4000, 9001)));
    let is_open = |it: &World| it.servers[&server(1)].master.is_none();
    world.until(ms(10_000), "the master opens", is_open);
    assert!(!world.log().contains("files have lost"), "{}", world.log());
}

/// The replica has missed deletions, so it has more keys than the master.
#[test]
fn a_hold_by_the_standby_promotes_no_replica_that_was_not_in_sync() {
    let mut world = with_stale_replica(1000);
    let shown =
        |seconds| format!("config_file:/{PARKED_MASTER}/../{WRITTEN_PREFIX}{seconds}000/../");
    edit(&mut world, 1).trouble = format!("{WHOLE_FILE}server_time_usec:100000000\r\n");
    world.run(ms(3000));
    edit(&mut world, 1).trouble = "aof_current_size:6000\r\nserver_time_usec:103000000\r\n".into();
    world.run(ms(3000));
    world.kill(1);
    edit(&mut world, 2).data.keys = 500;
    boot_parked(
        &mut world,
        1,
        100,
        &format!("{}\r\n{SHORT_FILE}", shown(97)),
    );
    assert_held(&mut world);
    force(&mut world, 2);
}

#[test]
fn an_emptied_master_waits_for_a_standby_that_was_cut_off_before() {
    let mut world = with_standby();
    world.cut.extend((0..3).map(|n| (sentinel(n), server(3))));
    world.run(ms(7000));
    (1..=2).for_each(|n| world.kill(n));
    boot(&mut world, 2, 0, "");
    boot_parked(&mut world, 1, 0, "");
    assert_held(&mut world);
    assert_eq!(edit(&mut world, 1).master, Some(parking()));
}

/// The master has deleted keys since, so the standby has more keys than any other server.
#[test]
fn a_standby_that_is_behind_does_not_keep_a_member_from_replacing_the_master() {
    let mut world = with_standby();
    edit(&mut world, 1).has_offsets = false;
    (1..=2).for_each(|n| edit(&mut world, n).offset = 2000);
    edit(&mut world, 3).data.keys = 200;
    world.run(ms(5000));
    (1..=2).for_each(|n| world.kill(n));
    boot(&mut world, 2, 100, "aof_current_size:4500\r\n");
    boot_parked(&mut world, 1, 99, SHORT_FILE);
    world.until(ms(10_000), "a switch", |it| it.all_say(&server(2)));
}
