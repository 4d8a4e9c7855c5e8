//! Servers that refuse some of the commands of a failover.

use codis_sentinel_proto::{OrderProbe, OrderRefusal};

use crate::world::{NAME, World, ms, server};

/// `CONFIG` or `CLIENT` is renamed, so the transaction fails and `SLAVEOF` alone changes the role.
#[test]
fn a_change_of_role_is_all_that_is_needed() {
    for seed in 0..20 {
        let mut world = World::new(3, 3, seed);
        for hardened in world.servers.values_mut() {
            hardened.refuses_transactions = true;
        }
        world.settle();
        world.kill(1);
        world.until(ms(1500), "a switch", |world| {
            world.first("+switch-master").is_some()
        });
        world.until(ms(2000), "the end", |world| {
            world.first("+failover-end ").is_some()
        });
        let master = world.master_at(0);
        let other = if master == server(2) { 3 } else { 2 };
        assert_eq!(world.servers[&server(other)].master, Some(master));
    }
}

/// Returns the obstacles to a failover that sentinel `n` reports, by reason and server.
fn blocked(world: &World, n: usize) -> Vec<String> {
    let topology = world.sentinels[n]
        .machine
        .topology(world.now, NAME)
        .unwrap();
    let each = topology.blocked.iter();
    each.map(|it| format!("{} {}", it.reason, it.server))
        .collect()
}

#[test]
fn a_replica_that_would_refuse_is_reported_while_the_master_is_up() {
    for (refusal, reason) in [
        (OrderRefusal::Unknown, "renamed-commands"),
        (OrderRefusal::NoPermission, "no-permission"),
        (OrderRefusal::Cluster, "cluster-mode"),
    ] {
        let mut world = World::new(3, 2, 1);
        world.servers.get_mut(&server(2)).unwrap().orders = OrderProbe::Refused(refusal);
        world.settle();
        world.run(ms(6000));
        assert_eq!(world.count("+failover-blocked"), 3, "{}", world.log());
        for n in 0..3 {
            assert_eq!(blocked(&world, n), [format!("{reason} 10.0.0.2:6379")]);
            let machine = &mut world.sentinels[n].machine;
            let candidates = machine.candidates(world.now, NAME).unwrap();
            assert_eq!(candidates[0].refused_words, [reason]);
        }
        let pushed = world.topologies.last().unwrap();
        assert_eq!(pushed.2.blocked.len(), 1, "subscribers are told");
        world.servers.get_mut(&server(2)).unwrap().orders = OrderProbe::Taken;
        world.until(ms(25_000), "it is over", |world| {
            world.count("-failover-blocked") == 3
        });
        assert_eq!(world.count("+failover-blocked"), 3, "told once");
        assert!(blocked(&world, 0).is_empty());
    }
}

#[test]
fn one_replica_that_can_be_promoted_is_enough() {
    let mut world = World::new(3, 3, 1);
    let refuses = OrderProbe::Refused(OrderRefusal::Unknown);
    world.servers.get_mut(&server(2)).unwrap().orders = refuses;
    world.servers.get_mut(&server(2)).unwrap().offset = 5000;
    world.settle();
    world.run(ms(20_000));
    assert_eq!(world.count("+failover-blocked"), 0, "{}", world.log());
    world.kill(1);
    world.until(ms(1500), "a switch", |world| world.all_say(&server(3)));
}

#[test]
fn every_other_obstacle_has_its_word_too() {
    let mut world = World::new(3, 2, 1);
    world.servers.get_mut(&server(2)).unwrap().priority = 0;
    world.settle();
    world.run(ms(6000));
    assert_eq!(blocked(&world, 0), ["priority-zero 10.0.0.2:6379"]);
    world.crash(1);
    world.crash(2);
    world.run(ms(20_000));
    assert_eq!(
        blocked(&world, 0),
        ["too-few-sentinels ", "priority-zero 10.0.0.2:6379"]
    );
    let mut world = World::new(3, 1, 1);
    world.run(ms(10_000));
    assert_eq!(blocked(&world, 0), ["no-replica "]);
}
