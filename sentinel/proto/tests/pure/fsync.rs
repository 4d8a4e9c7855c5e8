//! A leader names a master only when that syncs each write.

use codis_sentinel_proto::fence::Response;

use crate::power_cut::{boot, edit, group, has_member};
use crate::world::{NAME, World, ms, server};

const SUPPLIED: &str = "config_file:/s/fsync-supplied/../synced/../redis.conf\r\n\
    aof_enabled:1\r\nredis_version:7.0.15\r\naof_current_size:5000\r\n";

/// Returns a group whose replica is relaxed.
fn relaxed(seed: u64) -> World {
    let mut world = group(false, seed);
    (1..=2).for_each(|n| edit(&mut world, n).trouble = SUPPLIED.into());
    world.run(ms(3000));
    world.clients.relaxed.insert(server(2));
    world
}

fn has_failed_over(world: &World) -> bool {
    world.all_say(&server(2))
}

#[test]
fn a_replica_is_promoted_only_after_its_last_sync_has_ended() {
    let mut world = relaxed(1);
    edit(&mut world, 2).trouble += "aof_pending_bio_fsync:1\r\n";
    world.kill(1);
    world.until(ms(10_000), "a restore", |it| it.clients.relaxed.is_empty());
    world.run(ms(300));
    assert!(edit(&mut world, 2).master.is_some(), "{}", world.log());
    edit(&mut world, 2).trouble = SUPPLIED.into();
    world.until(ms(200), "a failover", has_failed_over);
}

#[test]
fn a_master_is_restored_before_it_is_confirmed() {
    let mut world = relaxed(2);
    world.clients.relaxed.insert(server(1));
    edit(&mut world, 2).priority = 0;
    world.until(ms(5000), "an empty set", |it| !has_member(it));
    assert_eq!(world.clients.relaxed, [server(2)].into());
}

#[test]
fn a_sentinel_lists_a_replica_only_while_it_has_the_rights_and_still_fails_over_without() {
    let mut world = relaxed(3);
    let listed = |it: &World| it.sentinels[0].machine.restorable(NAME).join(",");
    assert_eq!(listed(&world), "run2");
    (world.clients.refusing_config).insert(server(2), Response::Unsupported);
    world.until(ms(12_000), "a denied probe", |it| listed(it).is_empty());
    world.kill(1);
    world.until(ms(10_000), "a failover", has_failed_over);
}

#[test]
fn no_other_error_counts_as_a_restore() {
    let mut world = relaxed(4);
    (world.clients.refusing_config).insert(server(2), Response::Failed);
    world.kill(1);
    world.run(ms(15_000));
    assert!(edit(&mut world, 2).master.is_some(), "{}", world.log());
}

#[test]
fn a_replica_joins_only_after_it_has_written_its_first_file() {
    let mut world = relaxed(5);
    let synced = edit(&mut world, 2);
    synced.run_id = "synced".into();
    synced.trouble += "aof_rewrite_in_progress:1\r\n";
    world.run(ms(20_000));
    assert!(!has_member(&world), "{}", world.log());
    edit(&mut world, 2).trouble = SUPPLIED.into();
    world.until(ms(5000), "a join", has_member);
}

/// The master has deleted a key, and has a shorter file. The replica has lost that deletion.
#[test]
fn after_a_power_cut_a_master_that_has_synced_outranks_more_keys_unless_its_files_were_cut() {
    for (rewritten_at, winner) in [(61_000, 1), (50_000, 2)] {
        let mut world = relaxed(6);
        edit(&mut world, 1).trouble += "server_time_usec:60000000\r\n";
        world.run(ms(2000));
        (1..=2).for_each(|n| world.kill(n));
        world.run(ms(1000));
        let file = SUPPLIED.replace("/s/", &format!("/s/rewritten-{rewritten_at}/../"));
        boot(&mut world, 1, 99, &file.replace(":5000", ":900"));
        boot(&mut world, 2, 100, SUPPLIED);
        world.run(ms(10_000));
        assert!(world.all_say(&server(winner)), "{}", world.log());
        assert_eq!(world.count("+master-lost-data") == 0, winner == 1);
    }
}
