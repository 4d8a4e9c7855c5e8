//! Acknowledgements of TCP distinguish a lost host from a busy server.

use crate::world::{NAME, World, ms, sentinel, server};

fn world(servers: u8, seed: u64, is_sync: bool) -> World {
    let mut world = World::with(3, servers, seed, |settings| {
        (settings.write_ack_sync, settings.lease) = (is_sync, ms(500));
        (settings.down_after, settings.unreachable_after) = (ms(5000), ms(500));
    });
    world.settle();
    world
}

fn cut(world: &mut World, sentinels: std::ops::Range<usize>) {
    world
        .cut
        .extend(sentinels.flat_map(|n| [(sentinel(n), server(1)), (server(1), sentinel(n))]));
}

#[test]
fn a_lost_host_is_replaced_long_before_down_after() {
    for seed in 0..30 {
        let mut world = world(2, seed, true);
        world.run(ms(seed * 9));
        let lost = world.now;
        cut(&mut world, 0..3);
        world.until(ms(1000), "a switch", |world| world.all_say(&server(2)));
        assert!(world.first("+sdown").unwrap().0.since(lost) >= ms(500));
        assert!(world.count("+master-unreachable") >= 2, "{}", world.log());
    }
}

#[test]
fn a_stopped_server_keeps_down_after_unless_its_host_is_lost_too() {
    let mut world = world(2, 1, true);
    world.servers.get_mut(&server(1)).unwrap().frozen = true;
    world.run(ms(4500));
    assert_eq!(world.count("+sdown"), 0, "{}", world.log());

    let mut world = self::world(2, 1, true);
    world.servers.get_mut(&server(1)).unwrap().frozen = true;
    world.run(ms(1000));
    cut(&mut world, 0..3);
    world.until(ms(1000), "a switch", |world| world.all_say(&server(2)));
}

#[test]
fn few_segments_in_flight_are_no_evidence() {
    // A zero window, and one lost segment on each connection.
    for window in [0, 1] {
        let mut world = world(2, 1, true);
        world.window = window;
        cut(&mut world, 0..3);
        world.run(ms(4500));
        assert_eq!(world.count("+sdown"), 0, "{}", world.log());
    }
}

#[test]
fn without_a_member_down_after_applies() {
    for (servers, is_sync) in [(2, false), (1, true)] {
        let mut world = world(servers, 1, is_sync);
        cut(&mut world, 0..3);
        world.run(ms(4500));
        assert_eq!(world.count("+sdown"), 0, "{}", world.log());
    }
}

#[test]
fn one_sentinel_that_is_cut_off_decides_nothing() {
    let mut world = world(2, 1, true);
    cut(&mut world, 0..1);
    world.run(ms(1000));
    let topology = world.sentinels[0].machine.topology(world.now, NAME);
    assert!(topology.unwrap().flags.contains(&"unreachable".to_owned()));
    world.cut.clear();
    world.until(ms(3500), "recovery", |world| world.count("-sdown") == 1);
    assert_eq!(world.count("+odown"), 0, "{}", world.log());
}

#[test]
fn the_replaced_master_stays_down_until_its_host_answers() {
    let mut world = world(2, 1, true);
    cut(&mut world, 0..3);
    world.run(ms(1500));
    assert_eq!(world.count("+sdown slave"), 3, "{}", world.log());
    world.cut.clear();
    world.until(ms(4000), "recovery", |it| it.count("-sdown slave") == 3);
}

/// The connections would time out before the verdict.
#[test]
fn a_long_setting_keeps_its_connections() {
    let mut world = World::with(3, 2, 1, |settings| {
        (settings.write_ack_sync, settings.lease) = (true, ms(500));
        (settings.down_after, settings.unreachable_after) = (ms(10_000), ms(7000));
    });
    world.settle();
    world.run(ms(20_000));
    cut(&mut world, 0..3);
    world.until(ms(7500), "a switch", |world| world.all_say(&server(2)));
}
