//! Standby and preferred zones, and replicas that are never promoted.

use codis_core::sites::Role;

use super::*;

const SYNC: &str = "write_ack = 'sync'\nsentinels = ['s:1']";
const ZONES: &str = "[zones]\nwest = ['a', 'b']\neast = ['c', 'd']\nnorth = ['e']";
const ROLES: &str = "standby = ['east']\npreferred = ['west']";

fn file(roles: &str, groups: &str) -> Description {
    wanted(&format!("{SYNC}\n{roles}\n{ZONES}"), groups)
}

/// Returns a product whose in-sync set has only `b`.
fn sites(roles: &str, groups: &str) -> State {
    let mut state = running();
    model::apply(&mut state, &file(roles, groups), NONE);
    model::record(&mut state, 1).members = Some(vec!["b:1".to_owned()]);
    state
}

/// Stores the roles of `zone switch` and `zone takeover`.
fn switch(state: &mut State, to: &str) {
    for server in state.servers(1).to_vec() {
        let zone = state.zone_at(&server).unwrap().to_owned();
        state.placement.set_role(&zone, Role::Standby);
    }
    state.placement.set_role(to, Role::Active);
}

fn assert_order(steps: &[String], parts: &[&str]) {
    let at = |part: &&str| steps.iter().position(|it| it.contains(part)).expect(part);
    assert!(parts.iter().map(at).is_sorted(), "{steps:#?}");
}

#[test]
fn a_new_product_gets_its_roles_after_the_mode_and_its_masters_by_role() {
    let parts = [
        "add b:1",
        "add c:1",
        "add sentinel",
        "change write_ack",
        "make east a standby zone",
        "make west a preferred zone",
        "assign all slots",
    ];
    assert_order(&steps(&file(ROLES, "1=ceb"), &running(), NONE), &parts);
    assert_eq!(sites("standby = ['east']", "1=ceb").servers(1)[0], "e:1");
    let no_mode = wanted(&format!("{ROLES}\n{ZONES}"), "1=ac");
    let refusals = plan(&no_mode, &running(), BOTH).refusals;
    assert_one(&refusals, "needs write_ack = \"sync\"");
}

#[test]
fn a_new_standby_server_is_never_active() {
    let mut state = product(SYNC, "1=ab");
    let planned = steps(&file(ROLES, "1=abc"), &state, NONE);
    assert_order(&planned, &["put c into", "east a standby", "add c:1"]);
    model::apply(&mut state, &file(ROLES, "1=abc"), NONE);
    state.placement.zones.remove("d");
    let notes = plan(&file(ROLES, "1=abc 2=e"), &state, NONE).notes;
    assert_one(
        &notes[1..],
        "group 2 lists no server in the standby zone east",
    );
    let planned = steps(&file(ROLES, "1=abd"), &state, PRUNE);
    assert_order(&planned, &["put d into", "add d:1", "remove c:1"]);
}

#[test]
fn a_role_is_removed_only_with_its_key_and_prune() {
    let mut state = sites(ROLES, "1=abc");
    state.placement.set_removed("x:1", true);
    assert!(plan(&file("", "1=abc"), &state, BOTH).is_empty());
    let none = file("standby = []", "1=abc");
    let kept = plan(&none, &state, FORCE);
    assert!(kept.is_empty());
    assert!(
        kept.notes
            .concat()
            .contains("the role standby of zone east is not")
    );
    assert_eq!(steps(&none, &state, PRUNE), ["make east an active zone"]);
    let planned = steps(&file("standby = []", "1=ab"), &state, PRUNE);
    assert_order(&planned, &["remove c:1", "east an active"]);
    let moved = file("standby = ['north']", "1=abe");
    let parts = ["north a standby", "add e:1", "remove c:1", "east an active"];
    assert_order(&steps(&moved, &state, PRUNE), &parts);
    model::apply(&mut state, &moved, PRUNE);
}

#[test]
fn an_unchanged_file_undoes_no_switch() {
    for (roles, groups, switches, advice) in [
        (ROLES, "1=abc", &["east"][..], "zone switch west"),
        ("standby = ['east']", "1=abc", &["east"], "zone switch west"),
        ("preferred = ['west']", "1=abc", &["east"], "west --unset"),
        (
            "standby = ['east', 'north']",
            "1=abce",
            &["north"],
            "switch west",
        ),
        (ROLES, "1=abce", &["east", "west"], "north --unset"),
    ] {
        let mut state = sites(roles, groups);
        switches.iter().for_each(|it| switch(&mut state, it));
        let plan = plan(&file(roles, groups), &state, BOTH);
        assert!(plan.is_empty(), "{roles}: {plan:?}");
        assert!(plan.notes.concat().contains(advice), "{roles}: {plan:?}");
    }
}

#[test]
fn after_a_switch_the_roles_of_the_cluster_decide() {
    let mut state = sites(ROLES, "1=ac");
    switch(&mut state, "east");
    let planned = steps(&file(ROLES, "1=ac 2=bd"), &state, NONE);
    assert_order(&planned, &["add d:1", "add b:1"]);
    let refusals = plan(&file(ROLES, "1=ac 2=b"), &state, BOTH).refusals;
    assert_one(&refusals, "its master b:1 in a standby zone");
    // The switch came after the plan.
    let step = Step::ZoneRole {
        zone: "east".to_owned(),
        from: Role::Active,
        to: Role::Standby,
    };
    assert!(step.blocker(&file(ROLES, "1=ac"), &state, BOTH).is_some());
    let adopted = plan(&file("standby = ['west']", "1=ac"), &state, BOTH);
    assert!(adopted.is_empty() && !adopted.notes.concat().contains("roles"));
    switch(&mut state, "west");
    let planned = steps(&file(ROLES, "1=ac"), &state, NONE);
    assert_eq!(planned, ["make west a preferred zone"]);
}

#[test]
fn a_passive_replica_is_awaited_until_it_is_linked_and_replaces_no_member() {
    let mut lowered = sites("", "1=abc");
    model::info(&mut lowered, "c:1").has_priority_zero = true;
    for mut state in [lowered, sites("standby = ['east']", "1=abc")] {
        assert_eq!(pending(&file("", "1=abc"), &state), [""; 0]);
        let only_passive = plan(&file("", "1=c"), &state, BOTH).refusals;
        assert_one(&only_passive, "can replace its master a:1");
        let without_member = file("", "1=ac");
        let refusals = plan(&without_member, &state, PRUNE).refusals;
        assert_one(&refusals, "can take the place of b:1");
        let removal = plan(&without_member, &state, BOTH).steps.remove(0);
        assert!(removal.blocker(&without_member, &state, PRUNE).is_some());
        assert_eq!(removal.blocker(&without_member, &state, BOTH), None);
        // It is still a member just after its change.
        model::record(&mut state, 1).members = Some(vec!["c:1".to_owned(), "b:1".to_owned()]);
        let handover = file("", "1=cb");
        assert_eq!(step::successor(&handover, &state, 1).unwrap(), "b:1");
        model::info(&mut state, "c:1").is_linked = false;
        assert_one(&pending(&handover, &state), "c:1 is not in sync");
    }
}

#[test]
fn a_standby_replica_does_not_count_for_the_minimum() {
    let mut state = sites("standby = ['east']", "1=abce");
    // It is still a member just after its change.
    model::record(&mut state, 1).members = None;
    state.min_sync = 2;
    let refusals = plan(&file("", "1=abc"), &state, PRUNE).refusals;
    assert_one(&refusals, "would keep 1 replicas");
}

#[test]
fn a_replica_with_priority_zero_is_no_copy_for_a_write_mode() {
    let (mut state, one) = (product("", "1=ab"), wanted("write_ack = 1", "1=ab"));
    let step = plan(&one, &state, NONE).steps.remove(0);
    model::info(&mut state, "b:1").has_priority_zero = true;
    assert!(step.blocker(&one, &state, BOTH).is_some());
    assert_one(&plan(&one, &state, BOTH).refusals, "would keep 0 replicas");
    state.write_ack = WriteAck::Replicas(1);
    assert!(plan(&one, &state, NONE).is_empty());
}

#[test]
fn a_master_is_replaced_within_its_preferred_zone() {
    let mut state = sites(ROLES, "1=abe");
    model::record(&mut state, 1).members = None;
    assert_eq!(
        step::successor(&file(ROLES, "1=eb"), &state, 1).unwrap(),
        "b:1"
    );
    let refusals = plan(&file(ROLES, "1=e"), &state, BOTH).refusals;
    assert_one(&refusals, "in the preferred zone west");
    model::apply(&mut state, &file("preferred = []", "1=e"), PRUNE);
}
