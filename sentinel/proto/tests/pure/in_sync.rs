//! The in-sync set keeps healthy members, and only those that apply their master's writes.

use codis_core::lease::{Answer, Claim, Verdict};

use crate::server::Server;
use crate::world::{NAME, World, ms, server};

const PROXY: &str = "10.0.2.1:19000/1+drain+sync";

fn in_sync(servers: u8) -> World {
    let mut world = World::with(3, servers, 1, |settings| {
        (settings.write_ack_sync, settings.lease) = (true, ms(500));
        settings.refused_after = ms(300);
    });
    world.settle();
    assert_eq!(members(&world), Vec::from_iter(2..=servers));
    world
}

fn members(world: &World) -> Vec<u8> {
    let addrs = world.sentinels[0]
        .machine
        .in_sync_set(NAME)
        .unwrap()
        .addrs();
    (1..=3).filter(|n| addrs.contains(&server(*n))).collect()
}

fn edit(world: &mut World, n: u8) -> &mut Server {
    world.servers.get_mut(&server(n)).unwrap()
}

fn vouch(world: &mut World, ticket: u64) -> Answer {
    world.run(ms(10));
    world.lease(0, PROXY, Claim::Vouch(world.config_epoch(0), 0, ticket))
}

#[test]
fn a_sentinel_vouches_only_for_what_the_member_has_after_the_ticket() {
    let mut world = in_sync(2);
    assert_eq!(vouch(&mut world, 1).verdict, Verdict::Refused);
    assert_eq!(vouch(&mut world, 1).verdict, Verdict::Granted);
    edit(&mut world, 1).offset += 1;
    let answers: Vec<_> = (0..25).map(|_| vouch(&mut world, 2)).collect();
    assert!(answers.iter().all(|it| it.verdict == Verdict::Refused));
    assert!(answers[0].lasts >= ms(200) && answers[24].lasts.is_zero());
    let restarted = edit(&mut world, 2);
    (restarted.offset, restarted.run_id) = (restarted.offset + 1, "again".into());
    assert_eq!(vouch(&mut world, 2).verdict, Verdict::Off);
}

#[test]
fn a_failover_keeps_the_other_member_unless_it_is_ahead() {
    for (surplus, kept) in [(0, vec![3]), (1, vec![])] {
        let mut world = in_sync(3);
        edit(&mut world, 2).priority = 1;
        edit(&mut world, 3).offset += surplus;
        world.kill(1);
        world.until(ms(500), "a failover", |it| it.all_say(&server(2)));
        assert_eq!(members(&world), kept);
    }
}

#[test]
fn the_third_server_takes_over_whenever_the_promoted_one_dies() {
    for millis in 0..40 {
        let mut world = in_sync(3);
        world.kill(1);
        let is_promoted = |it: &World| it.servers[&server(2)].master.is_none();
        world.until(ms(500), "a promotion", is_promoted);
        world.run(ms(millis));
        world.kill(2);
        world.until(ms(5000), "the next one", |it| it.all_say(&server(3)));
        assert_eq!(world.count("+failover-loss"), 0, "after {millis} ms");
    }
}

#[test]
fn a_member_that_has_skipped_a_write_or_was_emptied_is_not_promoted() {
    for (line, keys) in [
        ("unexpected_error_replies:1", 100),
        ("repl_backlog_active:0", 0),
    ] {
        let mut world = in_sync(2);
        let member = edit(&mut world, 2);
        (member.trouble, member.data.keys) = (format!("{line}\r\n"), keys);
        world.kill(1);
        world.run(ms(10_000));
        assert!(
            world.count("+odown") > 0 && world.all_say(&server(1)),
            "{line}"
        );
    }
}

#[test]
fn an_older_replica_leaves_and_its_refusal_names_the_versions() {
    let mut world = in_sync(2);
    edit(&mut world, 1).trouble = "redis_version:8.8.0\r\n".into();
    edit(&mut world, 2).trouble = "redis_version:7.0.15\r\n".into();
    world.run(ms(20_000));
    assert_eq!((members(&world), world.count("-in-sync")), (vec![], 3));
    let machine = &mut world.sentinels[0].machine;
    let refusal = machine.failover(world.now, NAME, Some(server(2)));
    let refusal = refusal.unwrap_err().to_string();
    assert!(
        refusal.contains("Redis 7.0, which cannot apply all writes of Redis 8.8"),
        "{refusal}"
    );
}

#[test]
fn a_switchover_waits_for_the_proxy_and_pauses_the_master_which_then_joins() {
    let mut world = in_sync(2);
    let epoch = world.config_epoch(0);
    let renew =
        |world: &mut World| [0, 1, 2].map(|n| world.lease(n, PROXY, Claim::Applied(epoch)).verdict);
    assert_eq!(renew(&mut world), [Verdict::Granted; 3]);
    world.sentinels[0]
        .machine
        .failover(world.now, NAME, None)
        .unwrap();
    for _ in 0..30 {
        assert_eq!(
            renew(&mut world),
            [Verdict::Drain, Verdict::Granted, Verdict::Granted]
        );
        world.run(ms(150));
    }
    let vote = world.sentinels[0].machine.current_epoch();
    for n in 0..3 {
        world.lease(n, PROXY, Claim::Fenced(vote));
    }
    world.until(ms(200), "the old master joins", |it| members(it) == [1]);
    for command in ["CLIENT PAUSE", "CLIENT UNPAUSE"] {
        assert_eq!(world.sent[&(0, server(1), command)], 1);
    }
}

#[test]
fn one_hung_disk_delays_a_failover_only_by_the_passive_time() {
    for n in 0..3 {
        let mut world = in_sync(2);
        world.sentinels[n].disk_hangs = true;
        world.kill(1);
        world.until(ms(4500), "a failover", |it| it.all_say(&server(2)));
    }
}

#[test]
fn the_member_with_the_oldest_version_is_promoted_so_that_the_other_stays() {
    for (older, newer) in [(2, 3), (3, 2)] {
        let mut world = in_sync(3);
        for (n, version) in [(1, "7.0.15"), (older, "7.0.15"), (newer, "8.8.0")] {
            edit(&mut world, n).trouble = format!("redis_version:{version}\r\n");
        }
        world.run(ms(2000));
        world.kill(1);
        world.until(ms(5000), "a switch", |it| it.all_say(&server(older)));
        assert_eq!(members(&world), [newer]);
    }
}

/// Starts a switchover to server 2, and returns when that server has taken the master role.
fn begin_switchover(servers: u8) -> World {
    let mut world = in_sync(servers);
    let machine = &mut world.sentinels[0].machine;
    machine.failover(world.now, NAME, Some(server(2))).unwrap();
    let is_promoted = |it: &World| it.servers[&server(2)].master.is_none();
    world.until(ms(1000), "a promotion", is_promoted);
    world
}

#[test]
fn a_switchover_survives_the_death_of_its_target_at_any_moment() {
    for (servers, millis) in (0..30).flat_map(|it| [(2, it), (3, it)]) {
        let mut world = begin_switchover(servers);
        world.run(ms(millis));
        world.kill(2);
        world.run(ms(6000));
        let master = [1, 3].into_iter().find(|it| world.all_say(&server(*it)));
        let master = server(master.unwrap_or_else(|| panic!("{}", world.log())));
        for (addr, it) in world.servers.iter().filter(|it| it.1.alive) {
            let expected = (*addr != master).then_some(&master);
            assert_eq!(it.master.as_ref(), expected, "{}", world.log());
        }
        assert_eq!(world.count("+failover-loss"), 0, "after {millis} ms");
    }
}

#[test]
fn a_member_that_follows_another_replica_is_corrected_before_failover_timeout() {
    let mut world = in_sync(3);
    world.kill(2);
    edit(&mut world, 3).master = Some(server(2));
    let is_back = |it: &World| it.servers[&server(3)].master == Some(server(1));
    world.until(ms(11_000), "a correction", is_back);
}

#[test]
fn a_coordinated_failover_is_an_ordinary_switchover() {
    let mut world = in_sync(2);
    let machine = &mut world.sentinels[0].machine;
    machine.hand_over(world.now, NAME, None).unwrap();
    world.drain(0);
    world.until(ms(3000), "the end", |it| it.count("+failover-end ") == 1);
    assert_eq!(world.causes(), ["operator"]);
    assert_eq!(members(&world), [1]);
}

/// Server 2 loses its link to the master, and leaves the set on the report of a proxy.
fn unlink_member(world: &mut World) {
    edit(world, 2).link_up = false;
    world.lease(0, PROXY, Claim::Late(world.config_epoch(0), 0));
    world.until(ms(5000), "it leaves", |it| members(it).is_empty());
}

/// The replica has left the set, but no sentinel has seen it lag. The master then deletes keys.
#[test]
fn extra_keys_do_not_promote_a_replica_outside_the_set() {
    let mut world = in_sync(2);
    unlink_member(&mut world);
    edit(&mut world, 1).data.keys = 60;
    world.run(ms(1500));
    assert!(members(&world).is_empty());
    world.restart_server(ms(100), ms(60_000), |back| back.has_offsets = false);
    world.run(ms(5000));
    assert_eq!(world.count("+reboot master"), 3);
    assert_eq!(world.count("+master-lost-data"), 0, "{}", world.log());
    assert!(world.all_say(&server(1)));
}

/// The master takes writes for as long as a quorum reaches it.
#[test]
fn unclean_after_does_not_run_while_only_one_sentinel_misses_the_master() {
    let mut world = World::with(3, 2, 1, |settings| {
        (settings.write_ack_sync, settings.lease) = (true, ms(500));
        settings.unclean_after = ms(5000);
    });
    world.settle();
    unlink_member(&mut world);
    world.refuse(0, &server(1));
    world.run(ms(8000));
    assert_eq!((world.count("+sdown master"), members(&world)), (1, vec![]));
    world.kill(1);
    world.run(ms(5000));
    assert_eq!(world.count("+try-failover"), 0, "{}", world.log());
    world.until(ms(5000), "a switch", |it| it.all_say(&server(2)));
}

/// A command of half of down-after stalls the master, and then the member for as long. The member
/// needs some more time to show that it has caught up.
#[test]
fn a_busy_member_is_excused_somewhat_longer_than_the_longest_command_takes() {
    let mut world = in_sync(2);
    edit(&mut world, 1).offset += 1000;
    let advance = |_| {
        edit(&mut world, 2).offset += 1;
        vouch(&mut world, 1)
    };
    let answers: Vec<_> = (0..230).map(advance).collect();
    assert!(answers.iter().all(|it| it.verdict == Verdict::Refused));
    assert!(!answers[210].lasts.is_zero() && answers[229].lasts.is_zero());
}

/// Orders a switchover to server 2, and makes the master silent from `millis` later on.
fn switch_from_silent_master(world: &mut World, millis: u64) {
    let machine = &mut world.sentinels[0].machine;
    machine.failover(world.now, NAME, Some(server(2))).unwrap();
    world.run(ms(millis));
    edit(world, 1).frozen = true;
}

#[test]
fn a_slow_master_cannot_prevent_the_promotion_of_a_member() {
    for millis in 0..20 {
        let mut world = World::with(3, 2, 1, |settings| {
            (settings.write_ack_sync, settings.lease) = (true, ms(500));
            settings.down_after = ms(30_000);
        });
        world.settle();
        switch_from_silent_master(&mut world, millis);
        world.until(ms(2200), "a switch", |it| it.all_say(&server(2)));
        assert_eq!(world.count("+failover-loss"), 0, "after {millis} ms");
    }
}

#[test]
fn without_a_set_a_switchover_needs_the_offset_of_the_master() {
    let mut world = World::with(3, 2, 1, |settings| {
        (settings.lease, settings.down_after) = (ms(500), ms(30_000));
    });
    world.settle();
    switch_from_silent_master(&mut world, 0);
    world.run(ms(2900));
    assert_eq!(world.count("-failover-abort-slave-timeout"), 0);
    world.run(ms(500));
    let log = world.log();
    assert!(
        log.contains("#the master has not reported its offset"),
        "{log}"
    );
    assert!(world.all_say(&server(1)));
}

/// Redis starts a new replication id when it frees its backlog, and when it creates one.
#[test]
fn a_set_without_members_follows_the_replication_id_of_its_master() {
    let history = |world: &World| {
        let set = world.sentinels[0].machine.in_sync_set(NAME);
        set.unwrap().history.clone()
    };
    let mut world = in_sync(2);
    world.kill(2);
    edit(&mut world, 1).offset += 1;
    world.until(ms(10_000), "an empty set", |it| members(it).is_empty());
    for next in ["freed", "created"] {
        edit(&mut world, 1).data.history = next.into();
        world.until(ms(15_000), "a renewed set", |it| history(it) == next);
    }
    let epoch = world.config_epoch(0);
    world.run(ms(60_000));
    // This one has copied another server, and was made a master again by hand.
    let data = &mut edit(&mut world, 1).data;
    (data.history, data.history_before) = ("reopened".into(), "foreign".into());
    world.run(ms(60_000));
    assert_eq!(world.config_epoch(0), epoch);
    assert_eq!(world.count("+failover-loss"), 0);
}
