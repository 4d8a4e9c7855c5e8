//! One history for each rule.

use codis_backup::catalog::{Backup, Catalog};
use codis_backup::index::{Index, Point};
use codis_backup::plan::{Reason, Request, plan};
use codis_backup::prune::{Retention, Warning, prune};

use crate::world::{HOUR_MS, START_MS, World, true_time};

/// Returns the places of the backups that `--keep 1` deletes, and the warnings.
fn pruned(world: &World) -> (Vec<usize>, Vec<Warning>) {
    let catalog = world.catalog();
    let verdict = prune(&catalog, Retention::Count(1), world.now_ms);
    let is_deleted = |it: &usize| verdict.deleted.contains(&&*world.stored[*it].backup.id);
    (
        (0..world.stored.len()).filter(is_deleted).collect(),
        verdict.warnings.iter().map(|it| it.1).collect(),
    )
}

/// Returns the true time of each piece since the start.
fn restored(world: &World, change: impl FnOnce(&mut Request)) -> Result<Vec<i64>, Reason> {
    let (catalog, mut request) = (world.catalog(), world.request());
    change(&mut request);
    let pieces = plan(&catalog, &request, world.now_ms)
        .map_err(|it| *it.reason)?
        .pieces;
    Ok(pieces
        .iter()
        .map(|it| true_time(&world.read(it)) - START_MS)
        .collect())
}

fn followed() -> World {
    let mut world = World::new();
    world.begin(true);
    world.run(19);
    world
}

#[test]
fn a_slow_clock_keeps_the_newest_backups_without_a_sequence() {
    let backups = [0, 1, 2, 3].map(|hours| {
        let point = Point {
            time_ms: START_MS + hours * HOUR_MS,
            ..Point::default()
        };
        Backup::new(hours.to_string(), String::new(), Index::of_snapshots(point))
    });
    let catalog = Catalog::new(backups.into(), Vec::new(), Vec::new());
    let deleted = |late_ms| {
        prune(
            &catalog,
            Retention::Count(2),
            START_MS + 3 * HOUR_MS - late_ms,
        )
        .deleted
    };
    assert_eq!((deleted(0), deleted(360_000)), (vec!["1", "0"], vec!["0"]));
}

#[test]
fn a_time_that_occurs_twice_needs_a_choice_and_a_step_is_no_gap() {
    let mut world = followed();
    for skew_ms in [HOUR_MS, -20_000] {
        world.skew_ms = skew_ms;
        world.run(20);
    }
    assert_eq!(restored(&world, |_| {}), Ok(vec![30_000]));
    assert_eq!(world.stored[0].backup.last.gap_ms, None);
    assert_eq!(
        world.stored[0].backup.last.clock_errors_ms(),
        [20_000, HOUR_MS + 20_000, 0]
    );
    let at = |occurrence| {
        restored(&world, |it| {
            (it.time_ms, it.occurrence) = (Some(START_MS + 5000), occurrence)
        })
    };
    assert_eq!(
        [None, Some(1), Some(2)].map(at),
        [
            Err(Reason::Occurrences(2)),
            Ok(vec![5000]),
            Ok(vec![25_000])
        ]
    );
    world.now_ms += 20_000;
    world.run(1);
    assert_eq!(
        world.stored[0].backup.last.gap_ms.map(|it| it.1 - it.0),
        Some(20_500)
    );
}

#[test]
fn a_former_owner_is_a_choice_until_it_is_restored_and_stays_until_it_is_released() {
    for is_released in [false, true] {
        let mut world = followed();
        world.change_owner();
        world.now_ms += HOUR_MS;
        world.begin(true);
        assert_eq!(restored(&world, |_| {}), Err(Reason::Owners));
        assert_eq!(pruned(&world), (vec![], vec![Warning::FormerOwner]));
        let (catalog, mut request) = (world.catalog(), world.request());
        let [earlier, last] = [5000, 10_000].map(|time| {
            request.time_ms = Some(START_MS + time);
            plan(&catalog, &request, 0).unwrap().mark
        });
        assert_eq!(earlier, None);
        world.stored[0].backup.is_released = is_released;
        world.restored.extend(last.filter(|_| !is_released));
        world.run(1);
        assert_eq!(restored(&world, |_| {}), Ok(vec![HOUR_MS + 11_000]));
        let expected = match is_released {
            true => (vec![0], vec![]),
            false => (vec![], vec![Warning::FormerOwner]),
        };
        assert_eq!(pruned(&world), expected);
        world.change_owner();
        assert_eq!(
            restored(&world, |_| {}),
            Err(Reason::Owners),
            "production after a rehearsal"
        );
        assert_eq!(
            restored(&world, |it| it.time_ms = Some(world.now_ms)),
            Err(Reason::Owners)
        );
    }
}

#[test]
fn a_failover_leaves_no_partial_time_and_a_lost_group_does() {
    let mut world = followed();
    for (down, cuts) in [(Some(2), 2), (None, 2), (Some(2), 16)] {
        world.down = down;
        world.run(cuts);
    }
    assert_eq!(world.stored[0].backup.spans().len(), 2);
    assert_eq!(restored(&world, |_| {}), Ok(vec![12_000]));
    assert_eq!(
        restored(&world, |it| it.is_mixed = true),
        Ok(vec![20_000, 12_000])
    );
    assert_eq!(
        restored(&world, |it| it.slots = "0-511".parse().ok()),
        Ok(vec![20_000])
    );
    let lost = "512-1023".parse().unwrap();
    assert_eq!(
        restored(&world, |it| it.time_ms = Some(START_MS + 18_000)),
        Err(Reason::Partial(lost))
    );
    world.begin(true);
    assert_eq!(pruned(&world), (vec![], vec![Warning::Partial]));

    (world.down, world.keys, world.history) = (None, [500, 3], "new".to_owned());
    world.begin(true);
    assert_eq!(
        restored(&world, |it| it.slots = Some(lost)),
        Err(Reason::Emptied(lost))
    );
    assert_eq!(pruned(&world), (vec![1], vec![Warning::BeforeLoss]));
    (world.keys, world.boundary) = ([505, 300], 600);
    world.run(1);
    assert_eq!(restored(&world, |_| {}), Err(Reason::Emptied(lost)));
    world.keys = [500; 2];
    world.run(1);
    // Those may be other keys.
    assert!(restored(&world, |_| {}).is_ok());
    assert_eq!(
        restored(&world, |it| it.slots = Some(lost)),
        Err(Reason::Emptied(lost))
    );
    assert_eq!(pruned(&world), (vec![1], vec![Warning::BeforeLoss]));
    world.now_ms += 8 * 24 * HOUR_MS;
    world.run(1);
    assert_eq!(pruned(&world), (vec![0, 1], vec![]));
}

#[test]
fn data_that_only_a_stream_has_survives_a_flush() {
    let mut world = World::new();
    for keys in [0, 5000, 5000, 3, 3] {
        world.keys = [0; 2];
        world.begin(true);
        world.keys = [keys; 2];
        world.run(1);
    }
    world.now_ms += 8 * 24 * HOUR_MS;
    world.run(1);
    assert_eq!(pruned(&world), (vec![0, 1, 3], vec![Warning::Larger]));
}

#[test]
fn a_long_stream_begins_a_backup_that_counts_with_the_one_before() {
    let mut world = followed();
    let first = world.begin(true);
    world.run(20);
    let Backup { last, manifest, .. } = &mut world.stored[1].backup;
    assert!(!last.has_outgrown(manifest));
    last.stream_bytes = 200 << 20;
    assert!(last.has_outgrown(manifest));
    manifest.files[0].bytes = 300 << 20;
    assert!(!last.has_outgrown(manifest));
    manifest.files[0].bytes = 0;
    world.begin(true);
    world.stored[2].backup.manifest.series = Some((first, 10_000));
    assert_eq!(pruned(&world), (vec![0], vec![]));
}

#[test]
fn a_new_followed_backup_stays_while_the_old_one_ends_later() {
    let mut world = followed();
    let old = world.followed.take();
    world.begin(true);
    world.followed = old;
    world.run(8);
    assert_eq!(pruned(&world), (vec![], vec![]));
}

#[test]
fn a_partial_backup_does_not_replace_the_last_whole_one_with_data() {
    let mut world = World::new();
    for (keys, down) in [([900, 100], None), ([900, 100], Some(2)), ([0; 2], None)] {
        (world.keys, world.down) = (keys, down);
        world.begin(false);
    }
    assert_eq!(pruned(&world), (vec![], vec![Warning::Larger; 2]));
}

#[test]
fn a_flush_of_one_group_or_a_restart_under_writes_is_remembered() {
    for (keys, history) in [(20, ""), (400, "new")] {
        let mut world = followed();
        (world.keys[1], world.history) = (keys, history.to_owned());
        world.begin(true);
        let lost = "512-1023".parse().unwrap();
        assert_eq!(
            restored(&world, |it| it.slots = Some(lost)),
            Err(Reason::Emptied(lost))
        );
        assert!(restored(&world, |it| it.slots = "0-511".parse().ok()).is_ok());
        assert_eq!(pruned(&world), (vec![], vec![Warning::BeforeLoss]));
    }
}

#[test]
fn a_group_that_is_down_is_offered_before_its_earlier_loss() {
    let mut world = followed();
    (world.keys[1], world.history) = (400, "new".to_owned());
    world.begin(true);
    world.run(10);
    let last_whole_ms = world.now_ms;
    world.down = Some(2);
    world.run(16);
    let (catalog, mut request) = (world.catalog(), world.request());
    request.slots = "512-1023".parse().ok();
    let choices = plan(&catalog, &request, world.now_ms).unwrap_err().choices;
    assert_eq!(choices[0].time_ms, last_whole_ms);
    assert!(choices[1].time_ms < last_whole_ms);
    for choice in &choices[..2] {
        assert_eq!((choice.lost, choice.is_partial), (request.slots, false));
    }
}

#[test]
fn a_loss_is_remembered_while_the_size_of_a_group_is_unknown() {
    for unmeasured in [1, 2] {
        let mut world = followed();
        world.unmeasured = Some(unmeasured);
        world.run(1);
        world.unmeasured = Some(1);
        (world.keys[1], world.history) = (0, "new".to_owned());
        world.begin(true);
        let lost = "512-1023".parse().unwrap();
        assert_eq!(restored(&world, |_| {}), Err(Reason::Emptied(lost)));
    }
}
