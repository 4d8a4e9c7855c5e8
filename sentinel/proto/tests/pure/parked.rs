//! A master starts parked without a seal, and a leader opens or replaces it.

use codis_core::identity::Tail;
use codis_core::topology::{PARKED_MASTER, parking};
use codis_sentinel_proto::ids::RequestId;
use codis_sentinel_proto::settings::{MasterSettings, WriteCheck};
use codis_sentinel_proto::{Input, WriteProbe, WriteRefusal};

use crate::power_cut::{boot, edit, group};
use crate::world::{NAME, World, ms, sentinel_id, server};

fn world(servers: u8, change: fn(&mut MasterSettings)) -> World {
    let mut world = World::with(3, servers, 1, |settings| {
        (settings.write_ack_sync, settings.lease) = (true, ms(500));
        (settings.master_wait, settings.failover_timeout) = (ms(1000), ms(10_000));
        change(settings);
    });
    world.settle();
    world.run(ms(3000));
    world
}

fn restart(world: &mut World, n: u8, keys: u64, shown: &str) {
    world.kill(n);
    boot(
        world,
        n,
        keys,
        &format!("config_file:/{shown}/../redis.conf\r\n"),
    );
    let it = edit(world, n);
    (it.master, it.link_up, it.link_down_ms) = (Some(parking()), false, -1000);
}

fn until_serves(world: &mut World, n: u8) {
    world.until(ms(30_000), "it serves", |world| {
        let it = &world.servers[&server(n)];
        let set = world.sentinels[0].machine.in_sync_set(NAME);
        it.master.is_none()
            && world.all_say(&server(n))
            && set.is_none_or(|set| set.master == it.run_id)
    });
}

#[test]
fn it_is_opened_without_a_replica_and_a_loss_is_reported() {
    for (keys, reports) in [(100, 0), (0, 3)] {
        let mut world = world(1, |_| {});
        restart(&mut world, 1, keys, PARKED_MASTER);
        until_serves(&mut world, 1);
        assert_eq!(world.count("+master-lost-data"), reports, "{}", world.log());
    }
}

#[test]
fn without_a_set_a_parked_master_is_opened_and_a_parked_replica_is_not() {
    let mut world = world(1, |it| (it.write_ack_sync, it.lease) = (false, ms(0)));
    restart(&mut world, 1, 100, "crashed");
    world.run(ms(30_000));
    assert_eq!(edit(&mut world, 1).master, Some(parking()));
    restart(&mut world, 1, 100, PARKED_MASTER);
    edit(&mut world, 1).run_id = "third".into();
    until_serves(&mut world, 1);
}

#[test]
fn it_waits_for_a_silent_member_without_a_report_of_refused_writes() {
    let mut world = world(2, |it| it.write_check = WriteCheck::Yes);
    edit(&mut world, 2).frozen = true;
    restart(&mut world, 1, 100, PARKED_MASTER);
    world.run(ms(1000));
    edit(&mut world, 1).writes = WriteProbe::Refused(WriteRefusal::ReadOnly);
    world.run(ms(60_000));
    assert_eq!(world.count("+master-write-refused"), 0);
    edit(&mut world, 2).frozen = false;
    until_serves(&mut world, 2);
    assert_eq!(
        world.count("+master-resumes") + world.count("+failover-loss"),
        0
    );
}

/// Promotes server 2 as a leader would that stops before its hellos. That server then crashes.
fn crash_of_a_recorded_master(have_voted: bool) -> World {
    let mut world = world(2, |_| {});
    let epoch = world.config_epoch(0).next();
    world.kill(2);
    for n in 0..3 {
        if have_voted {
            let request = Input::Asked {
                request: RequestId(1_000_000),
                master: server(1),
                epoch,
                candidate: Some(sentinel_id((n + 1) % 3)),
            };
            world.inject(n, request);
        }
    }
    for sentinel in &mut world.sentinels {
        let machine = &mut sentinel.machine;
        machine.record_master(world.now, NAME, epoch, &server(2));
    }
    (0..3).for_each(|n| world.drain(n));
    world.run(ms(100));
    restart(&mut world, 2, 100, PARKED_MASTER);
    world
}

#[test]
fn without_its_set_it_yields_to_a_running_server_of_the_previous_set() {
    let mut world = crash_of_a_recorded_master(true);
    until_serves(&mut world, 1);
    assert_eq!(world.count("+master-resumes"), 0, "{}", world.log());
}

#[test]
fn without_any_recent_set_it_is_opened_with_a_report() {
    let mut world = crash_of_a_recorded_master(false);
    until_serves(&mut world, 2);
    assert_eq!(world.count("+failover-loss"), 1, "{}", world.log());
}

#[test]
fn it_is_compared_with_a_restarted_member_by_tails() {
    for (commands, master) in [([530, 500], 1), ([500, 530], 2)] {
        let mut world = group(false, 2);
        for (n, count) in (1..).zip(commands) {
            let names = Vec::from_iter(Tail::of(&Vec::from_iter(0..count)).names());
            restart(&mut world, n, (1000 - count).into(), &names.join("/../"));
        }
        until_serves(&mut world, master);
        assert_eq!(world.count("+master-resumes"), usize::from(master == 1));
    }
}

#[test]
fn it_is_compared_by_offsets_although_it_has_the_id_of_its_snapshot() {
    for (offset, master) in [(1000, 1), (900, 2)] {
        let mut world = group(false, 3);
        for (n, offset, shown) in [(1, offset, PARKED_MASTER), (2, 1000, "crashed")] {
            restart(&mut world, n, 100, shown);
            let it = edit(&mut world, n);
            (it.data.history, it.offset) = ("first".into(), offset);
        }
        until_serves(&mut world, master);
    }
}

#[test]
fn it_is_opened_with_a_report_if_the_replica_with_more_keys_is_never_promoted() {
    let mut worlds = [
        world(2, |it| it.lost_data_failover = false),
        world(2, |_| {}),
        world(2, |_| {}),
    ];
    for world in &mut worlds {
        restart(world, 1, 50, PARKED_MASTER);
        restart(world, 2, 100, "crashed");
    }
    edit(&mut worlds[1], 2).priority = 0;
    edit(&mut worlds[2], 2).trouble +=
        "used_memory:900000000\r\nmaxmemory:1000\r\nmaxmemory_policy:allkeys-lru\r\n";
    for world in &mut worlds {
        until_serves(world, 1);
        assert!(
            world.log().contains("cannot be promoted"),
            "{}",
            world.log()
        );
    }
}
