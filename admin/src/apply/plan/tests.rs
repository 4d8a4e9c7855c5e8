mod lost;
mod model;
mod random;
mod roles;

use super::*;
use crate::apply::file;
use crate::apply::step::Blocker;

const NONE: Permits = Permits {
    prune: false,
    force: false,
};
const PRUNE: Permits = Permits {
    prune: true,
    ..NONE
};
const FORCE: Permits = Permits {
    force: true,
    ..NONE
};
const BOTH: Permits = Permits {
    prune: true,
    force: true,
};

/// Describes groups such as `1=ab 2=c`, where each letter is a host, after the lines of `head`.
fn wanted(head: &str, groups: &str) -> Description {
    let group = |text: &str| {
        let (id, hosts) = text.split_once('=').unwrap();
        let servers: Vec<String> = hosts.chars().map(|it| format!("{it}:1")).collect();
        format!("[[groups]]\nid = {id}\nservers = {servers:?}\n")
    };
    let groups: String = groups.split(' ').map(group).collect();
    file::parse(&format!("{head}\n{groups}")).unwrap()
}

/// Returns a product that matches the description. The hosts `a` to `f` run.
fn product(head: &str, groups: &str) -> State {
    let (mut state, first) = (running(), wanted(head, groups));
    model::apply(&mut state, &first, NONE);
    state
}

fn running() -> State {
    let mut state = model::empty();
    model::start(
        &mut state,
        &wanted("sentinels = ['s:1', 't:1']", "1=abcdef"),
    );
    state
}

fn stop(state: &mut State, addr: &str) {
    let answer = Answer::Down("refused".to_owned());
    state.answers.insert(addr.to_owned(), answer);
}

#[track_caller]
fn steps(wanted: &Description, state: &State, may: Permits) -> Vec<String> {
    let plan = plan(wanted, state, may);
    assert!(
        plan.refusals.is_empty() && plan.waits.is_empty(),
        "{plan:?}"
    );
    plan.steps.iter().map(Step::to_string).collect()
}

#[track_caller]
fn assert_one(texts: &[String], part: &str) {
    assert!(texts.len() == 1 && texts[0].contains(part), "{texts:?}");
}

#[test]
fn a_new_product_gets_its_mode_before_its_slots_and_its_pins_after_them() {
    let head = "write_ack = 'sync'\nsentinels = ['s:1']\npins = { 1-3 = 'any', 7 = { group = 2 } }";
    let expected = [
        "create group 1",
        "add b:1 to group 1",
        "add a:1 to group 1",
        "make a:1 a replica in group 1",
        "create group 2",
        "add c:1 to group 2",
        "add sentinel s:1",
        "change write_ack from 0 to sync",
        "assign all slots to groups 1-2",
        "pin db 7 to group 2",
        "pin db 1-3 to any group",
    ];
    assert_eq!(steps(&wanted(head, "1=ba 2=c"), &running(), NONE), expected);
    let state = product("", "1=a 2=b 3=c");
    assert_eq!([1, 2, 3].map(|id| state.slot_count(id)), [341, 341, 342]);
}

#[test]
fn a_failover_and_a_dead_former_master_are_no_difference() {
    let mut state = product("", "1=ab");
    model::promote(&mut state, 1, "b:1");
    stop(&mut state, "a:1");
    let plan = plan(&wanted("", "1=ab"), &state, BOTH);
    assert!(plan.is_empty(), "{plan:?}");
    assert_one(&plan.notes, "a:1 does not answer");
}

#[test]
fn a_promoted_replica_is_not_demoted_while_the_records_are_behind() {
    let (mut state, same) = (product("", "1=ab"), wanted("", "1=ab"));
    model::info(&mut state, "b:1").master = None;
    model::record(&mut state, 1).is_changing = true;
    assert_one(&plan(&same, &state, BOTH).waits, "changing its master");
    model::record(&mut state, 1).is_changing = false;
    model::info(&mut state, "a:1").master = Some("b:1".to_owned());
    assert_one(&plan(&same, &state, BOTH).waits, "changing its master");
    stop(&mut state, "a:1");
    assert_one(&plan(&same, &state, BOTH).waits, "a:1 does not answer");
}

#[test]
fn keys_are_overwritten_or_hidden_only_with_force() {
    let mut state = product("", "1=a");
    model::info(&mut state, "b:1").keys.insert(0, 5);
    let (replica, master) = (wanted("", "1=ab"), wanted("", "1=a 2=b"));
    assert_one(&plan(&replica, &state, PRUNE).refusals, "b:1 has 5 keys");
    assert_one(&plan(&master, &state, PRUNE).refusals, "b:1 has 5 keys");
    assert!(steps(&replica, &state, FORCE)[1].ends_with("deleting its 5 keys"));
    model::record(&mut state, 1).servers.push("b:1".to_owned());
    assert_one(&plan(&replica, &state, PRUNE).waits, "b:1 has 5 keys");
}

#[test]
fn a_returning_server_is_overwritten_only_by_a_group_that_serves_slots() {
    let mut replica = wanted("", "1=ab");
    replica.returning = ["a:1", "b:1"].map(String::from).into();
    let (mut served, mut lost) = (product("", "1=a"), running());
    for state in [&mut served, &mut lost] {
        model::info(state, "b:1").keys.insert(0, 5);
    }
    assert!(steps(&replica, &served, NONE)[1].ends_with("deleting its 5 keys"));
    assert_one(&plan(&replica, &lost, NONE).refusals, "b:1 has 5 keys");
}

#[test]
fn a_new_product_adopts_keys_only_in_a_single_group() {
    let mut state = running();
    model::info(&mut state, "a:1").keys.insert(2, 5);
    assert_eq!(steps(&wanted("", "1=a"), &state, NONE).len(), 3);
    let refusals = |head, groups| plan(&wanted(head, groups), &state, NONE).refusals;
    assert_one(&refusals("", "1=a 2=b"), "lost its records");
    assert_one(&refusals("pins = { 2 = 'any' }", "1=a"), "db 2 has 5 keys");
}

#[test]
fn existing_replication_is_kept_and_a_foreign_replica_needs_force() {
    let mut state = running();
    model::info(&mut state, "b:1").stream = "x".to_owned();
    let replica = model::info(&mut state, "a:1");
    (replica.master, replica.is_linked) = (Some("10.0.0.2:1".to_owned()), true);
    replica.stream = "x".to_owned();
    let planned = steps(&wanted("", "1=ab"), &state, NONE);
    assert_eq!(planned[1..3], ["add b:1 to group 1", "add a:1 to group 1"]);
    assert_eq!(planned.len(), 4);
    let foreign = wanted("", "1=ca");
    assert_one(
        &plan(&foreign, &state, NONE).refusals,
        "replicates 10.0.0.2:1",
    );
    assert_eq!(steps(&foreign, &state, FORCE).len(), 5);
    assert_one(&plan(&wanted("", "1=ac"), &state, FORCE).refusals, "NO ONE");
}

#[test]
fn no_flag_puts_a_server_into_a_second_place() {
    let mut state = product("", "1=ab");
    let moved = plan(&wanted("", "1=a 2=cb"), &state, BOTH);
    assert_one(&moved.refusals, "belongs to group 1");
    model::info(&mut state, "c:1").run_id = "a:1".to_owned();
    let renamed = plan(&wanted("", "1=cb"), &state, BOTH);
    assert_one(&renamed.refusals, "c:1 is the same process as a:1");
}

#[test]
fn an_unlisted_master_is_replaced_once_its_successor_is_in_sync() {
    let (mut state, new) = (product("", "1=a"), wanted("", "1=b"));
    assert_one(&plan(&new, &state, NONE).notes, "--prune removes it");
    let planned = plan(&new, &state, PRUNE).steps;
    let [add, replicate, replace, _remove] = planned.as_slice() else {
        panic!("{planned:?}");
    };
    for step in [add, replicate] {
        model::execute(&mut state, &new, PRUNE, step);
    }
    model::record(&mut state, 1).members = Some(Vec::new());
    assert!(replace.blocker(&new, &state, PRUNE).is_some());
    assert_one(&pending(&new, &state), "b:1 is not in sync");
    model::record(&mut state, 1).members = Some(vec!["b:1".to_owned()]);
    assert_eq!(replace.blocker(&new, &state, PRUNE), None);
}

#[test]
fn a_pruned_group_is_drained_evenly_and_removed_only_when_empty() {
    let (mut state, new) = (product("", "1=a 2=b 3=c"), wanted("", "1=a 3=c"));
    let planned = plan(&new, &state, BOTH).steps;
    let [drain, remove] = planned.as_slice() else {
        panic!("{planned:?}");
    };
    model::execute(&mut state, &new, BOTH, drain);
    assert_eq!([1, 3].map(|id| state.slot_count(id)), [512, 512]);
    assert_eq!(
        remove.blocker(&new, &state, BOTH),
        Some(Blocker::Migrations)
    );
    model::end_migrations(&mut state);
    model::info(&mut state, "b:1").keys.insert(0, 1);
    let blocker = remove.blocker(&new, &state, BOTH);
    assert!(matches!(blocker, Some(Blocker::Keys { count: 1, .. })));
    stop(&mut state, "b:1");
    assert_one(&plan(&new, &state, PRUNE).waits, "--force removes group 2");
    assert_eq!(
        steps(&new, &state, BOTH),
        ["remove group 2 with its servers"]
    );
}

#[test]
fn a_silent_sentinel_is_removed_first_and_only_with_force() {
    let mut state = product("sentinels = ['s:1']", "1=a");
    let new = wanted("sentinels = ['t:1']", "1=a");
    let (add, remove) = ("add sentinel t:1", "remove sentinel s:1");
    assert_eq!(steps(&new, &state, PRUNE), [add, remove]);
    assert!(plan(&wanted("", "1=a"), &state, BOTH).is_empty());
    stop(&mut state, "s:1");
    assert_one(&plan(&new, &state, PRUNE).waits, "--force removes it");
    assert_eq!(steps(&new, &state, BOTH), [remove, add]);
}

#[test]
fn a_mode_that_could_not_work_is_refused() {
    let refusals = |state: &State, head, groups| plan(&wanted(head, groups), state, BOTH).refusals;
    let state = product("", "1=ab");
    assert_one(
        &refusals(&state, "write_ack = 'sync'", "1=ab"),
        "needs sentinels",
    );
    assert_one(
        &refusals(&state, "write_ack = 2", "1=ab"),
        "and its writes need",
    );
    let state = product("write_ack = 1", "1=ab");
    assert_one(&refusals(&state, "", "1=a"), "group 1 would keep 0");
    assert_one(&refusals(&state, "", "1=ab 2=c"), "group 2 would keep 0");
    let state = product("write_ack = 'sync'\nsentinels = ['s:1']", "1=ab");
    assert_one(
        &refusals(&state, "sentinels = []", "1=ab"),
        "needs sentinels",
    );
}

#[test]
fn a_rebalance_respects_the_file_pauses_and_offline_slots() {
    let (mut state, more) = (product("", "1=a"), wanted("", "1=a 2=b"));
    assert_eq!(
        steps(&more, &state, NONE)[2],
        "rebalance slots onto group 2"
    );
    model::apply(&mut state, &wanted("rebalance = false", "1=a 2=b"), NONE);
    assert_eq!(state.slot_count(2), 0);
    let other = plan(&wanted("", "1=a 3=c"), &state, NONE);
    assert_one(&other.refusals, "group 2 is not in the file");
    state.are_migrations_paused = true;
    assert_one(&plan(&more, &state, NONE).waits, "paused");
    state.slots[7].owner = 0;
    assert_one(&plan(&more, &state, BOTH).refusals, "1 slots are offline");
}

#[test]
fn a_database_with_keys_keeps_its_pin() {
    let mut state = product("pins = { 1-2 = 'any' }", "1=a 2=b");
    let fewer = wanted("pins = { 1 = { group = 2 } }", "1=a 2=b");
    assert_eq!(steps(&fewer, &state, PRUNE), ["unpin db 2"]);
    assert_one(&plan(&fewer, &state, PRUNE).notes, "db 1 stays pinned");
    model::info(&mut state, "a:1").keys.insert(2, 9);
    assert_one(&plan(&fewer, &state, BOTH).refusals, "db 2 has 9 keys");
}

#[test]
fn an_unchanged_file_undoes_no_replacement() {
    let head = "spares = ['e:1']\nzones = { east = ['a'] }";
    let file = wanted(head, "1=ab");
    let mut state = product("", "1=ab");
    let first = steps(&file, &state, NONE);
    assert_eq!(first, ["put a into zone east", "add spare e:1"]);
    model::apply(&mut state, &file, NONE);

    model::apply(&mut state, &wanted("", "1=abe"), NONE);
    stop(&mut state, "b:1");
    let replacement = codis_core::placement::Replacement {
        lost: "b:1".to_owned(),
        spare: "e:1".to_owned(),
        at: 0,
    };
    state.placement.spares.clear();
    state.placement.replacing.insert(1, replacement);
    assert!(plan(&file.after_replacements(&state), &state, BOTH).is_empty());

    model::apply(&mut state, &wanted("", "1=ae"), BOTH);
    let placement = &mut state.placement;
    placement.replacing.clear();
    placement.retired.entry("b:1".to_owned()).or_default();
    placement.replaced.insert(1, ["b:1".to_owned()].into());
    assert!(plan(&file.after_replacements(&state), &state, BOTH).is_empty());

    // The spare is replaced too, and an operator forgets it.
    model::apply(&mut state, &wanted("", "1=af"), BOTH);
    stop(&mut state, "e:1");
    let replaced = ["b:1", "e:1"].map(str::to_owned);
    state.placement.replaced.insert(1, replaced.into());
    assert!(plan(&file.after_replacements(&state), &state, BOTH).is_empty());
}

#[test]
fn an_unknown_host_and_similar_zones_get_a_warning() {
    let notes = |zones| {
        plan(&wanted(zones, "1=ab"), &product("", "1=ab"), NONE)
            .notes
            .concat()
    };
    assert!(!notes("[zones]\nrack-1 = ['a']\nrack-2 = ['b']").contains("warning"));
    assert!(notes("[zones]\nrack-1 = ['a', 'x']").contains("x of zone rack-1 has no server"));
    assert!(notes("[zones]\nrack-1 = ['a']\nRack-1 = ['b']").contains("count as two zones"));
}

#[test]
fn a_described_mode_is_stored_before_the_default_can_start() {
    let mut state = model::empty();
    let three = "sentinels = ['s:1', 't:1', 'u:1']";
    model::start(&mut state, &wanted(three, "1=ab"));
    state.is_write_ack_default = true;
    let planned = |head: &str| plan(&wanted(head, "1=ab"), &state, NONE);
    let first = &planned(&format!("write_ack = 0\n{three}")).steps[0];
    assert!(matches!(first, Step::WriteAck { .. }) && !first.is_done(&state));
    assert_eq!(planned(three).advice, None);
    assert!(planned("sentinels = ['s:1']").advice.is_some());
}
