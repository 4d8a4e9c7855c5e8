//! Tests of slots that migrate by copying.

use codis_core::model::{ActionState, SlotAction};

use super::world::{SLOT, World, slot_of};
use super::{Mover, Time, now};
use crate::edit;
use crate::slots::mover::{Act, Effect, Outcome};

fn stock() -> World {
    let mut world = World::new();
    world.is_stock = true;
    world
}

#[test]
fn a_slot_is_served_by_its_owner_until_the_copy_is_complete() {
    let mut world = stock();
    world.queue(SLOT, 2);
    let mut states = vec![ActionState::Pending];
    world.run(|world| {
        let state = world.record(SLOT).action.state;
        if states.last() != Some(&state) {
            states.push(state);
        }
    });
    let expected = [
        ActionState::Pending,
        ActionState::Preparing,
        ActionState::Finished,
        ActionState::Nothing,
    ];
    assert_eq!(states, expected);
    assert_eq!(world.record(SLOT).group_id, 2);
    assert_eq!(world.keys_of(SLOT, 1), 0, "what was given away is deleted");
    world.settle();
}

#[test]
fn a_crash_between_any_two_effects_loses_no_key_and_leaves_none_behind() {
    for cancelled in [false, true] {
        for lost in [false, true] {
            for at in 0..30 {
                let mut world = stock();
                world.queue(SLOT, 2);
                let mut effects = 0;
                world.run(|world| {
                    effects += 1;
                    if cancelled && effects == 5 {
                        world.cancel_once(SLOT);
                    }
                    if effects == at {
                        world.crash(lost);
                    }
                });
                let owner = if cancelled { 1 } else { 2 };
                assert_eq!(world.record(SLOT).group_id, owner, "at {at}, lost {lost}");
                world.settle();
            }
        }
    }
}

/// Runs a slot up to the point where its copy is in sync.
fn copied(world: &mut World, mover: &mut Mover) {
    mover.handle_cluster(now(0), &world.cluster);
    assert_eq!(world.store_next(mover, now(0)), Some(Act::Prepare));
    for _ in 0..2 {
        let effect = mover.poll_effect().unwrap();
        let outcome = world.carry_out(&effect);
        mover.handle_done(now(0), &world.cluster, [(SLOT, outcome)]);
    }
}

#[test]
fn a_cancel_ends_a_copy_that_is_under_way() {
    let mut world = stock();
    world.queue(SLOT, 2);
    let mut mover = world.mover();
    mover.handle_cluster(now(0), &world.cluster);
    world.store_next(&mut mover, now(0));
    let sweep = mover.poll_effect().unwrap();
    assert!(matches!(sweep, Effect::Sweep { .. }));
    mover.handle_done(now(0), &world.cluster, [(SLOT, Outcome::Done)]);
    assert!(matches!(mover.poll_effect(), Some(Effect::Copy(_))));
    world.cancel_once(SLOT);
    assert_eq!(world.record(SLOT).action, SlotAction::default());
    mover.handle_cluster(now(0), &world.cluster);
    assert_eq!(mover.poll_effect(), Some(Effect::Abandon { slot: SLOT }));
    let server = "g2:1".to_owned();
    let sweep = Effect::Sweep { slot: SLOT, server };
    assert_eq!(mover.poll_effect(), Some(sweep));
}

#[test]
fn a_copy_begins_anew_when_a_master_has_changed() {
    let mut world = stock();
    world.queue(SLOT, 2);
    let mut mover = world.mover();
    copied(&mut world, &mut mover);
    assert_eq!(world.store_next(&mut mover, now(0)), Some(Act::Hold));
    world.fail_over(1, "n:1");
    mover.handle_cluster(now(0), &world.cluster);
    assert!(matches!(mover.poll_effect(), Some(Effect::Push { .. })));
    mover.handle_done(now(0), &world.cluster, [(SLOT, Outcome::Done)]);
    assert_eq!(world.store_next(&mut mover, now(0)), Some(Act::Release));
    assert!(matches!(mover.poll_effect(), Some(Effect::Sweep { .. })));
}

/// The hold ends after each failure, so that clients do not wait for the next attempt.
#[test]
fn a_copy_that_is_late_to_be_complete_is_tried_again() {
    let mut world = stock();
    world.queue(SLOT, 2);
    let mut mover = world.mover();
    copied(&mut world, &mut mover);
    for round in 0..3 {
        let again = mover.poll_timeout().unwrap_or(Time::ZERO);
        mover.handle_cluster(again, &world.cluster);
        if round > 0 {
            // The replicas catch up before the next hold, and the copy is kept.
            assert!(matches!(mover.poll_effect(), Some(Effect::Copy(_))));
            assert_eq!(mover.poll_effect(), None);
            mover.handle_done(again, &world.cluster, [(SLOT, Outcome::Done)]);
        }
        assert_eq!(world.store_next(&mut mover, again), Some(Act::Hold));
        assert!(matches!(mover.poll_effect(), Some(Effect::Push { .. })));
        mover.handle_done(again, &world.cluster, [(SLOT, Outcome::Done)]);
        assert!(matches!(mover.poll_effect(), Some(Effect::Complete(_))));
        let late = Outcome::Failed("a replica is late".to_owned());
        mover.handle_done(again, &world.cluster, [(SLOT, late)]);
        assert_eq!(world.store_next(&mut mover, again), Some(Act::Release));
        assert_eq!(mover.progress()[0].failures, 1);
    }
}

#[test]
fn a_slot_is_not_given_to_a_group_that_has_outdated_keys_of_it() {
    let mut world = stock();
    world.queue(SLOT, 2);
    let mut mover = world.mover();
    copied(&mut world, &mut mover);
    world.cancel_once(SLOT);
    let mut wanted = world.record(SLOT).clone();
    wanted.group_id = 2;
    let refused = edit::assign_slots(&world.cluster, &[wanted]).unwrap_err();
    assert!(refused.to_string().contains("outdated keys"), "{refused}");
}

/// Cancels a slot whose copy is in sync, and returns the next effect.
fn cancelled(world: &mut World, mover: &mut Mover) -> (Time, Effect) {
    world.cancelled = false;
    world.cancel_once(SLOT);
    // The next hold is refused, because the record has changed.
    let hold = mover.poll_effect().unwrap();
    let refused = world.carry_out(&hold);
    mover.handle_done(now(0), &world.cluster, [(SLOT, refused)]);
    assert_eq!(mover.poll_timeout(), None, "the pause ends with the action");
    (now(0), mover.poll_effect().unwrap())
}

/// An earlier deletion does not cover the keys of a later copy.
#[test]
fn each_copy_that_is_cancelled_is_deleted() {
    let mut world = stock();
    world.queue(SLOT, 2);
    let mut mover = world.mover();
    copied(&mut world, &mut mover);
    let (again, sweep) = cancelled(&mut world, &mut mover);
    assert!(matches!(sweep, Effect::Sweep { .. }), "{sweep:?}");
    // The slot starts to migrate again before the deletion of the keys is recorded.
    world.queue(SLOT, 2);
    mover.handle_done(again, &world.cluster, [(SLOT, Outcome::Done)]);
    assert_eq!(world.store_next(&mut mover, again), Some(Act::Prepare));
    for _ in 0..2 {
        let effect = mover.poll_effect().unwrap();
        let outcome = world.carry_out(&effect);
        mover.handle_done(again, &world.cluster, [(SLOT, outcome)]);
    }
    let (_, next) = cancelled(&mut world, &mut mover);
    assert_eq!(next, sweep, "there are keys again");
}

#[test]
fn the_next_hold_waits_for_the_last_commit_of_a_flip_unless_that_fails() {
    const NEXT: u16 = 20;
    for last in [Outcome::Done, Outcome::Failed("no answer".to_owned())] {
        let mut world = stock();
        world.queue(SLOT, 2);
        let mut mover = world.mover();
        copied(&mut world, &mut mover);
        let clear = loop {
            let effect = mover.poll_effect().unwrap();
            if matches!(&effect, Effect::Store(step) if step.act == Act::Clear) {
                break effect;
            }
            let outcome = world.carry_out(&effect);
            mover.handle_done(now(0), &world.cluster, [(SLOT, outcome)]);
        };
        world.queue(NEXT, 2);
        mover.handle_cluster(now(0), &world.cluster);
        while let Some(effect) = mover.poll_effect() {
            let outcome = world.carry_out(&effect);
            assert!(!world.cluster.is_held(NEXT));
            mover.handle_done(now(0), &world.cluster, [(NEXT, outcome)]);
        }
        if last == Outcome::Done {
            world.carry_out(&clear);
        }
        mover.handle_done(now(0), &world.cluster, [(SLOT, last)]);
        let is_hold = |effect| matches!(effect, Effect::Store(step) if step.act == Act::Hold);
        assert!(std::iter::from_fn(|| mover.poll_effect()).any(is_hold));
    }
}

/// Migrates two slots. The second slot's first effect that matches `is_late` receives its result
/// only when nothing else can happen. Returns the effects that follow.
fn after_a_late_result(is_late: fn(&Effect) -> bool, late: Option<Outcome>) -> Vec<Effect> {
    const OTHER: u16 = 20;
    let mut world = stock();
    world.queue(SLOT, 2);
    world.queue(OTHER, 2);
    let mut mover = world.mover();
    mover.handle_method(world.record(SLOT), true);
    mover.handle_cluster(now(0), &world.cluster);
    let mut kept = None;
    loop {
        let mut done = Vec::new();
        while let Some(effect) = mover.poll_effect() {
            match slot_of(&effect) {
                OTHER if is_late(&effect) => kept = Some(effect),
                slot => done.push((slot, world.carry_out(&effect))),
            }
        }
        if done.is_empty() {
            break;
        }
        mover.handle_done(now(0), &world.cluster, done);
    }
    let outcome = late.unwrap_or_else(|| world.carry_out(&kept.unwrap()));
    mover.handle_done(now(0), &world.cluster, [(OTHER, outcome)]);
    std::iter::from_fn(|| mover.poll_effect()).collect()
}

#[test]
fn slots_of_a_source_are_copied_in_one_pass_unless_one_fails() {
    let effects = after_a_late_result(|it| matches!(it, Effect::Sweep { .. }), None);
    assert!(
        matches!(effects[..], [Effect::Copy(_), Effect::Copy(_)]),
        "{effects:?}"
    );
    let failed = Some(Outcome::Failed("no answer".to_owned()));
    let effects = after_a_late_result(|it| matches!(it, Effect::Store(_)), failed);
    assert!(matches!(effects[..], [Effect::Copy(_)]), "{effects:?}");
}

#[test]
fn slots_that_are_held_together_flip_together() {
    let effects = after_a_late_result(|it| matches!(it, Effect::Complete(_)), None);
    let is_flip = |it: &&Effect| matches!(it, Effect::Store(step) if step.act == Act::Flip);
    assert_eq!(effects.iter().filter(is_flip).count(), 2);
}
