//! A late order does no harm, and the fence stops no group.

use codis_core::addr::Addr;
use codis_core::lease::Claim;
use codis_sentinel_proto::Input;
use codis_sentinel_proto::fence::Response;
use codis_sentinel_proto::ids::RequestId;

use crate::server::Server;
use crate::world::{NAME, World, ms, sentinel, sentinel_id, server};

const PROXY: &str = "10.0.2.1:19000/1+sync";

fn in_sync(servers: u8) -> World {
    let mut world = World::with(3, servers, 1, |settings| {
        (settings.write_ack_sync, settings.lease) = (true, ms(500));
        (settings.down_after, settings.refused_after) = (ms(5000), ms(300));
        settings.failover_timeout = ms(60_000);
    });
    world.settle();
    world
}

fn edit(world: &mut World, n: u8) -> &mut Server {
    world.servers.get_mut(&server(n)).unwrap()
}

fn members(world: &World) -> Vec<Addr> {
    world.sentinels[1]
        .machine
        .in_sync_set(NAME)
        .unwrap()
        .addrs()
}

fn start_switchover(world: &mut World) {
    let machine = &mut world.sentinels[0].machine;
    machine.failover(world.now, NAME, Some(server(2))).unwrap();
    world.drain(0);
}

/// Makes sentinel `n` open an election that removes the last member.
fn report_late(world: &mut World, n: usize) {
    let index = members(world).len() as u8 - 1;
    world.lease(n, PROXY, Claim::Late(world.config_epoch(n), index));
}

/// The leader of a switchover vanishes before its hellos.
fn lose_the_leader_of_a_switchover(world: &mut World) {
    start_switchover(world);
    world.until(ms(2000), "a switch", |it| it.master_at(0) == server(2));
    world
        .cut
        .extend([sentinel(1), sentinel(2), server(2)].map(|to| (sentinel(0), to)));
    world.until(ms(10), "the order", |it| {
        it.clients.held.is_some() || it.servers[&server(1)].master.is_some()
    });
    world.cut.insert((sentinel(0), server(1)));
    world.crash(0);
}

/// The others then re-elect the old master, because the new one is no longer promotable.
fn lose_the_result_of_a_switchover(world: &mut World, has_reached_proxy: bool) {
    let epoch = world.config_epoch(1);
    lose_the_leader_of_a_switchover(world);
    edit(world, 2).priority = 0;
    world.run(ms(100));
    let applied = if has_reached_proxy {
        epoch.next()
    } else {
        epoch
    };
    world.lease(1, PROXY, Claim::Applied(applied));
    world.until(ms(5000), "a re-election", |it| it.config_epoch(1) > epoch);
    assert_eq!(world.master_at(1), server(1));
    edit(world, 2).priority = 100;
}

#[test]
fn a_voter_completes_an_interrupted_switchover_within_the_pause_and_keeps_both_copies() {
    for held_at in [None, Some(server(1))] {
        let mut world = in_sync(2);
        world.clients.hold_next = held_at;
        lose_the_leader_of_a_switchover(&mut world);
        world.until(ms(2000), "a switch", |it| it.master_at(1) == server(2));
        assert_eq!(members(&world), [server(1)], "{}", world.log());
        world.run(ms(100));
        world.kill(2);
        world.until(ms(2000), "a failover", |it| it.master_at(1) == server(1));
        assert!(!world.release_order());
        assert_eq!(world.count("+failover-loss"), 0, "{}", world.log());
    }
}

#[test]
fn a_re_election_closes_the_connection_of_a_held_order() {
    for (has_rights, has_reached_proxy) in [(true, false), (true, true), (false, false)] {
        let mut world = in_sync(2);
        if !has_rights {
            world
                .clients
                .refusing
                .insert(server(1), Response::Unsupported);
        }
        world.clients.hold_next = Some(server(1));
        lose_the_result_of_a_switchover(&mut world, has_reached_proxy);
        assert_eq!(world.release_order(), !has_rights);
        world.until(ms(20_000), "a member", |it| members(it) == [server(2)]);
    }
}

#[test]
fn a_re_election_reopens_a_master_whose_order_has_run() {
    let mut world = in_sync(2);
    lose_the_result_of_a_switchover(&mut world, false);
    assert_eq!(edit(&mut world, 1).master, None);
    world.until(ms(20_000), "a member", |it| members(it) == [server(2)]);
    assert_eq!(world.count("+failover-loss"), 0, "{}", world.log());
}

#[test]
fn the_previous_master_can_be_promoted_while_its_order_is_held() {
    let mut world = in_sync(2);
    world.clients.hold_next = Some(server(1));
    start_switchover(&mut world);
    world.until(ms(2000), "a switch", |it| it.all_say(&server(2)));
    world.kill(2);
    world.until(ms(2000), "a failover", |it| it.all_say(&server(1)));
    assert!(!world.release_order());
    assert_eq!(world.count("+failover-loss"), 0);
}

#[test]
fn an_order_that_is_lost_is_repeated_before_the_failover_timeout() {
    let mut world = in_sync(3);
    world.clients.hold_next = Some(server(3));
    world.kill(1);
    world.until(ms(5000), "the order", |it| it.clients.held.is_some());
    assert!(world.servers[&server(2)].master.is_none());
    world.cut.extend((0..3).map(|n| (sentinel(n), server(3))));
    world.until(ms(8000), "the end", |it| it.count("+failover-end") == 1);
    world.cut.clear();
    world.until(ms(20_000), "a member", |it| members(it) == [server(3)]);
}

#[test]
fn a_master_that_follows_another_server_is_reopened_and_a_lost_stream_is_reported() {
    for (servers, history, losses) in [(1, "first", 0), (2, "first", 0), (1, "foreign", 1)] {
        let mut world = in_sync(servers);
        let (epoch, master) = (world.config_epoch(0), edit(&mut world, 1));
        (master.master, master.data.history) = (Some(server(9)), history.into());
        world.until(ms(2000), "a re-election", |it| it.config_epoch(0) > epoch);
        assert_eq!(edit(&mut world, 1).master, None);
        assert_eq!(world.count("+failover-loss"), losses, "{}", world.log());
    }
}

#[test]
fn a_master_that_has_lost_its_stream_yields_to_a_member() {
    let mut world = in_sync(2);
    let master = edit(&mut world, 1);
    (master.master, master.data.history) = (Some(server(9)), "foreign".into());
    world.until(ms(7000), "a failover", |it| it.all_say(&server(2)));
    world.until(ms(15_000), "a member", |it| members(it) == [server(1)]);
    assert_eq!(
        world.count("+failover-loss") + world.count("+master-resumes"),
        0
    );
}

#[test]
fn no_order_is_sent_without_a_mark_or_without_a_majority() {
    let sentinels = Vec::from_iter((0..3).map(sentinel));
    for (refusing, response) in [
        (vec![server(2)], Response::Failed),
        (vec![server(2)], Response::Denied),
        (sentinels.clone(), Response::Failed),
        (sentinels.clone(), Response::Denied),
        (sentinels, Response::Unsupported),
    ] {
        let mut world = in_sync(2);
        world
            .clients
            .refusing
            .extend(refusing.into_iter().map(|at| (at, response.clone())));
        world.kill(1);
        world.run(ms(2000));
        assert!(world.sent.keys().all(|(.., command)| *command != "SLAVEOF"));
        world.clients.refusing.clear();
        world.until(ms(500), "a failover", |it| it.all_say(&server(2)));
        world.run(ms(100));
        assert!(world.marked_at(&server(2)).is_empty());
    }
}

#[test]
fn a_server_without_the_commands_is_named_and_delays_no_failover() {
    let mut world = in_sync(2);
    assert_eq!(world.sentinels[0].machine.unfenced(NAME), Some(vec![]));
    let refusing = &mut world.clients.refusing;
    refusing.insert(server(2), Response::Unsupported);
    world.run(ms(12_000));
    let machine = &world.sentinels[0].machine;
    assert_eq!(machine.unfenced(NAME), Some(vec![server(2)]));
    assert_eq!(machine.denying_fence(NAME), []);
    world.kill(1);
    world.until(ms(100), "a failover", |it| it.all_say(&server(2)));
}

#[test]
fn a_sentinel_that_denies_its_promise_is_named_and_the_others_fail_over() {
    let mut world = in_sync(2);
    world.clients.refusing.insert(sentinel(1), Response::Denied);
    world.run(ms(12_000));
    let denying = world.sentinels[0].machine.denying_fence(NAME);
    assert_eq!(denying, [sentinel(1)]);
    world.kill(1);
    world.until(ms(100), "a failover", |it| it.all_say(&server(2)));
}

#[test]
fn a_replica_joins_only_when_it_and_its_master_grant_the_rights() {
    for denying in [server(1), server(2)] {
        let mut world = in_sync(2);
        world.kill(2);
        report_late(&mut world, 0);
        world.until(ms(8000), "an empty set", |it| members(it).is_empty());
        world.clients.refusing.insert(denying, Response::Denied);
        world.run(ms(12_000));
        let votes = world.count("+vote-for-leader");
        world.revive(2);
        world.run(ms(15_000));
        assert_eq!(world.count("+vote-for-leader"), votes, "{}", world.log());
        world.clients.refusing.clear();
        world.until(ms(20_000), "a member", |it| members(it) == [server(2)]);
    }
}

#[test]
fn a_busy_master_is_asked_until_it_answers() {
    for busy in [1000, 7000] {
        let mut world = in_sync(3);
        let (epoch, kept) = (world.config_epoch(0), members(&world)[..1].to_vec());
        world.clients.refusing.insert(server(1), Response::Failed);
        (0..3).for_each(|n| report_late(&mut world, n));
        world.run(ms(busy));
        assert_eq!(world.config_epoch(0), epoch);
        world.clients.refusing.clear();
        world.until(ms(150), "the new set", |it| members(it) == kept);
    }
}

#[test]
fn a_busy_member_is_awaited_while_it_is_excused() {
    for (busy, kept) in [(120, 1), (400, 0)] {
        let mut world = in_sync(3);
        let (epoch, first) = (world.config_epoch(0), members(&world).remove(0));
        world.clients.refusing.insert(first, Response::Failed);
        report_late(&mut world, 0);
        world.run(ms(busy));
        world.clients.refusing.clear();
        world.until(ms(100), "the new set", |it| it.config_epoch(1) > epoch);
        assert_eq!(members(&world).len(), kept);
    }
}

#[test]
fn a_leader_that_loses_the_master_resigns() {
    let mut world = in_sync(2);
    let (epoch, votes) = (world.config_epoch(0), world.count("+vote-for-leader"));
    report_late(&mut world, 0);
    world.until(ms(100), "an election", |it| {
        it.count("+vote-for-leader") > votes
    });
    world.refuse(0, &server(1));
    world.until(ms(200), "another leader", |it| it.config_epoch(1) > epoch);
    assert_eq!(world.config_epoch(1), epoch.next().next());
}

#[test]
fn a_sentinel_without_a_path_to_the_replica_lets_another_one_lead() {
    for cut_off in [&[0][..], &[1], &[2], &[0, 1], &[0, 2], &[1, 2]] {
        for since in [0, 2000, 4800, 8000] {
            let mut world = in_sync(2);
            world
                .cut
                .extend(cut_off.iter().map(|n| (sentinel(*n), server(2))));
            world.run(ms(since));
            world.kill(1);
            let limit = ms(750 * cut_off.len() as u64);
            world.until(limit, "a failover", |it| it.all_say(&server(2)));
        }
    }
}

#[test]
fn an_order_that_a_vote_overtakes_is_never_sent() {
    let mut world = in_sync(2);
    world.kill(1);
    world.until(ms(500), "a failover", |it| it.all_say(&server(2)));
    world.run(ms(6000));
    world.clients.refusing.insert(server(1), Response::Failed);
    world.revive(1);
    world.run(ms(4000));
    // No sentinel can re-elect a master that it does not reach.
    world.kill(2);
    for n in 0..3 {
        let request = Input::Asked {
            request: RequestId(1_000_000),
            master: server(2),
            epoch: world.config_epoch(n).next(),
            candidate: Some(sentinel_id((n + 1) % 3)),
        };
        world.inject(n, request);
    }
    world.clients.refusing.clear();
    world.run(ms(6000));
    assert_eq!(edit(&mut world, 1).master, None);
}

#[test]
fn a_previous_master_that_was_once_promoted_stays_a_member_while_its_order_is_held() {
    let mut world = in_sync(2);
    start_switchover(&mut world);
    world.run(ms(6000));
    world.clients.hold_next = Some(server(2));
    let machine = &mut world.sentinels[0].machine;
    machine.failover(world.now, NAME, Some(server(1))).unwrap();
    world.drain(0);
    world.run(ms(5000));
    assert!(world.all_say(&server(1)) && world.clients.held.is_some());
    assert_eq!(world.count("-in-sync"), 0, "{}", world.log());
}

#[test]
fn a_swap_with_a_member_is_adopted_and_not_undone() {
    let mut world = in_sync(2);
    world.run(ms(6000));
    edit(&mut world, 2).master = None;
    edit(&mut world, 1).master = Some(server(2));
    world.until(ms(7000), "a failover", |it| it.all_say(&server(2)));
    assert_eq!(
        world.count("+master-resumes") + world.count("+failover-loss"),
        0
    );
}

#[test]
fn a_member_that_is_flushed_during_an_open_election_replaces_no_master() {
    for flushed_after in [0, 700] {
        let mut world = in_sync(2);
        let epoch = world.config_epoch(1);
        world.clients.hold_next = Some(server(1));
        lose_the_leader_of_a_switchover(&mut world);
        world.run(ms(flushed_after));
        edit(&mut world, 2).data.keys = 0;
        world.run(ms(2000));
        world.lease(1, PROXY, Claim::Applied(epoch));
        world.until(ms(5000), "a re-election", |it| it.config_epoch(1) > epoch);
        assert_eq!(world.master_at(1), server(1), "{}", world.log());
    }
}

#[test]
fn a_denial_is_known_before_a_group_with_leases_has_a_set() {
    let mut world = World::with(3, 2, 1, |settings| settings.lease = ms(500));
    world.clients.refusing.insert(server(2), Response::Denied);
    world.settle();
    world.run(ms(12_000));
    let machine = &world.sentinels[0].machine;
    assert!(machine.has_tested_fence(NAME));
    assert_eq!(machine.denying_fence(NAME), [server(2)]);
    world.kill(1);
    world.until(ms(30_000), "a failover", |it| it.all_say(&server(2)));
}
