//! Servers are checked again before a failover is started or refused.

use codis_sentinel_proto::machine::OrderError;

use crate::world::{NAME, World, ms, server};

/// Five sentinels see the master down, but a quorum of six keeps them from acting. The master has
/// returned by the time the quorum is corrected.
#[test]
fn a_master_that_is_back_is_not_replaced() {
    for seed in 0..40 {
        let mut world = World::with(5, 2, seed, |settings| settings.down_after = ms(5000));
        world.settle();
        set_quorum(&mut world, 6);
        world.kill(1);
        world.run(ms(7000 + seed * 13));
        assert_eq!(world.count("+sdown master"), 5);
        let before = world.servers[&server(1)].data.clone();
        world.revive(1);
        world.servers.get_mut(&server(1)).unwrap().data = before;
        set_quorum(&mut world, 3);
        world.run(ms(3000));
        assert_eq!(
            world.count("+try-failover"),
            0,
            "seed {seed}\n{}",
            world.log()
        );
        assert!(world.all_say(&server(1)));
    }
}

fn set_quorum(world: &mut World, quorum: u32) {
    for n in 0..world.sentinels.len() {
        let machine = &mut world.sentinels[n].machine;
        let settings = machine.settings_of(NAME).unwrap().0.clone();
        machine.set(world.now, NAME, settings, quorum, &[]).unwrap();
        world.drain(n);
    }
}

/// A replica syncs just after its last INFO. A failover to it is refused on stale data until INFO
/// is refreshed.
#[test]
fn an_order_is_judged_by_what_servers_say_now() {
    let mut world = World::new(1, 2, 1);
    let replica = world.servers.get_mut(&server(2)).unwrap();
    (replica.link_up, replica.link_down_ms) = (false, 3_600_000);
    world.settle();
    let replica = world.servers.get_mut(&server(2)).unwrap();
    (replica.link_up, replica.link_down_ms) = (true, 0);
    let (since, to) = (world.now, Some(server(2)));
    let machine = &mut world.sentinels[0].machine;
    let refused = machine.failover(since, NAME, to.clone()).unwrap_err();
    assert!(matches!(&refused, OrderError::BadCandidate { .. }) && refused.may_be_outdated());
    assert!(!machine.has_fresh_info(NAME, to.as_ref(), since));
    machine.refresh_info(since, NAME);
    world.drain(0);
    world.until(ms(5), "everybody has spoken", |world| {
        let machine = &world.sentinels[0].machine;
        machine.has_fresh_info(NAME, Some(&server(2)), since)
            && machine.has_fresh_info(NAME, None, since)
    });
    let machine = &mut world.sentinels[0].machine;
    assert_eq!(machine.failover(world.now, NAME, to), Ok(()));
}

/// The refresh waits for a replica that the master does not list yet.
#[test]
fn a_server_that_was_just_added_is_found() {
    let mut world = World::new(1, 2, 1);
    world.servers.get_mut(&server(2)).unwrap().master = None;
    world.run(ms(8000));
    let since = world.now;
    let machine = &mut world.sentinels[0].machine;
    assert!(machine.failover(since, NAME, Some(server(2))).is_err());
    machine.refresh_info(since, NAME);
    world.drain(0);
    world.run(ms(300));
    assert!(
        !world.sentinels[0]
            .machine
            .has_fresh_info(NAME, Some(&server(2)), since)
    );
    world.servers.get_mut(&server(2)).unwrap().master = Some(server(1));
    world.until(ms(1000), "it is known", |world| {
        world.sentinels[0]
            .machine
            .has_fresh_info(NAME, Some(&server(2)), since)
    });
    let machine = &mut world.sentinels[0].machine;
    assert_eq!(machine.failover(world.now, NAME, Some(server(2))), Ok(()));
}
