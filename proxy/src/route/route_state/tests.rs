use proptest::prelude::*;

use super::*;

fn slot(id: u16, group: u32, address: &str, epoch: u64) -> api::Slot {
    api::Slot {
        id,
        backend_addr: address.to_owned(),
        backend_addr_group_id: group,
        backend_addr_epoch: Epoch(epoch),
        ..api::Slot::default()
    }
}

fn elected(group: u32, epoch: u64, master: &str) -> Mastership {
    Mastership {
        group,
        epoch: Epoch(epoch),
        master: master.to_owned(),
        run_id: String::new(),
        source: "majority".to_owned(),
    }
}

fn address(routes: &mut RouteState, id: u16) -> String {
    routes.table(0).routes[usize::from(id)]
        .wire
        .backend_addr
        .clone()
}

#[test]
fn all_slots_wait_for_the_pins_of_the_layout_and_drain_before_them() {
    let mut routes = RouteState::new(true);
    routes.fill(&[slot(0, 1, "a:1", 1), slot(1, 2, "b:1", 1)]);
    routes.announce(Some(&"1.2 no-leases 1:1 1:2 5@1".parse().unwrap()));
    assert_eq!(routes.table(0).routes[0].hold, Hold::Held);
    let pinned = [api::Slot {
        pinned: vec![5],
        ..slot(1, 2, "b:1", 1)
    }];
    assert_eq!(routes.barrier(&pinned), [0, 1]);
    routes.fill(&pinned);
    assert!(!routes.table(0).any_held());
    assert!(routes.barrier(&pinned).is_empty());
}

#[test]
fn a_lower_or_equal_epoch_does_not_move_a_master() {
    let mut routes = RouteState::new(true);
    routes.fill(&[slot(1, 7, "a:1", 5), slot(2, 7, "a:1", 5)]);
    assert!(!routes.adopt(&elected(7, 4, "old:1")));
    assert!(!routes.adopt(&elected(7, 5, "other:1")));
    assert_eq!(address(&mut routes, 1), "a:1");
    assert!(routes.adopt(&elected(7, 6, "b:1")));
    assert!(routes.is_switched());
    assert_eq!(address(&mut routes, 1), "b:1");
    assert_eq!(address(&mut routes, 2), "b:1");

    let mut late = slot(1, 7, "a:1", 5);
    late.replica_groups = vec![vec!["c:1".to_owned()]];
    routes.fill(&[late]);
    let table = routes.table(0);
    assert_eq!(
        table.routes[1].wire.backend_addr, "b:1",
        "its own address stands"
    );
    assert_eq!(table.routes[1].wire.backend_addr_epoch, Epoch(6));
    assert_eq!(
        table.routes[1].replicas,
        [[table.find("c:1").unwrap()]],
        "the rest is applied"
    );
}

#[test]
fn a_fill_with_a_higher_epoch_moves_the_whole_group() {
    let mut routes = RouteState::new(true);
    routes.fill(&[
        slot(1, 7, "a:1", 5),
        slot(2, 7, "a:1", 5),
        slot(3, 8, "a:1", 5),
    ]);
    assert!(
        routes.barrier(&[slot(1, 7, "b:1", 6)]).is_empty(),
        "an election is not waited for"
    );
    routes.fill(&[slot(1, 7, "b:1", 6)]);
    assert_eq!(address(&mut routes, 2), "b:1");
    assert_eq!(address(&mut routes, 3), "a:1", "another group stays");
}

#[test]
fn an_original_body_yields_to_sentinels_only_while_they_monitor() {
    let mut routes = RouteState::new(true);
    routes.fill(&[slot(1, 7, "a:1", 0)]);
    routes.adopt(&elected(7, 3, "b:1"));
    routes.set_monitored(BTreeSet::from([7]));
    routes.fill(&[slot(1, 7, "a:1", 0)]);
    assert_eq!(address(&mut routes, 1), "b:1");
    routes.set_monitored(BTreeSet::new());
    routes.fill(&[slot(1, 7, "a:1", 0)]);
    assert_eq!(address(&mut routes, 1), "a:1");
    let held = &routes.groups()[&7];
    assert_eq!(
        (held.epoch, held.master.as_str()),
        (Epoch(3), "a:1"),
        "the epoch never falls"
    );
}

#[test]
fn with_leases_a_fill_without_epochs_replaces_no_elected_master() {
    let mut routes = RouteState::new(true);
    routes.announce(Some(&"1.1 leases 1024:7".parse().unwrap()));
    routes.fill(&[slot(1, 7, "a:1", 0)]);
    routes.adopt(&elected(7, 1, "b:1"));
    routes.fill(&[slot(1, 7, "a:1", 0)]);
    assert_eq!(address(&mut routes, 1), "b:1");
}

#[test]
fn unreachable_sentinels_still_protect_the_first_elected_master() {
    let indexed = |epoch| api::Slot {
        group_index: 7,
        ..slot(1, 7, "a:1", epoch)
    };
    let master_after = |fill, is_removed| {
        let mut routes = RouteState::new(true);
        routes.fill(&[indexed(0)]);
        routes.note_monitored(7);
        routes.adopt(&elected(7, 1, "b:1"));
        routes.lose_sentinels(BTreeSet::new());
        if is_removed {
            routes.set_monitored(BTreeSet::new());
        }
        routes.fill(&[fill]);
        address(&mut routes, 1)
    };
    assert_eq!(master_after(indexed(0), false), "b:1", "outdated");
    assert_eq!(master_after(indexed(2), false), "a:1", "a later promotion");
    assert_eq!(master_after(indexed(0), true), "a:1", "no sentinels");
    assert_eq!(
        master_after(slot(1, 7, "a:1", 0), false),
        "a:1",
        "Codis 3.2"
    );
}

#[test]
fn a_planned_move_and_a_lock_need_a_barrier() {
    let mut routes = RouteState::new(true);
    routes.fill(&[slot(1, 7, "a:1", 0), slot(2, 7, "a:1", 0)]);
    let mut locked = slot(2, 7, "a:1", 0);
    locked.locked = true;
    let fill = [slot(1, 8, "b:1", 0), locked.clone(), slot(3, 8, "b:1", 0)];
    assert_eq!(routes.barrier(&fill), [1, 2]);
    routes.hold(&[1, 2], Hold::Held);
    assert_eq!(routes.table(0).routes[1].hold, Hold::Held);
    routes.fill(&fill);
    let table = routes.table(0);
    assert_eq!(table.routes[1].hold, Hold::Open);
    assert_eq!(table.routes[2].hold, Hold::Held, "locked stays held");
    assert!(routes.barrier(&[locked]).is_empty(), "already held");
    routes.fill(&[slot(2, 7, "a:1", 0)]);
    assert!(!routes.table(0).any_held());
}

#[test]
fn what_cannot_be_routed_is_refused_whole() {
    let mut migrating = migrating(1, "a:1", "b");
    let refused = RouteState::check(std::slice::from_ref(&migrating));
    assert!(matches!(refused, Err(Problem::Address { slot: 1, .. })));
    migrating.migrate_from = "b:1".to_owned();
    migrating.forward_method = 3;
    let refused = RouteState::check(std::slice::from_ref(&migrating));
    assert_eq!(refused, Err(Problem::ForwardMethod));
    migrating.forward_method = 1;
    assert_eq!(RouteState::check(&[migrating]), Ok(()));
    assert_eq!(
        RouteState::check(&[slot(1024, 1, "a:1", 0)]),
        Err(Problem::SlotId)
    );
    assert!(matches!(
        RouteState::check(&[slot(1, 1, "a", 0)]),
        Err(Problem::Address { slot: 1, .. })
    ));
    assert_eq!(RouteState::check(&[slot(1, 0, "", 0)]), Ok(()));
}

proptest! {
    /// Whatever comes in whatever order, the epoch of a group never falls, and a master changes
    /// only together with it once epochs are in use.
    #[test]
    fn epochs_never_fall(steps in prop::collection::vec((any::<bool>(), 1u64..6, 0u8..3), 1..40)) {
        let mut routes = RouteState::new(true);
        let mut last: Option<Mastership> = None;
        for (by_fill, epoch, server) in steps {
            let master = format!("s{server}:1");
            if by_fill {
                routes.fill(&[slot(9, 7, &master, epoch)]);
            } else {
                routes.adopt(&elected(7, epoch, &master));
            }
            let now = routes.groups()[&7].clone();
            if let Some(before) = last {
                prop_assert!(now.epoch >= before.epoch);
                prop_assert!(now.epoch > before.epoch || now.master == before.master);
            }
            last = Some(now);
        }
    }
}

#[test]
fn a_barrier_that_fails_leaves_locks_in_place() {
    let mut routes = RouteState::new(true);
    let mut locked = slot(1, 1, "a:1", 0);
    locked.locked = true;
    routes.fill(&[locked, slot(2, 1, "a:1", 0)]);
    let next = [slot(1, 2, "b:1", 0), slot(2, 2, "b:1", 0)];
    let moving = routes.barrier(&next);
    assert_eq!(moving, [1, 2]);
    routes.hold(&moving, Hold::Cut);
    routes.release(&moving);
    let table = routes.table(0);
    assert_eq!(table.routes[1].hold, Hold::Held);
    assert_eq!(table.routes[2].hold, Hold::Open);
}

/// Slot `id` on its way from group 7 to group 8.
fn migrating(id: u16, to: &str, from: &str) -> api::Slot {
    api::Slot {
        migrate_from: from.to_owned(),
        migrate_from_group_id: 7,
        forward_method: 1,
        ..slot(id, 8, to, 0)
    }
}

#[test]
fn a_migrating_slot_knows_both_owners_and_no_replicas() {
    let mut routes = RouteState::new(true);
    let mut moving = migrating(1, "b:1", "a:1");
    moving.replica_groups = vec![vec!["c:1".to_owned()]];
    routes.fill(&[moving]);
    let table = routes.table(0);
    let route = &table.routes[1];
    let source = table.find("a:1").unwrap();
    assert_eq!(route.master, table.find("b:1"));
    assert_eq!(
        route.migration,
        Some(Migration {
            source,
            method: Method::SemiAsync
        })
    );
    assert_eq!(route.hold, Hold::Moving);
    assert!(route.replicas.is_empty());
    assert!(!table.any_held());
}

#[test]
fn every_step_of_a_migration_has_a_barrier_and_an_election_has_none() {
    let mut routes = RouteState::new(true);
    routes.fill(&[slot(1, 7, "a:1", 0)]);
    let moving = migrating(1, "b:1", "a:1");
    let mut locked = moving.clone();
    locked.locked = true;
    for (next, waits) in [
        (locked.clone(), true),
        (moving.clone(), false),
        (moving.clone(), false),
        (slot(1, 8, "b:1", 0), true),
        (moving.clone(), true),
        (slot(1, 7, "a:1", 0), true),
    ] {
        let next = [next];
        assert_eq!(!routes.barrier(&next).is_empty(), waits, "{next:?}");
        routes.fill(&next);
    }
    routes.fill(std::slice::from_ref(&moving));
    let mut elected = moving;
    elected.migrate_from = "a2:1".to_owned();
    elected.migrate_from_epoch = Epoch(3);
    assert!(routes.barrier(&[elected]).is_empty());
}

/// A failover of either side moves that side only, and an order with a lower epoch moves neither.
#[test]
fn a_failover_re_points_both_sides_of_a_migration() {
    let mut routes = RouteState::new(true);
    routes.fill(&[migrating(1, "b:1", "a:1"), slot(2, 7, "a:1", 0)]);
    assert!(routes.adopt(&elected(7, 4, "a2:1")));
    assert!(routes.adopt(&elected(8, 5, "b2:1")));
    routes.fill(&[api::Slot {
        migrate_from_epoch: Epoch(3),
        backend_addr_epoch: Epoch(4),
        ..migrating(1, "b:1", "a:1")
    }]);
    let table = routes.table(0);
    let wire = &table.routes[1].wire;
    assert_eq!(wire.backend_addr, "b2:1");
    assert_eq!(wire.migrate_from, "a2:1");
    assert_eq!(
        (wire.backend_addr_epoch, wire.migrate_from_epoch),
        (Epoch(5), Epoch(4))
    );
    assert_eq!(table.routes[2].wire.backend_addr, "a2:1");
    let source = table.routes[1].migration.unwrap().source;
    assert_eq!(&**table.address(source), "a2:1");
}
