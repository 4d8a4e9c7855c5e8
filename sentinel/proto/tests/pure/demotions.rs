//! With an in-sync set, a server is made a replica only when the rules allow it.

use codis_sentinel_proto::Input;
use codis_sentinel_proto::ids::RequestId;

use crate::world::{NAME, World, ms, sentinel, sentinel_id, server};

fn in_sync(servers: u8, down_after: u64) -> World {
    let mut world = World::with(3, servers, 1, |settings| {
        (settings.write_ack_sync, settings.lease) = (true, ms(500));
        (settings.down_after, settings.failover_timeout) = (ms(down_after), ms(60_000));
    });
    world.settle();
    world
}

fn follows(world: &World, replica: u8, master: u8) -> bool {
    world.servers[&server(replica)].master == Some(server(master))
}

/// Returns when sentinel 0 has published the promotion of server 2.
fn switch_over(world: &mut World) {
    let machine = &mut world.sentinels[0].machine;
    machine.failover(world.now, NAME, Some(server(2))).unwrap();
    world.drain(0);
    world.until(ms(2000), "a switch", |it| it.master_at(0) == server(2));
}

#[test]
fn a_returning_master_rejoins_after_an_election_without_a_result() {
    let mut world = in_sync(2, 1000);
    world.kill(1);
    world.until(ms(5000), "a switch", |it| it.all_say(&server(2)));
    world.run(ms(6000));
    let (epoch, voted_at) = (world.config_epoch(0).next(), world.now);
    for n in 0..3 {
        let request = Input::Asked {
            request: RequestId(1_000_000),
            master: server(2),
            epoch,
            candidate: Some(sentinel_id((n + 1) % 3)),
        };
        world.inject(n, request);
    }
    world.revive(1);
    world.until(ms(7500), "a demotion", |it| follows(it, 1, 2));
    assert!(world.now.since(voted_at) > ms(5000));
    // The open votes have blocked the order, and no proxy has asked for the re-election.
    let is_settled = |n| world.votes.contains_key(&(n, epoch)) && world.config_epoch(n) > epoch;
    assert!((0..3).all(is_settled));
    world.until(ms(5000), "it joins", |it| {
        let set = it.sentinels[0].machine.in_sync_set(NAME);
        set.is_some_and(|set| set.addrs() == [server(1)])
    });
}

/// The record has no set, and without disks no election decides one.
#[test]
fn a_sentinel_that_lacks_its_set_demotes_no_former_master() {
    let mut world = in_sync(2, 1000);
    let epoch = world.config_epoch(0).next();
    world.servers.get_mut(&server(2)).unwrap().master = None;
    for n in 0..3 {
        world.sentinels[n].disk_works = false;
        let machine = &mut world.sentinels[n].machine;
        machine.record_master(world.now, NAME, epoch, &server(2));
        world.drain(n);
    }
    world.run(ms(15_000));
    assert!(!follows(&world, 1, 2), "{}", world.log());
    (0..3).for_each(|n| world.sentinels[n].disk_works = true);
    world.until(ms(15_000), "a demotion", |it| follows(it, 1, 2));
}

#[test]
fn a_leader_that_was_cut_off_does_not_demote_the_next_master() {
    let mut world = in_sync(3, 1000);
    switch_over(&mut world);
    world.refuse(0, &server(3));
    world.until(ms(100), "its hellos", |it| it.all_say(&server(2)));
    world.kill(1);
    world.cut.extend([1, 2].map(|n| (sentinel(0), sentinel(n))));
    (0..3).for_each(|n| world.refuse(n, &server(2)));
    world.run(ms(15_000));
    assert_eq!([0, 1].map(|n| world.master_at(n)), [2, 3].map(server));
    assert!(
        !world
            .said(0)
            .iter()
            .any(|it| it.starts_with("+failover-end")),
        "{}",
        world.log()
    );
    let orders = |world: &World| world.sent[&(0, server(3), "SLAVEOF")];
    let before = orders(&world);
    world.refused.remove(&(0, server(3)));
    world.until(ms(5000), "agreement", |it| it.all_say(&server(3)));
    assert_eq!(orders(&world), before, "{}", world.log());
}

#[test]
fn a_leader_with_a_majority_reconfigures_a_replica_that_it_reaches_late() {
    let mut world = in_sync(3, 20_000);
    world.refuse(0, &server(3));
    switch_over(&mut world);
    world.run(ms(4000));
    assert!(follows(&world, 3, 1));
    world.refused.clear();
    world.until(ms(2000), "the order", |it| follows(it, 3, 2));
    assert_eq!(world.count("+slave-reconf-sent"), 1);
}

/// Returns a group after a failover to server 2, which the sentinels also know under a second
/// address. A master lists that one if its replica connects through another interface.
fn promoted_with_second_address(has_set: bool) -> World {
    let mut world = World::with(3, 2, 1, |settings| {
        (settings.write_ack_sync, settings.lease) = (has_set, ms(500));
        settings.failover_timeout = ms(60_000);
    });
    world.settle();
    world.second_addresses.insert(server(9), server(2));
    for n in 0..3 {
        world.crash(n);
        let stored = world.sentinels[n].durable.masters.get_mut(NAME).unwrap();
        stored.replicas.push(server(9));
        world.restart(n, 2);
    }
    world.run(ms(10_000));
    world.kill(1);
    world.until(ms(5000), "a switch", |it| it.all_say(&server(2)));
    world
}

fn assert_stays_master(world: &mut World) {
    for _ in 0..300 {
        world.run(ms(100));
        assert_eq!(world.servers[&server(2)].master, None, "{}", world.log());
    }
}

#[test]
fn a_master_with_a_second_address_is_not_ordered_to_follow_itself() {
    for has_set in [true, false] {
        let mut world = promoted_with_second_address(has_set);
        assert_stays_master(&mut world);
        assert_eq!(world.count("+failover-end "), 1, "{}", world.log());
    }
}

/// One of its addresses shows the new run id before the other.
#[test]
fn a_master_with_a_second_address_stays_master_through_a_restart() {
    let mut world = promoted_with_second_address(false);
    world.run(ms(20_000));
    world.kill(2);
    world.revive(2);
    assert_stays_master(&mut world);
}
