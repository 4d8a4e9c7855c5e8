//! A product in memory, which executes steps and asserts what the dashboard would refuse.

use codis_core::slot::SLOTS;

use crate::apply::file::{Description, Place};
use crate::apply::plan::{Permits, plan};
use crate::apply::state::{Answer, Group, Info, Slot, State};
use crate::apply::step::{self, Blocker, Step};

/// Returns a product without records.
pub(crate) fn empty() -> State {
    State {
        slots: vec![Slot::default(); SLOTS],
        ..State::default()
    }
}

/// Starts the listed processes that have never run.
pub(crate) fn start(state: &mut State, wanted: &Description) {
    let listed = wanted.groups.values().chain(&wanted.sentinels);
    for addr in listed.chain(&wanted.spares).flatten() {
        let info = Info {
            run_id: addr.clone(),
            ..Info::default()
        };
        state
            .answers
            .entry(addr.clone())
            .or_insert(Answer::Up(info));
    }
}

pub(crate) fn info<'a>(state: &'a mut State, addr: &str) -> &'a mut Info {
    match state.answers.get_mut(addr) {
        Some(Answer::Up(info)) => info,
        other => panic!("{addr}: {other:?}"),
    }
}

pub(crate) fn record(state: &mut State, group: u32) -> &mut Group {
    state.groups.get_mut(&group).unwrap()
}

/// Makes `server` the master, and all other servers of the group its replicas.
pub(crate) fn promote(state: &mut State, group: u32, server: &str) {
    record(state, group).servers.sort_by_key(|it| it != server);
    for addr in state.servers(group).to_vec() {
        let info = info(state, &addr);
        info.is_linked = addr != server;
        info.master = info.is_linked.then(|| server.to_owned());
    }
}

pub(crate) fn end_migrations(state: &mut State) {
    for slot in &mut state.slots {
        slot.owner = slot.target.take().unwrap_or(slot.owner);
    }
}

/// Plans and executes all steps.
pub(crate) fn apply(state: &mut State, wanted: &Description, may: Permits) {
    let plan = plan(wanted, state, may);
    assert!(
        plan.refusals.is_empty() && plan.waits.is_empty(),
        "{plan:?}"
    );
    for step in &plan.steps {
        execute(state, wanted, may, step);
    }
}

pub(crate) fn execute(state: &mut State, wanted: &Description, may: Permits, step: &Step) {
    if step.blocker(wanted, state, may) == Some(Blocker::Migrations) {
        end_migrations(state);
    }
    assert_eq!(step.blocker(wanted, state, may), None, "{step}");
    assert!(!step.is_done(state), "{step}");
    change(state, wanted, may, step.clone());
    assert!(step.is_done(state), "{step}");
}

fn change(state: &mut State, wanted: &Description, may: Permits, step: Step) {
    match step {
        Step::CreateGroup { group } => drop(state.groups.insert(group, Group::default())),
        Step::AddServer { group, server, .. } => {
            assert_eq!(state.group_of(&server), None);
            record(state, group).servers.push(server);
        }
        Step::Replicate { group, server, .. } => {
            let master = state.servers(group)[0].clone();
            let info = info(state, &server);
            assert!(may.force || info.keys.is_empty(), "{server} loses keys");
            (info.master, info.is_linked) = (Some(master), true);
            info.keys.clear();
        }
        Step::ReplaceMaster { group, .. } => {
            let server = step::successor(wanted, state, group).unwrap();
            promote(state, group, server);
        }
        Step::RemoveServer { group, server } => {
            assert!(may.prune && state.servers(group)[0] != server);
            record(state, group).servers.retain(|it| *it != server);
        }
        Step::RemoveGroup { group } => {
            assert!(may.prune && state.slots.iter().all(|it| it.owner != group));
            state.groups.remove(&group);
        }
        Step::AddSentinel { addr } => state.sentinels.push(addr),
        Step::RemoveSentinel { addr, .. } => {
            assert!(may.prune);
            state.sentinels.retain(|it| *it != addr);
        }
        Step::Zone { host, zone } => match zone {
            Some(zone) => drop(state.placement.zones.insert(host, zone)),
            None => drop(state.placement.zones.remove(&host)),
        },
        Step::ZoneRole { zone, to, .. } => state.placement.set_role(&zone, to),
        Step::AddSpare { addr } => drop(state.placement.spares.insert(addr)),
        Step::RemoveSpare { addr } => drop(state.placement.spares.remove(&addr)),
        Step::RemoveProxy { addr } => drop(state.proxies.remove(&addr)),
        Step::WriteAck { to, .. } => state.write_ack = to,
        Step::AssignSlots { groups } => {
            let slots = state.slots.iter_mut().zip(step::first_owners(&groups));
            slots.for_each(|(slot, owner)| slot.owner = owner);
        }
        Step::Rebalance { .. } => rebalance(state),
        Step::Drain { group } => {
            assert!(may.prune);
            for (to, count) in step::shares(wanted, state, group) {
                queue(state, group, to, count as usize);
            }
        }
        Step::Pin { databases, place } => {
            assert!(!matches!(place, Place::Group(id) if state.slot_count(id) == 0));
            state.pins.extend(databases.iter().map(|db| (*db, 1)));
        }
        Step::Unpin { databases } => {
            assert!(may.prune);
            state.pins.retain(|db, _| !databases.contains(db));
        }
    }
}

fn queue(state: &mut State, from: u32, to: u32, count: usize) {
    assert!(!state.servers(to).is_empty());
    let slots = state.slots.iter_mut();
    let idle = slots.filter(|it| it.owner == from && it.target.is_none());
    idle.take(count).for_each(|slot| slot.target = Some(to));
}

/// Like the dashboard, it includes every group that has servers.
fn rebalance(state: &mut State) {
    let groups = state.groups.keys().copied();
    let groups: Vec<u32> = groups.filter(|id| !state.servers(*id).is_empty()).collect();
    for (slot, owner) in state.slots.iter_mut().zip(step::first_owners(&groups)) {
        slot.target = Some(owner).filter(|it| *it != slot.owner);
    }
}
