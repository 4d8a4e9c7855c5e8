//! Older state does not overwrite newer state.

use codis_core::epoch::Epoch;
use codis_core::lease::{Claim, Verdict};
use codis_core::records::Term;
use codis_core::stamp::ProductId;
use codis_core::table::Revision;
use codis_sentinel_proto::Input;
use codis_sentinel_proto::hello::Hello;

use crate::world::{NAME, World, ms, sentinel, sentinel_id, server};

fn group(seed: u64) -> World {
    let mut world = World::with(3, 2, seed, |settings| {
        (settings.write_ack_sync, settings.lease) = (true, ms(500));
    });
    world.settle();
    world.run(ms(7000));
    world
}

fn members(world: &World) -> usize {
    let set = world.sentinels[0].machine.in_sync_set(NAME);
    set.unwrap().members.len()
}

/// Does what `REPLICAOF NO ONE` does to the replica, and leaves it `keys`.
fn detach(world: &mut World, keys: u64) {
    let replica = world.servers.get_mut(&server(2)).unwrap();
    replica.master = None;
    let history = std::mem::replace(&mut replica.data.history, "detached".to_owned());
    (replica.data.history_before, replica.data.keys) = (history, keys);
}

#[test]
fn a_member_that_was_detached_leaves_the_set() {
    let mut world = group(1);
    assert_eq!(members(&world), 1);
    let epoch = world.config_epoch(0);
    detach(&mut world, 7);
    world.until(ms(3000), "it has left", |it| members(it) == 0);
    assert_eq!(world.config_epoch(0), Epoch(epoch.0 + 1));
}

#[test]
fn a_member_that_was_flushed_just_before_the_crash_is_not_promoted() {
    // The keys may also have arrived after the last poll.
    for was_empty in [false, true] {
        let mut world = group(2);
        if was_empty {
            world.servers.values_mut().for_each(|it| it.data.keys = 0);
            world.run(ms(3000));
        }
        detach(&mut world, 0);
        world.kill(1);
        world.run(ms(20_000));
        assert!(world.count("+odown") > 0 && world.all_say(&server(1)));
    }
}

#[test]
fn a_recorded_master_is_not_replaced_by_an_older_hello() {
    let mut world = group(3);
    let (now, epoch) = (world.now, Epoch(world.config_epoch(0).0 + 1));
    let machine = &mut world.sentinels[2].machine;
    machine.remove(now, NAME).unwrap();
    machine.record_master(now, NAME, epoch, &server(2));
    machine.monitor(now, NAME, server(2), 2).unwrap();
    assert_eq!(world.config_epoch(2), epoch);
    // A monitor takes it like a hello.
    for (epoch, expected) in [(world.config_epoch(0), server(1)), (epoch, server(2))] {
        let machine = &mut world.sentinels[0].machine;
        machine.record_master(now, NAME, epoch, &server(2));
        assert_eq!(world.master_at(0), expected);
    }
}

#[test]
fn a_proxy_that_knows_of_a_failover_keeps_the_successor_from_being_overwritten() {
    let mut world = group(4);
    let epoch = world.config_epoch(0);
    detach(&mut world, 200);
    for _ in 0..150 {
        for n in 0..3 {
            world.lease(n, "proxy", Claim::Applied(Epoch(epoch.0 + 1)));
        }
        world.run(ms(100));
    }
    assert_eq!(world.count("+convert-to-slave"), 0);
    assert_eq!(
        world.config_epoch(0),
        epoch,
        "the old master is not confirmed"
    );
}

#[test]
fn a_later_term_with_older_records_gets_no_lease() {
    let mut world = World::with(3, 2, 5, |settings| {
        settings.lease = ms(500);
        settings.lease_floor.raise(Revision::of(Term(1), 5, 9));
        settings.product_id = Some(ProductId(1));
    });
    world.settle();
    let epoch = world.config_epoch(0);
    for (version, expected) in [
        (4, Verdict::Stale),
        (5, Verdict::Granted),
        (0, Verdict::Granted),
    ] {
        let claim = Claim::Table(epoch, Revision::of(Term(2), version, 1), 3);
        assert_eq!(
            world.lease(0, "proxy", claim).verdict,
            expected,
            "{version}"
        );
    }
}

#[test]
fn a_floor_of_unconfirmed_records_admits_no_later_term() {
    let mut world = World::with(3, 2, 5, |settings| {
        settings.lease = ms(500);
        settings.lease_floor.raise(Revision::of(Term(2), 5, 9));
    });
    world.settle();
    let epoch = world.config_epoch(0);
    for (term, expected) in [
        (1, Verdict::Stale),
        (3, Verdict::Refused),
        (2, Verdict::Granted),
    ] {
        let claim = Claim::Table(epoch, Revision::of(Term(term), 5, 9), 3);
        assert_eq!(world.lease(0, "proxy", claim).verdict, expected, "{term}");
    }
}

#[test]
fn a_member_that_was_flushed_before_a_poll_saw_its_keys_is_not_promoted() {
    let mut world = World::with(3, 2, 9, |settings| {
        (settings.write_ack_sync, settings.lease) = (true, ms(500));
    });
    world.servers.values_mut().for_each(|it| it.data.keys = 0);
    world.settle();
    world.until(ms(5000), "a member", |it| {
        let set = it.sentinels[0].machine.in_sync_set(NAME);
        set.is_some_and(|it| !it.members.is_empty())
    });
    world.servers.get_mut(&server(1)).unwrap().data.keys = 100;
    detach(&mut world, 0);
    world.run(ms(3000));
    world.kill(1);
    world.run(ms(20_000));
    assert!(world.all_say(&server(1)), "{}", world.log());
}

/// A voter has forgotten the election of the next epoch, and has confirmed the old master.
#[test]
fn an_outsider_that_replaces_a_serving_master_in_the_next_epoch_is_reported() {
    for (run_id, losses) in [("run2", 0), ("outsider", 1)] {
        let mut world = group(6);
        let mut set = world.sentinels[0]
            .machine
            .in_sync_set(NAME)
            .unwrap()
            .clone();
        (set.master, set.members) = (run_id.to_owned(), Vec::new());
        let epoch = Epoch(world.config_epoch(0).0 + 1);
        let hello = Hello {
            from: sentinel(2),
            id: sentinel_id(2),
            current_epoch: epoch,
            master_name: NAME.to_owned(),
            master: server(2),
            config_epoch: epoch,
            wanted_min: Some(set.min),
            has_state: true,
            set: Some(set),
        };
        world.inject(0, Input::Hello(hello));
        assert_eq!(world.count("+failover-loss"), losses, "{}", world.log());
    }
}
