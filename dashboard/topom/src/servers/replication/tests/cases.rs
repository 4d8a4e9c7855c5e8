//! Syncs, limits and backlogs in that model.

use super::*;

#[test]
fn without_the_dashboard_a_sync_never_ends() {
    let mut world = World::new(16_000);
    world.has_dashboard = false;
    assert!(world.restart_replica().run(600).full_syncs > 5);
}

#[test]
fn one_progress_follows_a_sync_through_its_phases() {
    let mut world = World::new(16_000);
    world.restart_replica().run(200);
    assert_eq!((world.doing, world.full_syncs), (Doing::Follow, 1));
    let mut phases: Vec<_> = world.shown.iter().map(|it| it.phase.as_str()).collect();
    assert_eq!(phases.len(), 135, "no gap");
    phases.dedup();
    assert_eq!(
        phases,
        [
            "starting",
            "waiting",
            "receiving",
            "flushing",
            "loading",
            "saving"
        ]
    );
    assert!(
        world
            .shown
            .iter()
            .all(|it| it.attempts <= 1 && it.failure.is_none())
    );
    for (second, shown) in world.shown.iter().enumerate().take(100).skip(5) {
        let left = 104 - second as u64;
        assert!(
            shown.seconds_left.unwrap().abs_diff(left) <= 20,
            "{second}: {shown:?}"
        );
    }
}

#[test]
fn a_sync_ends_at_once_if_it_fits_and_never_kills_the_master() {
    for memory in (3600..8000).step_by(400) {
        for rate in [1, 5, 20, 40] {
            let mut world = World::new(memory);
            world.rate = rate;
            world.restart_replica().run(600);
            let fits = 3000 + rate * 100 + 64 < memory * 7 / 8;
            assert!(
                !fits || world.full_syncs == 1,
                "{memory} MiB at {rate} MiB/s"
            );
        }
    }
}

#[test]
fn a_sync_that_cannot_fit_slows_down_and_says_what_it_lacks() {
    let mut world = World::new(3700);
    world.rate = 10;
    world.restart_replica().run(900);
    assert!((4..=8).contains(&world.full_syncs), "{}", world.full_syncs);
    assert_eq!(world.number(0, DELAY), 241);
    let last = world.last().clone();
    assert_eq!(u64::from(last.attempts), world.full_syncs);
    assert_eq!(last.failure, Some(SyncFailure::Overflow));
    let shortage = last.shortage.unwrap();
    assert_eq!(shortage.resource, Resource::MasterMemory);

    // The advice is enough, and ends the delay.
    world.memory += shortage.missing / MIB * 16 / 15 + 1;
    let available = world.memory * MIB;
    let note = world.configs[0].get_mut(NOTE_SETTING).unwrap();
    *note = Memory {
        host: 1,
        available,
        container: None,
    }
    .write(note);
    assert_eq!(world.run(140).doing, Doing::Follow);
    assert_eq!(world.number(0, DELAY), 0);
}

#[test]
fn the_limit_of_an_operator_stays_and_is_named() {
    let own = format!("slave {} 0 0", 100 * MIB);
    for is_stored in [false, true] {
        let mut world = World::new(16_000);
        world.machine.span = Duration::ZERO;
        match is_stored {
            true => world
                .stored
                .insert(REPLICA_LIMIT.to_owned(), Limit::DEFAULT.to_string()),
            false => world.configs[0].insert(LIMIT_SETTING.to_owned(), own.clone()),
        };
        let before = world.limit();
        world.restart_replica().run(300);
        assert_eq!(world.limit(), before);
        let shortage = world.last().shortage.unwrap();
        assert_eq!(shortage.resource, Resource::BufferLimit);
        assert!(
            (350..500).contains(&(shortage.needed / MIB)),
            "{shortage:?}"
        );
        world.rate = 0;
        assert_eq!(world.run(140).doing, Doing::Follow);
    }
}

#[test]
fn the_next_leader_restores_what_a_sync_has_suspended() {
    let mut world = World::new(16_000);
    world.machine.span = Duration::ZERO;
    let before = world.run(10).configs.clone();
    world.restart_replica().run(40);
    let changed = |world: &World, server: usize| {
        let values = world.configs[server].iter();
        let other = values.filter(|it| before[server][it.0] != *it.1 && it.0 != LIMIT_SETTING);
        BTreeSet::from_iter(other.map(|it| it.0.clone()))
    };
    assert_eq!(changed(&world, 0).len(), 3);
    assert_eq!(world.configs[0]["save"], "");
    assert_eq!(world.configs[1]["replica-lazy-flush"], "yes");
    // A change by hand stays.
    world.configs[1].insert("save".to_owned(), "60 1".to_owned());
    world.has_dashboard = false;
    world.run(200).has_dashboard = true;
    world.change_leader().run(2);
    assert_eq!(changed(&world, 0), BTreeSet::new());
    assert_eq!(Vec::from_iter(changed(&world, 1)), ["save"]);
}

#[test]
fn the_backlog_stays_ahead_of_a_minute_of_writes_and_shrinks_later() {
    let mut world = World::new(16_000);
    for second in 1..=120 {
        let written = world.run(1).rate * second.min(90) * MIB;
        assert!(
            world.number(0, BACKLOG).min(world.number(1, BACKLOG)) > written,
            "{second}"
        );
    }
    world.rate = 0;
    assert!(world.change_leader().run(500).number(0, BACKLOG) > 450 * MIB);
    assert_eq!(world.run(200).number(0, BACKLOG), 64 * MIB);
    assert!(!world.configs[0][NOTE_SETTING].contains("previous"));
}

#[test]
fn the_backlog_yields_to_the_data_below_maxmemory() {
    let mut world = World::new(16_000);
    (world.maxmemory, world.data) = (1000, 100);
    assert!((200..=250).contains(&(world.run(100).number(0, BACKLOG) / MIB)));
    while world.data < 1000 {
        world.data += 10;
        let backlog = world.run(1).number(0, BACKLOG) / MIB;
        assert!(
            backlog == 64 || world.data + backlog <= 800,
            "{}",
            world.data
        );
    }
}

#[test]
fn the_backlog_leaves_room_for_a_burst_at_the_recent_rate() {
    let mut world = World::new(16_000);
    (world.maxmemory, world.data, world.rate) = (1280, 576, 256);
    let backlog = world.run(30).number(0, BACKLOG) / MIB;
    assert!(
        world.data + 2 * world.rate + backlog <= world.maxmemory,
        "{backlog}"
    );
}

#[test]
fn before_redis_7_the_backlog_changes_only_while_no_replica_needs_it() {
    let mut world = World::new(16_000);
    (world.version, world.doing) = ("6.2.6", Doing::Start(0));
    assert_eq!(world.run(100).number(0, BACKLOG), 64 * MIB);
    assert!(world.run(100).number(0, BACKLOG) > 450 * MIB);
    assert!(world.limit().hard > world.number(0, BACKLOG));
}

#[test]
fn only_the_first_rewrite_means_that_the_disk_is_old() {
    let mut world = World::new(16_000);
    world.run(20).doing = Doing::Save(0);
    assert!(world.run(40).shown.is_empty());
    world.doing = Doing::Save(0);
    assert_eq!(
        world.change_leader().run(20).last().phase,
        SyncPhase::Saving
    );
}

#[test]
fn attempts_that_fail_before_their_first_byte_are_counted() {
    let mut world = World::new(16_000);
    world.run(10);
    for _ in 0..3 {
        world.full_syncs += 1;
        for _ in 0..5 {
            (world.second, world.doing) = (world.second + 1, Doing::Receive(0));
            world.poll();
        }
    }
    assert_eq!(world.last().attempts, 3);
    assert_eq!(world.last().failure, Some(SyncFailure::Disconnected));
}

#[test]
fn a_server_whose_memory_is_unknown_gets_little() {
    let mut world = World::new(16_000);
    world.data = 100;
    for config in &mut world.configs {
        config.insert(NOTE_SETTING.to_owned(), String::new());
    }
    assert_eq!(world.run(100).number(0, BACKLOG), 64 * MIB);
    assert!(world.limit().hard > 1000 * MIB, "a sync still ends");
    world.maxmemory = 250;
    assert_eq!(world.run(2).limit(), Limit::DEFAULT);
}

#[test]
fn fewer_bytes_are_another_attempt_only_if_the_master_has_served_one() {
    let mut world = World::new(16_000);
    world.restart_replica().run(50).doing = Doing::Receive(0);
    assert_eq!(world.run(2).last().attempts, 1);
    world.full_syncs += 1;
    assert_eq!(world.run(2).last().attempts, 2);
}
