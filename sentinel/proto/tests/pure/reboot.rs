//! After a restart of all servers, seals and tails decide before key counts do.

use codis_core::identity::Tail;
use codis_core::topology::parking;

use crate::power_cut::{boot, edit, group, has_member};
use crate::world::{NAME, World, ms, server};

fn stop_all(world: &mut World) {
    (0..3).for_each(|n| world.crash(n));
    (1..=2).for_each(|n| world.kill(n));
    world.run(ms(1000));
    (0..2).for_each(|n| world.restart(n, 70 + n as u64));
    world.run(ms(1000));
}

fn stopped(seed: u64) -> World {
    let mut world = group(false, seed);
    stop_all(&mut world);
    world
}

fn start(world: &mut World, n: u8, keys: u64, shown: &str, is_parked: bool) {
    boot(
        world,
        n,
        keys,
        &format!("config_file:/{shown}/../redis.conf\r\n"),
    );
    let it = edit(world, n);
    (it.master, it.link_up, it.link_down_ms) = (is_parked.then(parking), false, -1000);
}

/// Returns the server that the set names after a while, and the number of reported losses.
fn outcome(world: &mut World) -> (Option<u8>, usize) {
    world.run(ms(40_000));
    let set = world.sentinels[0].machine.in_sync_set(NAME).unwrap();
    let serves = |n: &u8| {
        let it = &world.servers[&server(*n)];
        it.alive && it.master.is_none() && it.run_id == set.master
    };
    ((1..=2).find(serves), world.count("+failover-loss"))
}

#[test]
fn a_sealed_master_stays_although_it_has_fewer_keys() {
    for (seed, keys, is_parked) in [(1, 99, true), (2, 0, true), (3, 99, false)] {
        let mut world = stopped(seed);
        start(&mut world, 1, keys, "sealed-run1-first-0", is_parked);
        start(&mut world, 2, 100, "sealed-run2-first-0", true);
        assert_eq!(outcome(&mut world), (Some(1), 0), "{}", world.log());
        assert_eq!(world.count("+master-lost-data"), 0);
        assert_eq!(edit(&mut world, 2).master, Some(server(1)));
    }
}

#[test]
fn one_server_resumes_alone_only_with_the_seal_of_a_named_run_and_stream() {
    for n in 1..=2 {
        for (seal, serves) in [
            (format!("sealed-run{n}-first-0"), true),
            (
                format!("sealed-run{n}-promoted-first/../sealed-later-own-0"),
                true,
            ),
            (format!("sealed-run{n}-other-0"), false),
            ("sealed-older-first-0".to_owned(), false),
            ("crashed".to_owned(), false),
        ] {
            let mut world = stopped(4);
            start(&mut world, n, 100, &seal, true);
            assert_eq!(
                outcome(&mut world),
                (serves.then_some(n), 0),
                "{seal}\n{}",
                world.log()
            );
            assert_eq!(edit(&mut world, n).master.is_none(), serves);
        }
    }
}

#[test]
fn a_seal_does_not_count_after_a_sync() {
    let mut world = stopped(5);
    start(&mut world, 2, 100, "sealed-run2-first-0", true);
    let replica = edit(&mut world, 2);
    (replica.master, replica.link_down_ms) = (Some(server(1)), 1000);
    assert_eq!(outcome(&mut world), (None, 0), "{}", world.log());
}

#[test]
fn a_master_with_an_old_disk_yields_although_it_has_more_keys() {
    for (shown, losses) in [("sealed-run2-first-0", 0), ("crashed", 1)] {
        let mut world = stopped(6);
        start(&mut world, 2, 100, shown, true);
        start(&mut world, 1, 500, "sealed-older-first-0", false);
        assert_eq!(outcome(&mut world), (Some(2), losses), "{}", world.log());
    }
}

#[test]
fn the_old_disk_of_a_master_without_members_is_reported() {
    for (run, losses) in [("run1", 0), ("older", 1)] {
        let mut world = group(false, 7);
        edit(&mut world, 2).priority = 0;
        world.until(ms(5000), "an empty set", |it| !has_member(it));
        world.run(ms(3000));
        stop_all(&mut world);
        start(&mut world, 1, 100, &format!("sealed-{run}-first-0"), false);
        assert_eq!(outcome(&mut world), (Some(1), losses), "{}", world.log());
    }
}

#[test]
fn after_a_power_cut_the_later_file_wins_although_it_has_fewer_keys() {
    for (commands, expected) in [([530, 500], (Some(1), 0)), ([500, 530], (Some(2), 1))] {
        let mut world = stopped(8);
        for (n, count) in (1..).zip(commands) {
            let names = Vec::from_iter(Tail::of(&Vec::from_iter(0..count)).names());
            start(
                &mut world,
                n,
                (1000 - count).into(),
                &names.join("/../"),
                n == 2,
            );
        }
        assert_eq!(outcome(&mut world), expected, "{}", world.log());
    }
}

#[test]
fn the_old_disk_of_a_replica_loses_although_it_has_more_keys() {
    for shown in ["sealed-older-first-0", "written-1000"] {
        let mut world = stopped(9);
        start(&mut world, 2, 500, shown, true);
        start(&mut world, 1, 100, "written-900000", false);
        assert_eq!(outcome(&mut world), (Some(1), 0), "{}", world.log());
    }
}

#[test]
fn a_former_member_replaces_an_old_disk_only_if_its_files_are_later() {
    for (written, master) in [(9000, 2), (1000, 1)] {
        let mut world = group(false, 10);
        edit(&mut world, 2).priority = 0;
        world.until(ms(5000), "an empty set", |it| !has_member(it));
        world.run(ms(3000));
        stop_all(&mut world);
        edit(&mut world, 2).priority = 100;
        start(
            &mut world,
            2,
            50,
            &format!("written-{written}/../sealed-run2-first-0"),
            true,
        );
        start(
            &mut world,
            1,
            100,
            "written-5000/../sealed-older-first-0",
            false,
        );
        assert_eq!(outcome(&mut world), (Some(master), 1), "{}", world.log());
    }
}

/// The member has copied the master's next run, which stopped again before a set named it.
#[test]
fn an_accepted_loss_prefers_a_member_without_the_sets_stream_to_a_lagging_replica() {
    for have_sentinels_restarted in [false, true] {
        let mut world = World::with(3, 3, 11, |it| {
            (it.write_ack_sync, it.lease, it.unclean_after) = (true, ms(500), ms(5000));
        });
        world.settle();
        world.run(ms(3000));
        edit(&mut world, 1).has_offsets = false;
        edit(&mut world, 3).frozen = true;
        edit(&mut world, 3).lags = true;
        (1..=2).for_each(|n| edit(&mut world, n).offset = 2000);
        world.run(ms(10_000));
        let set = world.sentinels[0].machine.in_sync_set(NAME).unwrap();
        assert!(set.has("run2") && !set.has("run3"), "{}", world.log());

        world.kill(1);
        edit(&mut world, 3).frozen = false;
        let member = edit(&mut world, 2);
        (member.data.history, member.offset) = ("reopened".into(), 14);
        for n in (0..3).filter(|_| have_sentinels_restarted) {
            world.crash(n);
            world.restart(n, 70 + n as u64);
        }
        assert_eq!(outcome(&mut world), (Some(2), 1), "{}", world.log());
    }
}
