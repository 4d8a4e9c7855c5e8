//! A sentinel that lost its state never votes twice in an epoch that it forgot.

use codis_core::epoch::Epoch;
use codis_sentinel_proto::Input;
use codis_sentinel_proto::ids::RequestId;
use codis_sentinel_proto::machine::OrderError;

use crate::server::Server;
use crate::world::{NAME, World, ms, sentinel_id, server};

fn ask(epoch: u64, candidate: usize, request: u64) -> Input {
    Input::Asked {
        request: RequestId(1_000_000 + request),
        master: server(1),
        epoch: Epoch(epoch),
        candidate: Some(sentinel_id(candidate)),
    }
}

/// Restarts a sentinel with only its configuration.
fn restart_without_state(world: &mut World, n: usize, seed: u64) {
    world.crash(n);
    let durable = &mut world.sentinels[n].durable;
    durable.current_epoch = Epoch::ZERO;
    durable.epoch_floors.clear();
    durable.rejoining = true;
    for master in durable.masters.values_mut() {
        (master.config_epoch, master.leader_epoch) = (Epoch::ZERO, Epoch::ZERO);
        master.sentinels.clear();
        master.replicas.clear();
    }
    world.restart(n, seed);
}

#[test]
fn a_forgotten_vote_is_not_given_to_another() {
    let mut world = World::new(3, 2, 1);
    world.settle();
    world.inject(0, ask(5, 1, 1));
    world.run(ms(10));
    assert_eq!(world.votes.get(&(0, Epoch(5))), Some(&sentinel_id(1)));
    restart_without_state(&mut world, 0, 7);
    assert!(world.sentinels[0].machine.is_rejoining());
    for request in 2..12 {
        world.inject(0, ask(5, 2, request));
        world.run(ms(500));
    }
    assert_eq!(world.votes.get(&(0, Epoch(5))), Some(&sentinel_id(1)));
    let now = world.now;
    let order = world.sentinels[0].machine.failover(now, NAME, None);
    assert_eq!(order, Err(OrderError::Rejoining), "its own vote, too");
    world.run(ms(10_000));
    assert!(!world.sentinels[0].machine.is_rejoining());
    assert!(!world.sentinels[0].durable.rejoining, "nor after a restart");
    world.inject(0, ask(5, 2, 20));
    world.inject(0, ask(9, 2, 21));
    world.run(ms(10));
    assert_eq!(world.votes.get(&(0, Epoch(5))), Some(&sentinel_id(1)));
    assert_eq!(world.votes.get(&(0, Epoch(9))), Some(&sentinel_id(2)));
}

/// Enough peers must report that one of them knows any election won with the lost vote.
#[test]
fn too_few_others_are_not_enough() {
    let mut world = World::new(3, 2, 2);
    world.settle();
    world.inject(0, ask(5, 1, 1));
    world.run(ms(10));
    world.crash(1);
    world.crash(0);
    let durable = &mut world.sentinels[0].durable;
    durable.rejoining = true;
    world.restart(0, 7);
    world.run(ms(30_000));
    assert!(world.sentinels[0].machine.is_rejoining());
    world.inject(0, ask(50, 2, 2));
    world.run(ms(10));
    assert_eq!(world.votes.get(&(0, Epoch(50))), None);
    // It still abstains after a restart.
    world.crash(0);
    world.restart(0, 8);
    assert!(world.sentinels[0].machine.is_rejoining());
    // An operator who knows that the peer is permanently gone resets the master.
    world.run(ms(20_000));
    let now = world.now;
    world.sentinels[0].machine.reset(now, &[NAME.to_owned()]);
    world.run(ms(10_000));
    assert!(!world.sentinels[0].machine.is_rejoining());
}

/// The others fail over without it, and it adopts the result.
#[test]
fn the_others_continue_without_it() {
    for seed in 0..10 {
        let mut world = World::new(3, 2, seed);
        world.settle();
        restart_without_state(&mut world, 0, seed);
        world.run(ms(2_500));
        world.kill(1);
        world.until(ms(20_000), "a switch", |world| world.all_say(&server(2)));
        assert_ne!(world.first("+elected-leader").unwrap().1, 0);
    }
}

/// A quorum that is new, or has lost all its state, works after the waiting period.
#[test]
fn all_may_have_lost_their_state() {
    let mut world = World::new(3, 2, 4);
    world.settle();
    for n in 0..3 {
        restart_without_state(&mut world, n, n as u64);
    }
    world.run(ms(15_000));
    assert!((0..3).all(|n| !world.sentinels[n].machine.is_rejoining()));
    world.kill(1);
    world.until(ms(9000), "a switch", |world| world.all_say(&server(2)));
}

/// A single sentinel only waits for the election timeout.
#[test]
fn a_single_sentinel_rejoins_by_itself() {
    let mut world = World::new(1, 2, 5);
    world.settle();
    restart_without_state(&mut world, 0, 9);
    world.run(ms(1000));
    world.kill(1);
    world.run(ms(8000));
    assert_eq!(world.count("+try-failover"), 0);
    world.until(ms(9000), "a switch", |world| world.all_say(&server(2)));
}

/// A dashboard can fail between the monitors of two groups, so the rejoin has ended meanwhile.
#[test]
fn a_later_monitor_abstains_if_its_group_has_had_an_election() {
    for (epoch, abstains) in [(Epoch::ZERO, false), (Epoch(3), true)] {
        let mut world = World::new(3, 2, 1);
        world.settle();
        let (now, machine) = (world.now, &mut world.sentinels[0].machine);
        machine.record_master(now, "later", epoch, &server(9));
        machine.monitor(now, "later", server(9), 2).unwrap();
        let mut refuses = |name| machine.failover(now, name, None) == Err(OrderError::Rejoining);
        assert_eq!((refuses("later"), refuses(NAME)), (abstains, false));
    }
}

/// Returns a group whose two servers are down. An empty third one is on record, and not running.
fn lost_group(has_set: bool, sentinels_on_record: u32) -> World {
    let mut world = World::with(3, 2, 1, |settings| {
        let servers = format!("{},{},{}", server(1), server(2), server(3));
        settings.product_servers = servers.parse().unwrap();
        (settings.write_ack_sync, settings.lease) = (has_set, ms(500));
        settings.product_sentinels = sentinels_on_record;
    });
    world.settle();
    let mut empty = Server::new(3, None);
    (empty.data.history, empty.data.keys) = ("new".into(), 0);
    world.servers.insert(server(3), empty);
    (1..=3).for_each(|n| world.kill(n));
    world
}

/// Two hosts are lost with both servers of the group. Hellos need a server that runs.
#[test]
fn new_sentinels_rejoin_through_a_new_server_of_a_lost_group() {
    let mut world = lost_group(true, 3);
    // The new sentinels have new addresses, so the remaining one does not know them.
    world.crash(0);
    let remaining = world.sentinels[0].durable.masters.get_mut(NAME).unwrap();
    remaining.sentinels.clear();
    world.restart(0, 6);
    restart_without_state(&mut world, 1, 7);
    restart_without_state(&mut world, 2, 8);
    world.run(ms(30_000));
    assert!(world.sentinels[1].machine.is_rejoining());

    world.servers.get_mut(&server(3)).unwrap().alive = true;
    world.run(ms(15_000));
    for sentinel in &world.sentinels {
        assert!(!sentinel.machine.is_rejoining());
        assert_eq!(sentinel.durable.masters[NAME].sentinels.len(), 2);
    }
    assert!(world.all_say(&server(1)), "{}", world.log());
    let (now, machine) = (world.now, &mut world.sentinels[0].machine);
    machine.force_failover(now, NAME, &server(3)).unwrap();
    world.drain(0);
    world.until(ms(9000), "a switch", |world| world.all_say(&server(3)));
}

#[test]
fn a_new_server_of_a_lost_group_is_promoted_only_by_force() {
    for has_set in [true, false] {
        let mut world = lost_group(has_set, 4);
        world.servers.get_mut(&server(3)).unwrap().alive = true;
        world.run(ms(120_000));
        assert!(world.all_say(&server(1)), "{}", world.log());
    }
}

/// An added server keeps its own keys until an operator makes it a replica.
#[test]
fn sentinels_that_know_each_other_ignore_a_new_server_of_a_lost_group() {
    let mut world = lost_group(true, 3);
    world.servers.get_mut(&server(3)).unwrap().alive = true;
    world.run(ms(30_000));
    for sentinel in &world.sentinels {
        assert_eq!(sentinel.durable.masters[NAME].replicas.len(), 1);
    }
}
