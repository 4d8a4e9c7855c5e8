//! Histories with clock steps, two owners, gaps, migrations, groups that are down, and lost files.

use codis_backup::catalog::{Catalog, Unusable};
use codis_backup::index::Point;
use codis_backup::plan::{Plan, Reason, Request, plan};
use codis_backup::prune::{Retention, prune};
use codis_backup::slots::SlotSet;
use codis_core::rng::SplitMix64;
use codis_core::slot::SlotId;

use crate::world::{HOUR_MS, OWNERS, Stored, World, true_time};

const SEEDS: u64 = 200;
const SKEWS_MS: [i64; 7] = [0, 0, -7000, 7000, HOUR_MS, -HOUR_MS, 720 * HOUR_MS];

fn history(rng: &mut SplitMix64, has_steps: bool, has_terms: bool) -> (World, Catalog) {
    let mut world = World::new();
    world.begin(true);
    for _ in 0..20 {
        match rng.below(12) {
            0 | 1 if has_steps => world.skew_ms = *rng.pick(&SKEWS_MS).unwrap(),
            2 if has_terms => world.term = (world.term.0 + 1, world.now_ms),
            3 if has_terms && rng.percent(40) => world.change_owner(),
            4 => world.now_ms += *rng.pick(&[3000, HOUR_MS, 30 * HOUR_MS]).unwrap(),
            5 | 6 => world.down = *rng.pick(&[None, None, Some(1), Some(2)]).unwrap(),
            7 => world.boundary = rng.below(1023) as u16,
            8..=10 => drop(world.begin(rng.percent(50))),
            _ => {}
        }
        world.run(rng.within(1..=9));
    }
    let mut unusable = Vec::new();
    world.stored.retain_mut(|Stored { backup, indexes }| {
        match rng.below(16) {
            0 => (backup.damage, *indexes) = (Some("missing".to_owned()), Vec::new()),
            1 if indexes.len() > 1 => {
                indexes.truncate(1 + rng.below(indexes.len() as u64 - 1) as usize);
                (backup.hole, backup.last) =
                    (Some("segment".to_owned()), indexes.last().unwrap().next());
            }
            2 => {
                unusable.insert(0, Unusable::default());
                unusable[0].id.clone_from(&backup.id);
                return false;
            }
            _ => {}
        }
        true
    });
    let mut catalog = world.catalog();
    catalog.unusable = unusable;
    (world, catalog)
}

/// Returns each cut that can be restored, with its backup.
fn cuts(world: &World) -> impl Iterator<Item = (&Stored, &Point)> {
    world.stored.iter().flat_map(|it| {
        it.indexes
            .iter()
            .flat_map(|it| &it.cuts)
            .map(move |cut| (it, cut))
    })
}

fn slots_of(cut: &Point) -> SlotSet {
    cut.groups
        .values()
        .fold(SlotSet::NONE, |all, it| all | it.slots)
}

/// Returns the true time of the newest copy of a slot.
fn newest_copy<'a>(
    cuts: impl Iterator<Item = (&'a Stored, &'a Point)>,
    owner: &str,
    slot: SlotId,
) -> Option<i64> {
    let own = cuts.filter(|it| it.0.backup.owner() == owner);
    own.filter(|it| it.1.groups.values().any(|it| it.slots.contains(slot)))
        .map(|it| true_time(it.1))
        .max()
}

/// Plans a request, or each choice that its refusal offers.
fn plans<'a>(catalog: &'a Catalog, request: &Request) -> Vec<Plan<'a>> {
    let refusal = match plan(catalog, request, 0) {
        Ok(plan) => return vec![plan],
        Err(refusal) => refusal,
    };
    let chosen = refusal.choices.iter().map(|choice| {
        let mut request = request.clone();
        (request.time_ms, request.occurrence, request.is_mixed) =
            (Some(choice.time_ms), choice.occurrence, choice.is_partial);
        let plan = plan(catalog, &request, 0).unwrap();
        assert_eq!(plan.pieces[0].backup.owner(), choice.backup.owner());
        plan
    });
    chosen.collect()
}

#[test]
fn each_listed_time_has_a_plan_that_means_its_instant() {
    for seed in 0..SEEDS {
        let rng = &mut SplitMix64::new(seed);
        let (world, catalog) = history(rng, true, true);
        for (_, cut) in cuts(&world).filter(|_| rng.percent(8)) {
            let mut request = world.request();
            (request.time_ms, request.is_mixed) = (Some(cut.time_ms + 200), true);
            let mut distances = Vec::new();
            for plan in plans(&catalog, &request) {
                let (first, mut all) = (true_time(&world.read(&plan.pieces[0])), plan.absent);
                for piece in &plan.pieces {
                    let read = world.read(piece);
                    assert!(
                        !all.intersects(piece.slots) && (piece.slots - slots_of(&read)).is_empty(),
                        "seed {seed}"
                    );
                    assert!(true_time(&read) <= first + 1000, "seed {seed}");
                    all = all | piece.slots;
                }
                assert_eq!(all, SlotSet::ALL, "seed {seed}");
                distances.push(first.abs_diff(true_time(cut)));
            }
            assert!(
                distances.iter().any(|it| *it <= 1000),
                "seed {seed}: {distances:?}"
            );
        }
    }
}

#[test]
fn the_default_is_the_newest_copy_of_each_slot_or_a_refusal_with_working_choices() {
    let mut planned = 0;
    for seed in 0..SEEDS {
        let (world, catalog) = history(&mut SplitMix64::new(seed), true, true);
        let mut request = world.request();
        request.is_mixed = true;
        let has_rivals = OWNERS
            .iter()
            .all(|owner| cuts(&world).any(|it| it.0.backup.owner() == *owner));
        let outcome = plan(&catalog, &request, 0);
        assert!(
            !has_rivals
                || outcome
                    .as_ref()
                    .is_err_and(|it| *it.reason == Reason::Owners),
            "seed {seed}"
        );
        assert_eq!(
            plans(&catalog, &request).is_empty(),
            cuts(&world).next().is_none(),
            "seed {seed}"
        );
        for piece in outcome.iter().flat_map(|it| &it.pieces) {
            let slot = SlotId::all().find(|it| piece.slots.contains(*it)).unwrap();
            let newest = newest_copy(cuts(&world), piece.backup.owner(), slot);
            assert_eq!(Some(true_time(&world.read(piece))), newest, "seed {seed}");
            planned += 1;
        }
    }
    assert!(planned > SEEDS / 3, "{planned}");
}

#[test]
fn no_clock_makes_prune_delete_a_newest_copy_or_an_unreadable_backup() {
    let mut deletions = 0;
    for seed in 0..SEEDS {
        let rng = &mut SplitMix64::new(seed);
        let (world, catalog) = history(rng, true, true);
        for retention in [
            Retention::Count(1),
            Retention::Count(3),
            Retention::Millis(1000),
        ] {
            let deleted = prune(
                &catalog,
                retention,
                world.now_ms + rng.pick(&SKEWS_MS).unwrap(),
            )
            .deleted;
            let left = || cuts(&world).filter(|it| !deleted.contains(&&*it.0.backup.id));
            for (owner, slot) in OWNERS.into_iter().cycle().zip(SlotId::all().step_by(170)) {
                assert_eq!(
                    newest_copy(left(), owner, slot),
                    newest_copy(cuts(&world), owner, slot),
                    "seed {seed}"
                );
            }
            assert!(
                catalog
                    .unusable
                    .iter()
                    .all(|it| !deleted.contains(&&*it.id)),
                "seed {seed}"
            );
            if let Retention::Count(count) = retention {
                let is_good =
                    |it: &&Stored| it.backup.is_intact() && it.backup.last.last_whole().is_some();
                let good = || world.stored.iter().filter(is_good);
                let kept = good().filter(|it| !deleted.contains(&&*it.backup.id));
                assert!(kept.count() >= good().count().min(count), "seed {seed}");
            }
            deletions += deleted.len();
        }
    }
    assert!(deletions as u64 > 3 * SEEDS, "{deletions}");
}

/// The dashboard's clock may step within a term, and the clock of `prune` may be anything.
#[test]
fn prune_removes_no_time_within_the_retention() {
    for seed in 0..SEEDS {
        let (rng, has_steps) = (&mut SplitMix64::new(seed), seed % 2 == 0);
        let (world, catalog) = history(rng, has_steps, !has_steps);
        for (skew_ms, millis) in SKEWS_MS
            .into_iter()
            .flat_map(|it| [(it, HOUR_MS / 2), (it, 40 * HOUR_MS)])
        {
            let deleted =
                prune(&catalog, Retention::Millis(millis), world.now_ms + skew_ms).deleted;
            let slack_ms = if skew_ms > 0 || has_steps { 300_000 } else { 0 };
            let mut promised =
                cuts(&world).filter(|it| world.now_ms - true_time(it.1) <= millis - slack_ms);
            assert!(
                promised.all(|it| !deleted.contains(&&*it.0.backup.id)),
                "seed {seed}"
            );
        }
    }
}
