//! Promotions that would lose data, with `master-wait-milliseconds`.

use crate::world::{NAME, World, ms, server};

fn guarded(servers: u8, write_ack: u32) -> World {
    let mut world = World::with(3, servers, 1, |settings| {
        (settings.master_wait, settings.write_ack) = (ms(10_000), write_ack);
    });
    world.settle();
    world
}

/// The master takes writes that reach only the replicas `reached`. All links still report up.
fn write(world: &mut World, reached: &[u8]) {
    world.servers.get_mut(&server(1)).unwrap().has_offsets = false;
    for n in reached.iter().chain(&[1]) {
        world.servers.get_mut(&server(*n)).unwrap().offset += 500;
    }
    world.run(ms(5000));
}

/// All hosts lose power. The sentinels return, and server 2 with its append-only file.
fn power_cut(world: &mut World, keys: u64) {
    (0..3).for_each(|n| world.crash(n));
    (1..=2).for_each(|n| world.kill(n));
    world.run(ms(100));
    world.revive(2);
    let back = world.servers.get_mut(&server(2)).unwrap();
    (back.master, back.link_down_ms, back.offset) = (Some(server(1)), -1000, 0);
    (back.data.history, back.data.keys) = ("new".into(), keys);
    (0..3).for_each(|n| world.restart(n, 2));
}

fn force(world: &mut World, n: u8) {
    let (now, machine) = (world.now, &mut world.sentinels[0].machine);
    assert!(machine.failover(now, NAME, Some(server(n))).is_err());
    machine.force_failover(now, NAME, &server(n)).unwrap();
    world.until(ms(5000), "a switch", |world| world.all_say(&server(n)));
}

#[test]
fn a_replica_in_sync_is_promoted_at_once_without_a_loss() {
    for write_ack in [0, 1] {
        let mut world = guarded(3, write_ack);
        write(&mut world, &[2, 3]);
        world.kill(1);
        world.until(ms(1200), "a switch", |world| world.all_say(&server(2)));
        assert_eq!(world.count("+failover-loss"), 0);
    }
}

#[test]
fn a_master_that_returns_in_time_is_not_replaced_by_a_stale_replica() {
    let mut world = guarded(2, 0);
    write(&mut world, &[]);
    world.restart_server(ms(8000), ms(1000), |_| {});
    world.run(ms(20_000));
    assert_eq!(world.count("+try-failover"), 0, "{}", world.log());
    assert_eq!(world.count("+failover-wait"), 3);
}

#[test]
fn a_master_that_loads_for_long_is_replaced_only_by_a_replica_in_sync() {
    for (reached, master) in [(&[2][..], 2), (&[], 1)] {
        let mut world = guarded(2, 0);
        write(&mut world, reached);
        world.restart_server(ms(100), ms(60_000), |back| {
            (back.loading, back.offset) = (true, 0);
        });
        world.run(ms(2500));
        assert!(world.all_say(&server(master)), "{}", world.log());
        world.run(ms(20_000));
        assert!(world.all_say(&server(master)), "{}", world.log());
        assert_eq!(world.count("+failover-loss"), 0, "{}", world.log());
    }
}

#[test]
fn a_stale_replica_is_promoted_after_the_wait_and_the_loss_is_recorded() {
    let mut world = guarded(2, 0);
    write(&mut world, &[]);
    world.kill(1);
    world.run(ms(10_000));
    assert_eq!(world.count("+switch-master"), 0);
    world.run(ms(2000));
    assert!(world.all_say(&server(2)), "{}", world.log());
    let loss = world.failovers.iter().find_map(|it| it.2.loss).unwrap();
    assert_eq!((loss.bytes, world.count("+failover-loss")), (Some(500), 1));
}

#[test]
fn priority_does_not_outrank_acknowledged_writes() {
    let mut world = guarded(3, 1);
    world.servers.get_mut(&server(2)).unwrap().priority = 1;
    world.kill(1);
    world.servers.get_mut(&server(3)).unwrap().offset += 1;
    world.until(ms(1500), "a switch", |world| world.all_say(&server(3)));
}

#[test]
fn losing_acknowledged_writes_needs_force() {
    let mut world = guarded(3, 1);
    write(&mut world, &[3]);
    world.kill(1);
    world.kill(3);
    world.run(ms(30_000));
    assert_eq!(world.count("+try-failover"), 0, "{}", world.log());
    assert!(world.log().contains("needs-force"), "{}", world.log());
    force(&mut world, 2);
    assert_eq!(world.count("+failover-loss"), 1);
}

#[test]
fn after_a_power_cut_the_replica_that_was_in_sync_is_promoted() {
    for write_ack in [0, 1] {
        let mut world = guarded(2, write_ack);
        power_cut(&mut world, 100);
        world.until(ms(15_000), "a switch", |world| world.all_say(&server(2)));
    }
}

#[test]
fn a_forced_promotion_survives_a_connection_that_closes_during_its_election() {
    let mut world = guarded(2, 0);
    power_cut(&mut world, 0);
    world.run(ms(30_000));
    let (now, machine) = (world.now, &mut world.sentinels[0].machine);
    machine.force_failover(now, NAME, &server(2)).unwrap();
    world.refuse(0, &server(2));
    world.until(ms(1000), "a leader", |it| it.count("+elected-leader") > 0);
    world.run(ms(50));
    world.refused.clear();
    world.until(ms(5000), "a switch", |it| it.all_say(&server(2)));
}

#[test]
fn an_empty_replica_needs_force() {
    let mut world = guarded(2, 0);
    power_cut(&mut world, 0);
    world.run(ms(30_000));
    assert_eq!(world.count("+switch-master"), 0);
    force(&mut world, 2);
}

#[test]
fn a_master_that_returns_from_a_power_cut_with_fewer_keys_is_replaced() {
    for (keys, master) in [(100, 1), (60, 2)] {
        let mut world = guarded(2, 0);
        power_cut(&mut world, 100);
        world.revive(1);
        let back = world.servers.get_mut(&server(1)).unwrap();
        (back.data.keys, back.trouble) = (keys, "uptime_in_seconds:0\r\n".into());
        world.run(ms(3000));
        assert!(world.all_say(&server(master)), "{}", world.log());
        assert_eq!(world.count("+failover-loss"), usize::from(master == 2));
    }
}

/// The master has fewer keys because it deleted some; only an emptied one is replaced.
#[test]
fn the_extra_keys_of_a_stale_replica_do_not_depose_a_restarted_master() {
    for (keys, master, losses) in [(60, 1, 0), (0, 2, 1)] {
        let mut world = guarded(2, 0);
        world.servers.get_mut(&server(1)).unwrap().data.keys = 60;
        write(&mut world, &[]);
        world.restart_server(ms(1500), ms(1000), |back| {
            (back.data.keys, back.has_offsets) = (keys, false);
        });
        world.run(ms(3000));
        assert!(world.all_say(&server(master)), "{}", world.log());
        assert_eq!(world.count("+failover-loss"), losses);
    }
}

#[test]
fn writes_of_a_master_that_was_cut_off_are_reported_when_it_returns() {
    for (written, is_reported) in [(300, false), (50_000, true)] {
        let mut world = guarded(2, 0);
        world.servers.get_mut(&server(1)).unwrap().frozen = true;
        world.until(ms(2000), "a switch", |world| world.all_say(&server(2)));
        let old = world.servers.get_mut(&server(1)).unwrap();
        (old.frozen, old.offset) = (false, old.offset + written);
        world.until(ms(40_000), "it follows", |world| {
            world.servers[&server(1)].master.is_some()
        });
        let loss = world.failovers.iter().find_map(|it| it.2.loss?.bytes);
        assert_eq!(loss, is_reported.then_some(written), "{}", world.log());
    }
}

/// Server 1 is cut off and replaced by server 2.
fn isolate_master(servers: u8) -> World {
    let mut world = guarded(servers, 0);
    world.servers.get_mut(&server(1)).unwrap().frozen = true;
    world.until(ms(2000), "a switch", |world| world.all_say(&server(2)));
    world.run(ms(500));
    world
}

/// Server 1 returns with 50,000 more bytes. Returns true if they are reported before it follows.
fn is_return_reported(world: &mut World) -> bool {
    let old = world.servers.get_mut(&server(1)).unwrap();
    (old.frozen, old.offset) = (false, old.offset + 50_000);
    world.until(ms(40_000), "it follows", |world| {
        world.servers[&server(1)].master.is_some()
    });
    world.log().contains("lacks at least 50000 bytes")
}

#[test]
fn a_monitor_without_settings_reports_the_writes_of_a_master_that_was_cut_off() {
    let mut world = World::new(3, 2, 1);
    world.settle();
    world.servers.get_mut(&server(1)).unwrap().frozen = true;
    world.until(ms(2000), "a switch", |world| world.all_say(&server(2)));
    world.run(ms(15_000));
    assert!(is_return_reported(&mut world), "{}", world.log());
}

#[test]
fn sentinels_that_restarted_report_the_writes_of_a_master_that_was_cut_off() {
    let mut world = isolate_master(2);
    (0..3).for_each(|n| world.crash(n));
    (0..3).for_each(|n| world.restart(n, 2));
    assert!(is_return_reported(&mut world), "{}", world.log());
}

#[test]
fn the_writes_of_a_master_whose_successor_never_synced_with_it_are_reported() {
    let mut world = isolate_master(2);
    let old = &mut world.servers.get_mut(&server(1)).unwrap().data;
    old.history_before = std::mem::replace(&mut old.history, "sibling".into());
    old.offset_before = 1000;
    assert!(is_return_reported(&mut world), "{}", world.log());
}

#[test]
fn the_writes_of_a_master_that_was_cut_off_are_reported_after_a_second_failover() {
    let mut world = isolate_master(3);
    let (now, machine) = (world.now, &mut world.sentinels[0].machine);
    machine.failover(now, NAME, Some(server(3))).unwrap();
    world.until(ms(5000), "a switch", |world| world.all_say(&server(3)));
    assert!(is_return_reported(&mut world), "{}", world.log());
}

/// The master may have deleted the extra keys after the replica's crash.
#[test]
fn a_replica_that_crashed_first_replaces_only_an_emptied_master() {
    for (gap, keys, master) in [(600, 60, 1), (600, 0, 2), (0, 60, 2)] {
        let mut world = guarded(2, 0);
        world.kill(2);
        world.run(ms(gap));
        world.kill(1);
        world.run(ms(100));
        for (n, keys) in [(1, keys), (2, 100)] {
            world.revive(n);
            let back = world.servers.get_mut(&server(n)).unwrap();
            (back.master, back.link_down_ms) = ((n == 2).then(|| server(1)), -1000);
            (back.offset, back.has_offsets, back.link_up) = (0, false, false);
            (back.data.history, back.data.keys) = (format!("new {n}"), keys);
            world.run(ms(1200));
        }
        assert!(world.all_say(&server(master)), "{}", world.log());
    }
}

/// The master was accepted with 60 keys and may have received writes since. Only a further loss
/// counts.
#[test]
fn a_replica_that_missed_a_run_of_the_master_replaces_it_only_if_it_lost_keys() {
    for (keys, master) in [(60, 1), (30, 2)] {
        let mut world = guarded(2, 0);
        power_cut(&mut world, 100);
        for (run, keys) in [("second", 60), ("third", keys)] {
            world.kill(1);
            world.revive(1);
            let back = world.servers.get_mut(&server(1)).unwrap();
            (back.data.keys, back.has_offsets) = (keys, false);
            (back.run_id, back.data.history) = (run.into(), run.into());
            world.run(ms(1200));
        }
        assert!(world.all_say(&server(master)), "{}", world.log());
    }
}

#[test]
fn a_promotion_that_is_carried_out_late_is_completed() {
    let mut world = guarded(2, 1);
    write(&mut world, &[2]);
    world.servers.get_mut(&server(2)).unwrap().stubborn = true;
    world.kill(1);
    let has_timed_out = |world: &World| world.count("-failover-abort-slave-timeout") > 0;
    world.until(ms(8000), "a timeout", has_timed_out);
    let replica = world.servers.get_mut(&server(2)).unwrap();
    (replica.stubborn, replica.master) = (false, None);
    world.until(ms(3000), "a switch", |world| world.all_say(&server(2)));
}

#[test]
fn a_pause_delays_the_failover_until_its_end() {
    let mut world = World::with(3, 2, 1, |settings| settings.paused_until = 1_000_020);
    world.settle();
    for sentinel in &mut world.sentinels {
        sentinel
            .machine
            .set_wall_clock(world.now, ms(1_000_000_000));
    }
    world.kill(1);
    world.run(ms(19_000));
    assert_eq!(world.count("+try-failover"), 0);
    world.until(ms(3000), "a switch", |world| world.all_say(&server(2)));
}

#[test]
fn keys_that_a_master_deletes_after_its_restart_are_not_lost() {
    let mut world = guarded(2, 0);
    world.restart_server(ms(200), ms(60_000), |back| back.has_offsets = false);
    world.until(ms(1000), "a restart", |it| it.count("+reboot master") == 3);
    world.servers.get_mut(&server(1)).unwrap().data.keys = 60;
    world.run(ms(10_000));
    assert_eq!(
        world.servers[&server(2)].data.keys,
        100,
        "it has not synced"
    );
    assert_eq!(world.count("+master-lost-data"), 0, "{}", world.log());
}

/// The new master is lost before the one that it replaced has followed it.
#[test]
fn a_replaced_master_with_the_last_copy_is_promoted_after_the_wait() {
    let mut world = isolate_master(2);
    world.kill(2);
    world.run(ms(1500));
    world.servers.get_mut(&server(1)).unwrap().frozen = false;
    world.run(ms(5000));
    assert!(world.all_say(&server(2)) && world.servers[&server(1)].master.is_none());
    world.until(ms(15_000), "a switch", |it| it.all_say(&server(1)));
    assert_eq!(world.count("+failover-loss"), 1, "{}", world.log());
}

/// The report that ends a long load also shows that the replica is in sync.
#[test]
fn a_master_that_has_just_loaded_its_data_is_not_down() {
    let mut world = guarded(2, 0);
    write(&mut world, &[]);
    world.restart_server(ms(100), ms(60_000), |back| back.loading = true);
    world.run(ms(2500));
    let back = world.servers.get_mut(&server(1)).unwrap();
    (back.loading, back.replicas) = (false, vec![server(2)]);
    (back.data.history_before, back.data.offset_before) = ("first".into(), 1500);
    world.servers.get_mut(&server(2)).unwrap().offset = 1500;
    world.run(ms(3000));
    assert_eq!(world.count("+reboot master"), 3);
    assert_eq!(world.count("+sdown"), 0, "{}", world.log());
}

/// Sentinel 2 misses that the replica falls behind, and that the master deletes keys. When the
/// master returns, this sentinel alone takes the replica's extra keys for lost data. Its peers last
/// answered it while the master was dead.
#[test]
fn answers_from_before_the_master_returned_make_no_quorum() {
    let mut world = guarded(2, 0);
    world.crash(2);
    world.servers.get_mut(&server(1)).unwrap().data.keys = 60;
    write(&mut world, &[]);
    world.kill(1);
    world.restart(2, 2);
    world.until(ms(3000), "O_DOWN", |it| it.count("+odown") == 3);
    world.revive(1);
    let back = world.servers.get_mut(&server(1)).unwrap();
    (back.loading, back.has_offsets) = (true, false);
    (back.data.history, back.data.keys) = ("new".into(), 60);
    world.until(ms(900), "its return", |it| it.count("-sdown master") == 3);
    world.servers.get_mut(&server(1)).unwrap().loading = false;
    world.run(ms(5000));
    let verdicts = world.count("+master-lost-data");
    assert_eq!((verdicts, world.count("+odown")), (1, 3), "{}", world.log());
    assert!(world.all_say(&server(1)));
}
