//! A sentinel that is cut off from a serving master accepts no loss.

use std::time::Duration;

use crate::world::{NAME, World, ms, sentinel, server};

/// Returns a group whose replica has left the set, and whose master sentinel 0 cannot reach.
fn partitioned(unclean_after: Duration) -> World {
    let mut world = World::with(3, 2, 1, |settings| {
        (settings.write_ack_sync, settings.lease) = (true, ms(500));
        (settings.master_wait, settings.unclean_after) = (ms(1000), unclean_after);
    });
    world.settle();
    world.cut.insert((sentinel(0), server(1)));
    let master = world.servers.get_mut(&server(1)).unwrap();
    (master.has_offsets, master.offset) = (false, master.offset + 780);
    world.run(ms(20_000));
    let set = world.sentinels[0].machine.in_sync_set(NAME).unwrap();
    assert!(set.members.is_empty(), "{}", world.log());
    world
}

fn force(world: &mut World) -> Result<(), String> {
    let forced = world.sentinels[0]
        .machine
        .force_failover(world.now, NAME, &server(2));
    forced.map_err(|it| it.to_string())
}

#[test]
fn force_is_refused_until_no_majority_can_see_the_master() {
    let mut world = partitioned(Duration::ZERO);
    assert!(force(&mut world).unwrap_err().contains("only 1 of 3"));
    world.cut.insert((sentinel(0), sentinel(1)));
    world.run(ms(10_000));
    assert!(force(&mut world).unwrap_err().contains("only 1 of 3"));
    world.kill(1);
    world.run(ms(3000));
    force(&mut world).unwrap();
    world.until(ms(5000), "a switch", |it| it.all_say(&server(2)));
}

#[test]
fn the_votes_overrule_an_outdated_opinion() {
    let mut world = partitioned(Duration::ZERO);
    world.cut.insert((sentinel(1), server(1)));
    world.run(ms(5000));
    world.cut.remove(&(sentinel(1), server(1)));
    let is_back = |it: &World| {
        let view = it.sentinels[1].machine.master(it.now, NAME);
        view.unwrap().instance.s_down.is_none()
    };
    world.until(ms(5000), "the master answers", is_back);
    force(&mut world).unwrap();
    world.run(ms(10_000));
    assert!(world.all_say(&server(1)), "{}", world.log());
}

#[test]
fn a_quorum_of_one_does_not_waive_the_set_of_a_serving_master() {
    let mut world = partitioned(ms(1000));
    let machine = &mut world.sentinels[0].machine;
    let settings = machine.settings_of(NAME).unwrap().0.clone();
    machine.set(world.now, NAME, settings, 1, &[]).unwrap();
    world.run(ms(60_000));
    assert!(world.count("+odown") > 0);
    assert_eq!(world.count("+try-failover"), 0, "{}", world.log());
}
