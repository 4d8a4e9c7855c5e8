//! Votes are durable before they are sent and unique per epoch, and split votes resolve quickly.

use codis_core::epoch::Epoch;
use codis_sentinel_proto::Input;
use codis_sentinel_proto::ids::RequestId;

use crate::world::{NAME, World, ms, sentinel, sentinel_id, server};

pub(crate) fn ask(epoch: u64, candidate: usize, request: u64) -> Input {
    Input::Asked {
        request: RequestId(request),
        master: server(1),
        epoch: Epoch(epoch),
        candidate: Some(sentinel_id(candidate)),
    }
}

#[test]
fn a_vote_waits_for_the_disk() {
    let mut world = World::new(3, 2, 1);
    world.settle();
    world.sentinels[0].disk_hangs = true;
    world.inject(0, ask(5, 1, 1_000_001));
    world.run(ms(500));
    assert_eq!(world.count("+vote-for-leader"), 1);
    assert!(
        world.votes.is_empty(),
        "nothing is told before it is durable"
    );
    world.unhang(0);
    world.run(ms(10));
    assert_eq!(world.votes.get(&(0, Epoch(5))), Some(&sentinel_id(1)));
}

/// The down state is that at the time of the answer, not of the request.
#[test]
fn a_vote_that_waited_says_that_the_master_is_back() {
    let mut world = World::new(3, 2, 1);
    world.settle();
    for (epoch, is_back) in [(5, false), (6, true)] {
        world.sentinels[0].disk_hangs = true;
        world.refuse(0, &server(1));
        world.run(ms(1500));
        world.inject(0, ask(epoch, 1, 1_000_000 + epoch));
        if is_back {
            world.refused.clear();
        }
        world.run(ms(1500));
        world.unhang(0);
        world.run(ms(10));
        assert_eq!(world.words.get(&(0, Epoch(epoch))), Some(&!is_back));
        world.refused.clear();
        world.run(ms(1500));
    }
}

#[test]
fn a_disk_that_refuses_stops_all_voting_until_it_works_again() {
    let mut world = World::new(3, 2, 2);
    world.settle();
    world.sentinels[0].disk_works = false;
    world.inject(0, ask(5, 1, 1_000_001));
    world.run(ms(10));
    world.inject(0, ask(6, 2, 1_000_002));
    world.run(ms(10));
    assert!(world.votes.is_empty());
    assert!(world.sentinels[0].machine.is_disk_refusing());
    world.sentinels[0].disk_works = true;
    world.run(ms(10_000));
    assert!(!world.sentinels[0].machine.is_disk_refusing());
    world.inject(0, ask(7, 2, 1_000_003));
    world.run(ms(10));
    assert_eq!(world.votes.get(&(0, Epoch(7))), Some(&sentinel_id(2)));
}

#[test]
fn a_candidate_whose_disk_refuses_leaves_the_failover_to_others() {
    for seed in 0..20 {
        let mut world = World::new(3, 2, seed);
        world.settle();
        world.sentinels[0].disk_works = false;
        world.kill(1);
        world.until(ms(9000), "a switch", |world| world.all_say(&server(2)));
        assert_ne!(
            world.first("+elected-leader").unwrap().1,
            0,
            "{}",
            world.log()
        );
    }
}

#[test]
fn a_restarted_sentinel_does_not_vote_twice() {
    let mut world = World::new(3, 2, 3);
    world.settle();
    world.inject(0, ask(5, 1, 1_000_001));
    world.run(ms(10));
    world.crash(0);
    world.restart(0, 7);
    world.inject(0, ask(5, 2, 1_000_002));
    world.run(ms(10));
    assert_eq!(world.votes.get(&(0, Epoch(5))), Some(&sentinel_id(1)));
    assert_eq!(
        world.sentinels[0].durable.masters[NAME].leader_epoch,
        Epoch(5)
    );
}

#[test]
fn a_split_vote_is_over_within_a_second() {
    // Two of five sentinels are dead, one of them after it received a vote in this epoch.
    let mut splits = 0;
    for seed in 0..100 {
        let mut world = World::new(5, 2, seed);
        world.settle();
        world.crash(3);
        world.crash(4);
        world.run(ms(2000));
        world.events.clear();
        world.kill(1);
        world.run(ms(900));
        world.inject(seed as usize % 3, ask(1, 3, 1_000_001));
        world.until(ms(20_000), "a switch", |world| world.all_say(&server(2)));
        let lost: Vec<_> = world
            .events
            .iter()
            .filter(|(_, _, text)| text.starts_with("-failover-abort-not-elected"))
            .map(|(at, _, _)| *at)
            .collect();
        let elected = world.first("+elected-leader").unwrap().0;
        let Some(first) = lost.iter().min().filter(|at| **at < elected) else {
            continue;
        };
        splits += 1;
        let cost = elected.since(*first);
        assert!(cost <= ms(1000), "seed {seed}: {cost:?}\n{}", world.log());
    }
    assert!(splits > 0, "the seeds must contain split votes");
}

#[test]
fn calm_elections_have_one_candidate() {
    let mut contested = 0;
    for seed in 0..200 {
        let mut world = World::new(if seed % 2 == 0 { 3 } else { 5 }, 2, seed);
        world.settle();
        world.run(ms(seed * 37 % 500));
        world.kill(1);
        world.until(ms(5000), "a switch", |world| world.all_say(&server(2)));
        contested += usize::from(world.count("+try-failover") > 1);
    }
    // For comparison, a purely random delay of up to 50 ms leaves 14 of 100 elections contested.
    assert!(contested <= 6, "{contested} of 200");
}

#[test]
fn the_first_in_the_order_stands_and_a_dead_one_costs_its_step() {
    let mut leaders = std::collections::BTreeSet::new();
    for seed in 0..10 {
        let mut world = World::new(5, 2, seed);
        world.settle();
        world.kill(1);
        world.until(ms(5000), "a leader", |world| {
            world.first("+elected-leader").is_some()
        });
        let (at, leader) = world.first("+elected-leader").unwrap();
        leaders.insert(leader);
        // Repeat with the first candidate's host going silent at the same moment.
        let mut world = World::new(5, 2, seed);
        world.settle();
        for n in (0..5).filter(|n| *n != leader) {
            world.cut.insert((sentinel(leader), sentinel(n)));
        }
        world.sentinels[leader].disk_works = false;
        world.kill(1);
        world.until(ms(5000), "a leader", |world| {
            world.first("+elected-leader").is_some()
        });
        let (later, other) = world.first("+elected-leader").unwrap();
        assert_ne!(other, leader);
        assert!(later.since(at) <= ms(150), "{at:?} {later:?}");
    }
    assert_eq!(
        leaders.len(),
        1,
        "the order is that of the ids and the name"
    );
}

#[test]
fn epochs_have_at_most_one_leader_whatever_the_seed() {
    for seed in 0..100 {
        let mut world = World::new(3, 3, 1000 + seed);
        world.settle();
        world.cut.insert((sentinel(0), sentinel(1)));
        world.kill(1);
        world.until(ms(20_000), "a switch", |world| {
            world.first("+switch-master").is_some()
        });
        world.run(ms(6000));
        let mut leaders = std::collections::BTreeMap::new();
        for (_, n, topology) in &world.topologies {
            if topology.epoch > Epoch::ZERO {
                let master = leaders
                    .entry(topology.epoch)
                    .or_insert(topology.master.clone());
                assert_eq!(
                    *master,
                    topology.master,
                    "seed {seed} s{n}\n{}",
                    world.log()
                );
            }
        }
        let master = world.master_at(0);
        assert!(world.all_say(&master), "seed {seed}\n{}", world.log());
    }
}

/// The candidate of a switchover wants votes although it reaches the master.
#[test]
fn a_request_for_a_vote_is_no_report_that_the_master_is_down() {
    let mut world = World::new(3, 2, 1);
    world.settle();
    world.refuse(0, &server(1));
    world.until(ms(2000), "S_DOWN", |it| it.count("+sdown master") == 1);
    let machine = &mut world.sentinels[1].machine;
    machine.failover(world.now, NAME, None).unwrap();
    world.drain(1);
    world.until(ms(2000), "a switch", |it| it.all_say(&server(2)));
    assert!(world.words[&(0, world.config_epoch(0))], "it has voted");
    assert_eq!(world.count("+odown"), 0, "{}", world.log());
}
