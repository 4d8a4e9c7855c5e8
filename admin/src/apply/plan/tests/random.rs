//! Random descriptions, applied one after the other, with failovers and interruptions.

use std::collections::{BTreeMap, BTreeSet};

use codis_core::write_ack::WriteAck;
use proptest::collection::{btree_map, btree_set, vec};
use proptest::option;
use proptest::prelude::*;
use proptest::sample::{Index, select};
use proptest::test_runner::{Config, RngSeed, TestRunner};

use super::model;
use crate::apply::file::{Description, Place, Roles};
use crate::apply::plan::{Permits, plan};
use crate::apply::state::State;

const SEED: u64 = 1024;

#[derive(Debug)]
struct Round {
    wanted: Description,
    may: Permits,
    /// Selects the master of each group before the round.
    failover: Index,
    /// Selects a new replica that has keys.
    stranger: Option<Index>,
    /// Selects the step before which the first run is killed.
    kill: Index,
}

fn description() -> impl Strategy<Value = Description> {
    let groups = btree_map(1..5_u32, btree_set(0..4_u8, 1..4), 1..4);
    let sentinels = option::weighted(0.8, btree_set(0..4_u8, 0..4));
    let pins = option::of(btree_map(1..5_u16, any::<bool>(), 0..4));
    let modes = vec![WriteAck::Sync, WriteAck::Replicas(0), WriteAck::Replicas(1)];
    let all = (
        groups,
        sentinels,
        pins,
        option::of(select(modes)),
        any::<bool>(),
    );
    all.prop_map(|(groups, sentinels, pins, write_ack, rebalance)| {
        let names = |host: &str, ports: BTreeSet<u8>| -> Vec<String> {
            ports.iter().map(|it| format!("{host}:{it}")).collect()
        };
        let last = Place::Group(*groups.keys().last().unwrap());
        let place = |(db, is_any): (u16, bool)| (db, if is_any { Place::Any } else { last });
        let group = |(id, ports)| (id, names(&format!("g{id}"), ports));
        Description {
            spares: None,
            zones: None,
            roles: Roles::default(),
            groups: groups.into_iter().map(group).collect(),
            sentinels: sentinels.map(|it| names("s", it)),
            pins: pins.map(|it| it.into_iter().map(place).collect()),
            write_ack,
            rebalance,
            returning: BTreeSet::new(),
            cluster: None,
        }
    })
}

fn round() -> impl Strategy<Value = Round> {
    let flags = any::<(bool, bool)>();
    let all = (description(), flags, any::<(Index, Option<Index>, Index)>());
    all.prop_map(
        |(wanted, (prune, force), (failover, stranger, kill))| Round {
            wanted,
            may: Permits { prune, force },
            failover,
            stranger,
            kill,
        },
    )
}

fn fail_over(state: &mut State, choice: Index) {
    for (id, group) in state.groups.clone() {
        model::promote(state, id, choice.get::<String>(&group.servers));
    }
}

/// Returns false if the plan has obstacles.
fn play(state: &mut State, round: &Round) -> bool {
    let (wanted, may) = (&round.wanted, round.may);
    let recorded = state.clone();
    let is_recorded = |it: &String| recorded.group_of(it).is_some();
    state
        .answers
        .retain(|addr, _| is_recorded(addr) || recorded.sentinels.contains(addr));
    model::start(state, wanted);
    fail_over(state, round.failover);
    let replicas = wanted.groups.values().flat_map(|it| &it[1..]);
    let new: Vec<&String> = replicas.filter(|it| !is_recorded(it)).collect();
    let stranger = round.stranger.filter(|_| !new.is_empty());
    if let Some(index) = stranger {
        model::info(state, new[index.index(new.len())]).keys = BTreeMap::from([(0, 7)]);
    }
    let first = plan(wanted, state, may);
    if !first.refusals.is_empty() {
        return false;
    }
    assert!(first.waits.is_empty(), "{first:?}");
    assert!(may.force || stranger.is_none(), "{first:?}");
    let (done, left) = first
        .steps
        .split_at(round.kill.index(first.steps.len() + 1));
    for step in done {
        model::execute(state, wanted, may, step);
    }
    assert_eq!(plan(wanted, state, may).steps.is_empty(), left.is_empty());
    model::apply(state, wanted, may);
    assert_matches(state, &recorded, wanted, may);
    for _ in 0..2 {
        let again = plan(wanted, state, may);
        assert!(again.is_empty(), "{again:?}");
        model::end_migrations(state);
        fail_over(state, round.kill);
    }
    true
}

fn assert_matches(state: &State, before: &State, wanted: &Description, may: Permits) {
    let expected = |present: &[String], listed: &[String]| {
        let kept = present.iter().filter(|_| !may.prune);
        kept.chain(listed).cloned().collect::<BTreeSet<_>>()
    };
    let set = |all: &[String]| all.iter().cloned().collect::<BTreeSet<_>>();
    for id in 1..5 {
        let servers = state.servers(id);
        assert_eq!(
            set(servers),
            expected(before.servers(id), wanted.servers(id))
        );
        assert!(servers.iter().all(|it| state.is_in_sync(id, it)));
        let needs_slots = wanted.rebalance && wanted.groups.contains_key(&id);
        assert!(state.slot_count(id) > 0 || !needs_slots);
        assert!(state.slot_count(id) == 0 || !servers.is_empty());
    }
    assert_eq!(state.slot_count(0), 0);
    let listed = wanted.sentinels.as_ref().unwrap_or(&before.sentinels);
    assert_eq!(set(&state.sentinels), expected(&before.sentinels, listed));
    assert_eq!(
        state.write_ack,
        wanted.write_ack.unwrap_or(before.write_ack)
    );
    for db in 1..5 {
        let is_listed = wanted.pins.as_ref().map(|it| it.contains_key(&db));
        let is_kept = before.pins.contains_key(&db) && (is_listed.is_none() || !may.prune);
        assert_eq!(
            state.pins.contains_key(&db),
            is_kept || is_listed == Some(true)
        );
    }
}

#[test]
fn an_interrupted_plan_is_completed_and_removes_nothing_without_a_flag() {
    let mut runner = TestRunner::new(Config {
        cases: 300,
        rng_seed: RngSeed::Fixed(SEED),
        failure_persistence: None,
        ..Config::default()
    });
    let applied = std::cell::Cell::new(0);
    let outcome = runner.run(&vec(round(), 4), |rounds| {
        let mut state = model::empty();
        for round in &rounds {
            applied.set(applied.get() + usize::from(play(&mut state, round)));
        }
        Ok(())
    });
    outcome.unwrap_or_else(|error| panic!("seed {SEED}: {error}"));
    assert!(applied.get() > 400, "{} plans ran", applied.get());
}
